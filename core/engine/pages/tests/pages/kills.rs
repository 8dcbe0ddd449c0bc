//! Kills the writer's process at random moments, while this process reads.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use fastrand::Rng;
use quorumlite_pages::{Reader, Writer};

use crate::history::Replay;
use crate::history::{History, connect, paths, rows};

const DIRECTORY: &str = "QUORUMLITE_TEST_PAGES";
const POLL_INTERVAL: Duration = Duration::from_micros(500);

fn history() -> History {
    History::generate(1, 512, 10)
}

/// The entry point of the child process, not a test. It applies commits until it is killed.
#[test]
fn child_writer() {
    let Some(dir) = std::env::var_os(DIRECTORY) else { return };
    let history = history();
    println!("\nstarting");
    let mut writer = Writer::open(&paths(Path::new(&dir)), None).unwrap();
    loop {
        let index = writer.position().expect("a kill does not hide the position").index;
        writer.apply(&history.commits(index + 1..=index + fastrand::u64(1..3))).unwrap();
        match fastrand::u8(..8) {
            0 => _ = writer.checkpoint().unwrap(),
            1 => _ = writer.truncate_wal().unwrap(),
            _ => {}
        }
    }
}

fn kill_repeatedly(kills: usize) {
    let history = history();
    let dir = tempfile::tempdir().unwrap();
    let paths = paths(dir.path());
    let is_done = AtomicBool::new(false);
    let seen = AtomicU64::new(0);
    let writer = history.create(&paths, 0);
    let first = Reader::open(&paths).unwrap();
    drop(writer);
    let killed = AtomicU64::new(0);
    let read = |mut reader: Reader| {
        while !is_done.load(Ordering::Relaxed) {
            let before = seen.load(Ordering::SeqCst);
            let index = reader.begin().unwrap().index;
            assert!(index >= before, "the commit {before} is gone");
            seen.fetch_max(index, Ordering::SeqCst);
            // Some snapshots last until the next writer has come and gone too.
            let end = if fastrand::u8(..50) == 0 { killed.load(Ordering::SeqCst) + 2 } else { 0 };
            while killed.load(Ordering::SeqCst) < end && !is_done.load(Ordering::Relaxed) {
                std::thread::sleep(POLL_INTERVAL);
            }
            history.check(&mut reader, index);
            reader.end().unwrap();
            // This leaves a core to the writer.
            std::thread::sleep(POLL_INTERVAL);
        }
    };
    let mut random = Rng::with_seed(1);
    let have_survived = std::thread::scope(|threads| {
        for reader in [first.try_clone().unwrap(), first.try_clone().unwrap()] {
            threads.spawn(|| read(reader));
        }
        let have_survived = (0..kills).all(|_| {
            let mut child = Command::new(std::env::current_exe().unwrap())
                .args(["kills::child_writer", "--exact", "--nocapture"])
                .env(DIRECTORY, dir.path())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
            lines.find(|line| line.as_ref().is_ok_and(|line| line == "starting"));
            // Half of the writers get as far as a commit, however slow the machine is.
            if random.bool() {
                let mut reader = first.try_clone().unwrap();
                let before = reader.begin().unwrap();
                while reader.begin().unwrap() == before && child.try_wait().unwrap().is_none() {
                    std::thread::sleep(POLL_INTERVAL);
                }
            }
            // This only chooses the moment of the kill: any length is correct.
            std::thread::sleep(Duration::from_micros(random.u64(..10_000)));
            killed.fetch_add(1, Ordering::SeqCst);
            child.kill().unwrap();
            child.wait().unwrap().code().is_none()
        });
        is_done.store(true, Ordering::Relaxed);
        have_survived
    });
    assert!(have_survived, "a writer failed by itself");
    let index = Writer::open(&paths, None).unwrap().position().unwrap().index;
    assert!(index >= seen.into_inner() && index > 0);
    assert_eq!(rows(&connect(&paths)), history.rows(index));
}

#[test]
fn readers_continue_through_fifty_kills() {
    kill_repeatedly(50);
}

#[test]
#[ignore = "slow"]
fn readers_continue_through_a_thousand_kills() {
    kill_repeatedly(1000);
}
