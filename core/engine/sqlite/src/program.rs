//! [`Length`]: how long a statement may run, as its compiled program shows
//! (<https://www.sqlite.org/opcode.html>).
//!
//! SQLite may change its opcodes. An unknown one that loops would only let a slow write run on an
//! event loop, and the test in `connection/facts.rs` would probably notice it.

use quorumlite_base::value::Value;

/// Their result can be far larger than their arguments.
const EXPANDING_FUNCTIONS: &[&str] = &["format", "printf", "randomblob", "replace", "zeroblob"];

/// A bound on the work of a statement, from the tightest to none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Length {
    /// It touches a fixed number of rows.
    Short,
    /// It may touch any number.
    Long,
    /// It cannot be interrupted safely or soon. A trigger or a virtual table may write even for a
    /// query, and one instruction counts a whole table.
    Unknown,
}

struct Instruction {
    opcode: String,
    p1: i64,
    p2: i64,
    p4: String,
}

impl Length {
    /// `listing` is the result of EXPLAIN.
    pub(crate) fn of(listing: &[Vec<Value>]) -> Length {
        let program = Vec::from_iter(listing.iter().map(|row| Instruction::of(row)));
        let lengths = (0..program.len()).map(|address| length_at(&program, address));
        lengths.max().unwrap_or(Length::Unknown)
    }
}

impl Instruction {
    fn of(row: &[Value]) -> Instruction {
        let text = |column: usize| row[column].as_str().unwrap_or_default().to_owned();
        let number = |column: usize| row[column].as_i64().unwrap_or_default();
        Instruction { opcode: text(1), p1: number(2), p2: number(3), p4: text(5) }
    }
}

fn length_at(program: &[Instruction], address: usize) -> Length {
    let Instruction { opcode, p2, p4, .. } = &program[address];
    let is_long = match opcode.as_str() {
        "Program" | "Count" | "VOpen" | "VUpdate" => return Length::Unknown,
        "Next" => !returns_rows(program, address) && !is_in_setup(program, address),
        "Prev" | "SorterNext" | "RowSetRead" | "Yield" | "Gosub" | "Clear" => true,
        // Each program ends with its set-up, which jumps to its start.
        "Goto" => *p2 <= address as i64 && address + 1 < program.len(),
        "Function" | "PureFunc" => {
            p4.split_once('(').is_some_and(|(name, _)| EXPANDING_FUNCTIONS.contains(&name))
        }
        _ => false,
    };
    if is_long { Length::Long } else { Length::Short }
}

/// Whether the loop that ends at `address` only hands out rows that the statement has collected, as
/// for RETURNING.
fn returns_rows(program: &[Instruction], address: usize) -> bool {
    let Instruction { p1: cursor, p2: start, .. } = program[address];
    let is_copy = |step: &Instruction| {
        matches!(step.opcode.as_str(), "Column" | "RealAffinity" | "ResultRow")
    };
    let body = program.get(start as usize..address);
    program.iter().any(|open| open.opcode == "OpenEphemeral" && open.p1 == cursor)
        && body.is_some_and(|body| body.iter().all(is_copy))
}

/// Whether `address` is in the set-up, to which the first instruction jumps. Its only loop is over
/// the counters of AUTOINCREMENT, of which each table has at most one.
fn is_in_setup(program: &[Instruction], address: usize) -> bool {
    address as i64 >= program[0].p2
}
