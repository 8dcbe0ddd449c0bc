//! [`Settings`]: per-connection PRAGMAs (<https://www.sqlite.org/pragma.html>), which tools set and
//! read back when they connect.
//!
//! The node does its own tuning, so most values are only stored. Those that change the meaning of
//! SQL are [`ConnectionSettings`], or else rejected.

use std::collections::HashMap;
use std::time::Duration;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
use quorumlite_base::statement::Rows;
use quorumlite_base::value::Value;
use quorumlite_sqlite::{journal_mode, multiple_statements, tokens, unquote};

use super::control::failed;
use crate::protocol::{SessionSettings, Setting};

/// A PRAGMA as it was written.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Pragma {
    /// In lower case.
    pub(crate) name: String,
    pub(crate) value: Option<String>,
}

impl Pragma {
    /// Whether this PRAGMA goes through the log outside a transaction.
    pub(super) fn is_replicated_write(&self) -> bool {
        matches!(Settings::new(false).apply(self, false), Ok(PragmaAction::Write))
    }

    /// The new value, if this PRAGMA sets `foreign_keys`.
    pub(crate) fn foreign_keys_value(&self) -> Option<bool> {
        let value = self.value.as_deref().filter(|_| self.name == "foreign_keys");
        value.and_then(switch)
    }
}

/// How to handle a PRAGMA.
#[derive(Debug, PartialEq)]
pub(crate) enum PragmaAction {
    Rows(Rows),
    /// Query the database.
    Read,
    /// Query the database outside any transaction: the result is specific to this node.
    ReadLocal,
    /// Replicate it as a write.
    Write,
    /// Query the database's default, whose name has [`PRAGMA_PREFIX`].
    DatabaseDefault,
}

pub(crate) const CONTENT_FOREIGN_KEYS: &str = "PRAGMA quorumlite_foreign_keys";

/// The type of a PRAGMA's value.
#[derive(Clone, Copy)]
enum Kind {
    Switch,
    Number,
    /// One of these, by name or by index.
    Choice(&'static [&'static str]),
    /// One of these, read back by name.
    Name(&'static [&'static str]),
}

struct StoredPragma {
    name: &'static str,
    kind: Kind,
    initial: i64,
    /// Setting it also returns a row.
    returns_row: bool,
}

const fn stored(name: &'static str, kind: Kind, initial: i64, returns_row: bool) -> StoredPragma {
    StoredPragma { name, kind, initial, returns_row }
}

/// PRAGMAs whose values are only stored in the session.
const STORED: &[StoredPragma] = &[
    stored("synchronous", Kind::Choice(&["off", "normal", "full", "extra"]), 2, false),
    stored("busy_timeout", Kind::Number, 5000, true),
    stored("wal_autocheckpoint", Kind::Number, 1000, true),
    stored("journal_size_limit", Kind::Number, -1, true),
    stored("cache_size", Kind::Number, -2000, false),
    stored("cache_spill", Kind::Number, 483, false),
    stored("mmap_size", Kind::Number, 0, true),
    stored("temp_store", Kind::Choice(&["default", "file", "memory"]), 0, false),
    stored("locking_mode", Kind::Name(&["normal", "exclusive"]), 0, true),
    stored("threads", Kind::Number, 0, true),
    stored("analysis_limit", Kind::Number, 0, true),
    stored("soft_heap_limit", Kind::Number, 0, true),
    stored("hard_heap_limit", Kind::Number, 0, true),
    stored("max_page_count", Kind::Number, 4_294_967_294, true),
    stored("automatic_index", Kind::Switch, 1, false),
    stored("trusted_schema", Kind::Switch, 0, false),
    stored("cell_size_check", Kind::Switch, 0, false),
    stored("read_uncommitted", Kind::Switch, 0, false),
    stored("query_only", Kind::Switch, 0, false),
    stored("fullfsync", Kind::Switch, 0, false),
    stored("checkpoint_fullfsync", Kind::Switch, 0, false),
    stored("count_changes", Kind::Switch, 0, false),
    stored("writable_schema", Kind::Switch, 0, false),
];

/// PRAGMAs that affect SQL semantics or the file format. Only these values are accepted.
const FIXED: &[(&str, Kind, i64)] = &[
    ("reverse_unordered_selects", Kind::Switch, 0),
    ("full_column_names", Kind::Switch, 0),
    ("short_column_names", Kind::Switch, 1),
    ("empty_result_callbacks", Kind::Switch, 0),
    ("ignore_check_constraints", Kind::Switch, 0),
    ("page_size", Kind::Number, 4096),
    ("encoding", Kind::Name(&["utf-8"]), 0),
];

/// PRAGMAs that read the replicated schema or data.
const READ: &[&str] = &[
    "table_info",
    "table_xinfo",
    "index_list",
    "index_info",
    "index_xinfo",
    "foreign_key_list",
    "foreign_key_check",
];

/// PRAGMAs about this node, its files or its build. `table_list` can differ between nodes.
const READ_LOCAL: &[&str] = &[
    "table_list",
    "integrity_check",
    "quick_check",
    "collation_list",
    "compile_options",
    "freelist_count",
    "function_list",
    "module_list",
    "page_count",
    "pragma_list",
    "schema_version",
    "data_version",
];

/// Replicated settings.
const CONTENT: &[&str] = &["user_version", "application_id"];
/// The prefix of Quorumlite's replicated settings, which affect later writes.
pub(crate) const PRAGMA_PREFIX: &str = "quorumlite_";

/// A session's PRAGMA values.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Settings {
    values: HashMap<&'static str, i64>,
    /// The node is in memory.
    in_memory: bool,
    pub(crate) connection: ConnectionSettings,
    /// The next transaction checks foreign keys at commit.
    pub(crate) defer_foreign_keys: bool,
}

impl Settings {
    pub(crate) fn new(in_memory: bool) -> Settings {
        let values = HashMap::new();
        Settings {
            values,
            in_memory,
            connection: ConnectionSettings::default(),
            defer_foreign_keys: false,
        }
    }

    pub(super) fn with_connection(self, connection: ConnectionSettings) -> Settings {
        Settings { connection, ..self }
    }

    /// The session's override of foreign key enforcement.
    pub(crate) fn foreign_keys(&self) -> Option<bool> {
        self.connection.get(ConnectionSetting::ForeignKeys)
    }

    pub(super) fn to_proto(&self) -> SessionSettings {
        let values = self.values.iter().map(|(&name, &value)| Setting { name: name.into(), value });
        SessionSettings {
            values: values.collect(),
            connection: self.connection.to_bits(),
            defer_foreign_keys: self.defer_foreign_keys,
        }
    }

    /// Ignores the PRAGMAs that only another version knows.
    pub(super) fn from_proto(settings: &SessionSettings) -> Settings {
        let known = |setting: &Setting| {
            Some((STORED.iter().find(|stored| stored.name == setting.name)?.name, setting.value))
        };
        Settings {
            values: settings.values.iter().filter_map(known).collect(),
            in_memory: false,
            connection: settings.connection(),
            defer_foreign_keys: settings.defer_foreign_keys,
        }
    }

    /// The value of `name`, or its default.
    pub(crate) fn get(&self, name: &str) -> i64 {
        let initial = || STORED.iter().find(|r| r.name == name).map_or(0, |r| r.initial);
        self.values.get(name).copied().unwrap_or_else(initial)
    }

    pub(super) fn busy_timeout(&self) -> Duration {
        Duration::from_millis(self.get("busy_timeout").clamp(0, i32::MAX.into()).cast_unsigned())
    }

    /// Applies a PRAGMA and returns the remaining action. Some have no effect `in_transaction`.
    ///
    /// # Errors
    /// `Forbidden` (`FORBIDDEN_PRAGMA`) with advice.
    pub(crate) fn apply(&mut self, pragma: &Pragma, in_transaction: bool) -> Result<PragmaAction> {
        let name = &*pragma.name;
        let value = pragma.value.as_deref();
        if let Some(stored) = STORED.iter().find(|r| r.name == name) {
            return Ok(PragmaAction::Rows(self.store(stored, value)));
        }
        if let Some(setting) = ConnectionSetting::named(name) {
            return Ok(self.connection_setting(setting, pragma, in_transaction));
        }
        if let Some((_, kind, holds)) = FIXED.iter().find(|(fixed, ..)| *fixed == name) {
            return match value {
                None if matches!(name, "page_size" | "encoding") => Ok(PragmaAction::ReadLocal),
                None => Ok(PragmaAction::Rows(one(name, kind.shown(*holds)))),
                Some(value) if kind.parsed(value) == Some(*holds) => Ok(nothing()),
                Some(_) => Err(fixed(name)),
            };
        }
        Ok(match (name, value) {
            _ if CONTENT.contains(&name) || name.starts_with(PRAGMA_PREFIX) => {
                value.map_or(PragmaAction::Read, |_| PragmaAction::Write)
            }
            ("auto_vacuum" | "secure_delete", None) => PragmaAction::ReadLocal,
            ("auto_vacuum" | "secure_delete" | "incremental_vacuum", _) => PragmaAction::Write,
            ("schema_version", Some(_)) => return Err(fixed(name)),
            _ if READ.contains(&name) => PragmaAction::Read,
            _ if READ_LOCAL.contains(&name) => PragmaAction::ReadLocal,
            // For `SQLITE_DBCONFIG_ENABLE_FKEY`, which also takes effect in a transaction.
            ("enable_fkey", Some(_)) => {
                self.connection_setting(ConnectionSetting::ForeignKeys, pragma, false)
            }
            ("defer_foreign_keys", None) if !in_transaction => {
                PragmaAction::Rows(one(name, self.defer_foreign_keys.into()))
            }
            ("defer_foreign_keys", Some(value)) if !in_transaction => {
                self.defer_foreign_keys = switch(value).unwrap_or(self.defer_foreign_keys);
                nothing()
            }
            ("defer_foreign_keys", _) => PragmaAction::Write,
            ("journal_mode", _) => {
                PragmaAction::Rows(one(name, journal_mode(self.in_memory).into()))
            }
            ("wal_checkpoint", _) => {
                let columns = ["busy", "log", "checkpointed"].map(String::from);
                PragmaAction::Rows(Rows::new(
                    Vec::from(columns),
                    vec![vec![0.into(), 0.into(), 0.into()]],
                ))
            }
            ("database_list", _) => {
                let columns = ["seq", "name", "file"].map(String::from);
                PragmaAction::Rows(Rows::new(
                    Vec::from(columns),
                    vec![vec![0.into(), "main".into(), "".into()]],
                ))
            }
            ("key" | "rekey" | "hexkey" | "hexrekey" | "textkey" | "textrekey", _) => {
                return Err(no_encryption());
            }
            _ if name.starts_with("cipher_") => return Err(no_encryption()),
            // Ignore unknown PRAGMAs, as SQLite does, and also optimize and shrink_memory.
            _ => nothing(),
        })
    }

    fn connection_setting(
        &mut self,
        setting: ConnectionSetting,
        pragma: &Pragma,
        in_transaction: bool,
    ) -> PragmaAction {
        let has_default = ConnectionSetting::WITH_DATABASE_DEFAULT.contains(&setting);
        match (&pragma.value, self.connection.get(setting)) {
            // As in SQLite, this one cannot be read, and the next is ignored in a transaction.
            (None, _) if setting == ConnectionSetting::CaseSensitiveLike => nothing(),
            (Some(_), _) if setting == ConnectionSetting::ForeignKeys && in_transaction => {
                nothing()
            }
            (None, None) if has_default => PragmaAction::DatabaseDefault,
            (None, on) => PragmaAction::Rows(one(&pragma.name, (on == Some(true)).into())),
            (Some(value), before) => {
                let on = switch(value).or(before).filter(|on| *on || has_default);
                self.connection = self.connection.with(setting, on);
                nothing()
            }
        }
    }

    fn store(&mut self, stored: &StoredPragma, value: Option<&str>) -> Rows {
        let StoredPragma { name, kind, returns_row, .. } = *stored;
        if let Some(value) = value {
            let now = kind.parsed(value).unwrap_or_else(|| self.get(name));
            self.values.insert(name, now);
            if !returns_row {
                return Rows::default();
            }
        }
        // The only one whose column has another name.
        let column = if name == "busy_timeout" { "timeout" } else { name };
        one(column, kind.shown(self.get(name)))
    }
}

impl SessionSettings {
    pub(super) fn connection(&self) -> ConnectionSettings {
        ConnectionSettings::from_bits(self.connection)
    }
}

impl Kind {
    fn parsed(self, value: &str) -> Option<i64> {
        match self {
            Kind::Switch => switch(value).map(i64::from),
            Kind::Number => value.parse().ok(),
            Kind::Choice(names) | Kind::Name(names) => {
                let by_name = names.iter().position(|name| name.eq_ignore_ascii_case(value));
                let by_position = || value.parse::<usize>().ok().filter(|i| *i < names.len());
                by_name.or_else(by_position).and_then(|i| i64::try_from(i).ok())
            }
        }
    }

    fn shown(self, value: i64) -> Value {
        match self {
            Kind::Name(names) => {
                usize::try_from(value).ok().and_then(|i| names.get(i)).copied().into()
            }
            _ => value.into(),
        }
    }
}

/// Parses `sql` if it is a PRAGMA. Syntax errors after the name match SQLite's.
pub(crate) fn pragma(sql: &str) -> Option<Result<Pragma>> {
    let mut tokens = tokens(sql).skip_while(|token| *token == ";").peekable();
    tokens.next().filter(|word| word.eq_ignore_ascii_case("PRAGMA"))?;
    let mut name = tokens.next()?;
    if tokens.next_if_eq(&".").is_some() {
        name = tokens.next()?;
    }
    let name = unquote(name).to_ascii_lowercase();
    let closes = match tokens.next() {
        None => return Some(Ok(Pragma { name, value: None })),
        Some(";") if tokens.all(|token| token == ";") => {
            return Some(Ok(Pragma { name, value: None }));
        }
        Some(";") => return Some(Err(multiple_statements())),
        Some("=") => false,
        Some("(") => true,
        Some(token) => return Some(Err(failed(format!("near \"{token}\": syntax error")))),
    };
    let mut value = String::new();
    let end = loop {
        match tokens.next() {
            end @ (None | Some(";")) => break end,
            Some(")") if closes => break tokens.next(),
            Some(token) => value += &unquote(token),
        }
    };
    Some(match end {
        None => Ok(Pragma { name, value: Some(value) }),
        Some(";") if tokens.all(|token| token == ";") => Ok(Pragma { name, value: Some(value) }),
        Some(";") => Err(multiple_statements()),
        Some(token) => Err(failed(format!("near \"{token}\": syntax error"))),
    })
}

/// Follows `sqlite3GetBoolean()`.
fn switch(value: &str) -> Option<bool> {
    let is = |words: &[&str]| words.iter().any(|word| value.eq_ignore_ascii_case(word));
    if is(&["on", "yes", "true"]) {
        Some(true)
    } else if is(&["off", "no", "false"]) {
        Some(false)
    } else {
        value.parse::<i64>().ok().map(|number| number != 0)
    }
}

fn nothing() -> PragmaAction {
    PragmaAction::Rows(Rows::default())
}

fn one(name: &str, value: Value) -> Rows {
    Rows::new(vec![name.to_string()], vec![vec![value]])
}

fn fixed(name: &str) -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_PRAGMA",
        format!(
            "PRAGMA {name} is the same on every node, and cannot be set: leave the statement out"
        ),
    )
}

fn no_encryption() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_PRAGMA",
        "the database file is not encrypted, and takes no key: leave the statement out, and put the data \
         directory on an encrypted disk. Traffic between nodes is encrypted",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(settings: &mut Settings, sql: &str) -> Result<PragmaAction> {
        settings.apply(&pragma(sql).expect(sql)?, false)
    }

    fn answer(settings: &mut Settings, sql: &str) -> Option<Value> {
        match ask(settings, sql).expect(sql) {
            PragmaAction::Rows(rows) => rows.get(0).map(|row| row[0].clone()),
            other => panic!("{sql}: {other:?}"),
        }
    }

    #[test]
    fn foreign_keys_default_to_the_database_setting() {
        let mut settings = Settings::new(false);
        assert_eq!(
            ask(&mut settings, "PRAGMA foreign_keys").unwrap(),
            PragmaAction::DatabaseDefault
        );
    }

    /// The expected results come from running the same sequence in sqlite3 3.5x.
    #[test]
    fn pragma_results_match_sqlite() {
        let mut settings = Settings::new(false);
        for (sql, expected) in [
            ("PRAGMA synchronous", Some(2.into())),
            ("PRAGMA synchronous = NORMAL", None),
            ("PRAGMA \"main\".synchronous;", Some(1.into())),
            ("PRAGMA main.synchronous(3)", None),
            ("pragma SYNCHRONOUS -- x", Some(3.into())),
            ("PRAGMA busy_timeout = 3000", Some(3000.into())),
            ("PRAGMA busy_timeout", Some(3000.into())),
            ("PRAGMA cache_size = -64000", None),
            ("PRAGMA cache_size", Some((-64000).into())),
            ("PRAGMA locking_mode = EXCLUSIVE", Some("exclusive".into())),
            ("PRAGMA journal_mode = DELETE", Some("wal".into())),
            ("PRAGMA foreign_keys = 'off'", None),
            ("PRAGMA foreign_keys", Some(0.into())),
            ("PRAGMA foreign_keys = yes", None),
            ("PRAGMA foreign_keys", Some(1.into())),
            ("PRAGMA legacy_alter_table = OFF", None),
            ("PRAGMA recursive_triggers", Some(0.into())),
            ("PRAGMA no_such_pragma = 7", None),
            ("PRAGMA optimize(0x10002)", None),
        ] {
            assert_eq!(answer(&mut settings, sql), expected, "{sql}");
        }
    }

    #[test]
    fn pragmas_that_change_semantics_are_rejected() {
        for sql in [
            "PRAGMA ignore_check_constraints = ON",
            "PRAGMA encoding = 'UTF-16'",
            "PRAGMA key = 'secret'",
            "PRAGMA cipher_page_size = 4096",
            "PRAGMA schema_version = 3",
        ] {
            assert_eq!(
                ask(&mut Settings::new(false), sql).expect_err(sql).code(),
                "FORBIDDEN_PRAGMA"
            );
        }
    }

    #[test]
    fn pragmas_are_recognized() {
        assert!(pragma("SELECT 'PRAGMA x'").is_none());
        assert!(pragma("PRAGMA").is_none());
        for sql in ["PRAGMA a; SELECT 1", "PRAGMA a = 1; SELECT 1", "PRAGMA a(1); SELECT 1"] {
            assert_eq!(pragma(sql).unwrap().unwrap_err().code(), "SQL_MULTIPLE_STATEMENTS");
        }
        assert_eq!(
            pragma("PRAGMA a b").unwrap().unwrap_err().message(),
            "near \"b\": syntax error"
        );
        let is = |sql, name: &str, value: Option<&str>| {
            let expected = Pragma { name: name.into(), value: value.map(String::from) };
            assert_eq!(pragma(sql).unwrap().unwrap(), expected, "{sql}");
        };
        is("PRAGMA [main].Table_Info([my t])", "table_info", Some("my t"));
        is("PRAGMA cache_size = - 5", "cache_size", Some("-5"));
        is("/* x */ PRAGMA user_version; ", "user_version", None);
    }
}
