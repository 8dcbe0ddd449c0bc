//! [`CrashMarker`]: records in the file `applying` which entries are being applied, so that a
//! command that crashes the process does not do so at every start.
//!
//! The marker costs one `pwrite` per transaction and need only survive the process, so it is synced
//! only to seal or unseal its [`CommitBound`]. The rules:
//!
//! * The first crash makes the whole transaction **suspect**. That proves little, since a busy node
//!   is always applying something. Suspects are then applied one at a time.
//! * An entry with [`HALT`] points is no longer applied. That takes two more crashes within its
//!   statement, since repeated kills may hit the same statement once.
//! * Crashes that probably came from outside count half: those after half a second of applying, or
//!   while no statement ran. Five of them halt.
//! * The second local failure halts, unless it is unrelated to the command, like a full disk.
//! * Nothing counts across a reboot, if the system has a boot ID.

use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorumlite_base::env::threads::ProcessorTime;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_base::host::private::{self, Existing};
use quorumlite_base::status::Halted;

use crate::vfs::paths::disk_error;
use crate::watchdog::marker_file::{
    BOUND_AT, CommitBound, FAILED_AT, FILE, HEAD, LENGTH, MarkerContent, MarkerFile, REASON_AT,
    RUNNING_AT, Record, Suspect, decode, write,
};
use crate::watchdog::monitor::ApplyMonitor;

/// The points for an error, a crash in an isolated statement, and any other crash.
const ERROR: u32 = 3;
const FULL: u32 = 2;
const HALF: u32 = 1;
/// An entry with this many points is no longer applied.
const HALT: u32 = 5;

const CRASH_REASON: &str = "the process ended while it was being applied";

impl MarkerContent {
    /// Computes the current suspect, given the applied index.
    fn current_suspect(&self, applied: u64, boot: u64) -> Suspect {
        let Record { first, last, suspect, .. } = self.record;
        let known = if suspect.last > applied { suspect } else { Suspect::default() };
        if last <= applied || self.record.boot != boot {
            return known;
        }
        let one_by_one = known.last >= first && known.first <= last;
        let points = match (self.failed, one_by_one && self.running) {
            _ if self.slow => HALF,
            (true, _) => ERROR,
            (false, true) => FULL,
            (false, false) => HALF,
        };
        if one_by_one {
            let (crashes, points) = (known.crashes + 1, known.points + points);
            Suspect { first, last, crashes, points }
        } else {
            Suspect { first, last, crashes: 1, points }
        }
    }
}

#[derive(Debug)]
pub struct CrashMarker {
    monitor: Arc<ApplyMonitor>,
    record: Record,
    reason: String,
    bound: CommitBound,
    transactions: u64,
    one_by_one: bool,
}

impl CrashMarker {
    /// Evaluates the marker that the previous process left in `dir`. An I/O error only disables
    /// crash detection.
    pub fn open(dir: &Path, applied: u64) -> CrashMarker {
        if MemoryFolder::is_memory_path(dir) {
            // An in-memory node is never restarted.
            return CrashMarker::new(ApplyMonitor::new(None), Record::default(), String::new());
        }
        let path = dir.join(FILE);
        let file = private::create_file(&path, Existing::Keep);
        let mut bytes = Vec::new();
        let file = file.and_then(|mut file| {
            Read::by_ref(&mut file).take(LENGTH as u64).read_to_end(&mut bytes)?;
            if bytes.len() < LENGTH {
                file.set_len(LENGTH as u64)?;
            }
            Ok(MarkerFile { id: FileId::of(&file)?, file })
        });
        let file = file.inspect_err(|e| {
            tracing::warn!(error = %e, path = %path.display(), "cannot open the crash marker; crash detection is disabled");
        });
        let boot = boot_id();
        let found = decode(&bytes).unwrap_or_default();
        let mut bound = CommitBound::decode(&bytes).unwrap_or_default();
        if !bound.is_sealed && (boot == 0 || found.record.boot != boot) {
            bound.upto = u64::MAX;
        }
        let suspect = found.current_suspect(applied, boot);
        let reason = match (suspect.crashes > found.record.suspect.crashes, found.failed) {
            (true, false) => CRASH_REASON.to_owned(),
            _ => found.reason,
        };
        if suspect.crashes > 0 {
            let Suspect { first, last, crashes, .. } = suspect;
            tracing::warn!(
                first,
                last,
                crashes,
                reason,
                "the previous run stopped while applying a command"
            );
        }
        let record = Record { first: 0, last: 0, boot, suspect };
        let mut mark = CrashMarker::new(ApplyMonitor::new(file.ok()), record, reason);
        mark.bound = bound;
        mark.write_all(false);
        mark
    }

    fn new(monitor: ApplyMonitor, record: Record, reason: String) -> CrashMarker {
        CrashMarker {
            monitor: Arc::new(monitor),
            record,
            reason,
            bound: CommitBound::default(),
            transactions: 0,
            one_by_one: false,
        }
    }

    pub fn monitor(&self) -> Arc<ApplyMonitor> {
        self.monitor.clone()
    }

    /// The last entry that may have been applied before a power cut. Call it when the node starts.
    pub fn possibly_applied(&mut self, last_log_index: u64) -> u64 {
        if self.bound.upto == u64::MAX {
            self.bound.upto = last_log_index;
            self.write_all(false);
        }
        self.bound.upto
    }

    /// Records that this run committed nothing after `applied`, so that the next entry can be voided
    /// even after a reboot. On an error the node must stop.
    pub fn seal(&mut self, applied: u64) -> Result<()> {
        self.store(CommitBound { upto: self.bound.upto.max(applied), is_sealed: true })
    }

    /// Must succeed before anything is committed.
    pub(crate) fn unseal(&mut self) -> Result<()> {
        self.store(CommitBound { is_sealed: false, ..self.bound })
    }

    fn store(&mut self, bound: CommitBound) -> Result<()> {
        if let Some(marker) = self.monitor.file.as_ref().filter(|_| bound != self.bound) {
            let written = marker.write(BOUND_AT as u64, &bound.encode());
            let synced = written.and_then(|()| marker.file.sync_data());
            synced.map_err(|e| disk_error("sync", Path::new(FILE), e))?;
            self.bound = bound;
        }
        Ok(())
    }

    /// The entry at which applying has halted, if any.
    pub fn halted(&self) -> Option<Halted> {
        let Suspect { first, last, crashes, points } = self.record.suspect;
        (first == last && points >= HALT).then(|| Halted {
            index: first,
            attempts: crashes,
            reason: self.reason.clone(),
        })
    }

    /// Whether this entry must be applied in its own transaction.
    pub(crate) fn is_suspect(&self, index: u64) -> bool {
        index <= self.record.suspect.last
    }

    /// Records the start of a transaction.
    pub fn begin(&mut self, first: u64, last: u64) {
        self.one_by_one = self.is_suspect(first);
        (self.record.first, self.record.last) = (first, last);
        write(self.monitor.file.as_ref(), 0, &self.record.encode());
        self.transactions += 1;
        self.monitor.time.get_or_init(ProcessorTime::of_this_thread);
        self.monitor.busy.store(self.transactions, Ordering::Release);
    }

    /// Records the start of a command of `entry`, or its end if `None`.
    pub fn command(&self, entry: Option<u64>) {
        if entry.is_some() {
            self.monitor.commands.fetch_add(1, Ordering::Release);
        }
        self.monitor.entry.store(entry.unwrap_or(0), Ordering::Release);
        if self.one_by_one {
            write(self.monitor.file.as_ref(), RUNNING_AT, &[u8::from(entry.is_some())]);
        }
    }

    /// Sets the step budget of a command.
    pub(crate) fn allow(&self, steps: u64) {
        self.monitor.steps.store(steps, Ordering::Relaxed);
    }

    /// Records that the transaction was committed or rolled back.
    pub fn ended(&mut self, applied: u64) {
        self.idle();
        if self.record.suspect.last <= applied {
            self.record.suspect = Suspect::default();
        }
    }

    /// Records that the node stops because of `error`.
    pub fn failed(&mut self, error: &Error) {
        self.idle();
        if !counts(error) {
            return self.clear();
        }
        self.reason = format!("{}: {}", error.code(), error.message());
        self.write_all(true);
    }

    /// Allows one more attempt at the halted entry.
    pub fn retry(&mut self) {
        self.record.suspect.points = self.record.suspect.points.min(HALT - FULL);
        self.clear();
    }

    /// Records that nothing is being applied.
    pub fn clear(&mut self) {
        (self.record.first, self.record.last) = (0, 0);
        self.write_all(false);
    }

    fn idle(&self) {
        self.monitor.busy.store(0, Ordering::Release);
        self.monitor.entry.store(0, Ordering::Release);
    }

    fn write_all(&self, failed: bool) {
        let mut out = [0; LENGTH];
        out[..HEAD].copy_from_slice(&self.record.encode());
        out[FAILED_AT as usize] = u8::from(failed);
        let bound = self.bound.encode();
        out[BOUND_AT..][..bound.len()].copy_from_slice(&bound);
        // Leave space for a terminating zero.
        let space = &mut out[REASON_AT as usize..BOUND_AT - 1];
        let reason = &self.reason.as_bytes()[..self.reason.len().min(space.len())];
        space[..reason.len()].copy_from_slice(reason);
        write(self.monitor.file.as_ref(), 0, &out);
    }
}

/// The halted entry, according to the marker in the closed data directory `dir`.
pub fn halted_in(dir: &Path, applied: u64) -> Option<Halted> {
    let found = decode(&std::fs::read(dir.join(FILE)).ok()?)?;
    let suspect = found.current_suspect(applied, boot_id());
    (suspect.first == suspect.last && suspect.points >= HALT).then(|| Halted {
        index: suspect.first,
        attempts: suspect.crashes,
        reason: if found.reason.is_empty() { CRASH_REASON.to_owned() } else { found.reason },
    })
}

/// Whether the command may have caused `error`. Even apparent corruption may come from its SQL, but
/// a full disk does not.
fn counts(error: &Error) -> bool {
    match error.code() {
        "TRANSACTION_LOST" => true,
        "SQLITE_FULL" | "SQLITE_NOTADB" => false,
        code => code.starts_with("SQLITE_"),
    }
}

/// A hash of the system's boot ID, or 0 if it has none.
fn boot_id() -> u64 {
    let id = quorumlite_base::host::boot::id();
    // FNV-1a is enough to distinguish boots.
    let hash = |h: u64, b: &u8| (h ^ u64::from(*b)).wrapping_mul(0x0100_0000_01b3);
    if id.is_empty() { 0 } else { id.iter().fold(0xcbf2_9ce4_8422_2325, hash) }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorumlite_base::error::ErrorKind;

    use super::*;
    use crate::watchdog::marker_file::CHECKED;
    use crate::watchdog::monitor::CommandTimer;

    /// Simulates a crash after `f`, and returns the marker that the next process opens.
    fn crash(dir: &Path, applied: u64, f: impl FnOnce(&mut CrashMarker)) -> CrashMarker {
        f(&mut CrashMarker::open(dir, applied));
        CrashMarker::open(dir, applied)
    }

    fn in_a_statement(mark: &mut CrashMarker) {
        mark.begin(8, 8);
        mark.command(Some(8));
    }

    #[test]
    fn two_crashes_in_the_same_statement_halt_after_a_first_one() {
        let dir = tempfile::tempdir().unwrap();
        let mark = crash(dir.path(), 5, |mark| mark.begin(6, 9));
        assert_eq!(mark.halted(), None);
        assert!(mark.is_suspect(9) && !mark.is_suspect(10));
        assert_eq!(crash(dir.path(), 7, in_a_statement).halted(), None, "it may have been a kill");
        let mark = crash(dir.path(), 7, in_a_statement);
        let halted = mark.halted().unwrap();
        assert_eq!((halted.index, halted.attempts), (8, 3));
        assert_eq!(halted.reason, CRASH_REASON);
        assert_eq!(halted_in(dir.path(), 7), Some(halted));
        assert_eq!(CrashMarker::open(dir.path(), 8).halted(), None, "it was applied after all");
    }

    #[test]
    fn a_committed_entry_is_not_suspect() {
        let dir = tempfile::tempdir().unwrap();
        crash(dir.path(), 5, |mark| mark.begin(6, 9));
        let mark = CrashMarker::open(dir.path(), 9);
        assert_eq!(mark.record.suspect, Suspect::default());
    }

    #[test]
    fn a_crash_in_another_entry_resets_the_count() {
        let dir = tempfile::tempdir().unwrap();
        crash(dir.path(), 5, |mark| mark.begin(6, 6));
        let mark = crash(dir.path(), 6, in_a_statement);
        assert_eq!(mark.halted(), None);
        assert_eq!(mark.record.suspect, Suspect { first: 8, last: 8, crashes: 1, points: HALF });
    }

    #[test]
    fn a_crash_that_may_come_from_outside_counts_half() {
        let dir = tempfile::tempdir().unwrap();
        let killed_late = |mark: &mut CrashMarker| {
            in_a_statement(mark);
            mark.monitor().flag_slow();
        };
        for crashes in 1..=4 {
            let mark = crash(dir.path(), 7, killed_late);
            assert_eq!(mark.halted(), None, "after {crashes}");
        }
        assert_eq!(crash(dir.path(), 7, killed_late).halted().unwrap().attempts, 5);

        let dir = tempfile::tempdir().unwrap();
        for _ in 0..2 {
            crash(dir.path(), 7, in_a_statement);
        }
        let committing = |mark: &mut CrashMarker| {
            in_a_statement(mark);
            mark.command(None);
        };
        assert_eq!(crash(dir.path(), 7, committing).halted(), None);
        assert!(crash(dir.path(), 7, in_a_statement).halted().is_some());
    }

    #[test]
    fn runaways_are_detected_by_cpu_time() {
        let dir = tempfile::tempdir().unwrap();
        let mut mark = CrashMarker::open(dir.path(), 0);
        let (monitor, mut seen) = (mark.monitor(), CommandTimer::default());
        let bound = Some(Duration::from_millis(50));
        let work = || {
            let time = ProcessorTime::of_this_thread();
            let begun = time.used();
            while time.used() - begun < Duration::from_millis(60) {}
        };
        mark.begin(7, 9);
        for _ in 0..3 {
            mark.command(Some(7));
            assert_eq!(monitor.runaway(&mut seen, bound), None, "another one each time");
            work();
        }
        assert_eq!(monitor.runaway(&mut seen, None), None);
        assert_eq!(monitor.runaway(&mut seen, bound), Some(7));
        mark.command(None);
        assert_eq!(monitor.runaway(&mut seen, bound), None);
        if cfg!(any(windows, target_os = "linux", target_vendor = "apple")) {
            mark.command(Some(8));
            assert_eq!(monitor.runaway(&mut seen, bound), None);
            std::thread::sleep(Duration::from_millis(60));
            assert_eq!(monitor.runaway(&mut seen, bound), None, "it waits for the disk");
        }
    }

    #[test]
    fn each_transaction_has_its_own_number() {
        let dir = tempfile::tempdir().unwrap();
        let mut mark = CrashMarker::open(dir.path(), 0);
        let mut seen = 0;
        for index in 1..10 {
            mark.begin(index, index);
            let running = mark.monitor().transaction();
            assert!(running > std::mem::replace(&mut seen, running));
            mark.ended(index);
            assert_eq!(mark.monitor().transaction(), 0);
        }
    }

    #[test]
    fn the_second_error_halts_but_a_full_disk_does_not_count() {
        let dir = tempfile::tempdir().unwrap();
        let error = |code| Error::new(ErrorKind::Unavailable, code, "x");
        let fail = |code| {
            crash(dir.path(), 7, move |mark| {
                in_a_statement(mark);
                mark.failed(&error(code));
            })
        };
        for _ in 0..3 {
            assert_eq!(fail("SQLITE_FULL").halted(), None);
        }
        assert_eq!(fail("SQLITE_NOMEM").halted(), None);
        let halted = fail("SQLITE_NOMEM").halted().unwrap();
        assert_eq!((halted.index, halted.attempts), (8, 2));
        assert_eq!(halted.reason, "SQLITE_NOMEM: x");
    }

    #[test]
    fn a_retry_allows_one_more_attempt() {
        let dir = tempfile::tempdir().unwrap();
        for _ in 0..2 {
            crash(dir.path(), 7, in_a_statement);
        }
        let mut mark = crash(dir.path(), 7, in_a_statement);
        assert!(mark.halted().is_some());
        mark.retry();
        assert_eq!(mark.halted(), None);
        assert_eq!(CrashMarker::open(dir.path(), 7).halted(), None);
        assert_eq!(crash(dir.path(), 7, in_a_statement).halted().unwrap().attempts, 4);
    }

    #[test]
    fn a_reboot_is_not_a_crash() {
        let dir = tempfile::tempdir().unwrap();
        let mark = crash(dir.path(), 7, |mark| {
            mark.record.boot ^= 1;
            in_a_statement(mark);
        });
        assert_eq!(mark.record.suspect, Suspect::default());
    }

    #[test]
    fn only_a_sealed_bound_survives_a_reboot() {
        for (is_sealed, expected) in [(true, 7), (false, 9)] {
            let dir = tempfile::tempdir().unwrap();
            let mut mark = crash(dir.path(), 5, |mark| {
                mark.possibly_applied(0);
                mark.seal(7).unwrap();
                if !is_sealed {
                    mark.unseal().unwrap();
                }
                mark.record.boot ^= 1;
                mark.clear();
            });
            assert_eq!(mark.possibly_applied(9), expected);
            let mut restarted = CrashMarker::open(dir.path(), 5);
            assert_eq!(restarted.possibly_applied(12), expected);
        }
    }

    #[test]
    fn a_corrupt_marker_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        crash(dir.path(), 7, in_a_statement);
        let path = dir.path().join(FILE);
        let whole = std::fs::read(&path).unwrap();
        assert_eq!(whole.len(), LENGTH);
        for at in 0..CHECKED + 4 {
            let mut bytes = whole.clone();
            bytes[at] ^= 0x40;
            assert!(decode(&bytes).is_none(), "byte {at}");
        }
        for length in [0, 1, 8, HEAD - 10] {
            assert!(decode(&whole[..length]).is_none());
        }
    }

    #[test]
    fn errors_count_regardless_of_their_kind() {
        for (kind, code, counts) in [
            (ErrorKind::Constraint, "SQLITE_CONSTRAINT_FOREIGNKEY", true),
            (ErrorKind::Corruption, "SQLITE_CORRUPT_INDEX", true),
            (ErrorKind::Corruption, "SQLITE_CORRUPT", true),
            (ErrorKind::Corruption, "SQLITE_NOTADB", false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let fail = |mark: &mut CrashMarker| {
                in_a_statement(mark);
                mark.failed(&Error::new(kind, code, "x"));
            };
            crash(dir.path(), 7, fail);
            assert_eq!(crash(dir.path(), 7, fail).halted().is_some(), counts, "{code}");
        }
    }
}
