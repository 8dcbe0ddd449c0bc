//! SQLite connections on the VFS, in threads of their own. Each transaction extends the chain of
//! one of two databases: see `invariants/page_history.rs`.

use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use quorumlite::ProblemCode;
use quorumlite::driver::{SQLITE_IOERR_COMMIT_UNKNOWN, VFS_NAME};
use quorumlite::tool::files::{Mount, Options, Places, set_places};
use rusqlite::{Connection, OpenFlags, Result};

use super::histories;
use crate::identity::{caller, current_node};
use crate::plan::Fault;
use crate::rng;
use crate::trace::{note, require};
use crate::world::world;

const SCHEMA: &str = "BEGIN IMMEDIATE;
    CREATE TABLE IF NOT EXISTS head(position, id);
    CREATE TABLE IF NOT EXISTS chain(position INTEGER PRIMARY KEY, id);
    CREATE TABLE IF NOT EXISTS ballast(slot INTEGER PRIMARY KEY, bytes);
    INSERT INTO head SELECT 0, 0 WHERE NOT EXISTS (SELECT 1 FROM head);
    INSERT OR IGNORE INTO chain VALUES (0, 0);
    COMMIT";
/// Writers begin with this too, so the VFS often takes the write lock for a reader.
const HEAD: &str = "SELECT position, id FROM head";

/// A connection to one of the databases.
pub struct Client {
    pub database: usize,
    connection: Connection,
}

/// Gives the node of `machine` its places, before it opens.
pub fn prepare(machine: usize) -> quorumlite::Result<()> {
    if std::mem::take(&mut world().machine(machine).edits_database) {
        let edit = |connection: Connection| {
            connection.execute_batch("UPDATE head SET id = -1; UPDATE chain SET id = -1")
        };
        note!("edits a database: {:?}", plain(0, OpenFlags::SQLITE_OPEN_READ_WRITE).and_then(edit));
    }
    set_places(Places::parse(&[path(machine, "*.db")])?).map(drop)
}

fn timeout() -> Duration {
    Duration::from_secs(3) + world().plan.latency * 20
}

pub fn path(machine: usize, name: &str) -> PathBuf {
    world().machine(machine).running.as_ref().expect("this process").dir.with_file_name(name)
}

/// A connection without the VFS, on the calling machine.
fn plain(database: usize, flags: OpenFlags) -> Result<Connection> {
    let connection = Connection::open_with_flags(path(caller(), &format!("{database}.db")), flags)?;
    connection.busy_timeout(Duration::ZERO).map(|()| connection)
}

/// Runs transactions in bursts until the run quiesces.
pub async fn run() {
    let work = || {
        // As under `run`, the mount outlives the node. A new connection would otherwise use the
        // plain file.
        let dir = world().machine(caller()).running.as_ref().expect("this process").dir.clone();
        let Ok(mount) = Mount::open(&dir) else { return };
        let mut client = None;
        while !world().is_quiescing() {
            if client.is_none() || rng::one_in(10) {
                drop(client);
                client = allow(Client::connect(usize::from(rng::one_in(4))));
            }
            for client in
                client.iter().flat_map(|client| std::iter::repeat_n(client, rng::below(5)))
            {
                allow(client.step());
            }
            sleep(rng::up_to(world().plan.think_time));
        }
        mount.close();
    };
    tokio::task::spawn_blocking(work).await.expect("it does not panic");
}

/// Checks and discards an error.
pub fn allow<T>(result: Result<T>) -> Option<T> {
    result.inspect_err(check_error).ok()
}

/// Checks that `error` is one that faults may cause. A damaged database never is.
pub fn check_error(error: &rusqlite::Error) {
    let is_allowed = match error.sqlite_error_code() {
        Some(
            rusqlite::ErrorCode::DatabaseBusy
            | rusqlite::ErrorCode::SystemIoFailure
            | rusqlite::ErrorCode::CannotOpen,
        ) => true,
        Some(rusqlite::ErrorCode::DiskFull) => world().plan.faults.contains(&Fault::DiskFull),
        _ => false,
    };
    require!(is_allowed, "{} answers: {error:?}", current_node());
    note!("pages: {error:?}");
}

impl Client {
    pub fn connect(database: usize) -> Result<Client> {
        let path = path(caller(), &format!("{database}.db"));
        let connection = Connection::open_with_flags_and_vfs(path, OpenFlags::default(), VFS_NAME)?;
        connection.busy_timeout(timeout())?;
        let options = Options { timeout: timeout(), ..Options::default() };
        connection.pragma_update(None, "quorumlite_options", options.to_string())?;
        if !connection.table_exists(None, "head")? {
            connection.execute_batch(SCHEMA)?;
        }
        if rng::one_in(4) {
            let pragma = format!("PRAGMA journal_mode = {}", rng::pick(&["WAL", "WAL", "DELETE"]));
            allow(connection.query_row(&pragma, [], |_| Ok(())));
        }
        Ok(Client { database, connection })
    }

    fn step(&self) -> Result<()> {
        match rng::below(10) {
            0..=2 => self.append("BEGIN", HEAD),
            3 => self.append("BEGIN IMMEDIATE", HEAD),
            // The VFS has not seen this text lead to a write, so it must move the snapshot.
            4 | 5 => self.append("BEGIN", &format!("{HEAD} -- {}", "x".repeat(rng::below(2000)))),
            6..=8 => self.read(|_| {}),
            _ => self.read(|_| self.use_plain_sqlite()),
        }
    }

    /// Reads the head with `sql`, and appends to the chain after it.
    pub fn append(&self, begin: &str, sql: &str) -> Result<()> {
        let (id, floor) = {
            let chain = &mut histories().pages[self.database];
            (chain.next_id(), chain.acknowledged)
        };
        let attempt = || {
            self.connection.execute_batch(begin)?;
            let (position, _) = head(&self.connection, sql)?;
            require!(position >= floor, "{} builds on {position} after {floor}", current_node());
            sleep(rng::up_to(Duration::from_millis(rng::pick(&[0, 0, 5]))));
            let next = position + 1;
            let bytes = if rng::one_in(150) { 1_200_000 } else { rng::below(6000) };
            self.connection.execute("REPLACE INTO ballast VALUES (0, ?)", [rng::bytes(bytes)])?;
            self.connection.execute_batch(&format!(
                "UPDATE head SET position = {next}, id = {id};
                 REPLACE INTO chain VALUES ({next}, {id});
                 COMMIT"
            ))?;
            Ok(next)
        };
        let result: Result<i64> = attempt();
        self.roll_back();
        note!("pages: appends {id} to {}: {result:?}", self.database);
        let chain = &mut histories().pages[self.database];
        match result
            .as_ref()
            .map_err(|error| error.sqlite_error().map(|sqlite| sqlite.extended_code.get()))
        {
            Ok(position) => chain.see_commit(*position, id),
            Err(Some(SQLITE_IOERR_COMMIT_UNKNOWN)) => {}
            Err(_) => chain.see_failure(id),
        }
        world().count(if result.is_ok() { "page-commits" } else { "page-failures" });
        result.map(drop)
    }

    /// Reads the head, calls `meanwhile` with its position, and finds the same in the chain.
    pub fn read(&self, meanwhile: impl FnOnce(i64)) -> Result<()> {
        let floor = histories().pages[self.database].acknowledged;
        let attempt = || {
            self.connection.execute_batch("BEGIN")?;
            let (position, id) = head(&self.connection, HEAD)?;
            histories().pages[self.database].see_read(floor, position, id);
            meanwhile(position);
            let last =
                head(&self.connection, "SELECT * FROM chain ORDER BY position DESC LIMIT 1")?;
            require!(
                last == (position, id),
                "{} reads {last:?} and then {position}",
                current_node()
            );
            Ok(())
        };
        let result = attempt();
        self.roll_back();
        result
    }

    /// Checks the whole database.
    pub fn verify(&self) -> Result<()> {
        let found: String =
            self.connection.query_row("PRAGMA integrity_check", [], |row| row.get(0))?;
        require!(found == "ok", "{} finds: {found}", current_node());
        let mut statement = self.connection.prepare("SELECT * FROM chain")?;
        let chain = statement.query_map([], |row| row.try_into())?.collect::<Result<Vec<_>>>()?;
        histories().pages[self.database].check(&chain);
        self.read(|_| self.use_plain_sqlite())
    }

    /// The last position in the live file, as plain SQLite reads it.
    pub fn position_in_file(&self) -> Result<i64> {
        Ok(head(&plain(self.database, OpenFlags::SQLITE_OPEN_READ_ONLY)?, HEAD)?.0)
    }

    /// While the node has the database open, plain SQLite can read it and cannot write it.
    fn use_plain_sqlite(&self) {
        let machine = caller();
        // Every node warns that no place covers `main`, unless it has a worse problem.
        let is_harmless = |warning: String| warning.contains("which no --database");
        let is_sound = world().status(machine).is_some_and(|status| {
            status.problem(ProblemCode::DatabaseAttention).is_none_or(is_harmless)
        });
        let has_faults = {
            let machine = world().machine(machine);
            machine.has_flipped_bits || machine.has_disk_failed()
        };
        if is_sound && !has_faults && allow(self.position_in_file()).is_some() {
            let write = |connection: Connection| connection.execute_batch("BEGIN IMMEDIATE");
            let written = plain(self.database, OpenFlags::SQLITE_OPEN_READ_WRITE).and_then(write);
            // The simulation is not at rest if the node is closing, which releases the file.
            let may_be_closed = !world().is_quiescing() || world().status(machine).is_none();
            require!(
                written.is_err() || may_be_closed,
                "plain SQLite can write on {}",
                current_node()
            );
        }
    }

    fn roll_back(&self) {
        if !self.connection.is_autocommit() {
            allow(self.connection.execute_batch("ROLLBACK"));
        }
    }

    /// As [`Client::append`], for a transaction that the VFS has learned to predict.
    pub fn read_and_append(&self) -> Result<()> {
        self.append("BEGIN", HEAD)
    }
}

fn head(connection: &Connection, sql: &str) -> Result<(i64, i64)> {
    connection.query_row(sql, [], |row| row.try_into())
}
