//! The format of the conformance cases, as `tests/conformance/README.md` describes it.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorumlite::{ExecuteResult, FeedOptions, Migration, Params, Rows, Statement, Value, params};
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawFile {
    case: Vec<RawCase>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawCase {
    name: String,
    #[serde(rename = "why")]
    _why: Option<String>,
    #[serde(default)]
    skip: BTreeMap<String, String>,
    #[serde(rename = "since")]
    _since: Option<String>,
    #[serde(default, rename = "uses")]
    _uses: Vec<String>,
    #[serde(default)]
    setup: Vec<String>,
    steps: Vec<RawStep>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawStep {
    execute: Option<String>,
    query: Option<String>,
    execute_batch: Option<Vec<RawStatement>>,
    outbox: Option<Vec<RawStatement>>,
    session: Option<String>,
    script: Option<String>,
    transaction: Option<Vec<Action>>,
    watch: Option<String>,
    lifecycle: Option<String>,
    watch_next: Option<bool>,
    feed: Option<FeedAction>,
    token: Option<TokenAction>,
    device: Option<DeviceAction>,
    query_one: Option<String>,
    query_value: Option<String>,
    execute_many: Option<String>,
    database: Option<DatabaseAction>,
    statements: Option<HookAction>,
    each: Option<Vec<RawParams>>,
    migrations: Option<Vec<RawMigration>>,
    outside: Option<String>,
    #[serde(default)]
    on_database: bool,
    #[serde(default)]
    on_device: bool,
    tables: Option<Vec<String>>,
    snapshot: Option<bool>,
    in_transaction: Option<bool>,
    params: Option<RawParams>,
    columns: Option<Vec<String>>,
    rows: Option<Vec<Vec<RawValue>>>,
    rows_affected: Option<u64>,
    last_insert_rowid: Option<i64>,
    results: Option<Vec<RawOutcome>>,
    error: Option<ExpectedError>,
}

/// The value of the verb `database`.
#[derive(Deserialize, Debug, Clone, Copy)]
#[serde(rename_all = "snake_case")]
pub enum DatabaseAction {
    Create,
    Migrate,
    List,
    Has,
    Drop,
}

/// The value of the verb `statements`.
#[derive(Deserialize, Debug, Clone, Copy)]
#[serde(rename_all = "snake_case")]
pub enum HookAction {
    Record,
    List,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum RawMigration {
    Sql(String),
    Function(String),
}

/// The value of the verb `token`.
#[derive(Deserialize, Debug, Clone, Copy)]
#[serde(rename_all = "snake_case")]
pub enum TokenAction {
    IssueRead,
    IssueWrite,
    IssueReadOnly,
    UpdateRights,
    UpdateDatabases,
    Revoke,
    List,
    Write,
}

/// The value of the verb `device`.
#[derive(Deserialize, Debug, Clone, Copy)]
#[serde(rename_all = "snake_case")]
pub enum DeviceAction {
    Open,
    Sync,
    Rejected,
    Dismiss,
    ApplyAgain,
}

/// The value of the verb `feed`.
#[derive(Deserialize, Debug, Clone, Copy, PartialEq)]
#[serde(rename_all = "snake_case")]
pub enum FeedAction {
    Create,
    Drop,
    List,
    Open,
    Next,
    Idle,
    Writer,
    Ack,
    AckStatement,
}

/// An action on the feed `name`. Only `Create` uses the options.
pub struct FeedCall {
    pub action: FeedAction,
    pub name: String,
    pub options: FeedOptions,
}

/// One action of a transaction callback.
#[derive(Deserialize, Debug)]
#[serde(untagged)]
pub enum Action {
    Execute(String),
    Savepoint(Vec<Action>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawStatement {
    sql: String,
    params: Option<RawParams>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct RawOutcome {
    columns: Option<Vec<String>>,
    rows: Option<Vec<Vec<RawValue>>>,
    rows_affected: Option<u64>,
    last_insert_rowid: Option<i64>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum RawParams {
    Positional(Vec<RawValue>),
    Named(BTreeMap<String, RawValue>),
}

#[derive(Deserialize)]
#[serde(untagged)]
enum RawValue {
    Once(String),
    Repeated(Repeated),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Repeated {
    repeat: String,
    times: usize,
}

/// The kind and the code of an error.
#[derive(Deserialize, Clone, Debug, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct ExpectedError {
    pub kind: String,
    pub code: String,
    #[serde(default)]
    pub maybe_applied: bool,
}

/// One case; [`Case::steps`] fills in the prefix.
pub struct Case {
    pub file: String,
    raw: RawCase,
}

/// A step's method and arguments.
pub enum Call {
    Execute(Statement),
    Query(Statement),
    Batch(Vec<Statement>),
    Outbox(Vec<Statement>),
    Session(Statement),
    Script(String),
    /// With the SQL that the callback then sends through the database.
    Transaction(Vec<Action>, Option<String>),
    QueryOne(Statement),
    QueryValue(Statement),
    Many(String, Vec<Params>),
    Database(DatabaseAction, Vec<Migration>),
    Statements(HookAction),
    /// Whether to suspend the node or resume it.
    Suspend(bool),
    Watch(Statement),
    /// Whether a result must arrive.
    WatchNext(bool),
    Feed(FeedCall),
    /// An action on the token of this name.
    Token(TokenAction, String),
    Device(DeviceAction),
}

/// One call and its expected outcome.
pub struct Step {
    pub call: Call,
    pub outcomes: Vec<Outcome>,
    pub error: Option<ExpectedError>,
    /// Whether the session has an open transaction then.
    pub in_transaction: Option<bool>,
    /// Whether it uses the case's database instead of `main`.
    pub on_database: bool,
    /// Whether it uses the case's device instead of the node.
    pub on_device: bool,
}

/// A statement's expected result. Absent fields are not compared.
#[derive(Default)]
pub struct Outcome {
    columns: Option<Vec<String>>,
    rows: Option<Vec<Vec<Value>>>,
    rows_affected: Option<u64>,
    last_insert_rowid: Option<i64>,
}

/// All cases, in the order of the files' names.
pub fn load(directory: &Path) -> Result<Vec<Case>, String> {
    let entries = std::fs::read_dir(directory).map_err(|e| format!("{directory:?}: {e}"))?;
    let mut paths: Vec<_> = entries.filter_map(|e| e.ok().map(|e| e.path())).collect();
    paths.retain(|path| path.extension().is_some_and(|e| e == "toml"));
    paths.sort();
    let mut cases = Vec::new();
    let mut names = HashSet::new();
    for path in paths {
        let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let text = std::fs::read_to_string(&path).map_err(|e| format!("{file}: {e}"))?;
        let parsed: RawFile = toml::from_str(&text).map_err(|e| format!("{file}: {e}"))?;
        for raw in parsed.case {
            if !names.insert(raw.name.clone()) {
                return Err(format!("{file}: the name {} is used twice", raw.name));
            }
            let case = Case { file: file.clone(), raw };
            case.steps("p_").map_err(|e| format!("{file}: {}: {e}", case.name()))?;
            cases.push(case);
        }
    }
    if cases.is_empty() { Err(format!("no cases in {directory:?}")) } else { Ok(cases) }
}

impl Case {
    pub fn name(&self) -> &str {
        &self.raw.name
    }

    /// Why the Rust runner leaves the case out, if it does.
    pub fn skipped(&self) -> Option<&str> {
        self.raw.skip.get("rust").map(String::as_str)
    }

    /// Whether it needs a cluster, to which its device can connect.
    pub fn has_device(&self) -> bool {
        self.raw.steps.iter().any(|step| step.device.is_some())
    }

    /// The set-up and the steps with `{p}` replaced by `prefix`.
    pub fn steps(&self, prefix: &str) -> Result<Vec<Step>, String> {
        let setup = self.raw.setup.iter().map(|sql| {
            Ok(Step {
                call: Call::Execute(statement(sql, &None, prefix)?),
                outcomes: vec![Outcome::default()],
                error: None,
                in_transaction: None,
                on_database: false,
                on_device: false,
            })
        });
        setup.chain(self.raw.steps.iter().map(|raw| step(raw, prefix))).collect()
    }
}

impl Step {
    /// The SQL, for reports.
    pub fn sql(&self) -> String {
        match &self.call {
            Call::Execute(s) => format!("execute: {}", s.sql),
            Call::Query(s) => format!("query: {}", s.sql),
            Call::Session(s) => format!("session: {}", s.sql),
            Call::Script(text) => format!("script: {text}"),
            Call::Transaction(actions, _) => format!("transaction: {actions:?}"),
            Call::QueryOne(s) => format!("query_one: {}", s.sql),
            Call::QueryValue(s) => format!("query_value: {}", s.sql),
            Call::Many(sql, _) => format!("execute_many: {sql}"),
            Call::Database(action, _) => format!("database: {action:?}"),
            Call::Statements(action) => format!("statements: {action:?}"),
            Call::Suspend(suspends) => format!("suspend: {suspends}"),
            Call::Watch(s) => format!("watch: {}", s.sql),
            Call::WatchNext(arrives) => format!("watch_next: {arrives}"),
            Call::Token(action, _) => format!("token: {action:?}"),
            Call::Device(action) => format!("device: {action:?}"),
            Call::Feed(call) => format!("feed: {:?}", call.action),
            Call::Outbox(list) => format!("outbox: {list:?}"),
            Call::Batch(list) => {
                let sql: Vec<_> = list.iter().map(|s| s.sql.as_str()).collect();
                format!("execute_batch: {}", sql.join("; "))
            }
        }
    }
}

impl Outcome {
    /// Describes any mismatch in a write's result.
    pub fn difference(&self, result: &ExecuteResult) -> Option<String> {
        let affected = self.rows_affected.unwrap_or(result.rows_affected);
        if affected != result.rows_affected {
            return Some(format!("rows_affected {} instead of {affected}", result.rows_affected));
        }
        let rowid = self.last_insert_rowid.unwrap_or(result.last_insert_rowid);
        if rowid != result.last_insert_rowid {
            return Some(format!(
                "last_insert_rowid {} instead of {rowid}",
                result.last_insert_rowid
            ));
        }
        self.rows_difference(&result.rows)
    }

    /// Describes any mismatch in the row count.
    pub fn affected_difference(&self, affected: u64) -> Option<String> {
        let expected = self.rows_affected.filter(|expected| *expected != affected)?;
        Some(format!("rows_affected {affected} instead of {expected}"))
    }

    /// Describes any mismatch in the rows.
    pub fn rows_difference(&self, rows: &Rows) -> Option<String> {
        if let Some(columns) = &self.columns
            && columns[..] != rows.columns()[..]
        {
            return Some(format!("columns {:?} instead of {columns:?}", rows.columns()));
        }
        let expected = self.rows.as_ref()?;
        if expected.len() != rows.len() {
            return Some(format!("{} rows instead of {}", rows.len(), expected.len()));
        }
        expected.iter().enumerate().find_map(|(i, want)| {
            let got = rows.get(i).map(|row| row.values().to_vec()).unwrap_or_default();
            let equal = want.len() == got.len() && want.iter().zip(&got).all(|(a, b)| same(a, b));
            (!equal).then(|| format!("row {i} is {} instead of {}", short(&got), short(want)))
        })
    }
}

/// Equal types and contents; reals by their bits, so that -0.0 is not 0.0.
fn same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Real(a), Value::Real(b)) => a.to_bits() == b.to_bits(),
        _ => a == b,
    }
}

fn short(values: &[Value]) -> String {
    let text = format!("{values:?}");
    if text.chars().count() <= 400 { text } else { text.chars().take(400).collect::<String>() }
}

fn step(raw: &RawStep, prefix: &str) -> Result<Step, String> {
    let outcome = RawOutcomeRef {
        columns: &raw.columns,
        rows: &raw.rows,
        rows_affected: raw.rows_affected,
        last_insert_rowid: raw.last_insert_rowid,
    };
    let counts = raw.rows_affected.is_some() || raw.last_insert_rowid.is_some();
    let expects = counts || raw.columns.is_some() || raw.rows.is_some();
    if let Some(call) = database_call(raw, prefix)? {
        let outcomes = vec![outcome.decode(prefix)?];
        let error = raw.error.clone();
        return Ok(Step {
            call,
            outcomes,
            error,
            in_transaction: None,
            on_database: raw.on_database,
            on_device: raw.on_device,
        });
    }
    if let Some(call) = subscription_call(raw, prefix)? {
        let has_other_verb =
            [&raw.execute, &raw.query, &raw.session, &raw.script].iter().any(|sql| sql.is_some())
                || raw.execute_batch.is_some()
                || raw.transaction.is_some();
        let has_other_key = counts || raw.results.is_some() || raw.in_transaction.is_some();
        if has_other_verb || has_other_key || (expects && raw.error.is_some()) {
            return Err("a step has one verb and the keys that belong to it".into());
        }
        let outcomes = vec![outcome.decode(prefix)?];
        let error = raw.error.clone();
        return Ok(Step {
            call,
            outcomes,
            error,
            in_transaction: None,
            on_database: raw.on_database,
            on_device: raw.on_device,
        });
    }
    if let Some(step) = session_step(raw, &outcome, prefix)? {
        return Ok(step);
    }
    let (call, outcomes) = match (&raw.execute, &raw.query, &raw.execute_batch) {
        (Some(sql), None, None) if raw.results.is_none() => {
            (Call::Execute(statement(sql, &raw.params, prefix)?), vec![outcome.decode(prefix)?])
        }
        (None, Some(sql), None) if raw.results.is_none() && !counts => {
            (Call::Query(statement(sql, &raw.params, prefix)?), vec![outcome.decode(prefix)?])
        }
        (None, None, None) if raw.outbox.is_some() && raw.params.is_none() && !expects => {
            let list = raw.outbox.iter().flatten().map(|s| statement(&s.sql, &s.params, prefix));
            (Call::Outbox(list.collect::<Result<_, _>>()?), Vec::new())
        }
        (None, None, Some(list)) if raw.params.is_none() && !expects => {
            let statements: Result<Vec<_>, _> =
                list.iter().map(|s| statement(&s.sql, &s.params, prefix)).collect();
            let outcomes: Vec<_> = match &raw.results {
                Some(results) if results.len() == list.len() => {
                    results.iter().map(|r| r.decode(prefix)).collect::<Result<_, _>>()?
                }
                Some(results) => {
                    return Err(format!("{} results, {} statements", results.len(), list.len()));
                }
                None => list.iter().map(|_| Outcome::default()).collect(),
            };
            (Call::Batch(statements?), outcomes)
        }
        _ => return Err("a step has one verb and the keys that belong to it".into()),
    };
    if raw.error.is_some() && (expects || raw.results.is_some()) {
        return Err("a step expects an error or a result, not both".into());
    }
    Ok(Step {
        call,
        outcomes,
        error: raw.error.clone(),
        in_transaction: None,
        on_database: raw.on_database,
        on_device: raw.on_device,
    })
}

/// The call, if the step reads one row, runs many, manages a database or a device, or uses the
/// statement hook.
fn database_call(raw: &RawStep, prefix: &str) -> Result<Option<Call>, String> {
    Ok(if let Some(sql) = &raw.query_one {
        Some(Call::QueryOne(statement(sql, &raw.params, prefix)?))
    } else if let Some(sql) = &raw.query_value {
        Some(Call::QueryValue(statement(sql, &raw.params, prefix)?))
    } else if let Some(sql) = &raw.execute_many {
        let rows = raw.each.iter().flatten().map(|each| params(each, prefix));
        Some(Call::Many(sql.replace("{p}", prefix), rows.collect::<Result<_, _>>()?))
    } else if let Some(action) = raw.database {
        let migrations = (1..).zip(raw.migrations.iter().flatten());
        Some(Call::Database(action, migrations.map(|(i, raw)| migration(i, raw)).collect()))
    } else {
        raw.statements.map(Call::Statements).or(raw.device.map(Call::Device))
    })
}

fn migration(version: u64, raw: &RawMigration) -> Migration {
    match raw {
        RawMigration::Sql(sql) => Migration::sql(version, "step", sql),
        RawMigration::Function(sql) => {
            let sql = sql.clone();
            Migration::function(version, "step", move |tx| {
                let sql = sql.clone();
                async move { tx.execute(sql, params![tx.database()]).await.map(drop) }
            })
        }
    }
}

/// The call, if the step uses a live query, a feed or a token, or suspends the node.
fn subscription_call(raw: &RawStep, prefix: &str) -> Result<Option<Call>, String> {
    if (raw.tables.is_some() || raw.snapshot.is_some()) && raw.feed != Some(FeedAction::Create) {
        return Err("only the creation of a feed takes tables and snapshot".into());
    }
    Ok(Some(match (&raw.watch, raw.watch_next, raw.feed) {
        (None, None, None) => match raw.lifecycle.as_deref() {
            None => {
                return Ok(raw.token.map(|action| Call::Token(action, format!("{prefix}device"))));
            }
            Some(action @ ("suspend" | "resume")) => Call::Suspend(action == "suspend"),
            Some(action) => return Err(format!("unknown lifecycle action {action:?}")),
        },
        (Some(sql), None, None) => Call::Watch(statement(sql, &raw.params, prefix)?),
        (None, Some(arrives), None) if raw.params.is_none() => Call::WatchNext(arrives),
        (None, None, Some(action)) if raw.params.is_none() => {
            let tables = raw.tables.as_ref();
            let options = FeedOptions {
                tables: tables.map(|all| all.iter().map(|t| t.replace("{p}", prefix)).collect()),
                snapshot: raw.snapshot.unwrap_or(false),
                ..FeedOptions::default()
            };
            Call::Feed(FeedCall { action, name: format!("{prefix}feed"), options })
        }
        _ => return Err("a step has one verb and the keys that belong to it".into()),
    }))
}

/// The step, if it is one of a session, a script or a transaction.
fn session_step(
    raw: &RawStep,
    outcome: &RawOutcomeRef<'_>,
    prefix: &str,
) -> Result<Option<Step>, String> {
    let is_alone = raw.execute.is_none()
        && raw.query.is_none()
        && raw.execute_batch.is_none()
        && raw.results.is_none()
        && raw.last_insert_rowid.is_none();
    let gives_rows = raw.columns.is_some() || raw.rows.is_some();
    let call = match (&raw.session, &raw.script, &raw.transaction) {
        (None, None, None) if raw.in_transaction.is_none() => return Ok(None),
        (Some(sql), None, None) if is_alone && raw.rows_affected.is_none() => {
            Call::Session(statement(sql, &raw.params, prefix)?)
        }
        (None, Some(text), None)
            if is_alone && !gives_rows && raw.params.is_none() && raw.in_transaction.is_none() =>
        {
            Call::Script(text.replace("{p}", prefix))
        }
        (None, None, Some(actions))
            if is_alone
                && raw.rows_affected.is_none()
                && raw.params.is_none()
                && raw.in_transaction.is_none() =>
        {
            let outside = raw.outside.as_ref().map(|sql| sql.replace("{p}", prefix));
            Call::Transaction(actions.iter().map(|action| action.with(prefix)).collect(), outside)
        }
        _ => return Err("a step has one verb and the keys that belong to it".into()),
    };
    if raw.error.is_some() && (gives_rows || raw.rows_affected.is_some()) {
        return Err("a step expects an error or a result, not both".into());
    }
    let outcomes = vec![outcome.decode(prefix)?];
    let error = raw.error.clone();
    Ok(Some(Step {
        call,
        outcomes,
        error,
        in_transaction: raw.in_transaction,
        on_database: raw.on_database,
        on_device: raw.on_device,
    }))
}

impl Action {
    fn with(&self, prefix: &str) -> Action {
        match self {
            Action::Execute(sql) => Action::Execute(sql.replace("{p}", prefix)),
            Action::Savepoint(actions) => {
                Action::Savepoint(actions.iter().map(|action| action.with(prefix)).collect())
            }
        }
    }
}

/// An outcome by reference: a step spells its parts out, a batch has tables of them.
struct RawOutcomeRef<'a> {
    columns: &'a Option<Vec<String>>,
    rows: &'a Option<Vec<Vec<RawValue>>>,
    rows_affected: Option<u64>,
    last_insert_rowid: Option<i64>,
}

impl RawOutcome {
    fn decode(&self, prefix: &str) -> Result<Outcome, String> {
        RawOutcomeRef {
            columns: &self.columns,
            rows: &self.rows,
            rows_affected: self.rows_affected,
            last_insert_rowid: self.last_insert_rowid,
        }
        .decode(prefix)
    }
}

impl RawOutcomeRef<'_> {
    fn decode(&self, prefix: &str) -> Result<Outcome, String> {
        let columns = self.columns.as_ref();
        let rows = self.rows.as_ref().map(|rows| {
            rows.iter()
                .map(|row| row.iter().map(|v| value(v, prefix)).collect())
                .collect::<Result<Vec<Vec<Value>>, String>>()
        });
        Ok(Outcome {
            columns: columns.map(|list| list.iter().map(|c| c.replace("{p}", prefix)).collect()),
            rows: rows.transpose()?,
            rows_affected: self.rows_affected,
            last_insert_rowid: self.last_insert_rowid,
        })
    }
}

fn statement(sql: &str, raw: &Option<RawParams>, prefix: &str) -> Result<Statement, String> {
    let params = raw.as_ref().map(|raw| params(raw, prefix)).transpose()?;
    Ok(Statement::new(sql.replace("{p}", prefix), params.unwrap_or_default()))
}

fn params(raw: &RawParams, prefix: &str) -> Result<Params, String> {
    Ok(match raw {
        RawParams::Positional(values) => {
            Params::Positional(values.iter().map(|v| value(v, prefix)).collect::<Result<_, _>>()?)
        }
        RawParams::Named(values) => Params::Named(
            values
                .iter()
                .map(|(name, v)| Ok((name.clone(), value(v, prefix)?)))
                .collect::<Result<_, String>>()?,
        ),
    })
}

fn value(raw: &RawValue, prefix: &str) -> Result<Value, String> {
    let (text, times) = match raw {
        RawValue::Once(text) => (text, 1),
        RawValue::Repeated(r) if r.repeat.starts_with("t:") || r.repeat.starts_with("x:") => {
            (&r.repeat, r.times)
        }
        RawValue::Repeated(r) => return Err(format!("cannot repeat {:?}", r.repeat)),
    };
    let text = text.replace("{p}", prefix);
    let malformed = || format!("not a value: {text:?}");
    Ok(match text.split_once(':') {
        None if text == "null" => Value::Null,
        Some(("i", digits)) => Value::Integer(digits.parse().map_err(|_| malformed())?),
        Some(("r", number)) => Value::Real(number.parse().map_err(|_| malformed())?),
        Some(("t", content)) => Value::Text(content.repeat(times)),
        Some(("x", digits)) => Value::Blob(bytes(digits).ok_or_else(malformed)?.repeat(times)),
        Some(("d", millis)) => time(millis.parse().map_err(|_| malformed())?).into(),
        Some(("u", id)) => id.parse::<uuid::Uuid>().map_err(|_| malformed())?.into(),
        Some(("v", list)) => {
            let floats: Result<Vec<f32>, _> = list.split(',').map(str::parse).collect();
            floats.map_err(|_| malformed())?.into()
        }
        _ => return Err(malformed()),
    })
}

fn time(millis: i64) -> SystemTime {
    let distance = Duration::from_millis(millis.unsigned_abs());
    if millis < 0 { UNIX_EPOCH - distance } else { UNIX_EPOCH + distance }
}

fn bytes(digits: &str) -> Option<Vec<u8>> {
    let lower = digits.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    if !lower || !digits.len().is_multiple_of(2) {
        return None;
    }
    (0..digits.len()).step_by(2).map(|i| u8::from_str_radix(&digits[i..i + 2], 16).ok()).collect()
}
