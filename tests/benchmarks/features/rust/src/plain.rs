//! Plain SQLite through rusqlite, with cached statements. Like the other sides, it copies every
//! value of a result.

use std::hint::black_box;
use std::path::Path;

use rusqlite::types::FromSql;
use rusqlite::{Connection, Params, Row};

use crate::workload::{Feature, Item, READERS, Result, Run, Side, sum_items, sum_threads};

pub struct Plain {
    connection: Connection,
    readers: Vec<Connection>,
}

impl Plain {
    pub fn open(path: &Path) -> Result<Plain> {
        let connection = Connection::open(path)?;
        connection.execute_batch("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL")?;
        let readers = (0..READERS).map(|_| Connection::open(path));
        Ok(Plain { connection, readers: readers.collect::<rusqlite::Result<_>>()? })
    }
}

impl Side for Plain {
    fn run(&mut self, feature: Feature, run: Run) -> Result<i64> {
        if let Feature::ConcurrentReads = feature {
            return sum_threads((0..).zip(&mut self.readers), |(reader, db)| {
                run.keys_of(reader).map(|key| point_read(db, run, key)).sum()
            });
        }
        (0..run.count).map(|i| once(&mut self.connection, feature, run, i)).sum()
    }
}

fn once(db: &mut Connection, feature: Feature, run: Run, i: i64) -> Result<i64> {
    let workload = run.workload;
    let sql = &workload.sql;
    let insert = |db: &Connection, key: i64| -> Result<i64> {
        Ok(db.prepare_cached(&sql.insert)?.execute((key, &workload.body))? as i64)
    };
    match feature {
        Feature::PointRead | Feature::ConcurrentReads => point_read(db, run, run.key(i)),
        Feature::FirstRow => {
            let mut statement = db.prepare_cached(&sql.first_row)?;
            Ok(black_box(statement.query_row([run.key(i)], |row| <(i64, String)>::try_from(row))?)
                .0)
        }
        Feature::Join => sum_triples::<String>(db, &sql.join, run.author(i)),
        Feature::Scan => {
            let rows = all(db, &sql.scan, [], |row| <(i64, i64)>::try_from(row))?;
            Ok(rows.iter().map(|row| row.0).sum())
        }
        Feature::Rows => {
            let rows = all(db, &sql.rows, [], |row| <(i64, i64, String, f64)>::try_from(row))?;
            Ok(rows.iter().map(|row| row.0).sum())
        }
        Feature::Objects => Ok(sum_items(&all(db, &sql.rows, [], item)?)),
        Feature::Stream => {
            let mut statement = db.prepare_cached(&sql.stream)?;
            statement.query_map([], item)?.map(|item| Ok(black_box(item?).id)).sum()
        }
        Feature::TextSearch => {
            Ok(all(db, &sql.text_search, [run.word(i)], |row| row.get::<_, i64>(0))?.iter().sum())
        }
        Feature::ReadTransaction => {
            transaction(db, |tx| (0..3).map(|n| point_read(tx, run, run.key(3 * i + n))).sum())
        }
        Feature::Write => insert(db, run.key(i)),
        Feature::Transaction => {
            transaction(db, |tx| Ok(point_read(tx, run, run.key(i))? + insert(tx, run.key(i))?))
        }
        Feature::Inserts => {
            transaction(db, |tx| (0..workload.inserts()).map(|n| insert(tx, run.key(n))).sum())
        }
        Feature::ExecuteMany => transaction(db, |tx| {
            let mut statement = tx.prepare_cached(&sql.insert)?;
            let insert = |n| Ok(statement.execute((run.key(n), &workload.body))? as i64);
            (0..workload.many()).map(insert).sum()
        }),
        Feature::Script => transaction(db, |tx| {
            let before = tx.total_changes();
            // Given the whole script, rusqlite's time grows with the square of its length.
            workload.script.lines().try_for_each(|line| tx.execute_batch(line))?;
            Ok((tx.total_changes() - before) as i64)
        }),
    }
}

fn transaction(db: &mut Connection, work: impl FnOnce(&Connection) -> Result<i64>) -> Result<i64> {
    let tx = db.transaction()?;
    let check = work(&tx)?;
    tx.commit()?;
    Ok(check)
}

fn point_read(db: &Connection, run: Run, key: i64) -> Result<i64> {
    sum_triples::<f64>(db, &run.workload.sql.point_read, key)
}

/// The sum of the IDs of rows that also have a title and a `T`.
fn sum_triples<T: FromSql>(db: &Connection, sql: &str, key: i64) -> Result<i64> {
    let rows = all(db, sql, [key], |row| <(i64, String, T)>::try_from(row))?;
    Ok(rows.iter().map(|row| row.0).sum())
}

fn all<T>(
    db: &Connection,
    sql: &str,
    params: impl Params,
    convert: impl FnMut(&Row<'_>) -> rusqlite::Result<T>,
) -> Result<Vec<T>> {
    let mut statement = db.prepare_cached(sql)?;
    let rows = statement.query_map(params, convert)?.collect::<rusqlite::Result<_>>()?;
    Ok(black_box(rows))
}

fn item(row: &Row<'_>) -> rusqlite::Result<Item> {
    Ok(Item { id: row.get(0)?, author: row.get(1)?, title: row.get(2)?, price: row.get(3)? })
}
