//! [`Plan`]: prints EXPLAIN QUERY PLAN as a tree (<https://www.sqlite.org/eqp.html>).

use std::io::{self, Write};

use quorumlite::Value;

/// The column names that identify a query plan.
pub const PLAN: [&str; 4] = ["id", "parent", "notused", "detail"];

/// The steps collected so far.
#[derive(Default)]
pub struct Plan(Vec<PlanRow>);

struct PlanRow {
    id: i64,
    parent: i64,
    detail: String,
}

impl Plan {
    pub fn row(&mut self, row: &[Value]) {
        if let [Value::Integer(id), Value::Integer(parent), _, Value::Text(detail)] = row {
            self.0.push(PlanRow { id: *id, parent: *parent, detail: detail.clone() });
        }
    }

    pub fn end(self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "QUERY PLAN")?;
        self.write_below(0, "", out)
    }

    fn write_below(&self, parent: i64, indent: &str, out: &mut dyn Write) -> io::Result<()> {
        let mut steps = self.0.iter().filter(|step| step.parent == parent).peekable();
        while let Some(step) = steps.next() {
            let (branch, below) =
                if steps.peek().is_some() { ("|--", "|  ") } else { ("`--", "   ") };
            writeln!(out, "{indent}{branch}{}", step.detail)?;
            self.write_below(step.id, &format!("{indent}{below}"), out)?;
        }
        Ok(())
    }
}
