//! [`Plan`]: a request's statements, classified by their text.
//!
//! The classification only selects a way to run a statement. A write that is mistaken for a read
//! fails, because reads use read-only connections.

use quorumlite::driver::{
    Pragma, Verb, first_keyword, first_statement, is_blank, is_one_of, reads_counters, tokens,
};
use quorumlite::{Error, ErrorCode, Statement};

use super::body::{Element, MAX_STATEMENTS, too_large};
use super::options::Options;
use crate::error::ApiError;

/// The limit on all statements with their values. A named value counts once for each statement.
const MAX_BYTES: usize = 256 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Only whitespace and comments.
    Blank,
    Read,
    Write,
    /// It changes the state of a connection: BEGIN, a savepoint, a PRAGMA or a temporary table.
    /// Also VACUUM, which cannot run within a transaction.
    Connection,
    /// COMMIT or ROLLBACK.
    TransactionEnd,
}

/// What remains known about a statement after it is sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct SentStatement {
    pub kind: Kind,
    /// Its index among all statements of the request.
    pub position: usize,
    /// It is the last statement of its element.
    pub is_last: bool,
}

pub(super) type Steps = Vec<(SentStatement, Statement)>;

pub(super) struct Plan {
    pub steps: Steps,
    /// Why none of the statements may run.
    pub refusal: Option<Error>,
}

impl Plan {
    /// With `read_only`, every statement is classified as a read.
    pub fn new(
        elements: impl ExactSizeIterator<Item = Result<Element, ApiError>>,
        read_only: bool,
    ) -> Result<Plan, ApiError> {
        let mut plan = Plan { steps: Vec::with_capacity(elements.len()), refusal: None };
        let mut bytes = 0;
        for element in elements {
            let Element { sql, mut arguments } = element?;
            let mut rest = sql.as_str();
            let mut is_last = sql.is_empty();
            while !is_last {
                let (sql, tail) = first_statement(rest);
                rest = tail;
                is_last = is_blank(tail);
                let kind = match classify(sql) {
                    Ok(kind) if read_only && kind != Kind::Blank => Kind::Read,
                    Ok(kind) => kind,
                    Err(error) => return Ok(Plan { steps: Vec::new(), refusal: Some(error) }),
                };
                let statement = Statement::new(sql, arguments.take(sql, is_last));
                let position = plan.steps.len();
                bytes += statement.size();
                if position == MAX_STATEMENTS || bytes > MAX_BYTES {
                    return Err(too_large());
                }
                plan.steps.push((SentStatement { kind, position, is_last }, statement));
            }
        }
        Ok(plan)
    }

    pub fn may_write(&self) -> bool {
        self.steps.iter().any(|(step, _)| step.may_write())
    }

    /// Whether a request that may write depends on the state of a connection, or cannot be sent as
    /// one command although it is a `transaction`.
    pub fn needs_session(&self, options: &Options) -> bool {
        let Options { transaction, qualify_columns, .. } = *options;
        self.steps.iter().any(|(step, Statement { sql, .. })| match step.kind {
            Kind::Connection | Kind::TransactionEnd => true,
            // A command cannot describe columns.
            Kind::Read if transaction => qualify_columns,
            _ => !transaction && step.position > 0 && reads_counters(sql),
        })
    }
}

impl SentStatement {
    /// Stands for several writes in the report of an error that they share.
    pub const WRITES: SentStatement =
        SentStatement { kind: Kind::Write, position: 0, is_last: true };

    pub fn may_write(self) -> bool {
        !matches!(self.kind, Kind::Blank | Kind::Read)
    }

    /// Whether this is a write whose failure skips no later statement.
    pub fn is_independent_write(self) -> bool {
        self.kind == Kind::Write && self.is_last
    }
}

fn classify(sql: &str) -> Result<Kind, Error> {
    let keyword = first_keyword(sql);
    let is = |words: &[&str]| is_one_of(keyword, words);
    let is_temporary =
        || tokens(sql).nth(1).is_some_and(|word| is_one_of(word, &["TEMP", "TEMPORARY"]));
    Ok(match Verb::of(sql) {
        Verb::Read if is(&["PRAGMA"]) => classify_pragma(sql)?,
        Verb::Read => Kind::Read,
        Verb::Change => Kind::Write,
        _ if sql.is_empty() => Kind::Blank,
        _ if is(&["BEGIN", "SAVEPOINT", "RELEASE", "VACUUM"]) => Kind::Connection,
        _ if is(&["ROLLBACK"]) && tokens(sql).any(|word| is_one_of(word, &["TO"])) => {
            Kind::Connection
        }
        _ if is(&["COMMIT", "END", "ROLLBACK"]) => Kind::TransactionEnd,
        _ if is(&["CREATE"]) && is_temporary() => Kind::Connection,
        _ => Kind::Write,
    })
}

fn classify_pragma(sql: &str) -> Result<Kind, Error> {
    let Some(pragma) = Pragma::of(sql) else { return Ok(Kind::Read) };
    let sets_value = pragma.argument.is_some() && !pragma.only_inspects();
    let disallowed = || Error::new(ErrorCode::ForbiddenPragma, "disallowed pragma");
    match pragma.name.as_str() {
        // rqlite refuses these, although a session accepts them.
        "journal_mode" | "query_only" | "synchronous" | "wal_autocheckpoint" if sets_value => {
            Err(disallowed())
        }
        "wal_checkpoint" => Err(disallowed()),
        "incremental_vacuum" => Ok(Kind::Connection),
        _ if sets_value => Ok(Kind::Connection),
        _ => Ok(Kind::Read),
    }
}
