//! What all sides do: the features, their SQL and their keys.

use std::fmt::Write;
use std::hint::black_box;
use std::path::Path;

use serde::Deserialize;

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The callers of [`Feature::ConcurrentReads`], and the point reads of each in one operation.
pub const READERS: i64 = 16;
pub const READS_EACH: i64 = 1000;

#[derive(Clone, Copy)]
pub enum Feature {
    PointRead,
    FirstRow,
    Join,
    Scan,
    Rows,
    Objects,
    Stream,
    TextSearch,
    ReadTransaction,
    Write,
    Transaction,
    Inserts,
    ExecuteMany,
    Script,
    ConcurrentReads,
}

pub const FEATURES: [(&str, Feature); 15] = [
    ("point_read", Feature::PointRead),
    ("first_row", Feature::FirstRow),
    ("join", Feature::Join),
    ("scan", Feature::Scan),
    ("rows", Feature::Rows),
    ("objects", Feature::Objects),
    ("stream", Feature::Stream),
    ("text_search", Feature::TextSearch),
    ("read_transaction", Feature::ReadTransaction),
    ("write", Feature::Write),
    ("transaction", Feature::Transaction),
    ("inserts", Feature::Inserts),
    ("execute_many", Feature::ExecuteMany),
    ("script", Feature::Script),
    ("concurrent_reads", Feature::ConcurrentReads),
];

/// One way to use a database.
pub trait Side {
    /// Returns a sum over the results, which must be the same on each side.
    fn run(&mut self, feature: Feature, run: Run) -> Result<i64>;

    fn close(&self) -> Result<()> {
        Ok(())
    }
}

#[derive(Deserialize)]
pub struct Workload {
    rows: i64,
    pub sql: Sql,
    /// The text of each new row.
    #[serde(skip)]
    pub body: String,
    #[serde(skip)]
    pub script: String,
}

#[derive(Deserialize)]
pub struct Sql {
    pub point_read: String,
    pub first_row: String,
    pub join: String,
    pub scan: String,
    pub rows: String,
    pub stream: String,
    pub text_search: String,
    pub insert: String,
}

/// A row of `Sql::rows`.
#[derive(Deserialize)]
pub struct Item {
    pub id: i64,
    pub author: i64,
    pub title: String,
    pub price: f64,
}

/// `count` operations of one feature.
#[derive(Clone, Copy)]
pub struct Run {
    pub workload: &'static Workload,
    pub count: i64,
    pub seed: i64,
}

impl Workload {
    /// It lasts as long as the program, so that tasks can borrow it.
    pub fn read(folder: &Path) -> Result<&'static Workload> {
        let mut workload: Workload =
            serde_json::from_slice(&std::fs::read(folder.join("workload.json"))?)?;
        let body = "x".repeat(100);
        for author in 1..=workload.many() {
            writeln!(
                workload.script,
                "INSERT INTO note(author, body) VALUES ({author}, '{body}');"
            )?;
        }
        Ok(Box::leak(Box::new(Workload { body, ..workload })))
    }

    /// The single inserts of one transaction.
    pub fn inserts(&self) -> i64 {
        self.rows.min(2000)
    }

    /// The inserts of one call or script.
    pub fn many(&self) -> i64 {
        self.rows.min(10_000)
    }
}

impl Run {
    /// The `i`th ID of an item.
    pub fn key(self, i: i64) -> i64 {
        (self.seed + i * 7919) % self.workload.rows + 1
    }

    pub fn author(self, i: i64) -> i64 {
        (self.seed + i * 7919) % (self.workload.rows / 10) + 1
    }

    pub fn word(self, i: i64) -> String {
        format!("w{}", self.key(i) % 1000)
    }

    /// The IDs that one of the concurrent readers asks for.
    pub fn keys_of(self, reader: i64) -> impl Iterator<Item = i64> {
        (0..self.count * READS_EACH).map(move |i| self.key(i * READERS + reader))
    }
}

/// The sum of the first column.
pub fn sum_rows(rows: &quorumlite::Rows) -> i64 {
    rows.iter().filter_map(|row| row[0].as_i64()).sum()
}

pub fn sum_items(items: &[Item]) -> i64 {
    let id = |item: &Item| black_box((item.id, item.author, &item.title, item.price)).0;
    items.iter().map(id).sum()
}

/// Runs `read` for each reader on a thread of its own, and adds the results.
pub fn sum_threads<R: Send>(
    readers: impl Iterator<Item = R>,
    read: impl Fn(R) -> Result<i64> + Sync,
) -> Result<i64> {
    let read = &read;
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(readers.map(|reader| scope.spawn(move || read(reader))));
        threads.into_iter().map(|thread| thread.join().expect("a reader has panicked")).sum()
    })
}
