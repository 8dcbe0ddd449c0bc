//! [`Redaction`]: removes memory addresses and file paths from results.

use quorumlite_base::value::Value;

/// The column `file` of `PRAGMA database_list`.
const FILE: usize = 2;
/// The column of EXPLAIN that has the operand P4 (<https://www.sqlite.org/opcode.html>).
const OPERAND: usize = 5;

#[derive(Clone, Copy, Default)]
pub(crate) struct Redaction {
    /// The rows are the instructions of the statement.
    pub(crate) is_bytecode: bool,
    /// The statement is `PRAGMA database_list`, from the network.
    pub(crate) hides_paths: bool,
}

impl Redaction {
    pub(crate) fn apply(self, row: &mut [Value]) {
        let column = if self.is_bytecode { OPERAND } else { FILE };
        let Some(Value::Text(text)) = row.get_mut(column) else { return };
        if self.hides_paths {
            text.clear();
        } else if self.is_bytecode && text.starts_with("vtab:") {
            text.truncate("vtab".len());
        }
    }
}
