//! The replacement string functions match SQLite's results and charge the budget.

use super::*;

/// SplitMix64.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, n: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % n as u64) as usize
    }

    /// A random literal: mostly text from a small alphabet, including invalid UTF-8.
    pub(super) fn literal(&mut self, most: usize) -> String {
        const CHUNKS: &[&[u8]] = &[
            b"a",
            b"A",
            b"b",
            b"%",
            b"_",
            b"*",
            b"?",
            b"[",
            b"]",
            b"^",
            b"-",
            b" ",
            b"aa",
            b"\\",
            "é".as_bytes(),
            "€".as_bytes(),
            "😀".as_bytes(),
            "\u{fffd}".as_bytes(),
            "\u{ffff}".as_bytes(),
            b"\xc3",
            b"\xa9",
            b"\xf0\x9f",
            b"\xff",
            b"\0",
        ];
        match self.below(24) {
            0 => return "NULL".into(),
            1 => return self.below(200).to_string(),
            2 => return format!("{}.5", self.below(9)),
            _ => {}
        }
        let chunks = if self.below(3) == 0 { 4 } else { CHUNKS.len() };
        let mut hex = String::new();
        for _ in 0..self.below(most) {
            for byte in CHUNKS[self.below(chunks)] {
                hex.push_str(&format!("{byte:02x}"));
            }
        }
        if self.below(8) == 0 { format!("x'{hex}'") } else { format!("CAST(x'{hex}' AS TEXT)") }
    }
}

#[test]
fn string_functions_match_sqlite() {
    let engine = Engine::new();
    let (writer, reader) = (&engine.conn, &engine.reader());
    let theirs = rusqlite::Connection::open_in_memory().unwrap();
    let mut random = Random(1);
    let answer = |conn: &rusqlite::Connection, sql: &str| {
        conn.query_row(sql, [], |row| {
            Ok((row.get::<_, String>(0)?, row.get::<_, Option<String>>(1)?))
        })
        .map_err(|e| e.to_string())
    };
    for i in 0..60_000 {
        let (a, b, c) = (random.literal(9), random.literal(5), random.literal(3));
        let call = match random.below(13) {
            0 => format!("trim({a})"),
            1 => format!("trim({a}, {b})"),
            2 => format!("ltrim({a}, {b})"),
            3 => format!("rtrim({a}, {b})"),
            4 => format!("instr({a}, {c})"),
            5 => format!("replace({a}, {c}, {b})"),
            6 => format!("{b} LIKE {a}"),
            7 => format!("substr({a}, {})", random.below(16) as i64 - 8),
            8 => {
                let mut offset = || random.below(20) as i64 - 10;
                format!("substring({a}, {}, {})", offset(), offset())
            }
            9 => format!("{a} LIKE {b} ESCAPE {c}"),
            10 => format!("unhex({a}, {b})"),
            11 => format!("unhex(hex({a}) || {c} || hex({b}), {c} || {b})"),
            _ => format!("{b} GLOB {a}"),
        };
        let sql = format!("SELECT typeof(x), hex(x) FROM (SELECT {call} AS x)");
        let ours = if i % 4 == 0 { reader } else { writer };
        assert_eq!(answer(ours, &sql), answer(&theirs, &sql), "{i}: {call}");
    }
}

#[test]
fn like_distinguishes_unicode_noncharacters() {
    let sql = "SELECT char(65535) LIKE char(65533) OR char(65534) GLOB char(65535)";
    assert_eq!(Engine::new().one(sql), Value::Integer(0));
}

#[test]
fn the_limits_of_string_functions_are_sqlites() {
    let engine = Engine::new();
    for (sql, code) in [
        (
            "SELECT replace(printf('%.*c', 5000, 'a'), 'a', printf('%.*c', 5000, 'b'))",
            "SQLITE_TOOBIG",
        ),
        ("SELECT 'a' LIKE printf('%.*c', 20000, 'a')", "SQLITE_ERROR"),
        ("SELECT 'a' LIKE 'b' ESCAPE 'cc'", "SQLITE_ERROR"),
        ("SELECT 'a' LIKE 'b' ESCAPE ''", "SQLITE_ERROR"),
    ] {
        assert_eq!(engine.refused(sql).code(), code, "{sql}");
    }
}

/// Each result is tiny, so only the function itself can exhaust the budget.
#[test]
fn one_call_cannot_stall_the_writer() {
    let engine = Engine::new();
    let call =
        |call| Statement::new(format!("SELECT {call}"), vec![Value::from("a".repeat(100_000))]);
    Budget::inject(Some(5000));
    engine.run(call("length(?1)"));
    for sql in [
        "trim(?1, 'a')",
        "instr(?1, 'b')",
        "replace(?1, 'a', '')",
        "unhex('', ?1)",
        "substr(?1, -1)",
        "?1 LIKE '%ab'",
        "?1 GLOB '*[a-z]b'",
    ] {
        assert_eq!(engine.refused(call(sql)).code(), "SQL_TOO_LONG", "{sql}");
    }
    // Short calls are charged too.
    let rows = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 50) \
                SELECT i FROM n WHERE ?1 LIKE '%ab' || i";
    engine.run(Statement::new(rows, vec![text("a")]));
    assert_eq!(
        engine.refused(Statement::new(rows, vec![text(&"a".repeat(200))])).code(),
        "SQL_TOO_LONG"
    );
}

#[test]
fn readers_use_the_iterative_like_and_glob() {
    let engine = Engine::new();
    let sql = "SELECT ?1 LIKE ?2, ?1 GLOB ?3, count(*) FROM pragma_function_list \
               WHERE name IN ('like', 'glob') AND NOT builtin";
    let values = ["a", "%a", "*a"].map(|part| Value::from(part.repeat(50)));
    let rows = execute::read(&engine.reader(), &Statement::new(sql, values)).unwrap();
    assert_eq!(rows.into_values(), [[1, 1, 3].map(Value::Integer)]);
}
