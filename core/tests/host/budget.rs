//! Any number of databases works within half of a low limit on descriptors.

#![cfg(target_os = "linux")]

use std::path::Path;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use quorumlite::{
    Backups, Config, Consistency, Database, Migration, Migrations, Node, Session, SessionOptions,
    TransactionOptions, WriteOptions,
};
use tokio::runtime::Runtime;
use tokio::task::{JoinSet, block_in_place};

use crate::support::process::{self, Process, Processes};
use crate::support::resources::{Peak, set_limit};
use crate::support::subprocess::{ran_in_subprocess, run_in_subprocess};
use crate::support::{
    Cluster, ENDLESS_TIMEOUT, TEST_TIMEOUT, driver, eventually, eventually_sync, integer, query,
};

/// The default of macOS.
const LIMIT: usize = 256;
const INSERT: &str = "INSERT INTO t VALUES (randomblob(1000))";
const COUNT: &str = "SELECT count(*) FROM t";
/// As many as FastAPI has for synchronous routes.
const DRIVER_THREADS: usize = 40;

/// The databases of an application. Each method that writes adds one row to each of them.
struct Tenants {
    runtime: Runtime,
    node: Node,
    all: Vec<Database>,
}

impl Tenants {
    fn open(config: Config, count: usize) -> Tenants {
        let runtime = Runtime::new().unwrap();
        let node = runtime.block_on(Node::open(config.timeout(2 * TEST_TIMEOUT))).unwrap();
        let all = (0..count).map(|number| node.sibling(&format!("tenants/{number}"))).collect();
        Tenants { runtime, node, all }
    }

    /// Runs `work` for all tenants at once.
    fn each<T>(&self, work: impl AsyncFn(&Database) -> T) -> Vec<T> {
        let calls = stream::iter(&self.all).map(|tenant| work(tenant));
        self.runtime.block_on(calls.buffer_unordered(self.all.len()).collect())
    }

    fn create(&self) {
        self.each(async |tenant| {
            let schema = Migrations::List(vec![Migration::sql(1, "schema", "CREATE TABLE t(v)")]);
            self.node.create_database(tenant.name(), Some(schema)).await.unwrap();
        });
    }

    fn write(&self) {
        self.each(async |tenant| tenant.execute(INSERT, ()).await.unwrap());
    }

    fn write_in_transactions(&self) {
        self.each(async |tenant| {
            let transaction = tenant.begin(TransactionOptions::default()).unwrap();
            transaction.execute(INSERT, ()).await.unwrap();
            transaction.commit().await.unwrap();
        });
    }

    fn write_in_sessions(&self) -> Vec<Session> {
        self.each(async |tenant| {
            let session = tenant.session(SessionOptions::default()).unwrap();
            for sql in ["CREATE TEMP TABLE own(v)", "BEGIN", INSERT, "COMMIT"] {
                session.execute(sql, ()).await.unwrap();
            }
            session
        })
    }

    /// Each connection is closed after its write, unless it `stays_open`.
    fn write_with_drivers(&self, stays_open: bool) -> Vec<rusqlite::Connection> {
        let write = |tenant| {
            let connection = driver::open(tenant);
            connection.execute(INSERT, []).unwrap();
            stays_open.then_some(connection)
        };
        std::thread::scope(|scope| {
            let parts = self.all.chunks(self.all.len().div_ceil(DRIVER_THREADS));
            let threads: Vec<_> = parts
                .map(|part| scope.spawn(move || part.iter().filter_map(write).collect::<Vec<_>>()))
                .collect();
            threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
        })
    }

    fn assert_rows(&self, expected: i64) {
        self.each(async |tenant| {
            let rows = query(tenant, COUNT, Consistency::Acknowledged).await.unwrap();
            assert_eq!(integer(&rows), expected, "{}", tenant.name());
        });
    }

    fn await_backup(&self) {
        let count = || self.runtime.block_on(self.node.stored_backups()).unwrap().unwrap().len();
        let before = count();
        eventually_sync("another backup", || (count() > before).then_some(()));
    }

    fn close(self) {
        self.runtime.block_on(self.node.close()).unwrap();
    }
}

fn has_open_tenant(dir: &Path) -> bool {
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
    let mut paths = descriptors.filter_map(|entry| std::fs::read_link(entry.path()).ok());
    paths.any(|path| path.starts_with(dir.join("databases")))
}

fn use_standalone(count: usize) {
    set_limit(LIMIT as u64);
    let peak = Peak::of_descriptors();
    let dir = tempfile::tempdir().unwrap();
    let tenants = Tenants::open(Config::new(dir.path()), count);
    tenants.create();
    tenants.write();
    tenants.write_in_transactions();
    let sessions = tenants.write_in_sessions();
    tenants.write_with_drivers(false);
    let connections = tenants.write_with_drivers(true);
    tenants.assert_rows(5);

    eventually_sync("idle databases are closed", || (!has_open_tenant(dir.path())).then_some(()));
    // The connections have lost only their descriptors.
    for (session, connection) in sessions.iter().zip(&connections) {
        let copy = session.execute("INSERT INTO own SELECT v FROM t", ());
        assert_eq!(tenants.runtime.block_on(copy).unwrap().rows_affected(), 5);
        assert_eq!(connection.query_row(COUNT, [], |row| row.get(0)), Ok(5));
    }
    drop((sessions, connections));
    tenants.close();

    let tenants = Tenants::open(Config::new(dir.path()), count);
    tenants.write();
    tenants.assert_rows(6);
    tenants.close();
    assert!(peak.get() <= LIMIT / 2, "{} descriptors", peak.get());
}

#[test]
fn many_databases_need_half_of_the_limit() {
    run_in_subprocess("budget::many_databases_need_half_of_the_limit", || use_standalone(60));
}

#[test]
#[ignore = "slow: has 1,000 databases"]
fn a_thousand_databases_need_half_of_the_limit() {
    run_in_subprocess("budget::a_thousand_databases_need_half_of_the_limit", || {
        use_standalone(1000)
    });
}

/// Runs a member, or a client of one, in a process of its own.
fn serve(config: Config, count: usize) {
    set_limit(LIMIT as u64);
    let peak = Peak::of_descriptors();
    let store = Backups::new(config.dir().with_file_name("backups").to_str().unwrap());
    let backups = Backups { interval: Duration::from_secs(15), keep: 100, ..store };
    let tenants = Tenants::open(config.backups(backups).max_log_bytes(1 << 20), count);
    process::serve(|command| {
        let status = tenants.node.status().unwrap();
        match command {
            ["state"] => return status.state.to_string(),
            ["term"] => return status.term.to_string(),
            ["purged"] => return status.purged_index.to_string(),
            ["peak"] => return peak.get().to_string(),
            ["create"] => tenants.create(),
            ["write"] => tenants.write(),
            ["transactions"] => tenants.write_in_transactions(),
            ["drivers"] => drop(tenants.write_with_drivers(false)),
            ["backup"] => tenants.await_backup(),
            ["rows", rows] => tenants.assert_rows(rows.parse().unwrap()),
            _ => panic!("unknown command"),
        }
        "done".to_owned()
    });
}

fn assert_within_budget(process: &mut Process) {
    let peak: usize = process.ask("peak").parse().unwrap();
    assert!(peak <= LIMIT / 2, "{peak} descriptors");
}

#[test]
#[ignore = "slow: has 1,000 databases"]
fn a_cluster_with_a_thousand_databases_needs_half_of_the_limit() {
    const TEST: &str = "budget::a_cluster_with_a_thousand_databases_needs_half_of_the_limit";
    if let Some(config) = process::setup() {
        return serve(config.failure_timeout(Duration::from_secs(10)), 1000);
    }
    let mut cluster = Processes::start(TEST, 3);
    let mut client = Process::start(TEST, &cluster.setup(1));
    let ask = |cluster: &mut Processes, member: usize, command| {
        cluster.members[member].as_mut().unwrap().ask(command)
    };
    let term = ask(&mut cluster, 0, "term");
    cluster.kill(2);
    for command in ["create", "write", "backup"] {
        ask(&mut cluster, 0, command);
    }
    // The third member needs a snapshot.
    eventually_sync("the log is purged", || (ask(&mut cluster, 0, "purged") != "0").then_some(()));
    cluster.open(2);
    for command in ["transactions", "drivers", "rows 3"] {
        client.ask(command);
    }
    ask(&mut cluster, 2, "rows 3");
    ask(&mut cluster, 1, "write");
    assert_eq!(ask(&mut cluster, 0, "term"), term, "there was an election");
    cluster.others().chain([&mut client]).for_each(assert_within_budget);

    // Most files were closed without a sync.
    drop(client);
    (0..3).for_each(|member| cluster.kill(member));
    let setups = [0, 1, 2].map(|member| cluster.setup(member));
    let members = std::thread::scope(|scope| {
        let starting = setups.each_ref().map(|setup| scope.spawn(|| Process::start(TEST, setup)));
        starting.map(|thread| thread.join().unwrap())
    });
    for mut member in members {
        member.ask("rows 4");
        assert_within_budget(&mut member);
        cluster.members.push(Some(member));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn open_transactions_at_the_limit_delay_only_further_ones() {
    if ran_in_subprocess("budget::open_transactions_at_the_limit_delay_only_further_ones") {
        return;
    }
    set_limit(LIMIT as u64);
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    let mut open = Vec::new();
    let (tenant, error) = loop {
        let tenant = node.create_database(&format!("tenants/{}", open.len()), None).await.unwrap();
        tenant.execute("CREATE TABLE t(v)", ()).await.unwrap();
        let options = TransactionOptions {
            idle_timeout: ENDLESS_TIMEOUT,
            total_timeout: ENDLESS_TIMEOUT,
            ..Default::default()
        };
        let transaction = tenant.begin(options.clone()).unwrap();
        transaction.query(COUNT, ()).await.unwrap();
        open.push(transaction);
        // Creating a database is a transaction too, so it must not be what meets the limit.
        let options = TransactionOptions { timeout: Some(Duration::from_secs(1)), ..options };
        let spare = node.sibling("tenants/spare").begin(options).unwrap();
        let error = spare.query(COUNT, ()).await.unwrap_err();
        if error.code().as_str() == "BUSY_LIMIT" {
            break (tenant, error);
        }
    };
    assert!(error.message().contains("ulimit -n"), "{error}");
    assert!(open.len() >= 5, "{} transactions", open.len());

    tenant.query(COUNT, ()).await.unwrap();
    node.transaction(|tx| async move { tx.execute("CREATE TABLE t(v)", ()).await }).await.unwrap();
    open.pop().unwrap().rollback().await;
    tenant.execute(INSERT, ()).await.unwrap();
    node.create_database("tenants/spare", None).await.unwrap();
    node.close().await.unwrap();
}

#[test]
#[ignore = "slow: waits for real timeouts"]
fn one_thread_may_exceed_the_budget_with_a_driver_but_not_the_limit() {
    run_in_subprocess(
        "budget::one_thread_may_exceed_the_budget_with_a_driver_but_not_the_limit",
        || {
            set_limit(128);
            let tenants = Tenants::open(Config::new(":memory:"), 20);
            tenants.create();
            let begin = |tenant| {
                let connection =
                    driver::open_with(tenant, Consistency::None, Duration::from_secs(2));
                connection.execute_batch("BEGIN; SELECT * FROM t").ok().map(|()| connection)
            };
            let open: Vec<_> = tenants.all.iter().map_while(begin).collect();
            assert!((7..20).contains(&open.len()), "{} transactions", open.len());
            tenants.runtime.block_on(tenants.node.execute("CREATE TABLE t(v)", ())).unwrap();
            drop(open);
            tenants.write();
            tenants.close();
        },
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_wait_for_a_lock_do_not_stop_other_databases() {
    if ran_in_subprocess("budget::writes_that_wait_for_a_lock_do_not_stop_other_databases") {
        return;
    }
    set_limit(LIMIT as u64);
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    let mut tenants = Vec::new();
    // The single writes' share of the budget is enough for four.
    for number in 0..6 {
        let tenant = node.create_database(&format!("tenants/{number}"), None).await.unwrap();
        tenant.execute("CREATE TABLE t(v)", ()).await.unwrap();
        tenants.push(tenant);
    }
    let free = tenants.pop().unwrap();
    let mut holders = Vec::new();
    let mut waiters = JoinSet::new();
    for tenant in tenants {
        let options = TransactionOptions {
            idle_timeout: ENDLESS_TIMEOUT,
            total_timeout: ENDLESS_TIMEOUT,
            ..Default::default()
        };
        let holder = tenant.begin(options).unwrap();
        holder.execute(INSERT, ()).await.unwrap();
        holders.push(holder);
        let options = WriteOptions { timeout: Some(ENDLESS_TIMEOUT), key: None };
        waiters.spawn(async move { tenant.execute_with(INSERT.into(), options).await });
    }
    let are_waiting = || async { (node.status().unwrap().write_lock_waiters >= 4).then_some(()) };
    eventually("the writes wait for their locks", are_waiting).await;

    free.execute(INSERT, ()).await.unwrap();
    for holder in holders {
        holder.commit().await.unwrap();
    }
    assert!(waiters.join_all().await.iter().all(Result::is_ok));
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: waits until a database is idle"]
async fn a_read_that_fails_in_an_outage_keeps_no_descriptors() {
    let cluster = Cluster::start().await;
    let tenant = cluster.nodes[0].create_database("tenants/0", None).await.unwrap();
    tenant.execute("CREATE TABLE t(v)", ()).await.unwrap();
    let connection = block_in_place(|| {
        driver::set_journal_mode(&tenant, "WAL");
        let connection = driver::open(&tenant);
        connection.execute_batch("SELECT * FROM t").unwrap();
        let timeout = Duration::from_millis(500);
        driver::set_options(&connection, &tenant, Consistency::Linearizable, timeout);
        connection
    });
    for node in &cluster.nodes[1..] {
        node.close().await.unwrap();
    }
    block_in_place(|| connection.execute_batch("SELECT * FROM t")).unwrap_err();

    let is_closed = || async { (!has_open_tenant(&cluster.data_dir(0))).then_some(()) };
    eventually("the database is closed", is_closed).await;
    drop(connection);
    cluster.close().await;
}

/// Closing any descriptor of a file would release the POSIX locks of the whole process.
#[tokio::test(flavor = "multi_thread")]
async fn a_plain_sqlite_keeps_its_snapshot_while_the_files_are_closed() {
    if ran_in_subprocess("budget::a_plain_sqlite_keeps_its_snapshot_while_the_files_are_closed") {
        return;
    }
    set_limit(LIMIT as u64);
    let node = Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap();
    let mut tenants = Vec::new();
    for number in 0..30 {
        let tenant = node.create_database(&format!("tenants/{number}"), None).await.unwrap();
        tenant.execute("CREATE TABLE t(v)", ()).await.unwrap();
        tenants.push(tenant);
    }
    let first = &tenants[0];
    first.execute(INSERT, ()).await.unwrap();
    let path = quorumlite::driver::file(first, None, None).unwrap().path;
    let flags = rusqlite::OpenFlags::SQLITE_OPEN_READ_ONLY;
    let plain = rusqlite::Connection::open_with_flags_and_vfs(path, flags, "unix").unwrap();
    plain.execute_batch("BEGIN; SELECT * FROM sqlite_schema").unwrap();

    for tenant in tenants.iter().cycle().take(2 * tenants.len()) {
        tenant.execute(INSERT, ()).await.unwrap();
        tenant.query(COUNT, ()).await.unwrap();
    }
    driver::open(first).execute_batch("PRAGMA busy_timeout = 0; PRAGMA wal_checkpoint").unwrap();
    assert_eq!(plain.query_row(COUNT, [], |row| row.get(0)), Ok(1));
    plain.execute_batch("COMMIT").unwrap();
    assert_eq!(plain.query_row(COUNT, [], |row| row.get(0)), Ok(3));
    drop(plain);
    node.close().await.unwrap();
}
