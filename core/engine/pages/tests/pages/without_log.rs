//! The store of a device with a token, which cannot read an entry again after it has applied it.

use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_pages::store::{Entry, LogIndexes, Store};
use quorumlite_pages::{ChangeEncoder, MAIN, Places};
use tempfile::TempDir;

use crate::transfers;

fn no_log() -> Error {
    Error::new(ErrorCode::CorruptionLog, "a device has no log")
}

fn copy_of(member: &Store) -> (Store, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let places = Places::load(dir.path()).unwrap();
    let device =
        Store::open(places, Vec::new(), LogIndexes::default(), Box::new(|_| Err(no_log())))
            .unwrap();
    device.transfers().fetch(MAIN, 0, |request| member.transfers().serve(&request, None)).unwrap();
    device.reset(member.catalog(), member.applied());
    (device, dir)
}

/// Changes one page of `member`.
fn commit(member: &Store) -> Entry {
    let (mut reader, base) = member.snapshot(MAIN).unwrap().unwrap();
    let encoder = ChangeEncoder { database: MAIN, base, shape: base.shape() };
    let read = |_, page: &mut [u8]| {
        page[..8].copy_from_slice(&base.index.to_be_bytes());
        Ok(())
    };
    let change = encoder.encode(Some(&mut reader), [3], read, |_| unreachable!("it is small"));
    let entry = (base.index + 1, vec![change.unwrap()]);
    member.apply(std::slice::from_ref(&entry), entry.0);
    entry
}

#[test]
fn another_thread_can_use_the_file_while_entries_are_applied() {
    let (member, _dir) = transfers::open();
    let (device, _dir) = copy_of(&member);
    let entries: Vec<_> = (0..300).map(|_| commit(&member)).collect();
    std::thread::scope(|scope| {
        let applying = scope.spawn(|| {
            for batch in entries.chunks(3) {
                device.apply(batch, batch[2].0);
            }
        });
        while !applying.is_finished() {
            device.inspect(MAIN).unwrap();
        }
    });
    assert_eq!(device.snapshot(MAIN).unwrap().unwrap().1, member.state(MAIN));
}

#[test]
fn a_commit_that_came_during_a_transfer_is_fetched_without_the_other_pages() {
    let (member, _dir) = transfers::open();
    let (device, _dir) = copy_of(&member);
    let interrupted = device.transfers().fetch(MAIN, 0, |_| {
        let entry = commit(&member);
        device.apply(std::slice::from_ref(&entry), entry.0);
        Err(Error::closed())
    });
    assert!(interrupted.is_err() && !device.problems().is_empty());
    let mut fetched = Vec::new();
    let call = |request| {
        member
            .transfers()
            .serve(&request, None)
            .inspect(|response| fetched.extend(response.numbers.clone()))
    };
    device.transfers().fetch(MAIN, 0, call).unwrap();
    assert_eq!((fetched.len(), device.kept().list().len()), (1, 0));
    assert_eq!(device.snapshot(MAIN).unwrap().unwrap().1, member.state(MAIN));
}
