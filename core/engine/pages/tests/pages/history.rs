//! [`History`]: a log of commits from real SQLite, and the database after each of them.

use std::path::Path;

use fastrand::Rng;
use quorumlite_pages::{
    Delta, DeltaEncoder, Error, Pages, Paths, Position, Reader, Result, Shape, Writer,
    page_checksum,
};
use rusqlite::Connection;

/// A whole database in memory.
#[derive(Clone, PartialEq)]
pub struct Image {
    pub page_size: u32,
    pub bytes: Vec<u8>,
}

impl Image {
    /// Reads every page of `pages`.
    pub fn of(pages: &mut impl Pages) -> Result<Image> {
        let shape = pages.shape();
        let mut bytes = vec![0; shape.bytes() as usize];
        for (number, page) in (1..).zip(bytes.chunks_mut(shape.page_size as usize)) {
            pages.read(number, page)?;
        }
        Ok(Image { page_size: shape.page_size, bytes })
    }

    pub fn pages(&self) -> impl Iterator<Item = (u32, &[u8])> {
        (1..).zip(self.bytes.chunks(self.page_size as usize))
    }

    /// The delta from this to `new`, and the checksum after it.
    pub fn delta_to(&mut self, new: &Image) -> (Vec<u8>, u64) {
        let mut encoder = DeltaEncoder::new(self, new.shape().page_count).unwrap();
        for (number, page) in new.pages() {
            encoder.add(number, page).unwrap();
        }
        encoder.finish()
    }

    /// Replaces the pages of `writer` that differ or are `damaged`, as a repair does.
    pub fn install(&self, writer: &mut Writer, damaged: &[u32], position: Position) {
        let present = writer.page_checksums().to_vec();
        let mut transaction = writer.begin().unwrap();
        transaction.resize(self.shape()).unwrap();
        for (number, page) in self.pages() {
            let is_equal = present.get(number as usize - 1) == Some(&page_checksum(number, page));
            if !is_equal || damaged.contains(&number) {
                transaction.put(number, page).unwrap();
            }
        }
        transaction.commit(position).unwrap();
    }
}

impl Pages for Image {
    fn shape(&self) -> Shape {
        Shape { page_size: self.page_size, page_count: self.bytes.len() as u32 / self.page_size }
    }

    fn checksum(&self) -> u64 {
        let pages = self.pages().map(|(number, page)| page_checksum(number, page));
        pages.fold(self.shape().checksum(), u64::wrapping_add)
    }

    fn read(&mut self, number: u32, page: &mut [u8]) -> Result<()> {
        page.copy_from_slice(&self.bytes[(number as usize - 1) * page.len()..][..page.len()]);
        Ok(())
    }
}

struct Step {
    delta: Vec<u8>,
    checksum: u64,
    image: Image,
    rows: String,
}

/// Index 0 is the empty database. The last commit leads back to it, so the log has no end.
pub struct History(Vec<Step>);

impl History {
    /// Runs `commits` random transactions that grow, change and shrink a database.
    pub fn generate(seed: u64, page_size: u32, commits: usize) -> History {
        let mut random = Rng::with_seed(seed);
        let dir = tempfile::tempdir().unwrap();
        let empty = Image::of(&mut Writer::create(&paths(dir.path()), page_size).unwrap()).unwrap();
        let path = dir.path().join("source.db");
        let source = Connection::open(&path).unwrap();
        let auto_vacuum = random.u8(0..=1);
        let setup = format!(
            "PRAGMA page_size = {page_size}; PRAGMA auto_vacuum = {auto_vacuum}; PRAGMA synchronous = OFF;
             CREATE TABLE t(id INTEGER PRIMARY KEY, n, text); CREATE INDEX by_n ON t(n)"
        );
        source.execute_batch(&setup).unwrap();
        let mut states = vec![(empty, String::new())];
        for _ in 0..commits {
            source.execute_batch(&random_statement(&mut random, page_size)).unwrap();
            let mut bytes = std::fs::read(&path).unwrap();
            // The source has a rollback journal, so that its file is always complete.
            bytes[18..20].fill(2);
            states.push((Image { page_size, bytes }, rows(&source)));
        }
        let steps = (0..states.len()).map(|index| {
            let (image, rows) = states[index].clone();
            let (delta, checksum) = states[(index + commits) % (commits + 1)].0.delta_to(&image);
            Step { delta, checksum, image, rows }
        });
        History(steps.collect())
    }

    fn step(&self, index: u64) -> &Step {
        &self.0[index as usize % self.0.len()]
    }

    pub fn position(&self, index: u64) -> Position {
        Position { index, version: !index, checksum: self.step(index).checksum }
    }

    pub fn image(&self, index: u64) -> &Image {
        &self.step(index).image
    }

    /// What [`rows`] returns after the commit `index`.
    pub fn rows(&self, index: u64) -> &str {
        &self.step(index).rows
    }

    pub fn commits(&self, indexes: impl IntoIterator<Item = u64>) -> Vec<Commit<'_>> {
        let commit = |index| Commit {
            delta: Delta::parse(&self.step(index).delta).unwrap(),
            position: self.position(index),
        };
        indexes.into_iter().map(commit).collect()
    }

    /// Creates the database, and applies the commits up to `index` one by one.
    pub fn create(&self, paths: &Paths, index: u64) -> Writer {
        let mut writer = Writer::create(paths, self.image(0).page_size).unwrap();
        assert!(writer.identify(self.position(0)).unwrap());
        self.advance(&mut writer, index).unwrap();
        writer
    }

    /// Applies the commits up to `index` one by one.
    pub fn advance(&self, writer: &mut Writer, index: u64) -> Result<()> {
        let next = writer.position().expect("a known position").index + 1;
        (next..=index).try_for_each(|index| writer.apply(&self.commits([index])))
    }

    /// Checks that the current snapshot of `reader` is the database after the commit `index`.
    pub fn check(&self, reader: &mut Reader, index: u64) {
        assert!(
            Image::of(reader).unwrap() == *self.image(index),
            "the snapshot of {index} differs"
        );
    }
}

fn random_statement(random: &mut Rng, page_size: u32) -> String {
    let n = random.u32(..1000);
    let step = random.u32(2..5);
    let text =
        format!("printf('%.*c', {}, '{}')", random.u32(1..2 * page_size), random.lowercase());
    match random.u8(..10) {
        0..5 => format!("INSERT INTO t(n, text) VALUES ({n}, {text}), ({n} + 1, {text}), (7, 'x')"),
        5 | 6 => format!("UPDATE t SET n = n + {n} WHERE id % {step} = 0"),
        7 => format!("UPDATE t SET text = {text} WHERE id % {step} = 1"),
        8 => format!("DELETE FROM t WHERE id % {step} != 0"),
        _ => "VACUUM".to_owned(),
    }
}

pub fn paths(dir: &Path) -> Paths {
    Paths { database: dir.join("app.db"), checksums: dir.join("app.checksums"), obstacle: None }
}

/// A connection of real SQLite that does not wait for locks.
pub fn connect(paths: &Paths) -> Connection {
    let connection = Connection::open(&paths.database).unwrap();
    connection.busy_timeout(std::time::Duration::ZERO).unwrap();
    connection
}

/// A summary of all rows, after SQLite's integrity check.
pub fn rows(connection: &Connection) -> String {
    let text = |sql| connection.query_row(sql, [], |row| row.get::<_, String>(0)).unwrap();
    assert_eq!(text("PRAGMA integrity_check"), "ok");
    if connection.table_exists(None, "t").unwrap() {
        text(
            "SELECT count(*) || ifnull(group_concat(n || substr(text, -1) || length(text)), '') \
             FROM t",
        )
    } else {
        String::new()
    }
}

/// An entry of a log.
#[derive(Clone, Copy)]
pub struct Commit<'a> {
    pub delta: Delta<'a>,
    pub position: Position,
}

pub trait Replay {
    /// Applies consecutive commits as one transaction, and skips those that the files already have.
    fn apply(&mut self, commits: &[Commit<'_>]) -> Result<()>;
}

impl Replay for Writer {
    fn apply(&mut self, commits: &[Commit<'_>]) -> Result<()> {
        for commit in commits.iter().rev() {
            if self.position().is_none() {
                self.identify(commit.position)?;
            }
        }
        let (Some(position), Some(last)) = (self.position(), commits.last()) else { return Ok(()) };
        let is_contradicted = |commit: &Commit| {
            commit.position.index == position.index && commit.position.checksum != position.checksum
        };
        if commits.iter().any(is_contradicted) {
            return Err(Error::ChecksumMismatch);
        }
        if last.position.index <= position.index {
            return Ok(());
        }
        let mut transaction = self.begin()?;
        for commit in commits.iter().filter(|commit| commit.position.index > position.index) {
            transaction.apply(commit.delta)?;
        }
        transaction.commit(last.position)
    }
}
