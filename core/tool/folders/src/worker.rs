//! [`Worker`]: the thread that does all work on the files, as a standby or for the active instance.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use quorumlite::tool::barriers::Machines;
use quorumlite::tool::files::{FILES_DATABASE, Mount, Options};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, ErrorCode, Result};
use tokio::sync::oneshot;

use crate::above;
use crate::capture::{Capture, Root, warn_of_recent_deletions};
use crate::claims::Claims;
use crate::database::Database;
use crate::events::Events;
use crate::first_start::{self, Choice, Readiness};
use crate::index::Identities;
use crate::mirror::{Mirror, Purpose};
use crate::notices::Topic;
use crate::replica::Replica;
use crate::selection::{Folder, Selection};

/// How often a standby looks for commits.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A standby compares all files this often, plus the second time for each, which keeps that below one
/// per cent of a core.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
const SCAN_INTERVAL_PER_FILE: Duration = Duration::from_millis(1);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often a standby syncs the files that it has written.
const SYNC_INTERVAL: Duration = Duration::from_secs(300);
/// The longest wait for other nodes on a standby, which must soon see the next request.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) enum Request {
    /// Takes one step in choosing the source of new folders.
    Compare(Machines, oneshot::Sender<Result<Readiness>>),
    /// Puts the files in place, answers, and then replicates their changes until the events end.
    Activate { events: Arc<Events>, fence: Option<i64>, started: oneshot::Sender<Result<()>> },
    /// Syncs the files, answers and ends.
    Close(oneshot::Sender<()>),
}

pub(crate) struct Worker {
    pub(crate) replica: Replica,
    pub(crate) claims: Claims,
    pub(crate) mount: Arc<Mount>,
    pub(crate) options: Options,
    pub(crate) node_id: String,
    /// A standalone node is never a standby, and accepts changes that were made while it was stopped.
    pub(crate) is_standalone: bool,
    /// The keys of the new folders for which this machine is the source.
    pub(crate) sources: Vec<String>,
    /// The [`Machines::choices`] that this machine's offers include.
    pub(crate) choices: u64,
}

/// The progress of a standby.
struct Standby {
    database: Option<Database>,
    next_poll: Instant,
    next_scan: Instant,
    next_sync: Instant,
}

impl Standby {
    fn new() -> Standby {
        let now = Instant::now();
        Standby { database: None, next_poll: now, next_scan: now, next_sync: now + SYNC_INTERVAL }
    }
}

impl Worker {
    pub(crate) fn run(mut self, requests: &Receiver<Request>) {
        let mut standby = Standby::new();
        // Until the first request, the cluster may have yet to adopt the databases in the folders.
        let mut request = requests.recv().map_err(RecvTimeoutError::from);
        let mut was_active = false;
        loop {
            match request {
                Ok(Request::Compare(machines, answer)) => _ = answer.send(self.compare(&machines)),
                Ok(Request::Activate { events, fence, started }) => {
                    standby.database = None;
                    self.activate(&events, fence, started);
                    standby = Standby::new();
                    was_active = true;
                }
                Ok(Request::Close(closed)) => {
                    if was_active || self.replica.index.needs_sync() {
                        self.replica.sync();
                    }
                    drop((standby, self));
                    _ = closed.send(());
                    return;
                }
                Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout) if self.is_standalone => {}
                Err(RecvTimeoutError::Timeout) => self.follow(&mut standby),
            }
            request = requests.recv_timeout(POLL_INTERVAL);
        }
    }

    fn open(&self, consistency: Consistency) -> Result<Database> {
        Database::open(
            &self.mount,
            Options { consistency, timeout: STANDBY_TIMEOUT, ..self.options },
        )
    }

    fn has_database(&self) -> bool {
        self.replica.node.has_database(FILES_DATABASE)
    }

    /// The keys of the folders that the cluster has, as far as this node knows.
    fn replicated_folders(&self) -> Result<Vec<String>> {
        if self.has_database() { self.open(Consistency::None)?.folders() } else { Ok(Vec::new()) }
    }

    fn compare(&mut self, machines: &Machines) -> Result<Readiness> {
        let selection = self.replica.selection.clone();
        self.claims.renew(&selection)?;
        let replicated = self.replicated_folders()?;
        if let Err(error) = check_covers(&self.mount, &replicated, Some(&selection)) {
            return if self.is_standalone {
                Err(error)
            } else {
                Ok(self.wait(error.message().to_owned()))
            };
        }
        let is_new = |folder: &&Folder| !replicated.contains(&folder.key);
        let new: Vec<_> = selection.folders.iter().filter(is_new).cloned().collect();
        self.sources.clear();
        let Some(first) = new.first().map(|folder| folder.path.display()) else {
            self.replica.notices.set_failure(None);
            return Ok(Readiness::Ready);
        };
        let database = self.open(Consistency::Linearizable)?;
        let adopt = self.mount.places().adopt_command();
        let is_chosen = machines.choices > self.choices;
        let choice = first_start::compare(
            &self.replica,
            &database,
            &new,
            &self.node_id,
            machines,
            is_chosen,
        )?;
        self.choices = machines.choices;
        let reason = match choice {
            Choice::Source(source) if source == self.node_id => {
                self.sources = new.into_iter().map(|folder| folder.key).collect();
                self.replica.notices.set_failure(None);
                return Ok(Readiness::Ready);
            }
            Choice::Source(source) => {
                return Ok(Readiness::Waiting(format!("waiting for {source} to copy {first}")));
            }
            Choice::Waiting(absent) => {
                return Ok(Readiness::Waiting(format!(
                    "waiting for {} to start with the same --files, and to compare {first}. To start \
                     with this machine's files instead, run: {adopt}",
                    absent.join(" and ")
                )));
            }
            Choice::Differs(machines) => format!(
                "the folders of --files on {} differ, so the application does not start until you \
                 choose one. The files of the others will be set aside. On the machine that has the \
                 right files, run: {adopt}",
                machines.join(" and ")
            ),
        };
        Ok(self.wait(reason))
    }

    /// Waits for something that only the user can do.
    fn wait(&self, reason: String) -> Readiness {
        self.replica.notices.set_failure(Some(reason));
        Readiness::NeedsUser
    }

    /// Takes one step as a standby.
    fn follow(&mut self, standby: &mut Standby) {
        let began = Instant::now();
        if began < standby.next_poll || !self.has_database() {
            return;
        }
        let scans = began >= standby.next_scan;
        // A node that is behind would put older files in place of those that the disk has.
        if standby.database.is_none() {
            let caught_up =
                self.open(Consistency::Linearizable).and_then(|database| database.state());
            standby.database = caught_up.and_then(|_| self.open(Consistency::None)).ok();
        }
        let Some(database) = &standby.database else {
            standby.next_poll = Instant::now() + RETRY_PAUSE;
            return;
        };
        if let Err(error) = self.mirror(database, scans, Purpose::Standby, &|| Ok(())) {
            let fault = format!("this machine cannot take over: {}", error.message());
            self.replica.notices.set_standby_fault(Some(fault));
            *standby = Standby { next_poll: Instant::now() + RETRY_PAUSE, ..Standby::new() };
            return;
        }
        self.replica.notices.set_standby_fault(None);
        if scans {
            let files = self.replica.tree.len() as u32;
            standby.next_scan = Instant::now() + SCAN_INTERVAL + SCAN_INTERVAL_PER_FILE * files;
            self.replica.report_kept();
        }
        if began >= standby.next_sync && self.replica.index.needs_sync() {
            self.replica.sync();
            standby.next_sync = Instant::now() + SYNC_INTERVAL;
        }
    }

    fn mirror(
        &mut self,
        database: &Database,
        scans: bool,
        purpose: Purpose,
        check_running: &dyn Fn() -> Result<()>,
    ) -> Result<()> {
        if let Some(state) = database.begin_read()?
            && (state.sequence != self.replica.sequence || scans)
        {
            self.claims.renew(&self.replica.selection)?;
            above::apply(&mut self.replica, database)?;
            let mirror = Mirror::new(&mut self.replica, database, purpose, check_running);
            mirror.run(state, scans).inspect_err(|_| self.replica.unload())?;
        }
        database.commit()
    }

    fn activate(
        &mut self,
        events: &Events,
        fence: Option<i64>,
        started: oneshot::Sender<Result<()>>,
    ) {
        let _end = EndOnDrop(events);
        let roots = match self.put_files_in_place(events) {
            Ok(roots) => roots,
            Err(error) => {
                _ = started.send(Err(error));
                return;
            }
        };
        self.replica.notices.set_standby_fault(None);
        let options = Options { fence, ..self.options };
        let mut capture = Capture::new(&mut self.replica, events, &self.mount, options, roots);
        let begun = capture.start();
        let has_begun = begun.is_ok();
        _ = started.send(begun);
        if has_begun {
            self.sources.clear();
            events.end(capture.run().message());
            // A standby sets those files aside.
            self.replica.notices.retain(Topic::Skipped, |_| false);
        }
        if events.count() > 0 {
            self.replica.index.distrust_recent();
        }
        self.replica.notices.set_failure(None);
    }

    /// Makes the folders that the cluster has equal to its files, and returns all that are replicated.
    fn put_files_in_place(&mut self, events: &Events) -> Result<Vec<Root>> {
        let selection = self.replica.selection.clone();
        let database = Database::open(
            &self.mount,
            Options { consistency: Consistency::Linearizable, ..self.options },
        )?;
        let replicated = database.folders()?;
        check_covers(&self.mount, &replicated, Some(&selection))?;

        self.claims.renew(&selection)?;
        let mut roots = Vec::new();
        for folder in &selection.folders {
            let is_replicated = replicated.contains(&folder.key);
            if is_replicated || self.sources.contains(&folder.key) {
                roots.push(Root::open(folder, !is_replicated, events)?);
            }
        }
        // A standalone node has no other copy, so its disk has the last word on the files that it has.
        let index = &self.replica.index;
        let is_source = self.is_standalone && index.is_source(&self.claims.identities());
        index.set_source(&if is_source { self.claims.identities() } else { Identities::new() })?;
        let purpose = if is_source { Purpose::FillGaps } else { Purpose::Activation };
        self.replica.strays.clear();
        self.mirror(&database, true, purpose, &|| events.check_running())?;
        if self.is_standalone {
            self.replica.index.set_source(&self.claims.identities())?;
        }
        self.replica.report_kept();
        if !self.is_standalone && !replicated.is_empty() {
            warn_of_recent_deletions(&database, self.mount.places())?;
        }
        Ok(roots)
    }
}

/// Keeps the commits from waiting for a worker that has panicked.
struct EndOnDrop<'a>(&'a Events);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0
                .end("the replication of the files has failed: restart `run`, and report this bug");
        }
    }
}

/// Fails unless `selection` has each of the `replicated` folders.
pub(crate) fn check_covers(
    mount: &Mount,
    replicated: &[String],
    selection: Option<&Selection>,
) -> Result<()> {
    let is_covered =
        |key: &&String| selection.is_some_and(|own| own.folder(key.as_ref()).is_some());
    let Some(key) = replicated.iter().find(|key| !is_covered(key)) else { return Ok(()) };
    let folder = mount.places().path_of(key);
    let folder = folder.display();
    let message = format!(
        "the application would lack its files here, because the cluster replicates {folder}: add \
         --files {folder}. To stop replicating that folder instead, run: quorumlite files {} forget \
         {folder}",
        mount.dir().display()
    );
    Err(Error::new(ErrorCode::ConfigDatabases, message))
}
