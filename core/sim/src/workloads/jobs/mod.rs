//! Members and devices edit the same few rows, the devices through their outboxes and often offline.
//! See `invariants/offline_edits`.

mod statements;

use std::sync::{LazyLock, Mutex, MutexGuard};

use quorumlite::{Consistency, ErrorKind, Migration, Node, OutboxWrite, Result, Statement, params};
use quorumlite_system::CONFLICTS_FEATURE_VERSION;
use tokio::time::sleep;

use super::client::{self, Client};
use crate::invariants::exactly_once::{Ledger, Outcome};
use crate::invariants::offline_edits::{
    Audit, Edits, Kind, Sight, rejections, reported_values, seen_effect,
};
use crate::lock::Locked;
use crate::rng;
use crate::trace::{broken, require};
use crate::world::world;

/// The devices' tokens cover it.
pub const DATABASE: &str = "till/jobs";

#[derive(Default)]
struct History {
    edits: Edits,
    /// An edit of a device counts as applied if it is in the database or listed as rejected.
    ledger: Ledger,
}

fn history() -> MutexGuard<'static, History> {
    static HISTORY: LazyLock<Mutex<History>> = LazyLock::new(Mutex::default);
    HISTORY.locked()
}

/// Edits until the run quiesces.
pub async fn run(machine: usize, node: Node) {
    let plan = &world().plan;
    while !world().is_quiescing() {
        match open(machine, &node).await {
            Some(client) if world().is_device(machine) => work(&client).await,
            Some(client) => _ = edit_directly(&client).await,
            None if world().is_device(machine) => {}
            None => _ = create(machine, &node).await,
        }
        sleep(rng::up_to(plan.think_time * 2)).await;
    }
}

async fn open(machine: usize, node: &Node) -> Option<Client> {
    let database = node.database(DATABASE).await.ok()?;
    Some(Client::new(machine, database).expecting(&[ErrorKind::Constraint]))
}

async fn create(machine: usize, node: &Node) -> Option<()> {
    // Until then, a leader may run offline writes unchecked.
    if node.status().ok()?.feature_version < CONFLICTS_FEATURE_VERSION {
        return None;
    }
    let client = Client::new(machine, node.clone()).expecting(&[ErrorKind::Config]);
    let schema = vec![Migration::sql(1, "jobs", statements::schema())];
    let create = node.create_database(DATABASE, Some(schema.into()));
    client.call(format!("create {DATABASE}"), create).await.ok().map(drop)
}

async fn confirmed(client: &Client, level: Consistency) -> Option<Audit> {
    Some(Audit::of(client.read(statements::LOG, level).await?.values()))
}

/// Reads and checks what the user of a device sees.
async fn view(client: &Client) -> Option<Audit> {
    let view = Audit::of(client.read_with_pending(statements::LOG).await?.values());
    seen_effect::check(&history().edits, &view);
    Some(view)
}

/// Begins a random edit. Returns its number, its position, its description and its statements.
fn begin(machine: usize, seen: &Audit) -> (i64, usize, String, Vec<Statement>) {
    let history = &mut *history();
    let number = history.ledger.begin();
    let (statement, footprint) = statements::draw(number, seen);
    let position = history.edits.begin(number, machine, footprint);
    let what = format!("edit {number}: {} {:?}", statement.sql, statement.params);
    let numbering = Statement::new("INSERT INTO edit VALUES (?)", params![number]);
    (number, position, what, vec![numbering, statement])
}

async fn edit_directly(client: &Client) -> Option<()> {
    let seen = confirmed(client, Consistency::None).await?;
    let (number, _, what, statements) = begin(client.machine, &seen);
    let written = client.write_all(&what, statements).await;
    history().ledger.end(number, Outcome::of(&written));
    Some(())
}

/// Makes a few edits on a device. If it is suspended meanwhile, they are sent together.
async fn work(client: &Client) {
    let is_offline = rng::one_in(3);
    if is_offline {
        _ = client.call("suspend", client.node.suspend()).await;
    }
    for _ in 0..rng::within(1..=if is_offline { 6 } else { 2 }) {
        if rng::one_in(5) {
            apply_again(client).await;
        } else {
            edit_offline(client).await;
        }
    }
    if is_offline {
        sleep(rng::up_to(world().plan.think_time)).await;
        _ = client.call("resume", client.node.resume()).await;
    }
    client::random_pause().await;
}

async fn edit_offline(client: &Client) -> Option<()> {
    let seen = view(client).await?;
    let (number, position, what, statements) = begin(client.machine, &seen);
    let added = client.call(what, client.node.outbox().add_batch(statements)).await;
    let outcome = match &added {
        Ok(_) => Outcome::Applied,
        Err(error) if error.kind() == ErrorKind::Constraint => Outcome::NotApplied,
        Err(_) => Outcome::Unknown,
    };
    history().ledger.end(number, outcome);
    record_sight(client, position, &seen, added).await
}

/// Records what the edit at `position` has made of the view `seen`.
async fn record_sight(
    client: &Client,
    position: usize,
    seen: &Audit,
    added: Result<u64>,
) -> Option<()> {
    history().edits.all[position].id = Some(added.ok()?);
    let view = view(client).await?;
    let edits = &mut history().edits;
    let effect = view.only_change_since(seen, edits.all[position].number)?;
    edits.all[position].sight = Some(Sight { effect, shown: edits.positions(seen) });
    Some(())
}

/// Applies one of the device's rejected edits again.
async fn apply_again(client: &Client) -> Option<()> {
    let rejected = list_rejected(client).await.filter(|rejected| !rejected.is_empty())?;
    let (earlier, write) = &rejected[rng::below(rejected.len())];
    let seen = view(client).await?;
    let (number, position) = {
        let edits = &mut history().edits;
        let number = edits.all[*earlier].number;
        let mut footprint = edits.all[*earlier].footprint.clone();
        // It overwrites a row that exists by now.
        if footprint.kind == Kind::Insert {
            footprint.kind = Kind::Replace;
            footprint.columns = statements::COMPARED;
        }
        (number, edits.begin(number, client.machine, footprint))
    };
    let outbox = client.node.outbox();
    let added =
        client.call(format!("apply edit {number} again"), outbox.apply_again(write.id)).await;
    record_sight(client, position, &seen, added).await?;
    let edits = &history().edits.all;
    seen_effect::check_repeat(&edits[*earlier], &edits[position].sight.as_ref()?.effect);
    world().count("repeated-edits");
    Some(())
}

/// Records the rejected edits of a device, and returns their positions and reports.
async fn list_rejected(client: &Client) -> Option<Vec<(usize, OutboxWrite)>> {
    let mut writes = client.node.outbox().rejected().await.ok()?;
    writes.retain(|write| write.database == DATABASE);
    let record = |write: OutboxWrite| {
        let numbering = write.rows.iter().find(|row| row.table == "edit");
        let number = numbering.and_then(|row| row.wanted.as_ref()?[0].as_i64());
        let (Some(number), Some(error)) = (number, write.error.clone()) else {
            broken!("a rejected write lacks its rows or its error: {write:?}")
        };
        (history().edits.reject(number, write.id, error), write)
    };
    Some(writes.into_iter().map(record).collect())
}

/// Checks the reports of `device`, and returns the numbers of its rejected edits. Every outbox must
/// be flushed. `None` if the database is unreadable or still changes.
pub async fn verify_reports(device: usize, node: Node) -> Option<Vec<i64>> {
    if history().edits.all.is_empty() {
        return Some(Vec::new());
    }
    let client = open(device, &node).await?;
    let audit = confirmed(&client, Consistency::Linearizable).await?;
    let rejected = list_rejected(&client).await?;
    (view(&client).await? == audit).then_some(())?;
    let edits = &history().edits.all;
    for (position, write) in &rejected {
        reported_values::check(&edits[*position], write, &audit);
    }
    Some(rejected.iter().map(|(position, _)| edits[*position].number).collect())
}

/// Reads the final history on a member. `Some(None)` if nobody has edited.
pub async fn read_audit(machine: usize, node: Node) -> Option<Option<Audit>> {
    if history().edits.all.is_empty() {
        return Some(None);
    }
    confirmed(&open(machine, &node).await?, Consistency::Linearizable).await.map(Some)
}

/// Checks the outcome of every edit, given the final `audit` and the numbers of all `rejected` ones.
pub fn verify(audit: &Audit, rejected: &[i64]) {
    let History { edits, ledger } = &*history();
    ledger.check("the jobs and the rejected edits", &[&audit.numbers[..], rejected].concat());
    // An edit that is applied again defers its foreign keys, which the leader must still check.
    for state in &audit.states {
        let mut parents = state.0.keys().filter_map(|row| row.split_once('/'));
        require!(parents.all(|(job, _)| state.has(job)), "a part has no job in {state:?}");
    }
    seen_effect::check(edits, audit);
    rejections::check(edits, audit);
}
