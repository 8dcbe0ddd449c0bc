//! Functions from other databases, and those that Django calls.
//! `bindings-python/tests/test_django.py` compares their results with Python's.

use super::engine_strings::Random;
use super::state_support::Replica;
use super::*;

const ALL: &[(&str, usize)] = &[
    ("any_value", 1),
    ("bit_and", 1),
    ("bit_or", 1),
    ("bit_xor", 1),
    ("bitxor", 2),
    ("cot", 1),
    ("django_date_extract", 2),
    ("django_date_trunc", 4),
    ("django_datetime_cast_date", 3),
    ("django_datetime_cast_time", 3),
    ("django_datetime_extract", 4),
    ("django_datetime_trunc", 4),
    ("django_format_dtdelta", 3),
    ("django_time_diff", 2),
    ("django_time_extract", 2),
    ("django_time_trunc", 4),
    ("django_timestamp_diff", 2),
    ("lpad", 3),
    ("md5", 1),
    ("regexp", 2),
    ("repeat", 2),
    ("reverse", 1),
    ("rpad", 3),
    ("sha1", 1),
    ("sha224", 1),
    ("sha256", 1),
    ("sha384", 1),
    ("sha512", 1),
    ("stddev_pop", 1),
    ("stddev_samp", 1),
    ("var_pop", 1),
    ("var_samp", 1),
];

#[test]
fn functions_of_other_databases() {
    let engine = Engine::new();
    let cases = [
        ("lpad('ab', 5, 'xyz')", text("xyzab")),
        ("rpad('äb', 5, 'ö')", text("äbööö")),
        ("lpad('abc', 2, 'x')", text("ab")),
        ("rpad('abc', 9, '')", text("abc")),
        ("repeat('ab', 3)", text("ababab")),
        ("repeat('ab', -1)", text("")),
        ("reverse('añ€')", text("€ña")),
        ("reverse(12.5)", text("5.21")),
        ("md5('')", text("d41d8cd98f00b204e9800998ecf8427e")),
        ("sha1('abc')", text("a9993e364706816aba3e25717850c26c9cd0d89d")),
        ("md5(NULL)", Value::Null),
        ("bitxor(6, 3)", Value::Integer(5)),
        ("bitxor(6, NULL)", Value::Null),
        ("cot(pi() / 4) > 0.999", Value::Integer(1)),
        ("rand() >= 0 AND rand() < 1", Value::Integer(1)),
    ];
    for (expression, expected) in cases {
        assert_eq!(engine.one(&format!("SELECT {expression}")), expected, "{expression}");
    }
    for sql in ["SELECT repeat('ab', 9000000)", "SELECT lpad('a', 9223372036854775807, 'b')"] {
        assert_eq!(engine.refused(sql).code(), "SQLITE_TOOBIG", "{sql}");
    }
}

#[test]
fn variances_skip_nulls() {
    let engine = Engine::new();
    let sql = "SELECT var_pop(value), var_samp(value), stddev_pop(value), stddev_samp(value) \
               FROM json_each(?1)";
    let of = |numbers: &str| {
        let statement = Statement::new(sql, vec![Value::from(numbers)]);
        engine.run(statement).rows.into_values().remove(0)
    };
    let real = Value::Real;
    assert_eq!(
        of("[2, null, 4, 6, 8]"),
        [real(5.0), real(20.0 / 3.0), real(5_f64.sqrt()), real((20_f64 / 3.0).sqrt())]
    );
    assert_eq!(of("[3]"), [real(0.0), Value::Null, real(0.0), Value::Null]);
    assert_eq!(of("[null]"), [Value::Null, Value::Null, Value::Null, Value::Null]);
}

#[test]
fn regular_expressions() {
    let engine = Engine::new();
    let cases = [
        (r"'Straße 12' REGEXP '\w+ \d{2}$'", 1),
        ("'abc' REGEXP '^b'", 0),
        ("'ABC' REGEXP '(?i)b'", 1),
        // Independent of the regex features that the application enables.
        (r"'αβγ' REGEXP '^\p{Greek}+\p{Alphabetic}$'", 1),
        ("1.5 REGEXP '^1[.]5$'", 1),
        ("CAST(x'61ff' AS TEXT) REGEXP '^a'", 1),
        ("printf('a%c', char(10)) REGEXP 'a$'", 0),
    ];
    for (expression, expected) in cases {
        assert_eq!(
            engine.one(&format!("SELECT {expression}")),
            Value::Integer(expected),
            "{expression}"
        );
    }
    assert_eq!(engine.one("SELECT 'a' REGEXP NULL"), Value::Null);
    for (pattern, expected_text) in
        [("(", "unclosed group"), (r"(a)\1", "backreferences"), ("(?=a)", "look-around")]
    {
        let e = engine.refused(&*format!("SELECT 'a' REGEXP '{pattern}'"));
        assert!(e.message().contains(expected_text), "{pattern}: {e}");
    }
    // A cached regex is not reused for another pattern.
    engine.run("CREATE TABLE t(a, p)");
    engine.run("INSERT INTO t VALUES ('ab', 'a'), ('ab', 'c'), ('cd', 'c'), ('cd', 'a')");
    assert_eq!(engine.one("SELECT group_concat(a REGEXP p, '') FROM t"), text("1010"));
}

#[test]
fn no_pattern_stalls_the_writer() {
    let engine = Engine::new();
    let search = |length| {
        Statement::new(
            "SELECT ?1 REGEXP ?2",
            [text(&"a".repeat(8 << 20)), text(&"b?".repeat(length))],
        )
    };
    engine.run(search(1));
    assert!(engine.refused(search(2000)).message().contains("too long for so large a pattern"));
    assert!(engine.refused(search(20_000)).message().contains("pattern is too large"));
    assert!(
        engine.refused(r"SELECT '' REGEXP '\pL{200}'").message().contains("pattern is too large")
    );
    Budget::inject(Some(1_000_000));
    assert_eq!(engine.refused(search(1)).code(), "SQL_TOO_LONG");
}

#[test]
fn time_zones_are_built_in() {
    let engine = Engine::new();
    let cases = [
        ("django_datetime_cast_time('2024-07-01 12:00:00', 'Europe/Berlin', 'UTC')", "14:00:00"),
        ("django_datetime_cast_date('2024-12-31 23:30:00', 'Asia/Kolkata', 'UTC')", "2025-01-01"),
        (
            "django_datetime_trunc('hour', '2024-07-01 12:40:00', 'UTC-03:30', 'UTC')",
            "2024-07-01 09:00:00",
        ),
        // After the last explicit transition.
        ("django_datetime_cast_time('2150-07-01 12:00:00', 'Europe/Berlin', 'UTC')", "14:00:00"),
    ];
    for (expression, expected) in cases {
        assert_eq!(engine.one(&format!("SELECT {expression}")), text(expected), "{expression}");
    }
    let e = engine.refused("SELECT django_datetime_cast_date('2024-12-31 1:2:3', 'Here', 'UTC')");
    assert!(e.message().contains("no time zone named Here"), "{e}");
}

#[test]
fn extra_functions_work_in_the_schema() {
    let mut r = Replica::new();
    r.execute(&[
        "CREATE TABLE t(a TEXT CHECK (a REGEXP '^[0-9-]+ '), h AS (md5(a)) STORED, \
         y AS (django_datetime_extract('year', a, 'Asia/Tokyo', 'UTC')))",
        "CREATE INDEX i ON t(django_datetime_trunc('month', a, 'Asia/Tokyo', 'UTC'))",
        "INSERT INTO t VALUES ('2024-12-31 20:00:00'), ('2024-12-31 10:00:00')",
    ])
    .unwrap();
    let sql = "SELECT y FROM t INDEXED BY i \
               WHERE django_datetime_trunc('month', a, 'Asia/Tokyo', 'UTC') = '2025-01-01 00:00:00'";
    assert_eq!(r.query(sql), [[Value::Integer(2025)]]);
    assert_eq!(r.query("PRAGMA integrity_check"), [[text("ok")]]);
    let e = r.execute(&["INSERT INTO t VALUES ('yesterday')"]).unwrap_err();
    assert_eq!(e.code(), "SQLITE_CONSTRAINT_CHECK");
}

/// Any arguments give the same value or error on a writer and a reader.
#[test]
fn functions_handle_arbitrary_arguments() {
    let engine = Engine::new();
    let reader = engine.reader();
    let mut random = Random(7);
    const SPECIAL: &[&str] = &[
        "'2024-02-29 23:59:59.999999'",
        "'9999-12-31 23:59:59'",
        "'0001-01-01 00:00:00'",
        "'0001-01-01'",
        "'23:59:59'",
        "'+'",
        "'-'",
        "'*'",
        "'/'",
        "'week'",
        "'hour'",
        "'year'",
        "'UTC'",
        "'UTC+23:59'",
        "'Europe/Berlin'",
        "'Pacific/Apia'",
        "9223372036854775807",
        "-9223372036854775808",
        "9e999",
        "-9e999",
        "-0.0",
        "1e300",
        "x''",
        "''",
        "NULL",
    ];
    for i in 0..40_000 {
        let (name, count) = ALL[i % ALL.len()];
        let arguments: Vec<String> = (0..count)
            .map(|_| match random.below(4) {
                0 => random.literal(9),
                _ => SPECIAL[random.below(SPECIAL.len())].to_string(),
            })
            .collect();
        let sql = format!("SELECT {name}({})", arguments.join(", "));
        let written = match engine.try_run(&*sql) {
            Ok(outcome) => Ok(outcome.rows.into_values()),
            Err(Failure::Statement(e)) => Err(e.to_string()),
            other => panic!("{sql}: {other:?}"),
        };
        assert!(!format!("{written:?}").contains("panic"), "{sql}: {written:?}");
        let read = match execute::read(&reader, &(&*sql).into()) {
            Ok(rows) => Ok(rows.into_values()),
            Err(Failure::Statement(e)) => Err(e.to_string()),
            other => panic!("{sql}: {other:?}"),
        };
        assert_eq!(format!("{written:?}"), format!("{read:?}"), "{sql}");
    }
}

#[test]
fn rand_is_drawn_from_the_commands_seed() {
    let (one, other) = (Engine::new(), Engine::new());
    let draw = |engine: &Engine, seed| {
        engine.command(CommandContext { timestamp_us: 0, seed }, "SELECT rand(), rand()").rows
    };
    assert_eq!(draw(&one, 42), draw(&other, 42));
    assert_ne!(draw(&one, 42), draw(&other, 43));
    one.run("CREATE TABLE t(a)");
    assert_eq!(one.refused("CREATE INDEX i ON t(rand())").code(), "SQLITE_ERROR");
}

#[test]
fn bm25_matches_sqlite() {
    let engine = Engine::new();
    let sqlite = rusqlite::Connection::open_in_memory().unwrap();
    let fill = "INSERT INTO f WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 300) \
                SELECT replace(printf('%.*c', i % 7 + 1, 'x'), 'x', 'apple '), \
                CASE i % 3 WHEN 0 THEN 'pear apple ' ELSE 'plum' END || i FROM n";
    for sql in ["CREATE VIRTUAL TABLE f USING fts5(a, b)", fill] {
        engine.run(sql);
        sqlite.execute_batch(sql).unwrap();
    }
    for (score, search) in [
        ("rank", "apple"),
        ("bm25(f, 10.0, 0.5)", "pear OR plum OR 7"),
        ("bm25(f, 2.0)", "\"pear apple\" AND apple"),
        ("rank", "b : apple"),
    ] {
        // Ranks are available only during the index search.
        let ranks = format!("FROM (SELECT {score} AS r FROM f('{search}') LIMIT 1000)");
        for what in ["total(r)", "min(r)", "max(r)"] {
            let sql = format!("SELECT {what} {ranks}");
            let expected: f64 = sqlite.query_row(&sql, [], |row| row.get(0)).unwrap();
            let Value::Real(found) = engine.one(&sql) else { panic!("no number: {sql}") };
            assert!(expected < 0.0 && (found / expected - 1.0).abs() < 1e-12, "{sql}: {found}");
        }
    }
}

#[test]
fn bitwise_aggregates_and_any_value_skip_nulls() {
    let engine = Engine::new();
    let sql =
        "SELECT bit_and(value), bit_or(value), bit_xor(value), any_value(value) FROM json_each";
    assert_eq!(
        engine.values(&format!("{sql}('[null, 6, 3]')")),
        [[2, 7, 5, 6].map(Value::Integer)]
    );
    assert_eq!(engine.values(&format!("{sql}('[null]')")), [vec![Value::Null; 4]]);
    assert_eq!(engine.one("SELECT hex(any_value(CAST(x'ff' AS TEXT)))"), text("FF"));
}

#[test]
fn djangos_uuids_are_the_seeded_ones_without_hyphens() {
    let engine = Engine::new();
    let draw = |sql| {
        engine.command(CommandContext { timestamp_us: 1000, seed: 7 }, sql).rows.into_values()
    };
    assert_eq!(
        draw("SELECT uuidv4(), uuidv7()"),
        draw("SELECT replace(uuid(), '-', ''), replace(uuid7(), '-', '')")
    );
}
