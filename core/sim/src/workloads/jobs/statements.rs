//! The tables of jobs, and the kinds of statement with which applications edit them.

use quorumlite::{Statement, Value};

use crate::invariants::offline_edits::Column::{Hours, State, Title};
use crate::invariants::offline_edits::{Audit, Column, Footprint, Kind};
use crate::rng;

const JOBS: [&str; 3] = ["j0", "j1", "j2"];
/// All columns but the one that is declared as last-wins.
pub const COMPARED: &[Column] = &[Title, State, Hours];
pub const LOG: &str =
    "SELECT edit, id, is_deleted, title, state, hours, stamp FROM audit ORDER BY rowid";

/// The tables, the triggers that log each change in `audit`, and the first rows.
pub fn schema() -> String {
    let mut sql = "
        CREATE TABLE quorumlite_last_wins(name TEXT PRIMARY KEY);
        INSERT INTO quorumlite_last_wins VALUES ('job.stamp');
        CREATE TABLE job(id TEXT PRIMARY KEY, title, state, hours, stamp);
        CREATE TABLE part(
            id TEXT PRIMARY KEY, job REFERENCES job ON DELETE CASCADE, title
        ) WITHOUT ROWID;
        CREATE TABLE total(id TEXT PRIMARY KEY, hours);
        CREATE VIEW open_job AS SELECT id, title FROM job WHERE state <> 'done';
        CREATE TRIGGER rename_open_job INSTEAD OF UPDATE ON open_job BEGIN
            UPDATE job SET title = new.title WHERE id = old.id;
        END;
        CREATE TABLE edit(number PRIMARY KEY);
        CREATE TABLE audit(edit, id, is_deleted, title, state, hours, stamp);
        CREATE TRIGGER log_edit AFTER INSERT ON edit BEGIN
            INSERT INTO audit(edit) VALUES (new.number);
        END;"
        .to_owned();
    for (table, values) in [
        ("job", "new.title, new.state, new.hours, new.stamp"),
        ("part", "new.title, NULL, NULL, NULL"),
        ("total", "NULL, NULL, new.hours, NULL"),
    ] {
        let log = format!("INSERT INTO audit VALUES (NULL, new.id, 0, {values})");
        sql += &format!(
            "CREATE TRIGGER log_new_{table} AFTER INSERT ON {table} BEGIN {log}; END;
             CREATE TRIGGER log_{table} AFTER UPDATE ON {table} BEGIN {log}; END;
             CREATE TRIGGER log_old_{table} AFTER DELETE ON {table} BEGIN
                 INSERT INTO audit(id, is_deleted) VALUES (old.id, 1);
             END;"
        );
    }
    for job in JOBS {
        sql += &format!(
            "INSERT INTO job VALUES ('{job}', 'first', 'open', 0, -1);
             INSERT INTO part VALUES ('{job}/0', '{job}', 'first');"
        );
    }
    sql
}

/// A random statement for a user who sees the end of `audit`. The titles and stamps that it writes
/// contain `number`, so no other edit writes them.
pub fn draw(number: i64, audit: &Audit) -> (Statement, Footprint) {
    let job = rng::pick(&JOBS);
    let part = format!("{job}/{}", rng::below(2));
    let title = format!("title {number}");
    let state = rng::pick(&["open", "open", "done"]);
    let hours = rng::within(1..=9);
    let new_job = format!("INTO job VALUES ('{job}', '{title}', '{state}', {hours}, {number})");
    let set = |what: &str| format!("UPDATE job SET {what} WHERE id = '{job}'");
    let just_job = vec![job.to_owned()];
    let with_part = vec![job.to_owned(), part.clone()];
    let with_parts = vec![job.to_owned(), format!("{job}/0"), format!("{job}/1")];
    let mut params = Vec::new();
    // A deleted job soon comes back.
    let choice =
        if audit.now().has(job) || rng::one_in(4) { rng::below(22) } else { rng::below(4) };
    let (sql, kind, rows, columns): (_, _, _, &'static [Column]) = match choice {
        0 => (format!("INSERT {new_job}"), Kind::Insert, with_parts, &[]),
        1 => (format!("INSERT OR IGNORE {new_job}"), Kind::Insert, with_parts, &[]),
        2 => {
            let update = "title = excluded.title, stamp = excluded.stamp";
            let sql = format!("INSERT {new_job} ON CONFLICT DO UPDATE SET {update}");
            (sql, Kind::Insert, with_parts, &[Title])
        }
        3 => (format!("REPLACE {new_job}"), Kind::Replace, with_parts, COMPARED),
        4 => (format!("DELETE FROM job WHERE id = '{job}'"), Kind::Delete, with_parts, COMPARED),
        5 | 6 => {
            (set(&format!("title = '{title}', stamp = {number}")), Kind::Update, just_job, &[Title])
        }
        7 => {
            (set(&format!("state = '{state}', stamp = {number}")), Kind::Update, just_job, &[State])
        }
        8 => (set(&format!("stamp = {number}")), Kind::Update, just_job, &[]),
        9 => (set(&format!("title = title || ', {number}'")), Kind::Update, just_job, &[Title]),
        // An ORM writes back the columns that its user has not changed.
        10 => {
            let old = |column| audit.now().get(job, column).cloned().unwrap_or(Value::Integer(0));
            params = vec![title.into(), old(State), old(Hours), number.into()];
            (set("title = ?, state = ?, hours = ?, stamp = ?"), Kind::Update, just_job, COMPARED)
        }
        11 => {
            let sql = set("title = coalesce(?, title), state = coalesce(?, state)");
            if rng::one_in(2) {
                params = vec![title.into(), Value::Null];
                (sql, Kind::Update, just_job, &[Title])
            } else {
                params = vec![Value::Null, state.into()];
                (sql, Kind::Update, just_job, &[State])
            }
        }
        12 => {
            let sql = format!("UPDATE job SET title = '{title}' WHERE state <> 'done'");
            (sql, Kind::Update, JOBS.map(String::from).into(), &[Title, State])
        }
        13 => {
            let sql = format!("UPDATE open_job SET title = '{title}' WHERE id = '{job}'");
            (sql, Kind::Update, just_job, &[Title, State])
        }
        14 | 15 => {
            let sign = rng::pick(&['+', '-']);
            (set(&format!("hours = hours {sign} {hours}")), Kind::Addition, just_job, &[])
        }
        // Nothing conflicts with this one, since no edit assigns or deletes a total.
        16 | 17 => {
            let sql = format!(
                "INSERT INTO total VALUES ('total of {job}', {hours}) \
                 ON CONFLICT DO UPDATE SET hours = hours + excluded.hours"
            );
            (sql, Kind::Addition, Vec::new(), &[])
        }
        18 => {
            let sql = format!("INSERT INTO part VALUES ('{part}', '{job}', '{title}')");
            (sql, Kind::Insert, with_part, &[])
        }
        19 => {
            let sql =
                format!("INSERT INTO part SELECT '{part}', id, title FROM job WHERE id = '{job}'");
            (sql, Kind::Insert, with_part, &[Title])
        }
        20 => {
            let sql = format!("UPDATE part SET title = '{title}' WHERE id = '{part}'");
            (sql, Kind::Update, with_part, &[Title])
        }
        _ => (format!("DELETE FROM part WHERE id = '{part}'"), Kind::Delete, vec![part], &[Title]),
    };
    (Statement::new(sql, params), Footprint { kind, rows, columns })
}
