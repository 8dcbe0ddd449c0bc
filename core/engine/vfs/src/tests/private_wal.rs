//! Writes of frames that the bundled SQLite does not make, but other versions do.

use std::collections::BTreeMap;

use crate::private_wal::{Frames, PrivateWal};
use crate::spool::Spool;

const PAGE_SIZE: u32 = 512;
const FRAME_BYTES: u64 = 24 + PAGE_SIZE as u64;

#[derive(Clone, Copy)]
enum Order {
    HeaderFirst,
    PageFirst,
}

struct Frame {
    /// It counts from 0.
    place: u64,
    number: u32,
    /// Every byte of the page.
    content: u8,
    /// 0 unless the frame commits.
    page_count: u32,
}

/// A WAL that has its header, in a write transaction.
fn new_wal() -> PrivateWal {
    let mut wal = PrivateWal::new(Spool::new(std::env::temp_dir()));
    wal.begin_write();
    assert!(wal.write(0, &[0; 32], PAGE_SIZE).unwrap().is_none());
    wal
}

/// Returns the transaction that the second half completes. The first half must complete none.
fn write(wal: &mut PrivateWal, order: Order, frame: Frame) -> Option<Frames> {
    let mut header = [frame.number, frame.page_count].map(u32::to_be_bytes).concat();
    header.resize(24, 0);
    let offset = 32 + frame.place * FRAME_BYTES;
    let mut halves = [(offset, header), (offset + 24, vec![frame.content; PAGE_SIZE as usize])];
    if let Order::PageFirst = order {
        halves.reverse();
    }
    let [first, second] = halves.map(|(offset, half)| wal.write(offset, &half, PAGE_SIZE).unwrap());
    assert!(first.is_none(), "half a frame has committed");
    second
}

/// The content of each page in `frames`.
fn contents(wal: &mut PrivateWal, frames: &Frames) -> BTreeMap<u32, u8> {
    let mut contents = BTreeMap::new();
    for (number, offset) in &frames.offsets {
        let mut page = [0; PAGE_SIZE as usize];
        assert!(wal.read(*offset, &mut page).unwrap());
        contents.insert(*number, page[0]);
    }
    contents
}

/// Does what SQLite does to the header of the index after a commit.
fn publish(wal: &mut PrivateWal, last_frame: u32) {
    // SAFETY: the region lives as long as `wal`, and its fifth word is `mxFrame`.
    let word = unsafe { &*wal.region(0).add(4) };
    word.store(last_frame, std::sync::atomic::Ordering::Relaxed);
}

#[test]
fn a_commit_has_the_last_content_of_each_page_in_either_order_of_writes() {
    for order in [Order::HeaderFirst, Order::PageFirst] {
        let wal = &mut new_wal();
        assert!(
            write(wal, order, Frame { place: 0, number: 2, content: 1, page_count: 0 }).is_none()
        );
        assert!(
            write(wal, order, Frame { place: 1, number: 3, content: 2, page_count: 0 }).is_none()
        );
        let last = Frame { place: 2, number: 2, content: 3, page_count: 9 };
        let frames = write(wal, order, last).unwrap();
        assert_eq!(contents(wal, &frames), [(2, 3), (3, 2)].into());
        assert_eq!(frames.page_count, 9);
        assert_eq!(frames.last, 3);
    }
}

#[test]
fn a_commit_frame_that_replaces_an_undone_frame_needs_both_of_its_own_halves() {
    for order in [Order::HeaderFirst, Order::PageFirst] {
        let wal = &mut new_wal();
        write(wal, order, Frame { place: 0, number: 2, content: 1, page_count: 0 });
        let again = Frame { place: 0, number: 5, content: 7, page_count: 9 };
        let frames = write(wal, order, again).unwrap();
        assert_eq!(contents(wal, &frames), [(5, 7)].into());
    }
}

#[test]
fn the_pages_of_an_earlier_commit_come_from_the_database_and_are_not_sent_again() {
    let wal = &mut new_wal();
    let order = Order::HeaderFirst;
    write(wal, order, Frame { place: 0, number: 4, content: 1, page_count: 9 }).unwrap();
    publish(wal, 1);
    let in_first_page = 32 + 24 + 10;
    assert_eq!(wal.place_in_database(in_first_page, PAGE_SIZE), None);

    wal.discard_frames(PAGE_SIZE);
    wal.begin_write();
    assert_eq!(wal.len(), 32 + FRAME_BYTES);
    assert_eq!(wal.place_in_database(in_first_page, PAGE_SIZE), Some(3 * 512 + 10));
    let frames = write(wal, order, Frame { place: 1, number: 6, content: 2, page_count: 9 });
    assert_eq!(contents(wal, &frames.unwrap()), [(6, 2)].into());
}

#[test]
fn a_wal_that_starts_again_has_no_earlier_frames() {
    let wal = &mut new_wal();
    let order = Order::HeaderFirst;
    write(wal, order, Frame { place: 0, number: 4, content: 1, page_count: 9 }).unwrap();
    publish(wal, 1);
    wal.discard_frames(PAGE_SIZE);
    wal.begin_write();

    wal.write(0, &[0; 32], PAGE_SIZE).unwrap();
    let frames = write(wal, order, Frame { place: 0, number: 6, content: 2, page_count: 9 });
    assert_eq!(contents(wal, &frames.unwrap()), [(6, 2)].into());
    assert_eq!(wal.place_in_database(32 + 24, PAGE_SIZE), None);
}
