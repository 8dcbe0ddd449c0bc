//! Recognizes statements that need no special handling. The last result is cached, as most commands
//! repeat the previous text.

use crate::policy::analyze;
use crate::runtime::context::CACHE;
use crate::runtime::limits::CACHED_SQL;
use crate::sql::{first_keyword, is_one_of, mentions};

/// The keywords of statements that change neither the schema nor a setting.
const KEYWORDS: [&str; 5] = ["INSERT", "UPDATE", "DELETE", "REPLACE", "SELECT"];

/// Whether `sql` only reads or writes rows, and names neither `changes()` nor the planner's statistics.
pub(crate) fn is_plain_dml(sql: &str) -> bool {
    CACHE.with(|c| {
        let (last, is_plain_dml) = &mut *c.last_classified.borrow_mut();
        if last != sql {
            *is_plain_dml = classify(sql);
            last.clear();
            last.push_str(if sql.len() <= CACHED_SQL { sql } else { "" });
        }
        *is_plain_dml
    })
}

fn classify(sql: &str) -> bool {
    let keyword = first_keyword(sql);
    sql.len() <= CACHED_SQL
        && is_one_of(keyword, &KEYWORDS)
        && !mentions(sql, "changes")
        && !analyze::mentions_statistics(sql)
}

#[cfg(test)]
mod tests {
    use super::{CACHED_SQL, is_plain_dml};

    #[test]
    fn only_row_statements_are_plain_dml() {
        let long = format!("INSERT INTO t VALUES ('{}')", "x".repeat(CACHED_SQL));
        for (sql, expected) in [
            ("INSERT INTO t VALUES (?)", true),
            ("INSERT INTO t VALUES (?)", true),
            (" -- x\n update t set a = 1", true),
            ("INSERT INTO t SELECT Changes()", false),
            ("INSERT INTO t SELECT stat FROM SQLITE_STAT1", false),
            ("WITH n AS (SELECT 1) DELETE FROM t", false),
            (&*long, false),
            ("", false),
            ("PRAGMA user_version = 1", false),
            ("DROP TABLE t", false),
        ] {
            assert_eq!(is_plain_dml(sql), expected, "{sql:.60}");
        }
    }
}
