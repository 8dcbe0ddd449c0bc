//! [`Events`]: the changes to the folders that are not replicated yet, and the commits that wait for
//! them.
//!
//! The kernel queues an inotify event before the call that caused it returns
//! (<https://man7.org/linux/man-pages/man7/inotify.7.html>). So a commit that reads the queue when it
//! begins has an event for each earlier write. Its **barrier** is the number of events so far, and
//! it waits until that many are replicated.

use std::collections::{HashMap, HashSet, VecDeque};
use std::ffi::{OsStr, OsString};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorumlite::tool::barriers::Barrier;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use tokio::sync::oneshot;

use crate::directory::{Directory, cannot, path_to};
use crate::mounts::Mounts;
use crate::selection::{Selection, is_reserved};
use crate::stat::{self, Stat};
use crate::tree::Kind;

/// A close is the only event after writes through `mmap`.
const WATCHED: WatchFlags = WatchFlags::CREATE
    .union(WatchFlags::MODIFY)
    .union(WatchFlags::ATTRIB)
    .union(WatchFlags::CLOSE_WRITE)
    .union(WatchFlags::DELETE)
    .union(WatchFlags::MOVE)
    .union(WatchFlags::MOVE_SELF)
    .union(WatchFlags::DELETE_SELF)
    .union(WatchFlags::ONLYDIR);
/// Lets an application finish a small file, which would otherwise take two commits. A barrier ends
/// the delay.
const SETTLE_TIME: Duration = Duration::from_millis(2);
/// Each commit writes to a database that may be in a folder. Waking for all of those events would
/// slow the commits down.
const IGNORED_EVENTS_PAUSE: Duration = Duration::from_millis(20);

/// Beyond this many events, a scan of all files takes the place of the later ones.
const MAX_EVENTS: usize = 100_000;

/// Identifies a watched folder. The kernel gives one folder the same number each time.
pub(crate) type Watch = i32;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) watch: Watch,
    /// Empty if the event is about the folder itself.
    pub(crate) name: OsString,
    pub(crate) action: Action,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Created,
    /// The content or the metadata, or anything about the folder itself.
    Changed,
    Deleted,
    /// The two events of a rename have the same number.
    MovedFrom(u32),
    MovedTo(u32),

    /// The kernel has dropped events, none of which is older than this wall clock time.
    Overflow(i64),
}

pub(crate) struct Events {
    inotify: OwnedFd,
    /// Interrupts [`Events::wait`].
    wake_up: OwnedFd,
    queue: Mutex<Queue>,
}

struct Queue {
    mounts: Mounts,
    /// The user's path, the watch and the state of each root.
    roots: Vec<(PathBuf, Watch, Stat)>,
    /// They stay here until they are replicated.
    events: VecDeque<Event>,
    /// The number of events that have left the queue.
    replicated: u64,
    /// The number of events at the front whose files may have been read already.
    taken: usize,
    /// The number of events at the last [`Events::after`] of this batch, which follows each only once.
    shown: usize,
    /// Each has its barrier, which never decreases.
    waiters: VecDeque<(u64, oneshot::Sender<Result<()>>)>,
    /// The names whose changes need no event, because they are excluded.
    ignored: HashMap<Watch, HashSet<OsString>>,
    /// When the kernel's queue was last empty.
    drained_at: i64,
    /// Why commits fail until a later batch has replicated all files.
    refusal: Option<Error>,
    /// Why no more changes are replicated.
    end: Option<Error>,
}

impl Events {
    pub(crate) fn new(selection: Arc<Selection>) -> Result<Events> {
        let open = || {
            let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
            let wake_up = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
            let queue = Queue {
                mounts: Mounts::open(selection)?,
                roots: Vec::new(),
                events: VecDeque::new(),
                replicated: 0,
                taken: 0,
                shown: 0,
                waiters: VecDeque::new(),
                ignored: HashMap::new(),
                drained_at: stat::now(),
                refusal: None,
                end: None,
            };
            io::Result::Ok(Events { inotify, wake_up, queue: Mutex::new(queue) })
        };
        open().map_err(|cause| {
            let message = format!(
                "cannot watch the folders of --files ({cause}): check that /proc is mounted, or \
                 raise the limit fs.inotify.max_user_instances with sysctl"
            );
            Error::new(ErrorCode::OutOfResources, message)
        })
    }

    pub(crate) fn watch(&self, directory: &Directory) -> io::Result<Watch> {
        Ok(inotify::add_watch(&self.inotify, path_to(directory), WATCHED)?)
    }

    /// The number of a folder, without asking for more events. Unlike an inode, it is not used again
    /// for a folder that replaces this one.
    pub(crate) fn identify(&self, directory: &Directory) -> io::Result<Watch> {
        let flags = WatchFlags::DELETE_SELF | WatchFlags::MASK_ADD;
        Ok(inotify::add_watch(&self.inotify, path_to(directory), flags)?)
    }

    /// Makes each commit check that `path` still leads to the `root` that has `watch`. No event says that
    /// a link or a folder above it has changed, or that it was removed while a process has it open.
    pub(crate) fn add_root(&self, path: &Path, watch: Watch, root: Stat) {
        self.queue.lock().roots.push((path.to_owned(), watch, root));
    }

    pub(crate) fn unwatch(&self, watch: Watch) {
        // The kernel has already removed that of a deleted folder.
        _ = inotify::remove_watch(&self.inotify, watch);
        self.stop_ignoring(watch, None);
    }

    /// Drops the later changes to the content of `name`, but not its deletion or replacement.
    pub(crate) fn ignore(&self, watch: Watch, name: &OsStr) {
        self.queue.lock().ignored.entry(watch).or_default().insert(name.to_owned());
    }

    /// Undoes [`Events::ignore`] for `name`, or for the whole folder. The caller must then examine
    /// those files.
    pub(crate) fn stop_ignoring(&self, watch: Watch, name: Option<&OsStr>) {
        let ignored = &mut self.queue.lock().ignored;
        match (ignored.get_mut(&watch), name) {
            (Some(names), Some(name)) => _ = names.remove(name),
            _ => _ = ignored.remove(&watch),
        }
    }

    /// Undoes every [`Events::ignore`].
    pub(crate) fn stop_ignoring_all(&self) {
        self.queue.lock().ignored.clear();
    }

    /// Adds the event that a write through `mmap` lacks, for the file at `path`. If a `user` is given,
    /// the file must be theirs. Blocks.
    pub(crate) fn note_written(&self, path: &Path, user: Option<u32>) -> Result<()> {
        let Some((folder, name)) = path.parent().zip(path.file_name()) else { return Ok(()) };
        let is_their_file =
            |stat: Stat| stat.kind == Some(Kind::File) && user.is_none_or(|user| user == stat.user);
        let find_watch = || match Directory::open(folder)? {
            Some(parent) if parent.stat_of(name)?.is_some_and(is_their_file) => {
                self.identify(&parent).map(Some)
            }
            _ => Ok(None),
        };
        let Some(watch) = find_watch().map_err(cannot("watch", folder))? else { return Ok(()) };
        let mut queue = self.queue.lock();
        // After the event of an ordinary write, this one adds nothing.
        self.drain(&mut queue);
        queue.push(watch, name, Action::Changed);
        Ok(())
    }

    /// What a commit that begins now must wait for, if anything. This does not block.
    pub(crate) fn barrier(&self) -> Result<Option<Barrier>> {
        let mut queue = self.queue.lock();
        self.drain(&mut queue);
        if let Some(watch) = queue.find_lost_root() {
            queue.push(watch, OsStr::new(""), Action::Changed);
        }
        if let Some(error) = &queue.end {
            return Err(error.clone());
        }
        if queue.events.is_empty() {
            return queue.refusal.clone().map_or(Ok(None), Err);
        }
        let (sender, receiver) = oneshot::channel();
        let barrier = queue.replicated + queue.events.len() as u64;
        queue.waiters.push_back((barrier, sender));
        drop(queue);
        self.wake();
        Ok(Some(receiver))
    }

    /// Waits up to `timeout` for events, and returns those to replicate next. If a commit waits, they
    /// end at its barrier, so that later writes do not delay it. Otherwise they are left for `pause`.
    pub(crate) fn wait(&self, pause: Duration, timeout: Duration) -> Vec<Event> {
        if self.count() == 0 && self.poll(true, timeout) && self.count() == 0 {
            self.poll(false, IGNORED_EVENTS_PAUSE);
        }
        if self.count() > 0 {
            self.pause(pause.max(SETTLE_TIME));
        }
        let mut queue = self.queue.lock();
        self.drain(&mut queue);
        let barrier = queue.waiters.front().map(|(barrier, _)| barrier - queue.replicated);
        queue.taken = barrier.map_or(queue.events.len(), |count| count as usize);
        queue.events.iter().take(queue.taken).cloned().collect()
    }

    /// Sleeps for `time`, unless a commit waits or begins to.
    fn pause(&self, time: Duration) {
        _ = rustix::io::read(&self.wake_up, &mut [0; 8]);
        let queue = self.queue.lock();
        if queue.waiters.is_empty() && queue.end.is_none() {
            drop(queue);
            self.poll(false, time);
        }
    }

    /// The number of events that are not replicated. This also keeps the kernel's queue from
    /// overflowing.
    pub(crate) fn count(&self) -> usize {
        let mut queue = self.queue.lock();
        self.drain(&mut queue);
        queue.events.len()
    }

    /// The events after the first `count`. They stay in the queue.
    pub(crate) fn after(&self, count: usize) -> Vec<Event> {
        let mut queue = self.queue.lock();
        self.drain(&mut queue);
        queue.shown = queue.events.len();
        queue.events.iter().skip(count).cloned().collect()
    }

    /// Says that the result of the last [`Events::wait`] is dealt with. With a `refusal`, some file is
    /// not replicated, and commits fail until the next call.
    pub(crate) fn finish(&self, refusal: Option<Error>) {
        let mut queue = self.queue.lock();
        queue.refusal.clone_from(&refusal);
        let count = std::mem::take(&mut queue.taken);
        queue.shown = 0;
        queue.events.drain(..count);
        queue.replicated += count as u64;
        let passed = queue.waiters.partition_point(|(barrier, _)| *barrier <= queue.replicated);
        let passed: Vec<_> = queue.waiters.drain(..passed).collect();
        // A commit continues on this thread, and the next one may ask for its barrier.
        drop(queue);
        for (_, waiter) in passed {
            _ = waiter.send(refusal.clone().map_or(Ok(()), Err));
        }
    }

    /// That of the last [`Events::finish`].
    pub(crate) fn refusal(&self) -> Option<Error> {
        self.queue.lock().refusal.clone()
    }

    /// Makes the commits that wait now fail.
    pub(crate) fn fail_waiters(&self, error: &Error) {
        let waiters = std::mem::take(&mut self.queue.lock().waiters);
        for (_, waiter) in waiters {
            _ = waiter.send(Err(error.clone()));
        }
    }

    /// Makes all commits fail from now on, for `reason`. Only the first call has an effect.
    pub(crate) fn end(&self, reason: &str) {
        let error = self.queue.lock().end(reason);
        self.fail_waiters(&error);
        self.wake();
    }

    /// # Errors
    /// The reason of [`Events::end`], or a change of the volumes as of the last look at the events.
    pub(crate) fn check_running(&self) -> Result<()> {
        self.queue.lock().end.clone().map_or(Ok(()), Err)
    }

    fn wake(&self) {
        _ = rustix::io::write(&self.wake_up, &1_u64.to_ne_bytes());
    }

    /// Waits for a wake-up, and if `includes_events` also for an event. Returns false after `timeout`.
    fn poll(&self, includes_events: bool, timeout: Duration) -> bool {
        let mut sources =
            [&self.wake_up, &self.inotify].map(|file| PollFd::new(file, PollFlags::IN));
        let sources = &mut sources[..=usize::from(includes_events)];
        let timeout = Timespec::try_from(timeout).ok();
        let is_ready = poll(sources, timeout.as_ref()).is_ok_and(|count| count > 0);
        _ = rustix::io::read(&self.wake_up, &mut [0; 8]);
        is_ready
    }

    /// Moves the kernel's events to `queue`. It takes only those that are there now, so that a busy
    /// writer cannot keep it here.
    fn drain(&self, queue: &mut Queue) {
        // An event has this many bytes before its name.
        const HEADER_BYTES: u64 = 16;
        let began = stat::now();
        let mut left = rustix::io::ioctl_fionread(&self.inotify).unwrap_or(u64::MAX) / HEADER_BYTES;
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut reader = inotify::Reader::new(&self.inotify, &mut buffer);
        while left > 0 || !reader.is_buffer_empty() {
            let Ok(event) = reader.next() else { break };
            left = left.saturating_sub(1);
            let name = OsStr::from_bytes(event.file_name().map_or(b"", |name| name.to_bytes()));
            if let Some(action) = action_of(event.events(), event.cookie(), queue.drained_at) {
                queue.push(event.wd(), name, action);
            }
        }
        queue.drained_at = began;
        if let Some(path) = queue.mounts.find_change() {
            queue.end(&format!(
                "a volume was mounted or unmounted at {}. The cluster keeps its files",
                path.display()
            ));
            self.wake();
        }
    }
}

impl Queue {
    /// The roots are open, so the kernel answers from its cache.
    fn find_lost_root(&self) -> Option<Watch> {
        let leads_to = |path: &Path, root: &Stat| {
            path.metadata()
                .is_ok_and(|found| (found.dev(), found.ino()) == (root.device, root.inode))
        };
        self.roots.iter().find(|(path, _, root)| !leads_to(path, root)).map(|(_, watch, _)| *watch)
    }

    /// Returns the first reason, as an error.
    fn end(&mut self, reason: &str) -> Error {
        // With this code, the commit does not return to an application that is about to be ended.
        self.end.get_or_insert_with(|| Error::new(ErrorCode::InstanceReplaced, reason)).clone()
    }

    fn push(&mut self, watch: Watch, name: &OsStr, action: Action) {
        let is_ignored = || self.ignored.get(&watch).is_some_and(|names| names.contains(name));
        if is_reserved(name) || action == Action::Changed && is_ignored() || self.end.is_some() {
            return;
        }
        let last = self.events.back().filter(|_| self.events.len() > self.taken);
        let event = if self.events.len() < MAX_EVENTS {
            Event { watch, name: name.to_owned(), action }
        } else if last.is_some_and(|last| matches!(last.action, Action::Overflow(_))) {
            return;
        } else {
            Event { watch, name: OsString::new(), action: Action::Overflow(self.drained_at) }
        };
        if last != Some(&event) || self.events.len() == self.shown {
            self.events.push_back(event);
        }
    }
}

fn action_of(flags: ReadFlags, cookie: u32, drained_at: i64) -> Option<Action> {
    let actions = [
        (ReadFlags::QUEUE_OVERFLOW, Action::Overflow(drained_at)),
        (ReadFlags::CREATE, Action::Created),
        (ReadFlags::DELETE, Action::Deleted),
        (ReadFlags::MOVED_FROM, Action::MovedFrom(cookie)),
        (ReadFlags::MOVED_TO, Action::MovedTo(cookie)),
        (ReadFlags::MODIFY | ReadFlags::ATTRIB | ReadFlags::CLOSE_WRITE, Action::Changed),
        (ReadFlags::MOVE_SELF | ReadFlags::DELETE_SELF, Action::Changed),
    ];
    actions.into_iter().find(|(flag, _)| flags.intersects(*flag)).map(|(_, action)| action)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watched() -> (tempfile::TempDir, Events) {
        let home = tempfile::tempdir().unwrap();
        let places = quorumlite::tool::files::Places::parse(&[home.path().join("app.db")]).unwrap();
        let events = Events::new(Selection::parse(&places, &[], &[], 0).unwrap().into()).unwrap();
        let directory = Directory::open(&home.path().canonicalize().unwrap()).unwrap().unwrap();
        events.watch(&directory).unwrap();
        (home, events)
    }

    fn take(events: &Events) -> Vec<OsString> {
        let taken = events.wait(Duration::ZERO, Duration::ZERO);
        let mut names: Vec<_> = taken.into_iter().map(|event| event.name).collect();
        names.dedup();
        names
    }

    #[test]
    fn a_commit_waits_for_earlier_writes_and_not_for_later_ones() {
        let (home, events) = watched();
        assert!(events.barrier().unwrap().is_none());
        std::fs::write(home.path().join("earlier"), "text").unwrap();
        let mut barrier = events.barrier().unwrap().unwrap();
        std::fs::write(home.path().join("later"), "text").unwrap();

        assert_eq!(take(&events), ["earlier"]);
        assert!(barrier.try_recv().is_err());
        events.finish(None);
        barrier.try_recv().unwrap().unwrap();
        assert_eq!(take(&events), ["later"]);
    }

    #[test]
    fn a_write_to_a_file_that_is_being_followed_has_its_own_event() {
        let (home, events) = watched();
        std::fs::write(home.path().join("copy"), "half").unwrap();
        let count = events.after(0).len();
        std::fs::write(home.path().join("copy"), "the whole").unwrap();
        assert_eq!(events.after(count).len(), 1);
    }

    #[test]
    fn a_write_to_a_file_that_is_being_sent_needs_another_batch() {
        let (home, events) = watched();
        std::fs::write(home.path().join("log"), "one").unwrap();
        assert_eq!(take(&events), ["log"]);
        std::fs::write(home.path().join("log"), "two").unwrap();
        let mut barrier = events.barrier().unwrap().unwrap();
        events.finish(None);
        assert!(barrier.try_recv().is_err());
    }
}
