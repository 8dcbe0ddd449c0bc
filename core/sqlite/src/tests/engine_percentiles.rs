//! The percentile functions follow <https://www.sqlite.org/percentile.html>.

use super::*;

#[test]
fn percentiles_interpolate_and_skip_nulls() {
    let engine = Engine::new();
    engine.run("CREATE TABLE t AS SELECT value AS x FROM json_each('[40, null, 10, 30.0, 20]')");
    for (call, expected) in [
        ("median(x)", 25.0),
        ("percentile(x, 25)", 17.5),
        ("percentile(x, '100')", 40.0),
        ("percentile_cont(x, 0)", 10.0),
        ("percentile_cont(x, 0.75)", 32.5),
        ("percentile_disc(x, 0.99)", 30.0),
    ] {
        assert_eq!(engine.one(&format!("SELECT {call} FROM t")), Value::Real(expected), "{call}");
        assert_eq!(engine.one(&format!("SELECT {call} FROM t WHERE x IS NULL")), Value::Null);
        assert_eq!(engine.one(&format!("SELECT {call} FROM t WHERE 0")), Value::Null);
    }
    for (call, message) in [
        ("median('1')", "input to median() is not numeric"),
        ("median(1e999)", "Inf input to median()"),
        ("percentile(x, 101)", "percentile() is not between 0.0 and 100.0"),
        ("percentile_disc(x, NULL)", "percentile_disc() is not between 0.0 and 1.0"),
        ("percentile(x, rowid)", "is not the same for all input rows"),
    ] {
        let error = engine.refused(format!("SELECT {call} FROM t"));
        assert!(error.message().ends_with(message), "{call}: {error}");
    }
}

#[test]
fn a_sliding_percentile_equals_that_of_its_frame() {
    let engine = Engine::new();
    engine.run(
        "CREATE TABLE t AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 90) \
         SELECT i, nullif(i * i % 17, 4) AS x FROM n",
    );
    let sliding = "SELECT percentile(x, 30) OVER (ORDER BY i ROWS BETWEEN 20 PRECEDING AND 2 PRECEDING) FROM t";
    let each =
        "SELECT (SELECT percentile(x, 30) FROM t WHERE i BETWEEN o.i - 20 AND o.i - 2) FROM t AS o";
    assert_eq!(engine.values(sliding), engine.values(each));
}
