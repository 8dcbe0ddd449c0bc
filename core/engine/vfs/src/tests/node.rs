//! [`Node`]: a real page store behind a log in memory, whose answers a test can choose.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, Once};
use std::time::Duration;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::read_lease::ReadLease;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Change, Commit, Grant, Lock, Reply, Request, State};
use quorumlite_pages::store::{Found, LogIndexes, Store};
use quorumlite_pages::{MAIN, OfferState, Places, resolve};
use rusqlite::{Connection, OpenFlags};
use tempfile::TempDir;

use crate::{Link, Mount, NAME, Native, Options, register_bundled};

/// Runs `test` with a WAL and with a rollback journal. The database has the tables `t` and `other`,
/// each with one row whose `n` is 0.
pub(super) fn in_each_mode(test: impl Fn(&Node)) {
    for mode in ["wal", "delete"] {
        println!("journal mode: {mode}");
        test(&Node::new(mode));
    }
}

/// The result of a query for one number.
pub(super) fn number(connection: &Connection, sql: &str) -> i64 {
    connection.query_row(sql, [], |row| row.get(0)).unwrap()
}

/// The extended result code with which `sql` fails.
pub(super) fn failure(connection: &Connection, sql: &str) -> i32 {
    connection.execute_batch(sql).unwrap_err().sqlite_error().unwrap().extended_code.into()
}

/// The result must be dropped before `connection`.
pub(super) fn native(connection: &Connection) -> Native {
    // SAFETY: the connection is open and of the bundled SQLite, and each test keeps it longer.
    unsafe { Native::new(connection.handle(), Options::default()) }.unwrap()
}

/// What becomes of a commit.
#[derive(Clone, Copy, Default)]
pub(super) enum Fate {
    #[default]
    Applied,
    Refused,
    /// It is applied, but the link breaks before the reply.
    Unanswered,
    /// It stands for the commit of another node, so its connection must not be used again. If it
    /// `succeeds`, it is applied when a later holder of the write lock waits for it. Otherwise it
    /// stays pending, and each such wait fails.
    Pending {
        succeeds: bool,
    },
}

pub(super) struct Node {
    pub(super) mode: &'static str,
    server: Arc<Mutex<Server>>,
    mount: Arc<Mount>,
    _dir: TempDir,
}

struct Server {
    store: Store,
    log: Arc<Mutex<Vec<Vec<Change>>>>,
    /// The link that has the write lock.
    holder: Option<usize>,
    /// Each commit is answered with an offer of the lock.
    makes_offers: bool,
    /// The link to which the lock is offered.
    offered_to: Option<usize>,
    links: usize,
    next_fate: Fate,
    /// A commit that is not in the log yet, and whether it will get there.
    pending: Option<(Change, bool)>,
    calls: Vec<Call>,
}

struct TestLink {
    id: usize,
    server: Arc<Mutex<Server>>,
    replies: VecDeque<Reply>,
}

impl Node {
    pub(super) fn new(mode: &'static str) -> Node {
        static REGISTER: Once = Once::new();
        REGISTER.call_once(|| register_bundled(false).unwrap());
        let dir = tempfile::tempdir().unwrap();
        let path = resolve(dir.path());
        let server = Arc::new(Mutex::new(Server::new(Places::load(&path).unwrap())));
        let mount = Mount::open(&path).unwrap();
        let shared = server.clone();
        mount.set_local(Box::new(move || Ok(Box::new(TestLink::new(&shared)))));

        let node = Node { mode, server, mount, _dir: dir };
        let schema = format!(
            "PRAGMA journal_mode = {mode};
             CREATE TABLE t(n, data); INSERT INTO t(n) VALUES (0);
             CREATE TABLE other(n); INSERT INTO other VALUES (0);"
        );
        node.connect().execute_batch(&schema).unwrap();
        node.take_calls();
        node
    }

    pub(super) fn path(&self) -> PathBuf {
        self.mount.path(MAIN)
    }

    /// A connection through the VFS that has read the schema, and does not wait for locks.
    pub(super) fn connect(&self) -> Connection {
        let connection =
            Connection::open_with_flags_and_vfs(self.path(), OpenFlags::default(), NAME).unwrap();
        connection.busy_timeout(Duration::ZERO).unwrap();
        number(&connection, "SELECT count(*) FROM sqlite_schema");
        connection
    }

    /// Runs a query on the real file without the VFS, after checking that file's integrity.
    pub(super) fn stored(&self, sql: &str) -> i64 {
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY;
        let plain = Connection::open_with_flags(self.path(), flags).unwrap();
        let check = "SELECT integrity_check = 'ok' FROM pragma_integrity_check";
        assert_eq!(number(&plain, check), 1);
        number(&plain, sql)
    }

    pub(super) fn set_next_fate(&self, fate: Fate) {
        self.server().next_fate = fate;
    }

    pub(super) fn grant_read_lease(&self) {
        let expiry = ReadLease::now() + Duration::from_secs(3600);
        self.server().store.memory().read_lease.renew(0, expiry);
    }

    pub(super) fn make_offers(&self) {
        self.server().makes_offers = true;
    }

    /// Logs an entry that changes no page, such as the release of a fence.
    pub(super) fn log_other_entry(&self) {
        let server = self.server();
        let index = server.store.applied() + 1;
        server.log.lock().unwrap().push(Vec::new());
        server.store.apply(&[], index);
        server.store.memory().set_applied(index);
    }

    pub(super) fn is_locked(&self) -> bool {
        self.server().holder.is_some()
    }

    pub(super) fn state(&self) -> State {
        self.server().store.state(MAIN)
    }

    /// The requests since the last call of this.
    pub(super) fn take_calls(&self) -> Vec<Call> {
        std::mem::take(&mut self.server().calls)
    }

    /// As [`Node::take_calls`], for the commits and their chunks.
    pub(super) fn take_commits(&self) -> Vec<Commit> {
        let commit_of = |call| if let Call::Commit(commit) = call { Some(commit) } else { None };
        self.take_calls().into_iter().filter_map(commit_of).collect()
    }

    fn server(&self) -> MutexGuard<'_, Server> {
        self.server.lock().unwrap()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.mount.close();
    }
}

impl Server {
    fn new(places: Places) -> Server {
        let log = Arc::new(Mutex::new(Vec::<Vec<Change>>::new()));
        let entries = log.clone();
        let read = move |index| Ok(entries.lock().unwrap()[index as usize - 1].clone());
        Server {
            store: Store::open(places, Vec::new(), LogIndexes::default(), Box::new(read)).unwrap(),
            log,
            holder: None,
            makes_offers: false,
            offered_to: None,
            links: 0,
            next_fate: Fate::Applied,
            pending: None,
            calls: Vec::new(),
        }
    }

    /// Returns `None` if there is no reply.
    fn answer(&mut self, link: usize, call: Call) -> Result<Option<Reply>> {
        if !matches!(call, Call::Refresh(_)) {
            self.end_offer();
        }
        let mut reply = Reply::default();
        match call {
            Call::Open(open) => {
                self.unlock(link);
                let Found::Ready(opened) = self.store.inspect(&open.database)? else {
                    panic!("a connection has written to the real file");
                };
                reply.opened = Some(opened);
            }
            Call::Lock(lock) => reply.grant = self.lock(link, lock),
            Call::Unlock(_) => {
                self.unlock(link);
                return Ok(None);
            }
            Call::Commit(commit) => return self.commit(link, commit),
            Call::AwaitPending(_) => self.decide_pending()?,
            Call::Checkpoint(truncates) => {
                assert!(self.store.wals().checkpoint(MAIN, truncates)?);
            }
            Call::Refresh(_) | Call::AwaitChunks(_) | Call::RewindWal(_) | Call::Close(_) => {}
            other => panic!("no test expects {other:?}"),
        }
        Ok(Some(reply))
    }

    fn lock(&mut self, link: usize, lock: Lock) -> Option<Grant> {
        if *self.holder.get_or_insert(link) != link {
            return None;
        }
        let early = if lock.is_early { link as u64 } else { 0 };
        if lock.is_early {
            self.store.memory().lock_slot(early).add_early_lock();
        }
        let pending = Vec::from_iter(self.pending.iter().map(|(change, _)| change.clone()));
        let head = pending.last().map_or(self.store.state(MAIN), Change::result);
        Some(Grant { head: Some(head), pending, early, ..Grant::default() })
    }

    /// Adds an offer to the `reply` to a commit, if the lock is free.
    fn offer(&mut self, link: usize, reply: Reply) -> Reply {
        if !self.makes_offers || self.holder.is_some() {
            return reply;
        }
        assert!(self.store.memory().lock_slot(link as u64).add_offer());
        self.offered_to = Some(link);
        let head = Some(self.store.state(MAIN));
        let grant = Some(Grant { head, early: link as u64, ..Grant::default() });
        Reply { grant, checked_index: Some(self.store.applied()), ..reply }
    }

    fn end_offer(&mut self) {
        if let Some(link) = self.offered_to.take()
            && self.store.memory().lock_slot(link as u64).end_offer() != Some(OfferState::Open)
        {
            self.holder = Some(link);
        }
    }

    fn unlock(&mut self, link: usize) {
        if self.holder == Some(link) {
            self.holder = None;
            self.store.memory().lock_slot(link as u64).take_early_lock();
        }
    }

    fn commit(&mut self, link: usize, commit: Commit) -> Result<Option<Reply>> {
        assert_eq!(self.holder, Some(link), "a commit has come without the write lock");
        let change = commit.change.unwrap();
        if change.is_chunk {
            return Ok(Some(self.append(change)));
        }
        if !commit.continues {
            self.unlock(link);
        }
        self.decide_pending()?;
        assert_eq!(change.base_version, self.store.state(MAIN).version);
        match std::mem::take(&mut self.next_fate) {
            Fate::Applied => Ok(Some(self.offer(link, self.append(change)))),
            Fate::Refused => Err(refusal()),
            Fate::Unanswered => {
                self.append(change);
                Ok(None)
            }
            Fate::Pending { succeeds } => {
                self.pending = Some((change, succeeds));
                Ok(Some(Reply::default()))
            }
        }
    }

    fn decide_pending(&mut self) -> Result<()> {
        if let Some((_, false)) = self.pending {
            return Err(refusal());
        }
        if let Some((change, _)) = self.pending.take() {
            self.append(change);
        }
        Ok(())
    }

    /// Logs and applies `change`, unless it has no pages.
    fn append(&self, change: Change) -> Reply {
        if change.state.is_some() {
            let index = self.store.applied() + 1;
            self.log.lock().unwrap().push(vec![change.clone()]);
            self.store.apply(&[(index, vec![change])], index);
            assert!(self.store.problems().is_empty(), "{:?}", self.store.problems());
        }
        Reply { index: self.store.applied(), ..Reply::default() }
    }
}

fn refusal() -> Error {
    Error::new(ErrorCode::DatabaseUnavailable, "the test has refused the commit")
}

impl TestLink {
    fn new(server: &Arc<Mutex<Server>>) -> TestLink {
        let mut locked = server.lock().unwrap();
        locked.links += 1;
        TestLink { id: locked.links, server: server.clone(), replies: VecDeque::new() }
    }
}

impl Link for TestLink {
    fn send(&mut self, request: Request, _: &dyn Fn() -> bool) -> io::Result<()> {
        // A failed assertion here becomes a result code, but the lock then fails the test.
        let mut server = self.server.lock().unwrap();
        let call = request.call.unwrap();
        server.calls.push(call.clone());
        let failed = |error: Error| Reply { failure: Some((&error).into()), ..Reply::default() };
        self.replies
            .extend(server.answer(self.id, call).unwrap_or_else(|error| Some(failed(error))));
        Ok(())
    }

    fn receive(&mut self, _: &dyn Fn() -> bool) -> io::Result<Reply> {
        self.replies.pop_front().ok_or(io::ErrorKind::BrokenPipe.into())
    }

    fn is_in_process(&self) -> bool {
        true
    }
}

impl Drop for TestLink {
    fn drop(&mut self) {
        if let Ok(mut server) = self.server.lock() {
            server.unlock(self.id);
        }
    }
}
