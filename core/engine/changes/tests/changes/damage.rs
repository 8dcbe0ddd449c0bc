//! Damaged and hostile pages. SQLite never sees them.

use quorumlite_base::error::Result;
use quorumlite_changes::{MEMORY, TableMap};

use crate::generated::{change_rows, generate};
use crate::source::{Image, Source};
use crate::{pick, with_seeds};

const PAGE: usize = 512;

/// Follows the commits to `new` and back again.
fn follow(old: &Image, new: &Image, memory: usize) -> Result<()> {
    let mut old = old.clone();
    let mut new = new.clone();
    let mut map = TableMap::scan(&mut old)?;
    for _ in 0..2 {
        let written = new.written_since(&old);
        let difference = map.advance(&mut new, &written)?.with_memory(memory);
        difference.written();
        difference.changes(&mut old, &mut new, &|_| true, &mut |_| Ok(()))?;
        std::mem::swap(&mut old, &mut new);
    }
    assert!(old.reads + new.reads < 30 * (old.bytes.len() + new.bytes.len()) / PAGE);
    Ok(())
}

#[test]
fn mutated_pages_give_a_result_or_an_error() {
    with_seeds(6, |rng| {
        let mut source = generate(rng, PAGE);
        source.run("CREATE UNIQUE INDEX i ON parent(lower(w), k DESC) WHERE v IS NULL AND k = 1");
        for _ in 0..25 {
            change_rows(&source.conn, rng, PAGE);
        }
        source.run("SAVEPOINT s; COMMIT; ALTER TABLE a ADD x INT DEFAULT 1");
        let old = source.image;
        let mut errors = 0;
        let count = old.bytes.len() / PAGE;
        for _ in 0..150 {
            let mut new = old.clone();
            for _ in 0..pick(rng, &[1, 2, 10]) {
                let page = rng.usize(..pick(&mut rng.clone(), &[count, count.min(16)])) * PAGE;
                let at = page + pick(rng, &[0, 3, 8, 12, 103, rng.clone().usize(..PAGE - 9)]);
                let number = rng.u32(..count as u32 + 2).to_be_bytes();
                match rng.u8(..6) {
                    0 => new.bytes[at..at + 4].copy_from_slice(&number),
                    1 => new.bytes[at..at + rng.usize(..9)].fill(0xff),
                    2 => new.bytes.copy_within(page..page + PAGE, rng.usize(..count) * PAGE),
                    3 => new.bytes[page + rng.usize(..PAGE)] = pick(rng, b"()'\",[-"),
                    _ => new.bytes[page + rng.usize(..PAGE)] = rng.u8(..),
                }
            }
            if let Err(error) = follow(&old, &new, pick(rng, &[MEMORY, 0])) {
                assert_eq!(error.code().as_str(), "CORRUPTION_PAGES");
                errors += 1;
            }
        }
        assert!((1..150).contains(&errors));
    });
}

/// A page with `count` pointers to the same cell, and with a right child unless that is 0.
fn node(right: u32, count: u16, cell: &[u8]) -> Vec<u8> {
    let mut page = vec![if right == 0 { 13 } else { 5 }, 0, 0];
    page.extend(count.to_be_bytes().into_iter().chain([0; 3]));
    page.extend(right.to_be_bytes().into_iter().filter(|_| right != 0));
    page.extend(((PAGE - cell.len()) as u16).to_be_bytes().repeat(count.into()));
    page.resize(PAGE - cell.len(), 0);
    [&page, cell].concat()
}

#[test]
fn hostile_trees_are_refused() {
    let old = Source::new("PRAGMA page_size = 512; CREATE TABLE t(v)").image;
    let with = |pages: &[Vec<u8>]| {
        let new = Image { bytes: [&old.bytes[..PAGE], &pages.concat()].concat(), ..old.clone() };
        follow(&old, &new, MEMORY).map_err(|error| error.code().as_str().to_owned())
    };
    let leaf = node(0, 1, &[2, 1, 2, 9]);
    assert_eq!(with(&[node(3, 0, &[]), leaf.clone()]), Ok(()));
    // A row of nearly 2 GiB, every word of which points to page 3.
    let huge = [&[0x87, 0xff, 0xff, 0xff, 0x7f, 1][..], &[0, 0, 0, 3].repeat(120)].concat();
    let size = (1_usize << 31) - 1;
    let local = Some(39 + (size - 39) % 508).filter(|local| *local <= 477).unwrap_or(39);
    let huge = node(0, 1, &[&huge[..6 + local], &[0, 0, 0, 3]].concat());
    let deep: Vec<_> = (3..40).map(|next| node(next, 0, &[])).chain([leaf.clone()]).collect();
    for (name, pages) in [
        ("own child", vec![node(2, 0, &[])]),
        ("child in the schema", vec![node(1, 0, &[])]),
        ("child beyond the end", vec![node(u32::MAX, 0, &[])]),
        ("shared child", vec![node(3, 1, &[0, 0, 0, 3, 1]), leaf]),
        ("short overflow", vec![huge.clone(), vec![0; PAGE]]),
        ("endless overflow", vec![huge, [0, 0, 0, 3].repeat(PAGE / 4)]),
        ("overlapping cells", vec![node(0, 200, &[2, 1, 2, 9])]),
        ("value beyond its record", vec![node(0, 1, &[6, 1, 6, 0xff, 0xff, 0xff, 0xff, 0x7e])]),
        ("too deep", deep),
    ] {
        assert_eq!(with(&pages), Err("CORRUPTION_PAGES".into()), "{name}");
    }
}
