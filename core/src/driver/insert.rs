//! [`MultiRowInsert`]: turns a repeated single-row INSERT into a few multi-row ones.

use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;
use quorumlite_sqlite::{identifier, tokens};

use crate::sql_text::is_parameter;

/// Larger statements are no faster.
const VALUES_PER_STATEMENT: usize = 500;

/// An INSERT whose executions can be merged without changing their effect.
///
/// ```
/// use quorumlite::driver::MultiRowInsert;
///
/// let insert = MultiRowInsert::parse("INSERT INTO t VALUES (?, ?)").unwrap();
/// let statements = insert.statements((0..6).map(quorumlite::Value::Integer).collect());
/// assert_eq!(statements[0].sql, "INSERT INTO t VALUES(?,?),(?,?)");
/// assert_eq!(statements[1].sql, "INSERT INTO t VALUES(?,?)");
/// ```
#[derive(Debug)]
pub struct MultiRowInsert<'a> {
    /// The text up to and including VALUES.
    head: &'a str,
    parameters: Vec<&'a str>,
}

impl<'a> MultiRowInsert<'a> {
    /// Accepts an INSERT or REPLACE that ends with one row of parameters, either all `?` or all
    /// named. Returns `None` for anything else, including OR FAIL, OR ROLLBACK, upserts and
    /// RETURNING.
    pub fn parse(sql: &'a str) -> Option<Self> {
        let mut rest = tokens(sql).peekable();
        let mut take = |word| rest.next_if(|token| token.eq_ignore_ascii_case(word)).is_some();
        let mergeable = take("REPLACE")
            || take("INSERT")
                && (!take("OR") || take("ABORT") || take("IGNORE") || take("REPLACE"));
        if !(mergeable && take("INTO")) {
            return None;
        }
        identifier(rest.next()?)?;
        if rest.next_if_eq(&".").is_some() {
            identifier(rest.next()?)?;
        }
        if rest.peek() == Some(&"(") {
            list(&mut rest)?;
        }
        let values = rest.next().filter(|token| token.eq_ignore_ascii_case("VALUES"))?;
        let head = &sql[..values.as_ptr().addr() + values.len() - sql.as_ptr().addr()];
        let parameters = list(&mut rest)?;
        let uniform = parameters.iter().all(|p| *p == "?")
            || parameters.iter().all(|p| is_parameter(p) && !p.starts_with('?'));
        let fits_twice = parameters.len() <= VALUES_PER_STATEMENT / 2;
        (uniform && fits_twice && rest.all(|token| token == ";"))
            .then_some(MultiRowInsert { head, parameters })
    }

    /// The parameters of one row, as written. There is at least one.
    pub fn parameters(&self) -> &[&'a str] {
        &self.parameters
    }

    /// The statements that insert `values`, given row after row. If the last row is incomplete, the
    /// last statement fails with `SQL_PARAMETERS` when it runs.
    pub fn statements(&self, values: Vec<Value>) -> Vec<Statement> {
        let width = self.parameters.len();
        let row = format!("({})", vec!["?"; width].join(","));
        let (mut values, mut statements) = (values.into_iter(), Vec::new());
        while !values.as_slice().is_empty() {
            // Powers of two keep the number of distinct texts small, so they stay compiled.
            let rows = 1 << values.len().div_ceil(width).min(VALUES_PER_STATEMENT / width).ilog2();
            let sql = format!("{}{}", self.head, vec![row.as_str(); rows].join(","));
            let values: Vec<Value> = values.by_ref().take(rows * width).collect();
            statements.push(Statement::new(sql, values));
        }
        statements
    }
}

/// Consumes `(a, b, ...)`, where each item is one token.
fn list<'a>(tokens: &mut impl Iterator<Item = &'a str>) -> Option<Vec<&'a str>> {
    tokens.next().filter(|token| *token == "(")?;
    let mut items = Vec::new();
    loop {
        items.push(tokens.next()?);
        match tokens.next()? {
            "," => {}
            ")" => return Some(items),
            _ => return None,
        }
    }
}
