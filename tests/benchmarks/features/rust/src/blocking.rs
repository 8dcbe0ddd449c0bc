//! Quorumlite through its blocking API.

use std::path::Path;

use quorumlite::blocking::Connection;
use quorumlite::{Config, TransactionOptions, WriteOptions, params};

use crate::workload::{Feature, READERS, Result, Run, Side, sum_items, sum_rows, sum_threads};

pub struct Blocking(Connection);

impl Blocking {
    pub fn open(dir: &Path) -> Result<Blocking> {
        Ok(Blocking(Connection::open(Config::new(dir))?))
    }
}

impl Side for Blocking {
    fn run(&mut self, feature: Feature, run: Run) -> Result<i64> {
        let db = &self.0;
        if let Feature::ConcurrentReads = feature {
            return sum_threads(0..READERS, |reader| {
                run.keys_of(reader).map(|key| Ok(point_read(db, run, key)?)).sum()
            });
        }
        (0..run.count).map(|i| Ok(once(db, feature, run, i)?)).sum()
    }

    fn close(&self) -> Result<()> {
        Ok(self.0.close()?)
    }
}

fn once(db: &Connection, feature: Feature, run: Run, i: i64) -> quorumlite::Result<i64> {
    let workload = run.workload;
    let sql = &workload.sql;
    let values = |n| params![run.key(n), workload.body.as_str()];
    let insert = |db: &Connection, n| -> quorumlite::Result<i64> {
        Ok(db.execute(&sql.insert, values(n))?.rows_affected() as i64)
    };
    Ok(match feature {
        Feature::PointRead | Feature::ConcurrentReads => point_read(db, run, run.key(i))?,
        Feature::FirstRow => {
            let row: Option<(i64, String)> = db.query_one(&sql.first_row, params![run.key(i)])?;
            row.map_or(0, |row| row.0)
        }
        Feature::Join => sum_rows(&db.query(&sql.join, params![run.author(i)])?),
        Feature::Scan => sum_rows(&db.query(&sql.scan, ())?),
        Feature::Rows => sum_rows(&db.query(&sql.rows, ())?),
        Feature::Objects => sum_items(&db.query(&sql.rows, ())?.deserialize()?),
        Feature::Stream => {
            let batches = db.query_stream(&sql.stream, ())?;
            batches.map(|rows| Ok(sum_rows(&rows?))).sum::<quorumlite::Result<_>>()?
        }
        Feature::TextSearch => sum_rows(&db.query(&sql.text_search, params![run.word(i)])?),
        Feature::ReadTransaction => {
            let options = TransactionOptions { read_only: true, ..TransactionOptions::default() };
            db.transaction_with(options, |tx| {
                (0..3).map(|n| point_read(tx, run, run.key(3 * i + n))).sum()
            })?
        }
        Feature::Write => insert(db, i)?,
        Feature::Transaction => {
            db.transaction(|tx| Ok(point_read(tx, run, run.key(i))? + insert(tx, i)?))?
        }
        Feature::Inserts => {
            db.transaction(|tx| (0..workload.inserts()).map(|n| insert(tx, n)).sum())?
        }
        Feature::ExecuteMany => {
            let rows = (0..workload.many()).map(values).collect();
            db.execute_many(&sql.insert, rows)?.rows_affected() as i64
        }
        Feature::Script => {
            let script = db.node().execute_script(&workload.script, WriteOptions::default());
            db.wait(script)?.rows_affected as i64
        }
    })
}

fn point_read(db: &Connection, run: Run, key: i64) -> quorumlite::Result<i64> {
    Ok(sum_rows(&db.query(&run.workload.sql.point_read, params![key])?))
}
