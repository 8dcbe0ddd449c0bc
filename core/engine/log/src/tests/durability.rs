//! Callback timing, group commit, and behavior after a failure.

use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite_base::error::ErrorKind;

use super::*;

#[test]
fn many_appends_share_one_sync() {
    let disk = Disk::default();
    let options = LogOptions { segment_bytes: 1 << 20, ..SMALL };
    let log = Log::open_on(disk.storage(), options).unwrap();
    let syncs = disk.file_syncs();
    let writes = disk.writes();
    disk.hold_syncs();
    let mut outcomes = Vec::new();
    for index in 1..=500 {
        let (done, outcome) = outcome();
        log.append(records(1, index..=index), done).unwrap();
        outcomes.push(outcome);
        if index == 1 {
            disk.wait_for_held_sync();
        }
    }
    assert!(outcomes.iter().all(Outcome::is_open), "nothing is acknowledged before its sync");
    disk.release_syncs();
    for outcome in outcomes {
        outcome.wait().unwrap();
    }
    assert_eq!(disk.file_syncs() - syncs, 2, "one for the first, one for all that came meanwhile");
    assert_eq!(disk.writes() - writes, 2);
}

#[test]
fn another_thread_can_write_instead_of_the_writer() {
    let disk = Disk::default();
    let log = open(&disk);
    // An awake writer would take the queued work itself.
    while !log.0.shared.core.lock().asleep {
        std::thread::yield_now();
    }
    let (sender, called_on) = channel();
    let done = move |result: io::Result<()>| {
        sender.send((result.is_ok(), std::thread::current().id())).unwrap();
    };
    let syncs = disk.file_syncs();
    log.append_delegating(records(1, 1..=1), Box::new(done), || true).unwrap();
    log.write_queued();
    assert_eq!(called_on.try_recv(), Ok((true, std::thread::current().id())));
    assert_eq!(disk.file_syncs(), syncs + 1);

    let (done, refused) = outcome();
    log.append_delegating(records(1, 2..=2), done, || false).unwrap();
    refused.wait().unwrap();

    disk.die();
    let (done, failed) = outcome();
    log.append_delegating(records(1, 3..=3), done, || true).unwrap();
    log.write_queued();
    failed.wait().unwrap_err();
    log.close().unwrap_err();
    disk.restart();
    assert_eq!(all(&open(&disk)), records(1, 1..=2));
}

#[test]
fn a_committed_position_is_written_without_a_sync() {
    let disk = Disk::default();
    let log = open(&disk);
    append(&log, records(1, 1..=1));
    let syncs = disk.file_syncs();
    let writes = disk.writes();
    log.save_committed("one".into()).unwrap();
    while disk.writes() == writes {
        std::thread::yield_now();
    }
    assert_eq!(disk.file_syncs(), syncs);
    // The position is in the page cache, so it survives a process kill.
    disk.die();
    drop(log);
    disk.restart();
    assert_eq!(open(&disk).committed(), bytes("one"));
}

#[test]
fn a_committed_position_wakes_a_writer_that_sleeps() {
    let disk = Disk::default();
    let log = open(&disk);
    append(&log, records(1, 1..=1));
    let deadline = Instant::now() + Duration::from_secs(60);
    let wait = |what: &str, done: &dyn Fn() -> bool| {
        while !done() {
            assert!(Instant::now() < deadline, "{what}");
            std::thread::yield_now();
        }
    };
    wait("it never sleeps", &|| log.0.shared.core.lock().asleep);
    let writes = disk.writes();
    log.save_committed("one".into()).unwrap();
    wait("it was not woken", &|| disk.writes() > writes);
}

#[test]
fn callbacks_come_in_order() {
    let disk = Disk::default();
    let log = open(&disk);
    let (sender, receiver) = std::sync::mpsc::channel();
    for index in 1..=300_u64 {
        let sender = sender.clone();
        let done: Done = Box::new(move |result| sender.send((index, result.is_ok())).unwrap());
        match index % 10 {
            3 => log.save_vote(Bytes::from(vec![index as u8]), done).unwrap(),
            7 => log.purge(at(1, index / 3), done).unwrap(),
            _ => {
                let next = log.state().last.map_or(1, |last| last.index + 1);
                log.append(records(1, next..=next), done).unwrap();
            }
        }
    }
    drop(sender);
    let called: Vec<(u64, bool)> = receiver.iter().collect();
    assert_eq!(called, (1..=300).map(|index| (index, true)).collect::<Vec<_>>());
}

#[test]
fn a_failed_sync_stops_the_log_permanently() {
    let disk = Disk::default();
    let log = open(&disk);
    append(&log, records(1, 1..=3));
    disk.hold_syncs();
    let mut outcomes = Vec::new();
    for index in 4..=6 {
        let (done, outcome) = outcome();
        log.append(records(1, index..=index), done).unwrap();
        outcomes.push(outcome);
        if index == 4 {
            disk.wait_for_held_sync();
            // The write succeeded; make its sync fail.
            disk.die_after(0);
        }
    }
    disk.release_syncs();
    for outcome in outcomes {
        assert!(outcome.wait().unwrap_err().to_string().contains("injected"));
    }
    let error = log.error().unwrap();
    assert_eq!((error.kind(), error.code().as_str()), (ErrorKind::Unavailable, "STORAGE_FAILED"));
    assert!(!error.retryable());

    // The disk works again, but further writes would leave a gap in the log.
    disk.restart();
    let syncs = disk.file_syncs();
    let writes = disk.writes();
    let (done, later) = outcome();
    assert!(log.append(records(1, 7..=7), done).is_err());
    assert!(later.wait().is_err());
    let (done, later) = outcome();
    assert!(log.save_vote("v".into(), done).is_err());
    assert!(later.wait().is_err());
    assert!(log.save_committed("c".into()).is_err());
    assert!(log.close().is_err());
    assert!(log.close().is_err());
    assert_eq!((disk.file_syncs(), disk.writes()), (syncs, writes));
    drop(log);
    let log = open(&disk);
    assert_eq!(all(&log)[..3], records(1, 1..=3));
}

/// Copying an old directory over this one keeps the inodes unchanged.
#[test]
fn an_overwritten_log_rejects_further_appends() {
    let dir = tempfile::tempdir().unwrap();
    let options = LogOptions { segment_bytes: 64 << 20, ..SMALL };
    let log = Log::open(dir.path(), options).unwrap();
    append(&log, records(1, 1..=1));
    let path = dir.path().join("00000000000000000001.log");
    let old = std::fs::read(&path).unwrap();
    let begun = Instant::now();
    let mut overwritten = false;
    for index in 2.. {
        // Appends check the file at most ten times a second; one check must have seen the lost
        // data.
        let is_seen = begun.elapsed() > Duration::from_millis(300);
        let (done, outcome) = outcome();
        match log.append(records(1, index..=index), done).and_then(|()| outcome.wait()) {
            Ok(()) => assert!(begun.elapsed() < Duration::from_secs(60), "overwrite missed"),
            Err(e) => {
                assert!(overwritten && e.to_string().contains("replaced"), "{e}");
                return;
            }
        }
        if is_seen && !overwritten {
            std::fs::write(&path, &old).unwrap();
            overwritten = true;
        }
    }
}

/// Moves segment `sequence` away and replaces it with a copy.
fn replace(dir: &Path, sequence: u64) {
    let path = dir.join(format!("{sequence:020}.log"));
    let aside = dir.join("aside");
    std::fs::rename(&path, &aside).unwrap();
    std::fs::copy(&aside, &path).unwrap();
}

fn refusal(result: io::Result<()>) -> String {
    result.expect_err("the replacement is detected").to_string()
}

#[test]
fn rotation_fails_after_a_segment_is_replaced() {
    for _ in 0..10 {
        let dir = tempfile::tempdir().unwrap();
        let log = Log::open(dir.path(), SMALL).unwrap();
        append(&log, records(1, 1..=3));
        replace(dir.path(), 1);
        // This happens before the next periodic check.
        let (done, outcome) = outcome();
        log.append(records(1, 4..=100), done).unwrap();
        assert!(refusal(outcome.wait()).contains("replaced"));
        drop(log);
        assert_eq!(all(&Log::open(dir.path(), SMALL).unwrap()), records(1, 1..=3));
    }
}

#[test]
fn purge_fails_if_a_live_segment_was_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), SMALL).unwrap();
    append(&log, records(1, 1..=100));
    let files = || std::fs::read_dir(dir.path()).unwrap().count();
    let before = files();
    let newest = before as u64;
    replace(dir.path(), newest - 1);
    let (done, outcome) = outcome();
    log.purge(at(1, 50), done).unwrap();
    assert!(refusal(outcome.wait()).contains("replaced"));
    assert_eq!(files(), before + 1);
    drop(log);
    assert_eq!(all(&Log::open(dir.path(), SMALL).unwrap()), records(1, 51..=100));
}

/// For example, by a job that deletes old *.log files.
#[test]
fn purge_tolerates_an_already_deleted_segment() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), SMALL).unwrap();
    append(&log, records(1, 1..=100));
    std::fs::remove_file(dir.path().join(format!("{:020}.log", 1))).unwrap();
    purge(&log, at(1, 50));
    append(&log, records(1, 101..=101));
    drop(log);
    assert_eq!(all(&Log::open(dir.path(), SMALL).unwrap()), records(1, 51..=101));
}
