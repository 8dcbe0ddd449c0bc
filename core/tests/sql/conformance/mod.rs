//! Every case of `tests/conformance/cases`, standalone on a disk and in memory, and through each
//! node of a cluster of three.

mod case_format;
mod databases;
mod device;
mod subscriptions;

use std::path::{Path, PathBuf};
use std::time::Duration;

use case_format::{Action, Call, Case, Step};
use device::Device;
use quorumlite::testing::TestCluster;
use quorumlite::{
    Config, Consistency, Database, Error, Node, ReadOptions, Rows, Session, SessionOptions,
    Statement, Transaction, Value, WriteOptions,
};
use subscriptions::Subscriptions;

const TIMEOUT: Duration = Duration::from_secs(30);

const LEFT_OVER: &str = "SELECT type, name FROM sqlite_schema \
    WHERE type IN ('table', 'view') AND substr(name, 1, length(:p)) = :p \
    ORDER BY sql LIKE 'CREATE VIRTUAL%' DESC, rowid DESC";

fn cases() -> Vec<Case> {
    let directory: PathBuf =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/conformance/cases");
    case_format::load(&directory).expect("the cases follow tests/conformance/README.md")
}

/// Sends one write, and returns its error if it is rejected.
async fn through_outbox(database: &Database, statements: &[Statement]) -> Result<(), Error> {
    let outbox = database.outbox();
    let id = outbox.add_batch(statements.to_vec()).await?;
    outbox.flush(None).await?;
    assert!(outbox.pending().await?.is_empty());
    let Some(write) = outbox.rejected().await?.pop() else { return Ok(()) };
    assert_eq!((write.id, &write.statements[..]), (id, statements));
    outbox.dismiss(id).await?;
    Err(write.error.expect("a reason"))
}

fn at(consistency: Option<Consistency>) -> ReadOptions {
    ReadOptions { consistency, ..ReadOptions::default() }
}

/// What the steps of one case share.
struct State {
    prefix: String,
    session: Session,
    subscriptions: Subscriptions,
    recorded: databases::Recorded,
    device: Device,
}

/// Makes the call of a step, and describes any mismatch in its result.
async fn call(
    node: &Node,
    state: &mut State,
    step: &Step,
    consistency: Option<Consistency>,
) -> Result<Option<String>, Error> {
    let State { prefix, session, subscriptions, recorded, device } = state;
    let on_device = step.on_device.then(|| device.node().clone());
    let node = on_device.as_ref().unwrap_or(node);
    let consistency = consistency.filter(|_| !step.on_device);
    let database: &Database =
        if step.on_database { &node.database(&databases::name(prefix)).await? } else { node };
    let compare = |rows: Rows| step.outcomes[0].rows_difference(&rows);
    match &step.call {
        Call::Query(statement) => {
            database.query_with(statement.clone(), at(consistency)).await.map(compare)
        }
        Call::QueryOne(statement) => {
            databases::query_one(database, statement.clone()).await.map(compare)
        }
        Call::QueryValue(statement) => {
            databases::query_value(database, statement.clone()).await.map(compare)
        }
        Call::Execute(statement) => database
            .execute_with(statement.clone(), WriteOptions::default())
            .await
            .map(|result| step.outcomes[0].difference(&result)),
        Call::Many(sql, rows) => database
            .execute_many(sql, rows.clone())
            .await
            .map(|result| step.outcomes[0].difference(&result)),
        Call::Outbox(statements) => through_outbox(database, statements).await.map(|()| None),
        Call::Batch(statements) => database
            .execute_batch_with(statements.clone(), WriteOptions::default())
            .await
            .map(|results| {
                if results.len() != step.outcomes.len() {
                    return Some(format!("{} results", results.len()));
                }
                step.outcomes.iter().zip(&results).find_map(|(want, got)| want.difference(got))
            }),
        Call::Session(statement) => session
            .execute(statement.sql.clone(), statement.params.clone())
            .await
            .map(|result| step.outcomes[0].rows_difference(result.rows())),
        Call::Script(text) => database
            .execute_script(text.clone(), WriteOptions::default())
            .await
            .map(|summary| step.outcomes[0].affected_difference(summary.rows_affected)),
        Call::Transaction(actions, outside) => {
            let work = |tx| async move {
                let rows = run_actions(&tx, actions).await?;
                if let Some(sql) = outside {
                    node.execute(sql, ()).await?;
                }
                Ok(rows)
            };
            database.transaction(work).await.map(compare)
        }
        Call::Database(action, migrations) => {
            databases::manage(node, *action, migrations, prefix).await.map(compare)
        }
        Call::Statements(action) => Ok(compare(recorded.run(node, *action))),
        Call::Suspend(suspends) => {
            let done = if *suspends { node.suspend().await } else { node.resume().await };
            done.and_then(|()| node.status())
                .map(|status| (status.suspended != *suspends).then(|| "the status differs".into()))
        }
        Call::Watch(statement) => subscriptions.watch(node, statement, &step.outcomes[0]).await,
        Call::WatchNext(arrives) => subscriptions.watch_next(*arrives, &step.outcomes[0]).await,
        Call::Token(action, name) => {
            subscriptions.token(node, *action, name, &step.outcomes[0]).await
        }
        Call::Device(action) => device.run(node, *action, &subscriptions.token).await.map(compare),
        Call::Feed(call) => subscriptions.feed(node, call, &step.outcomes[0]).await,
    }
}

/// Runs one step on a node and describes any mismatch.
async fn run_step(
    node: &Node,
    state: &mut State,
    step: &Step,
    consistency: Option<Consistency>,
) -> Result<(), String> {
    let is_standalone = || node.status().is_ok_and(|status| status.address.is_none());
    if matches!(step.call, Call::Token(..)) && is_standalone() {
        return Ok(());
    }
    let result = call(node, state, step, consistency).await;
    if let Some(expected) = step.in_transaction
        && expected != state.session.in_transaction()
    {
        return Err(format!("in_transaction is not {expected}, after {result:?}"));
    }
    match (result, &step.error) {
        (Ok(None), None) => Ok(()),
        (Ok(Some(difference)), None) => Err(difference),
        (Ok(_), Some(expected)) => Err(format!("succeeded instead of failing with {expected:?}")),
        (Err(error), Some(expected))
            if error.kind().as_str() == expected.kind
                && error.code().as_str() == expected.code
                && error.maybe_applied() == expected.maybe_applied =>
        {
            Ok(())
        }
        (Err(error), expected) => Err(format!("failed with {error:?}, expected {expected:?}")),
    }
}

/// Runs a transaction's actions and returns the rows of its last statement.
async fn run_actions(tx: &Transaction, actions: &[Action]) -> Result<Rows, Error> {
    let mut rows = Rows::default();
    for action in actions {
        match action {
            Action::Execute(sql) => rows = tx.execute(sql.clone(), ()).await?.rows().clone(),
            Action::Savepoint(inner) => {
                tx.savepoint().await?;
                match Box::pin(run_actions(tx, inner)).await {
                    Ok(_) => tx.release_savepoint().await?,
                    Err(_) => tx.rollback_to_savepoint().await?,
                }
            }
        }
    }
    Ok(rows)
}

/// Runs a case with its writes through `nodes[via]`, and every read on all nodes.
async fn run(case: &Case, nodes: &[Node], via: usize, p: &str) -> Result<(), String> {
    let level = (nodes.len() > 1).then_some(Consistency::Linearizable);
    let open = |node: &Node| {
        node.session(SessionOptions::default()).map_err(|e| format!("a session: {e:?}"))
    };
    let mut state = State {
        prefix: p.to_owned(),
        session: open(&nodes[via])?,
        subscriptions: Subscriptions::default(),
        recorded: databases::Recorded::default(),
        device: Device::default(),
    };
    for step in case.steps(p)? {
        let on = |n: usize, e: String| format!("on n{}: {}\n{e}", n + 1, step.sql());
        run_step(&nodes[via], &mut state, &step, level).await.map_err(|e| on(via, e))?;
        if matches!(step.call, Call::Query(_)) {
            for (n, other) in nodes.iter().enumerate().filter(|(n, _)| *n != via) {
                run_step(other, &mut state, &step, Some(Consistency::Acknowledged))
                    .await
                    .map_err(|e| on(n, e))?;
            }
        }
    }
    state.subscriptions.close_consumer().await;
    state.device.close().await.map_err(|e| format!("closing the device: {e:?}"))
}

/// Fails unless all nodes hold the same content.
async fn compare_hashes(nodes: &[Node]) -> Result<(), String> {
    if nodes.len() < 2 {
        return Ok(());
    }
    let mut hashes = Vec::new();
    for node in nodes {
        // Wait until the node has applied all writes.
        node.query_with(Statement::from("SELECT 1"), at(Some(Consistency::Linearizable)))
            .await
            .map_err(|e| format!("before hashing: {e:?}"))?;
        hashes.push(node.content_hash().await.map_err(|e| format!("hash: {e:?}"))?.hash);
    }
    if hashes.windows(2).all(|pair| pair[0] == pair[1]) {
        return Ok(());
    }
    Err(format!("the nodes differ after the case: {hashes:?}"))
}

/// Drops what a case left in the shared database.
async fn clean_up(node: &Node, prefix: &str) -> Result<(), String> {
    let left_over = Statement::new(LEFT_OVER, vec![("p".to_string(), Value::from(prefix))]);
    loop {
        let rows = node
            .query_with(left_over.clone(), ReadOptions::default())
            .await
            .map_err(|e| format!("cleaning up: {e:?}"))?;
        let Some(row) = rows.get(0) else { return Ok(()) };
        let (Some(kind), Some(name)) = (row[0].as_str(), row[1].as_str()) else {
            return Err("cleaning up: sqlite_schema gave something else than text".into());
        };
        let drop = format!("DROP {kind} \"{}\"", name.replace('"', "\"\""));
        node.execute(drop.clone(), ()).await.map_err(|e| format!("{drop}: {e:?}"))?;
    }
}

fn report(failures: &[String], run: usize) {
    assert!(run > 0, "no case was run");
    assert!(
        failures.is_empty(),
        "{} of {run} runs failed:\n\n{}",
        failures.len(),
        failures.join("\n\n")
    );
}

/// Runs every case through each of `nodes` and returns the failures. The cases share one database,
/// since opening one for each would dominate the run time.
async fn run_all(nodes: &[Node], place: &str) -> (Vec<String>, usize) {
    let mut failures = Vec::new();
    let mut runs = 0;
    let applies = |case: &Case| case.skipped().is_none() && (nodes.len() > 1 || !case.has_device());
    for (number, case) in cases().iter().enumerate().filter(|(_, case)| applies(case)) {
        for via in 0..nodes.len() {
            runs += 1;
            let prefix = format!("c{number}n{}_", via + 1);
            let what = format!("{}: {} via n{} {place}", case.file, case.name(), via + 1);
            for outcome in [
                run(case, nodes, via, &prefix).await,
                compare_hashes(nodes).await,
                clean_up(&nodes[via], &prefix).await,
            ] {
                failures.extend(outcome.err().map(|difference| format!("{what}: {difference}")));
            }
        }
    }
    for node in nodes {
        node.close().await.expect("the node closes");
    }
    (failures, runs)
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone() {
    let directory = tempfile::tempdir().expect("a directory");
    for place in [&*directory.path().join("node"), Path::new(":memory:")] {
        let node = Node::open(Config::new(place).timeout(TIMEOUT)).await.expect("the node opens");
        let (failures, runs) = run_all(&[node], &place.display().to_string()).await;
        report(&failures, runs);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn in_a_client() {
    let directory = tempfile::tempdir().expect("a directory");
    let config = Config::new(directory.path()).timeout(TIMEOUT).through_socket(true);
    let node = Node::open(config).await.expect("the node opens");
    let (failures, runs) = run_all(&[node], "in a client").await;
    report(&failures, runs);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn each_node_of_a_cluster() {
    let cluster = TestCluster::start_with(3, |config| config.timeout(TIMEOUT)).await.unwrap();
    let (failures, runs) = run_all(cluster.nodes(), "of three").await;
    report(&failures, runs);
}
