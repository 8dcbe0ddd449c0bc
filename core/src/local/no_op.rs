//! Recognizes schema changes with nothing to do. SQLite needs no write lock for those, and
//! applications run them at every start.

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;
use quorumlite_sqlite::{Verb, first_keyword, is_directive, mentions};

use super::{LocalNode, ReadOptions};

impl LocalNode {
    /// Whether this is a `CREATE … IF NOT EXISTS` or `DROP … IF EXISTS` with nothing to do.
    pub(crate) async fn is_no_op(&self, statement: &Statement, read: ReadOptions) -> bool {
        if Verb::of(&statement.sql) != Verb::Other || !mentions(&statement.sql, "exists") {
            return false;
        }
        let explain = Statement { sql: format!("EXPLAIN {}", statement.sql), ..statement.clone() };
        let Ok(program) = self.query_with(explain, read).await else { return false };
        // P2 of the opcode Transaction is 0 for a read (<https://www.sqlite.org/opcode.html>).
        let opcode = Value::from("Transaction");
        let mut begins = program.values().iter().filter(|row| row[1] == opcode).peekable();
        begins.peek().is_some() && begins.all(|row| row[3] == Value::Integer(0))
    }

    /// Whether `statements` only create objects that the local replica has. A dial-out replica
    /// does not send those, because it may be offline or lack the right to change the schema.
    pub(crate) fn creates_only_existing<'a>(
        &'a self,
        mut statements: Vec<&'a Statement>,
    ) -> Boxed<'a, bool> {
        // Savepoints have no text.
        statements.retain(|statement| !statement.sql.is_empty() && !is_directive(statement));
        boxed(async move {
            let consistency = Some(Consistency::Session);
            for statement in &statements {
                let read = ReadOptions { consistency, ..ReadOptions::default() };
                if !first_keyword(&statement.sql).eq_ignore_ascii_case("CREATE")
                    || !self.is_no_op(statement, read).await
                {
                    return false;
                }
            }
            !statements.is_empty()
        })
    }
}
