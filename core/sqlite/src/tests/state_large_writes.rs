//! The limits do not refuse ordinary work on many rows or large values.

use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;

use super::state_support::*;
use crate::runtime::budget::DEFAULT_STEPS;

fn run(r: &mut Replica, statement: Statement) {
    let index = r.writer.applied().index() + 1;
    let what = statement.sql.chars().take(80).collect::<String>();
    let mut command = command(u128::from(index) << 64, 1, 0, &[]);
    command.statements = [statement].into();
    let begin = std::time::Instant::now();
    let result = r.apply(entry(index, vec![command])).remove(0);
    println!("{what}: {:?}", begin.elapsed());
    assert!(result.is_ok(), "{what}: {result:?}");
}

fn numbers(n: usize) -> String {
    format!("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {n}) ")
}

#[test]
fn a_large_parameter_works_with_a_table_scan() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE files(path TEXT, content)"]).unwrap();
    let sql = format!("{}INSERT INTO files SELECT 'file ' || i, 'x' FROM n", numbers(100_000));
    r.execute(&[&sql]).unwrap();
    for (megabytes, path) in [(2, "file 10000"), (12, "file 100000")] {
        for content in
            [Value::Blob(vec![7; megabytes << 20]), Value::from("x".repeat(megabytes << 20))]
        {
            run(
                &mut r,
                Statement::new(
                    "UPDATE files SET content = ? WHERE path = ?",
                    [content, Value::from(path)],
                ),
            );
        }
    }
    run(&mut r, Statement::from("DELETE FROM files WHERE path LIKE '%9'"));
    run(
        &mut r,
        Statement::from("UPDATE files SET path = path || content WHERE length(content) < 3"),
    );
}

/// Models 100,000 rows with the default budget, both divided by 50.
#[test]
fn many_large_rows_are_copied_and_updated() {
    let mut r = Replica::new();
    let columns = "(id INTEGER PRIMARY KEY, seen, body)";
    r.execute(&[&format!("CREATE TABLE a{columns}"), &format!("CREATE TABLE b{columns}")]).unwrap();
    let sql = format!("{}INSERT INTO b SELECT i, 0, zeroblob(50000) FROM n", numbers(2000));
    run(&mut r, Statement::from(sql));
    r.execute(&[&format!("PRAGMA quorumlite_write_steps = {}", DEFAULT_STEPS / 50)]).unwrap();
    run(&mut r, Statement::from("INSERT INTO a SELECT * FROM b"));
    run(&mut r, Statement::from("UPDATE a SET seen = 1"));
    run(&mut r, Statement::from("UPDATE a SET seen = seen + 1 WHERE body IS NOT NULL"));
    run(&mut r, Statement::from("INSERT INTO a SELECT id + 10000, seen, body FROM b"));
    run(&mut r, Statement::from("DELETE FROM a WHERE seen < 10"));
}

#[test]
fn large_aggregates_fit_the_limits() {
    let mut r = Replica::new();
    r.execute(&["CREATE TABLE t(a, b)", "CREATE TABLE lists(all_of_them)"]).unwrap();
    run(
        &mut r,
        Statement::from(format!(
            "{}INSERT INTO t SELECT i, 'text of some length' FROM n",
            numbers(300_000)
        )),
    );
    run(&mut r, Statement::from("INSERT INTO lists SELECT json_group_array(b) FROM t"));
    run(&mut r, Statement::from("INSERT INTO lists SELECT group_concat(b) FROM t"));
    run(
        &mut r,
        Statement::from(
            "INSERT INTO lists SELECT json_group_array(json_object('a', a, 'b', b)) FROM t LIMIT 100000",
        ),
    );
    run(
        &mut r,
        Statement::from(
            "CREATE TABLE back AS SELECT value FROM lists, json_each(all_of_them) LIMIT 200000",
        ),
    );
}
