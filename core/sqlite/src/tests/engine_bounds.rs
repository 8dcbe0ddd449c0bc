//! Time and memory limits fail the statement, never the node.

use super::*;
use crate::exec::execute;
use crate::runtime::{budget, limits, stack};

/// Cases that double the compiled size `depth` times: name, setup and statement.
fn doubling(depth: usize) -> Vec<(&'static str, Vec<String>, String)> {
    let last = depth - 1;
    let views = |select: &str| {
        let mut all =
            vec!["CREATE TABLE t(a)".to_string(), "CREATE VIEW v0 AS SELECT a FROM t".into()];
        all.extend((1..depth).map(|n| {
            format!("CREATE VIEW v{n} AS {}", select.replace("PREVIOUS", &format!("v{}", n - 1)))
        }));
        all
    };
    let common: Vec<String> =
        (1..depth).map(|n| format!("c{n} AS (SELECT x.a FROM c{0} x, c{0} y)", n - 1)).collect();
    let nested = (0..depth)
        .fold("SELECT 1 AS a".to_string(), |inner, _| format!("SELECT a + a AS a FROM ({inner})"));
    let columns: Vec<String> =
        (1..depth).map(|n| format!("c{n} AS (c{0} || c{0})", n - 1)).collect();
    vec![
        (
            "joined views",
            views("SELECT x.a FROM PREVIOUS x, PREVIOUS y"),
            format!("SELECT * FROM v{last}"),
        ),
        (
            "sums of views",
            views("SELECT a + a AS a FROM PREVIOUS"),
            format!("SELECT * FROM v{last}"),
        ),
        (
            "united views",
            views("SELECT a FROM PREVIOUS UNION ALL SELECT a FROM PREVIOUS"),
            format!("SELECT count(*) FROM v{last}"),
        ),
        (
            "views in conditions",
            views("SELECT a FROM PREVIOUS WHERE a IN (SELECT a FROM PREVIOUS)"),
            format!("SELECT count(*) FROM v{last}"),
        ),
        (
            "common tables",
            vec![],
            format!("WITH c0 AS (SELECT 1 AS a), {} SELECT * FROM c{last}", common.join(", ")),
        ),
        ("nested sums", vec![], nested),
        ("generated columns", vec![], format!("CREATE TABLE g(c0, {})", columns.join(", "))),
    ]
}

/// Compilation terminates at any depth, with success or an error.
#[test]
fn compilation_terminates() {
    for (depth, divisor) in [(12, 1), (13, 1024)] {
        LIMIT_DIVISOR.set(divisor);
        for (what, setup, sql) in doubling(depth) {
            let engine = Engine::new();
            for sql in setup {
                // SQLite may refuse to create a view on too many others.
                let _ = engine.try_run(sql.as_str());
            }
            let begin = std::time::Instant::now();
            let outcome = engine.try_run(sql.as_str());
            let code = match outcome {
                Ok(_) => "none".to_string(),
                Err(Failure::Statement(e)) => e.code().to_string(),
                Err(Failure::Node(e)) => panic!("{what} {depth}: {e}"),
            };
            assert!(divisor == 1 || code != "none", "{what} {depth}");
            let to_write = begin.elapsed();
            if !sql.starts_with("CREATE") {
                let read = execute::read(&engine.reader(), &sql.as_str().into());
                assert_eq!(
                    read.map_or_else(|e| e.into_error().code().to_string(), |_| "none".to_string()),
                    code,
                    "{what}"
                );
            }
            let elapsed = begin.elapsed();
            println!("{what} {depth}: {code}, {to_write:?} to write, {elapsed:?} in all");
            assert!(elapsed.as_secs() < 60, "{what} {depth} takes {elapsed:?}");
            assert_eq!(engine.one("SELECT 1"), Value::Integer(1));
        }
    }
}

#[test]
fn a_statement_that_takes_too_much_memory_is_refused() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    let many = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 400) ";
    LIMIT_DIVISOR.set(64);
    let big = "printf('%.*c', 125000, 'x')";
    let several = vec![big; 60].join(", ");
    for sql in [
        format!("{many} INSERT INTO t SELECT json_group_array({big}) FROM n"),
        format!("{many} INSERT INTO t SELECT json_group_object(i, {big}) FROM n"),
        format!("INSERT INTO t SELECT concat_ws(',', {several})"),
        format!("INSERT INTO t SELECT json_array({several})"),
        format!(
            "INSERT INTO t SELECT length(json_object({}))",
            vec![format!("'k', {big}"); 60].join(", ")
        ),
        "INSERT INTO t SELECT json_pretty(printf('%.*c', 10, '[') || '1' || \
         replace(printf('%.*c', 1000, 'x'), 'x', ',1') || printf('%.*c', 10, ']'), \
         printf('%.*c', 1000, ' '))"
            .to_string(),
    ] {
        let error = engine.refused(sql.as_str());
        assert!(
            ["SQL_TOO_MUCH_MEMORY", "SQL_TOO_LONG"].contains(&error.code()),
            "{}: {error:?}",
            &sql[..80]
        );
        let reader = engine.reader();
        let read = format!("SELECT {}", sql.split_once("INSERT INTO t SELECT").unwrap().1);
        let with = if sql.starts_with("WITH") { many } else { "" };
        let error = execute::read(&reader, &format!("{with}{read}").as_str().into());
        assert_eq!(error.unwrap_err().into_error().code(), "SQL_TOO_MUCH_MEMORY", "{}", &sql[..80]);
    }
    assert_eq!(engine.one("SELECT count(*) FROM t"), Value::Integer(0));
}

/// These statements run few instructions, but each processes many bytes.
#[test]
fn copied_bytes_are_charged() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    // A tenth of the default budget.
    Budget::inject(Some(budget::DEFAULT_STEPS / 10));
    let many = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                INSERT INTO t SELECT count(";
    for what in [
        "printf('%10000000s', i)",
        "hex(zeroblob(5000000 + i))",
        "upper(?1) || i",
        "replace(?1, 'a', 'b')",
        "substr(?1, 1 + i % 2)",
        "?1 || i",
        "json_array(?1)",
        "randomblob(1000000)",
        "instr(?1, 'b' || i)",
        "?1 LIKE '%b' || i",
    ] {
        let given: Vec<Value> =
            if what.contains('?') { vec![Value::from("a".repeat(1 << 20))] } else { vec![] };
        let begin = std::time::Instant::now();
        let error = engine.refused(Statement::new(format!("{many}{what}) FROM n"), given));
        assert_eq!(error.code(), "SQL_TOO_LONG", "{what}: {error}");
        println!("{what}: {:?}", begin.elapsed());
    }
    Budget::inject(None);
}

/// FTS5 flushes pending terms at the next savepoint, which must belong to the same command.
#[test]
fn each_command_flushes_virtual_tables() {
    let engine = Engine::new();
    engine.run("CREATE VIRTUAL TABLE docs USING fts5(body)");
    engine.conn.execute_batch("BEGIN").unwrap();
    engine.run("INSERT INTO docs VALUES ('one two three')");
    let blocks = "SELECT count(*) FROM docs_data";
    let before = engine.one(blocks);
    compile::flush_virtual_tables(&engine.conn).unwrap();
    assert_ne!(engine.one(blocks), before);
    engine.conn.execute_batch("COMMIT").unwrap();
}

/// SQLite compares each key of the patch with all keys of the target.
#[test]
fn patching_json_is_charged_by_its_keys() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    let object = |keys: usize, prefix: char| {
        let keys: Vec<String> = (0..keys).map(|n| format!("\"{prefix}{n}\":1")).collect();
        Value::from(format!("{{{}}}", keys.join(",")))
    };
    let insert = "INSERT INTO t SELECT json_patch(?1, ?2)";
    engine.run(Statement::new(insert, vec![object(30_000, 'a'), object(100, 'b')]));
    assert_eq!(engine.one("SELECT count(*) FROM t, json_each(t.a)"), Value::Integer(30_100));
    // The estimate counts every colon as a key.
    let many = vec![text("{}"), Value::from(format!("\"{}\"", ":".repeat(40_000)))];
    let error = engine.refused(Statement::new(insert, many.clone()));
    assert!(error.message().contains("json_patch()"), "{error}");
    let read = execute::read(&engine.reader(), &Statement::new("SELECT json_patch(?1, ?2)", many));
    assert!(read.unwrap_err().into_error().message().contains("json_patch()"));
    let error = engine.refused(Statement::new(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
         INSERT INTO t SELECT count(json_patch(?1, json_set(?2, '$.x', i))) FROM n",
        vec![object(3000, 'a'), object(3000, 'b')],
    ));
    assert_eq!(error.code(), "SQL_TOO_LONG");
}

#[test]
fn json_patch_matches_sqlite() {
    let engine = Engine::new();
    let theirs = Connection::open_in_memory().unwrap();
    for call in [
        "json_patch('{\"a\":1,\"b\":{\"c\":2}}', '{\"a\":null,\"b\":{\"d\":[3]}}')",
        "json_array(json_patch('{a:1}', '{b:0x10}'))",
        "typeof(json_patch('{}', NULL)) || typeof(json_patch(NULL, '{}'))",
        "json(jsonb_patch(jsonb('{\"a\":[1]}'), '[2]'))",
        "hex(jsonb_patch('{\"a\":1}', jsonb('{\"b\":2}')))",
        "json_patch('{', '{}')",
        "json_patch('{}', x'ff')",
        "json_patch(CAST(x'7b22ff223a317d' AS TEXT), '{}') IS NULL",
        "json_patch(1, 2.5)",
    ] {
        let sql = format!("SELECT CAST({call} AS TEXT)");
        let answer = |conn: &Connection| {
            let text = conn.query_row(&sql, [], |row| row.get::<_, Option<String>>(0));
            text.map_err(|e| e.to_string())
        };
        assert_eq!(answer(&engine.conn), answer(&theirs), "{call}");
        assert_eq!(answer(&engine.reader()), answer(&theirs), "{call}");
    }
}

/// Values and rows are limited to 16 MiB. Every word of an accepted row is indexed.
#[test]
fn a_full_text_index_loses_no_term_at_the_limit() {
    const LIMIT: usize = 16 << 20;
    // A row has a header and a rowid beside its values.
    const ROW_OVERHEAD: usize = 64;
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a, b)");
    engine.run("CREATE VIRTUAL TABLE docs USING fts5(a, b)");
    let text = |length: usize, prefix: char| {
        let mut text = String::with_capacity(length + 16);
        let mut word = 0;
        while text.len() < length {
            text += &format!("{prefix}{word:x} ");
            word += 1;
        }
        text.truncate(length - 5);
        (text + " last", word - 2)
    };
    let insert = |table: &str, a: &str, b: &str| {
        let sql = format!("INSERT INTO {table} VALUES (?, ?)");
        Statement::new(sql, [Value::from(a.to_string()), Value::from(b.to_string())])
    };
    let (large, large_words) = text(LIMIT - 1000 - ROW_OVERHEAD, 'x');
    let (small, small_words) = text(1000, 'y');
    for table in ["t", "docs"] {
        engine.run(insert(table, &large, &small));
        // One value is too long, or their sum is.
        let (longer, half) = ("x ".repeat(LIMIT / 2 + 1), "x ".repeat(LIMIT / 4 + 1));
        for (a, b) in [(&longer, &small), (&small, &longer), (&half, &half)] {
            let error = engine.refused(insert(table, a, b));
            assert_eq!(error.code(), "SQLITE_TOOBIG", "{table}");
        }
        assert_eq!(engine.one(&format!("SELECT count(*) FROM {table}")), Value::Integer(1));
    }
    let found = |word: &str| {
        engine.one(&format!("SELECT count(*) FROM docs('{word}')")) == Value::Integer(1)
    };
    for n in (0..large_words).step_by(large_words / 200).chain([large_words]) {
        assert!(found(&format!("a:x{n:x}")), "{n} of {large_words}");
    }
    for n in 0..=small_words {
        assert!(found(&format!("b:y{n:x}")), "{n} of {small_words}");
    }
    assert!(found("a:last") && found("b:last") && !found("a:y0") && !found("b:x0"));
    engine.run("INSERT INTO docs(docs) VALUES ('integrity-check')");
    engine.run("DELETE FROM docs");
    // One word, eight million times.
    engine.run(insert("docs", &"z ".repeat(LIMIT / 2 - 1000), "one last"));
    assert!(found("a:z") && found("b:last") && !found("b:z"));
    engine.run("INSERT INTO docs(docs) VALUES ('integrity-check')");
    engine.run("DELETE FROM docs");
    assert!(!found("a:last"));
}

/// SQLite's own messages omit the limit and the remedy.
#[test]
fn limit_errors_name_the_limit() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    let list = |n: usize, item: &str, between: &str| vec![item; n].join(between);
    for (sql, limit) in [
        (format!("SELECT '{}'", "x".repeat(1 << 20)), "at most 1048576 bytes"),
        ("SELECT zeroblob(17000000)".to_string(), "at most 16777216 bytes"),
        (format!("SELECT {}", list(2001, "1", ",")), "at most 2000 columns"),
        (list(501, "SELECT 1", " UNION ALL "), "at most 500 terms"),
        (format!("SELECT coalesce({})", list(200, "a", ",")), "at most 127 arguments"),
        (format!("SELECT a LIKE '{}' FROM t", list(5001, "%a", "")), "at most 10000 bytes"),
        ("SELECT ?32767".to_string(), "32766"),
    ] {
        let read = read_error(&engine, &sql);
        engine.run("DELETE FROM t");
        engine.run("INSERT INTO t VALUES ('b')");
        let written = engine.refused(format!("INSERT INTO t {sql}").as_str());
        for error in [read, written] {
            assert!(error.message().contains(limit), "{limit}: {error}");
        }
    }
}

/// The frames of nested triggers count towards the memory limit.
#[test]
fn exponential_triggers_hit_the_memory_limit() {
    let mut r = state_support::Replica::new();
    LIMIT_DIVISOR.set(128);
    let depth = 14;
    let tables: Vec<String> = (0..=depth).map(|i| format!("CREATE TABLE k{i}(x)")).collect();
    let triggers = (0..depth).map(|i| {
        let next = format!("INSERT INTO k{} VALUES (new.x);", i + 1);
        format!("CREATE TRIGGER g{i} AFTER INSERT ON k{i} BEGIN {next} {next} END")
    });
    for sql in tables.into_iter().chain(triggers) {
        r.execute(&[&sql]).unwrap();
    }
    let result = r.execute(&["INSERT INTO k0 VALUES (1)"]);
    assert_eq!(state_support::code(&result), "SQL_TOO_MUCH_MEMORY");
    assert_eq!(r.count("k0"), 0);
    // A shorter chain of triggers succeeds.
    r.execute(&[&format!("INSERT INTO k{} VALUES (1)", depth - 8)]).unwrap();
    assert_eq!(r.count(&format!("k{depth}")), 256);
}

/// FTS5 drops terms that it fails to write, so no limit may interrupt a flush.
#[test]
fn indexing_is_atomic_at_the_budget_limit() {
    const WORDS: usize = 30_000;
    let mut r = state_support::Replica::new();
    r.execute(&["CREATE TABLE t(a)", "CREATE VIRTUAL TABLE docs USING fts5(body)"]).unwrap();
    r.execute(&["PRAGMA quorumlite_write_steps = 1000000"]).unwrap();
    let words: Vec<String> = (0..WORDS).map(|n| format!("x{n:x}")).collect();
    let document = format!("INSERT INTO docs VALUES ('{}')", words.join(" "));
    let mut is_done = |before: usize| {
        let other = format!(
            "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {before}) \
             SELECT count(*) FROM n"
        );
        let result = r.execute(&[&other, &document]);
        let found = |word: &str| r.count(&format!("docs('{word}')"));
        match result.map_err(|e| e.code().to_owned()) {
            Ok(_) => {
                for word in words.iter().step_by(WORDS / 50).chain(words.last()) {
                    assert_eq!(found(word), 1, "{word}, after {before} rows");
                }
                r.execute(&["INSERT INTO docs(docs) VALUES ('integrity-check')"]).unwrap();
                r.execute(&["DELETE FROM docs", "DELETE FROM t"]).unwrap();
                true
            }
            Err(code) if code == "SQL_TOO_LONG" => {
                assert_eq!((found("x0"), r.count("docs"), r.count("t")), (0, 0, 0));
                false
            }
            Err(other) => panic!("after {before} rows: {other}"),
        }
    };
    let (mut most, mut too_many) = (1, 100_000);
    assert!(is_done(most) && !is_done(too_many));
    while too_many - most > 1 {
        let before = most.midpoint(too_many);
        *(if is_done(before) { &mut most } else { &mut too_many }) = before;
    }
}

/// The guard only measures the length of the definition.
#[test]
fn virtual_columns_that_need_a_deep_stack_are_refused() {
    let engine = Engine::new();
    let chain = |columns: usize, kind: &str| {
        let columns = (1..columns).map(|i| format!("a{i} AS (a0 || '{}') {kind}", "x".repeat(794)));
        format!("CREATE TABLE g(a0, {})", columns.collect::<Vec<_>>().join(", "))
    };
    let error = engine.refused(chain(12, "VIRTUAL").as_str());
    assert_eq!(error.code(), "SQL_TOO_COMPLEX");
    assert!(error.message().contains("STORED"), "{error}");
    engine.run(chain(12, "STORED").as_str());
    // The limit also applies to columns added one at a time.
    engine.run("CREATE TABLE h(a0)");
    let add = |i: usize| {
        format!("ALTER TABLE h ADD COLUMN a{i} AS (a0 || '{}') VIRTUAL", "x".repeat(794))
    };
    for i in 1..10 {
        engine.run(add(i).as_str());
    }
    assert_eq!(engine.refused(add(10).as_str()).code(), "SQL_TOO_COMPLEX");
}

#[test]
fn natural_joins_in_views_are_limited() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    let view = |joins: usize| {
        format!(
            "CREATE VIEW v{joins} AS SELECT 'natural' AS b FROM t {}",
            "NATURAL JOIN t ".repeat(joins)
        )
    };
    engine.run(view(8).as_str());
    assert_eq!(engine.refused(view(9).as_str()).code(), "SQL_TOO_COMPLEX");
}

#[test]
fn table_valued_function_names_are_reserved() {
    let engine = Engine::new();
    for sql in [
        "CREATE TABLE json_each(a)",
        "CREATE VIEW \"Pragma_table_info\" AS SELECT 1",
        "CREATE VIRTUAL TABLE [jsonb_tree] USING fts5(a)",
    ] {
        assert_eq!(engine.refused(sql).code(), "FORBIDDEN_STATEMENT", "{sql}");
    }
    engine.run("CREATE TABLE json_eaches(a)");
}

/// SQLite's built-in count scans a table in one instruction.
#[test]
fn counting_rows_counts_towards_the_budget() {
    let mut r = state_support::Replica::new();
    let rows = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 3000) SELECT i FROM n";
    r.execute(&["CREATE TABLE big(a)", "CREATE TABLE t(a)", "CREATE TABLE stats(n)"]).unwrap();
    r.execute(&[&format!("INSERT INTO big {rows}"), "INSERT INTO stats VALUES (0)"]).unwrap();
    let count = "UPDATE stats SET n = (SELECT count(*) FROM big)";
    r.execute(&[&format!("CREATE TRIGGER g AFTER INSERT ON t BEGIN {count}; END")]).unwrap();
    r.execute(&["PRAGMA quorumlite_write_steps = 1000000"]).unwrap();
    r.execute(&["INSERT INTO t VALUES (1)"]).unwrap();
    let result = r.execute(&[&format!("INSERT INTO t {rows}")]);
    assert_eq!(state_support::code(&result), "SQL_TOO_LONG");
}

#[test]
fn count_matches_sqlite() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a, b)");
    engine.run("INSERT INTO t VALUES (1, 'x'), (NULL, 'x'), (2, 'y'), (2, 'y'), (NULL, 'z')");
    let theirs = Connection::open_in_memory().unwrap();
    theirs.execute_batch("CREATE TABLE t(a, b)").unwrap();
    let rows = "INSERT INTO t VALUES (1, 'x'), (NULL, 'x'), (2, 'y'), (2, 'y'), (NULL, 'z')";
    theirs.execute_batch(rows).unwrap();
    for sql in [
        "count(*) FROM t",
        "count(a) FROM t",
        "count(*) FROM t WHERE 0",
        "count(DISTINCT a) || count(*) FILTER (WHERE b > 'x') FROM t",
        "group_concat(n, ',') FROM (SELECT b, count(a) AS n FROM t GROUP BY b ORDER BY b)",
        "group_concat(n, ',') FROM (SELECT count(a) OVER (ORDER BY b ROWS 1 PRECEDING) AS n FROM t)",
        "group_concat(n, ',') FROM (SELECT count(*) OVER (PARTITION BY a) AS n FROM t)",
    ] {
        let sql = format!(
            "SELECT CAST({} AS TEXT) {}",
            sql.split_once(" FROM").unwrap().0,
            &sql[sql.find(" FROM").unwrap()..]
        );
        let answer =
            |conn: &Connection| conn.query_row(&sql, [], |row| row.get::<_, String>(0)).unwrap();
        assert_eq!(answer(&engine.conn), answer(&theirs), "{sql}");
    }
}

/// SQLite compiles a statement for each row, and names are kept until the write ends.
#[test]
fn schema_pragmas_are_charged_per_row() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    for pragma in
        ["table_info", "table_xinfo", "index_list", "index_info", "index_xinfo", "foreign_key_list"]
    {
        let ask = |rows: u32| {
            format!(
                "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {rows}) \
                 INSERT INTO t SELECT count(*) FROM n CROSS JOIN pragma_{pragma}('t' || i)"
            )
        };
        Budget::inject(Some(2_000_000));
        engine.run(&*ask(1000));
        assert_eq!(engine.refused(&*ask(10_000)).code(), "SQL_TOO_LONG", "{pragma}");
        Budget::inject(None);
    }
}

/// Hundreds of errors may be held in memory together.
#[test]
fn error_messages_are_truncated() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    engine.run("CREATE TRIGGER x BEFORE INSERT ON t BEGIN SELECT raise(ABORT, printf('%.*c', new.a, 'ä')); END");
    assert_eq!(engine.refused("INSERT INTO t VALUES (3)").message(), "äää");
    let message = engine.refused("INSERT INTO t VALUES (1000000)").message().to_owned();
    assert!(message.len() < 70_000 && message.ends_with("ä…"), "{}", message.len());
}

/// SQLite also reports out-of-memory for oversized values, without trying to allocate.
#[test]
fn oversized_values_are_not_node_failures() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    let name = "INSERT INTO t SELECT name FROM pragma_table_info(hex(zeroblob(600000)))";
    assert_eq!(engine.refused(name).code(), "SQL_TOO_MUCH_MEMORY");
    let columns = vec!["?1"; 127].join(", ");
    let text = Value::from("x".repeat(9_000_000));
    let statement =
        Statement::new(format!("INSERT INTO t VALUES (concat_ws({columns}))"), vec![text]);
    let failure = execute::run(&engine.conn, &statement, limits::COMMAND_RESULT_LIMIT).unwrap_err();
    assert!(matches!(failure, Failure::Statement(_)), "{failure:?}");
}

/// The statement is flat, and fits the small stack easily.
#[test]
fn compiling_stops_when_little_stack_is_left() {
    use crate::policy::authorizer::UserStatement;
    use crate::policy::request::Role;

    let engine = Engine::new();
    let reader = engine.reader();
    let sql = format!("SELECT '{}'", "x".repeat(5000));
    let compile = || {
        let user = UserStatement::begin("SELECT");
        compile::compile(&reader, &sql, Role::Reader, &user).map(|compiled| compiled.discard())
    };
    stacker::grow(200 << 10, || {
        assert_eq!(compile().unwrap_err().into_error().code(), "SQL_TOO_COMPLEX");
        // Reads and writes move to a larger stack first.
        execute::read(&reader, &sql.as_str().into()).unwrap();
        assert!(stack::with_deep_stack(stacker::remaining_stack).unwrap().unwrap() > 96 << 20);
    });
}

#[test]
fn json_tree_path_is_forbidden_in_writes() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t(a)");
    let write = "INSERT INTO t SELECT path FROM json_tree('[1, [2]]')";
    assert_eq!(engine.refused(write).code(), "FORBIDDEN_FUNCTION");
    engine.run(write.replace("path", "fullkey").as_str());
    assert_eq!(
        execute::read(&engine.reader(), &"SELECT path FROM json_tree('[1]')".into()).unwrap().len(),
        2
    );
}
