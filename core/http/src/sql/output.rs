//! [`Output`]: writes the response document, `{"results":[…],…}`, one result at a time.

use std::collections::HashSet;
use std::fmt::Display;
use std::time::Instant;

use quorumlite::{
    Error, ErrorCode, ExecuteResult, Result, RowStream, Rows, TransactionResult, Value,
};

use super::response::Chunks;
use super::values::{Conversion, Encoder, write_display, write_real, write_string};

/// A document of more bytes than this is sent in chunks of about this size.
const CHUNK_BYTES: usize = 64 << 10;
/// The limit on the results of an open transaction.
const MAX_HELD_BYTES: usize = 64 << 20;

/// The flags that determine the form of results.
#[derive(Debug, Clone, Copy)]
pub(super) struct Format {
    pub encoder: Encoder,
    pub associative: bool,
    /// The endpoint is `/db/query`, whose associative results always have a list as `rows`.
    pub is_query: bool,
    pub timings: bool,
    pub max_rows: Option<usize>,
    pub errors: ErrorFormat,
}

/// Which of `error` and `error_v2` a failed statement has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ErrorFormat {
    Both,
    V1,
    V2,
}

/// The result of a statement that succeeded, or has begun to return rows.
#[derive(Default)]
pub(super) struct Outcome {
    pub result: ExecuteResult,
    /// The rows that follow those of `result`.
    pub stream: Option<RowStream>,
    /// Replacements for the column names.
    pub names: Vec<String>,
}

impl From<ExecuteResult> for Outcome {
    fn from(result: ExecuteResult) -> Outcome {
        Outcome { result, ..Outcome::default() }
    }
}

impl From<Rows> for Outcome {
    fn from(rows: Rows) -> Outcome {
        ExecuteResult { rows, ..ExecuteResult::default() }.into()
    }
}

impl From<TransactionResult> for Outcome {
    fn from(mut result: TransactionResult) -> Outcome {
        let rows_affected = result.rows_affected();
        let last_insert_rowid = result.last_insert_rowid();
        let rows = result.take_rows();
        ExecuteResult { rows_affected, last_insert_rowid, rows, ..ExecuteResult::default() }.into()
    }
}

struct Column<'a> {
    name: &'a str,
    declared_type: Option<&'a str>,
    /// The type of the first value, or `real` if that is an integer and a REAL follows.
    observed_type: Option<&'static str>,
    conversion: Conversion,
}

impl Outcome {
    fn columns(&self) -> Vec<Column<'_>> {
        let rows = &self.result.rows;
        let (names, types): (&[String], Vec<_>) = match &self.stream {
            Some(stream) => (&stream.columns()[..], stream.declared_types().collect()),
            None => (&rows.columns()[..], rows.declared_types().collect()),
        };
        let names = if self.names.len() == names.len() { &self.names[..] } else { names };
        let columns = names.iter().zip(types).map(|(name, declared_type)| Column {
            name,
            declared_type,
            observed_type: None,
            conversion: Conversion::of(declared_type),
        });
        columns.collect()
    }
}

pub(super) struct Output {
    format: Format,
    json: Json,
    chunks: Chunks,
    started: Instant,
    /// When the previous result ended.
    result_started: Instant,
    /// Nothing is sent while this is set, so that a slow client cannot keep the write lock.
    pub in_transaction: bool,
    /// A chunk, and with it the status 200, has been sent.
    pub has_sent: bool,
}

impl Output {
    pub fn new(format: Format, chunks: Chunks) -> Output {
        let mut json = Json { bytes: Vec::with_capacity(256), needs_comma: false };
        json.open(b'{');
        json.key("results").open(b'[');
        let started = Instant::now();
        Output {
            format,
            json,
            chunks,
            started,
            result_started: started,
            in_transaction: false,
            has_sent: false,
        }
    }

    /// Appends a result, and returns its error. An error that occurs while rows are streamed is
    /// written beside the earlier rows.
    pub async fn result(&mut self, outcome: Result<Outcome>) -> Result<()> {
        self.flush().await;
        self.json.open(b'{');
        let written = match outcome {
            Ok(outcome) => self.outcome(&outcome).await,
            Err(error) => {
                if self.format.associative && self.format.is_query {
                    self.json.key("rows").raw("[]");
                }
                Err(error)
            }
        };
        if let Err(error) = &written {
            self.json.error(error, self.format.errors);
        } else if self.format.timings {
            let started = std::mem::replace(&mut self.result_started, Instant::now());
            self.json.time_since(started);
        }
        self.json.close(b'}');
        written
    }

    /// Ends the document with the error of the whole request and those `numbers` that are not 0.
    /// Returns the last chunk.
    pub fn finish(mut self, error: Option<&Error>, numbers: [(&str, u64); 2]) -> Vec<u8> {
        self.json.close(b']');
        if let Some(error) = error {
            self.json.error(error, ErrorFormat::V1);
        }
        if self.format.timings {
            self.json.time_since(self.started);
        }
        for (name, number) in numbers.into_iter().filter(|(_, number)| *number != 0) {
            self.json.key(name).raw(number);
        }
        self.json.close(b'}');
        self.json.bytes
    }

    /// Whether the open transaction's results have reached their limit.
    pub fn is_full(&self) -> bool {
        self.in_transaction && self.json.bytes.len() > MAX_HELD_BYTES
    }

    async fn flush(&mut self) {
        if self.json.bytes.len() >= CHUNK_BYTES && !self.in_transaction {
            self.has_sent = true;
            self.chunks.send(std::mem::take(&mut self.json.bytes)).await;
        }
    }

    async fn outcome(&mut self, outcome: &Outcome) -> Result<()> {
        let mut columns = outcome.columns();
        let associative = self.format.associative;
        if columns.is_empty() {
            self.counters(&outcome.result);
            return Ok(());
        }
        if associative {
            check_distinct(&columns)?;
        } else {
            self.json.key("columns").open(b'[');
            for column in &columns {
                self.json.string(column.name);
            }
            self.json.close(b']');
        }
        // The types depend on all rows, so those of a stream are written after them.
        observe(&mut columns, &outcome.result.rows);
        if outcome.stream.is_none() {
            self.types(&columns);
        }
        let mut count = 0;
        let is_complete = self.all_rows(outcome, &mut columns, &mut count).await;
        if count > 0 {
            self.json.close(b']');
        } else if associative {
            self.json.key("rows").raw("[]");
        }
        if outcome.stream.is_some() {
            self.types(&columns);
        }
        if !is_complete? {
            self.json.key("truncated").raw(true);
        }
        Ok(())
    }

    fn counters(&mut self, result: &ExecuteResult) {
        if result.last_insert_rowid != 0 {
            self.json.key("last_insert_id").raw(result.last_insert_rowid);
        }
        if result.rows_affected != 0 {
            self.json.key("rows_affected").raw(result.rows_affected);
        }
        if self.format.associative {
            self.json.key("rows").raw(if self.format.is_query { "[]" } else { "null" });
        }
    }

    /// Returns false if rows were left out because of `max_rows`.
    async fn all_rows(
        &mut self,
        outcome: &Outcome,
        columns: &mut [Column<'_>],
        count: &mut usize,
    ) -> Result<bool> {
        let mut is_complete = self.rows(&outcome.result.rows, columns, count).await?;
        while is_complete
            && let Some(stream) = &outcome.stream
            && let Some(batch) = stream.next_batch().await?
        {
            observe(columns, &batch);
            is_complete = self.rows(&batch, columns, count).await?;
        }
        Ok(is_complete)
    }

    /// As [`Output::all_rows`], for one batch. The first row of a result opens its list.
    async fn rows(
        &mut self,
        rows: &Rows,
        columns: &[Column<'_>],
        count: &mut usize,
    ) -> Result<bool> {
        let Format { encoder, associative, max_rows, .. } = self.format;
        for row in rows.values() {
            if max_rows == Some(*count) {
                return Ok(false);
            }
            if self.is_full() {
                let message = "the results of the transaction exceed 64 MiB: read fewer rows in it";
                return Err(
                    Error::new(ErrorCode::BusyResultTooLarge, message).with_retryable(false)
                );
            }
            if *count == 0 {
                self.json.key(if associative { "rows" } else { "values" }).open(b'[');
            }
            *count += 1;
            self.each_column(columns, |out, i| encoder.write(out, &row[i], columns[i].conversion));
            self.flush().await;
        }
        Ok(true)
    }

    fn types(&mut self, columns: &[Column<'_>]) {
        self.json.key("types");
        self.each_column(columns, |out, i| {
            let Column { declared_type, observed_type, .. } = columns[i];
            let start = out.len();
            write_string(out, declared_type.or(observed_type).unwrap_or_default());
            out[start..].make_ascii_lowercase();
        });
    }

    /// Writes a list with a value for each column, or an object if the format is associative.
    fn each_column(&mut self, columns: &[Column<'_>], write: impl Fn(&mut Vec<u8>, usize)) {
        let [open, close] = if self.format.associative { *b"{}" } else { *b"[]" };
        self.json.open(open);
        for (i, column) in columns.iter().enumerate() {
            if self.format.associative {
                self.json.key(column.name);
            }
            write(self.json.value(), i);
        }
        self.json.close(close);
    }
}

fn observe(columns: &mut [Column<'_>], rows: &Rows) {
    for row in rows.values() {
        for (column, value) in columns.iter_mut().zip(row) {
            column.observed_type = match (column.observed_type, value) {
                (None, Value::Null) => Some(""),
                (None, _) | (Some("integer"), Value::Real(_)) => Some(value.type_name()),
                (known, _) => known,
            };
        }
    }
}

fn check_distinct(columns: &[Column<'_>]) -> Result<()> {
    let mut seen = HashSet::new();
    let Some(Column { name, .. }) = columns.iter().find(|column| !seen.insert(column.name)) else {
        return Ok(());
    };
    let message = format!(
        "the statement ran, but two of its columns are named {name}, which an associative result \
         cannot show: use AS or qualify_columns"
    );
    Err(Error::new(ErrorCode::SqlInvalid, message))
}

/// A JSON writer that inserts the commas. Unlike a serializer, it can pause at any point.
struct Json {
    bytes: Vec<u8>,
    needs_comma: bool,
}

impl Json {
    /// The buffer, to which the caller must append one value.
    fn value(&mut self) -> &mut Vec<u8> {
        if std::mem::replace(&mut self.needs_comma, true) {
            self.bytes.push(b',');
        }
        &mut self.bytes
    }

    fn open(&mut self, bracket: u8) {
        self.value().push(bracket);
        self.needs_comma = false;
    }

    fn close(&mut self, bracket: u8) {
        self.bytes.push(bracket);
        self.needs_comma = true;
    }

    fn key(&mut self, name: &str) -> &mut Json {
        self.string(name);
        self.bytes.push(b':');
        self.needs_comma = false;
        self
    }

    fn string(&mut self, text: &str) {
        write_string(self.value(), text);
    }

    fn raw(&mut self, json: impl Display) {
        write_display(self.value(), json);
    }

    fn time_since(&mut self, start: Instant) {
        write_real(self.key("time").value(), start.elapsed().as_secs_f64());
    }

    fn error(&mut self, error: &Error, format: ErrorFormat) {
        // Clients compare these messages with rqlite's.
        let message = match error.code() {
            ErrorCode::Stale => "stale read",
            ErrorCode::ForbiddenWriteInQuery | ErrorCode::SQLITE_READONLY => {
                "attempt to change database via query operation"
            }
            _ => error.message(),
        };
        if format != ErrorFormat::V2 {
            self.key("error").string(message);
        }
        if format != ErrorFormat::V1 {
            self.key("error_v2").open(b'{');
            self.key("message").string(message);
            if let Some(code) = error.sqlite_code() {
                self.key("sqlite").open(b'{');
                self.key("code").raw(code & 0xff);
                self.key("extended_code").raw(code);
                self.close(b'}');
            }
            self.close(b'}');
        }
        self.key("code").string(error.code().as_str());
    }
}
