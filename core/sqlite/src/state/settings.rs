//! Replicated settings (`PRAGMA quorumlite_...`): the step budget and some SQLite switches. A
//! change takes effect with the next command.

use std::ops::RangeInclusive;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::value::Value;
use rusqlite::Connection;

use crate::feature_versions::MAINTENANCE_FEATURE_VERSION;
use crate::policy::refusals::Denial;
use crate::runtime::budget::DEFAULT_STEPS;
use crate::runtime::error::Failure;
use crate::sql::{after_blanks, first_keyword, is_one_of, only_statement, trim};
use crate::state::active_settings::ActiveSettings;
use crate::state::storage_pragmas::{NEXT_AUTO_VACUUM, StoragePragma};
use crate::state::{meta, storage_pragmas};

/// The prefix of all setting names, in lower case.
const PREFIX: &str = "quorumlite_";

/// The allowed budgets: from the minimum for ordinary writes to about a day of work.
const STEPS: RangeInclusive<i64> = 1_000_000..=10_000_000_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Setting {
    WriteSteps,
    /// An index into [`SWITCHES`].
    Switch(usize),
}

/// Each switch's name, the connection setting whose default it is, and its initial value.
const SWITCHES: [(&str, ConnectionSetting, bool); 3] = [
    ("foreign_keys", ConnectionSetting::ForeignKeys, true),
    ("dqs_dml", ConnectionSetting::DqsDml, false),
    ("dqs_ddl", ConnectionSetting::DqsDdl, false),
];

/// The bit of `secure_delete`, which is not a connection setting.
const SECURE_DELETE: u8 = 1 << 3;

/// The meta key of the switches.
const SWITCHES_KEY: &str = "switches";

/// The state of [`SWITCHES`]: a bit is set for each that differs from its default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Switches(pub u8);

impl Switches {
    fn is_on(self, switch: usize) -> bool {
        SWITCHES[switch].2 != (self.0 >> switch & 1 == 1)
    }

    /// Whether deleted data is overwritten.
    pub(crate) fn secure_delete(self) -> bool {
        self.0 & SECURE_DELETE != 0
    }

    fn set(&mut self, switch: usize, on: bool) {
        self.0 &= !(1 << switch);
        self.0 |= u8::from(on != SWITCHES[switch].2) << switch;
    }

    /// Configures `conn`. Call it between commands, when no deferred violation is pending.
    ///
    /// # Errors
    /// A local failure.
    pub(crate) fn apply_to(self, conn: &Connection) -> Result<()> {
        storage_pragmas::set_secure_delete(conn, self.secure_delete())?;
        self.apply_to_compiler(conn)
    }

    /// The cheap part of [`Switches::apply_to`]: the switches that change the meaning of SQL.
    pub(crate) fn apply_to_compiler(self, conn: &Connection) -> Result<()> {
        let mut defaults = ConnectionSettings::default();
        for (switch, (_, setting, _)) in SWITCHES.iter().enumerate() {
            defaults = defaults.with(*setting, self.is_on(switch));
        }
        ActiveSettings::of(conn)?.set_defaults(defaults);
        Ok(())
    }
}

/// A read or a change of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    Get(Setting),
    Set(Setting, i64),
    Storage(StoragePragma, i64),
    /// See [`NEXT_AUTO_VACUUM`]. Only for reads.
    NextAutoVacuum,
}

/// Parses `statement` if it reads or changes a setting.
///
/// # Errors
/// `Sql` for an invalid value.
pub(crate) fn request(statement: &Statement) -> Option<Result<Request>> {
    if !first_keyword(&statement.sql).eq_ignore_ascii_case("PRAGMA") {
        return None;
    }
    if statement.sql == NEXT_AUTO_VACUUM {
        return Some(Ok(Request::NextAutoVacuum));
    }
    if let Some((pragma, value)) = StoragePragma::parse(&statement.sql) {
        return Some(Ok(Request::Storage(pragma, value)));
    }
    let (setting, value) = after_name(&statement.sql)?;
    let without_parameters = match &statement.params {
        Params::Positional(values) => values.is_empty(),
        Params::Named(values) => values.is_empty(),
    };
    let set = |text: &str| {
        let value = setting.parse(text.trim()).filter(|_| without_parameters);
        value.map(|value| Request::Set(setting, value)).ok_or_else(|| setting.wrong_value())
    };
    let value = after_blanks(value).trim_end();
    Some(match value.strip_prefix('=') {
        Some(text) => set(text.trim_end_matches([';', ' '])),
        None if value.is_empty() && without_parameters => Ok(Request::Get(setting)),
        None => {
            let value = value.trim_end_matches([';', ' ']);
            let inner = value.strip_prefix('(').and_then(|v| v.strip_suffix(')'));
            inner.ok_or_else(|| setting.wrong_value()).and_then(set)
        }
    })
}

/// Whether `statement` may change a setting.
pub(crate) fn names_setting(statement: &Statement) -> bool {
    request(statement).is_some()
}

/// The setting that a pragma names, and what comes after its name.
fn after_name(sql: &str) -> Option<(Setting, &str)> {
    let keyword = first_keyword(sql);
    if !keyword.eq_ignore_ascii_case("PRAGMA") {
        return None;
    }
    let sql = only_statement(trim(sql)).ok()?;
    let rest = after_blanks(after_blanks(sql).get(keyword.len()..)?);
    let (prefix, rest) = rest.split_at_checked(PREFIX.len())?;
    let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
    let (name, value) = rest.split_at(end);
    let setting = Setting::named(name).filter(|_| prefix.eq_ignore_ascii_case(PREFIX))?;
    Some((setting, value))
}

impl Setting {
    fn named(name: &str) -> Option<Setting> {
        if name.eq_ignore_ascii_case("write_steps") {
            return Some(Setting::WriteSteps);
        }
        let switch = SWITCHES.iter().position(|(switch, ..)| name.eq_ignore_ascii_case(switch));
        switch.map(Setting::Switch)
    }

    fn name(self) -> String {
        let name = match self {
            Setting::WriteSteps => "write_steps",
            Setting::Switch(switch) => SWITCHES[switch].0,
        };
        format!("{PREFIX}{name}")
    }

    fn parse(self, text: &str) -> Option<i64> {
        let is = |words: [&str; 4]| is_one_of(text, &words);
        match self {
            Setting::WriteSteps => text.parse().ok().filter(|n| STEPS.contains(n)),
            Setting::Switch(_) if is(["on", "1", "true", "yes"]) => Some(1),
            Setting::Switch(_) if is(["off", "0", "false", "no"]) => Some(0),
            Setting::Switch(_) => None,
        }
    }

    fn wrong_value(self) -> Error {
        let name = self.name();
        match self {
            Setting::WriteSteps => Error::new(
                ErrorKind::Sql,
                "SQL_WRITE_STEPS",
                format!(
                    "PRAGMA {name} takes a number of steps from {} to {}, as a literal: a million \
                     steps take a few milliseconds",
                    STEPS.start(),
                    STEPS.end()
                ),
            ),
            Setting::Switch(_) => Error::new(
                ErrorKind::Sql,
                "SQL_SWITCH",
                format!("PRAGMA {name} takes ON or OFF, as a literal"),
            ),
        }
    }
}

/// The step budget of a command, as the open transaction of `conn` sees it.
///
/// # Errors
/// A local failure.
pub(crate) fn write_steps(conn: &Connection) -> Result<u64> {
    let steps = meta::integer(conn, "write_steps")?.and_then(|steps| u64::try_from(steps).ok());
    Ok(steps.unwrap_or(DEFAULT_STEPS))
}

/// The switches, as the open transaction of `conn` sees them.
///
/// # Errors
/// A local failure.
pub(crate) fn switches(conn: &Connection) -> Result<Switches> {
    let switches = meta::integer(conn, SWITCHES_KEY)?.and_then(|bits| u8::try_from(bits).ok());
    Ok(Switches(switches.unwrap_or_default()))
}

/// As [`run`], for a statement of a command.
pub(crate) fn run_in_write(conn: &Connection, request: Request) -> Result<Rows, Failure> {
    let refuse = |reason: &str| {
        let message = format!("this PRAGMA is not available here: {reason}");
        Err(Failure::Statement(Denial("FORBIDDEN_PRAGMA", message).into_error()))
    };
    // The entry that raises the version this far ends its transaction, so the stored one is current.
    let version = || meta::load_feature_version(conn).map_err(Failure::Node);
    match request {
        Request::NextAutoVacuum => refuse("read it with query()"),
        Request::Storage(..) if version()? < MAINTENANCE_FEATURE_VERSION => {
            refuse("upgrade all members")
        }
        _ => run(conn, request).map_err(Failure::Node),
    }
}

/// Reads or changes a setting. A change needs an open transaction and affects later commands.
///
/// # Errors
/// A local failure.
pub(crate) fn run(conn: &Connection, request: Request) -> Result<Rows> {
    let row = |name: String, value: i64| Rows::new(vec![name], vec![vec![Value::Integer(value)]]);
    let (setting, value) = match request {
        Request::NextAutoVacuum => {
            return Ok(row("auto_vacuum".into(), storage_pragmas::next_auto_vacuum(conn)?));
        }
        Request::Storage(StoragePragma::AutoVacuum, mode) => {
            return storage_pragmas::set_auto_vacuum(conn, mode).map(|()| Rows::default());
        }
        Request::Storage(StoragePragma::IncrementalVacuum, pages) => {
            return storage_pragmas::incremental_vacuum(conn, pages).map(|()| Rows::default());
        }
        Request::Storage(StoragePragma::SecureDelete, on) => {
            let others = switches(conn)?.0 & !SECURE_DELETE;
            meta::put(conn, SWITCHES_KEY, if on == 1 { others | SECURE_DELETE } else { others })?;
            // This switch changes no result, so it can take effect within the command.
            storage_pragmas::set_secure_delete(conn, on == 1)?;
            return Ok(row("secure_delete".into(), on));
        }
        Request::Set(Setting::WriteSteps, steps) => {
            return meta::put(conn, "write_steps", steps).map(|()| Rows::default());
        }
        Request::Set(Setting::Switch(switch), on) => {
            let mut switches = switches(conn)?;
            switches.set(switch, on == 1);
            return meta::put(conn, SWITCHES_KEY, switches.0).map(|()| Rows::default());
        }
        Request::Get(setting @ Setting::WriteSteps) => {
            (setting, i64::try_from(write_steps(conn)?).unwrap_or(i64::MAX))
        }
        Request::Get(setting @ Setting::Switch(switch)) => {
            (setting, i64::from(switches(conn)?.is_on(switch)))
        }
    };
    Ok(row(setting.name(), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_is_distinguished_from_other_pragmas() {
        let parsed = |sql: &str| request(&sql.into()).map(|r| r.map_err(|e| e.code().to_string()));
        for sql in ["pragma quorumlite_write_steps", " /**/ PRAGMA\nQuorumlite_Write_Steps ; -- x"]
        {
            assert_eq!(parsed(sql), Some(Ok(Request::Get(Setting::WriteSteps))), "{sql}");
        }
        for sql in [
            "PRAGMA quorumlite_write_steps = 5000000",
            "PRAGMA quorumlite_write_steps=5000000;",
            "PRAGMA quorumlite_write_steps(5000000)",
            "PRAGMA quorumlite_write_steps ( 5000000 ) ;",
        ] {
            assert_eq!(
                parsed(sql),
                Some(Ok(Request::Set(Setting::WriteSteps, 5_000_000))),
                "{sql}"
            );
        }
        for value in
            ["= 1", "= -5000000", "= 1e7", "= 'x'", "=", "()", "(5000000", "= 99999999999999", "x"]
        {
            let sql = format!("PRAGMA quorumlite_write_steps {value}");
            assert_eq!(parsed(&sql), Some(Err("SQL_WRITE_STEPS".to_string())), "{sql}");
        }
        let given =
            Statement::new("PRAGMA quorumlite_write_steps = ?", [Value::Integer(5_000_000)]);
        assert!(request(&given).unwrap().is_err());
        for sql in [
            "PRAGMA user_version",
            "PRAGMA quorumlite_write_steps_more",
            "SELECT 'PRAGMA quorumlite_write_steps'",
            "PRAGMA quorumlite_write_steps; SELECT 1",
            "",
        ] {
            assert_eq!(parsed(sql), None, "{sql}");
        }
    }

    #[test]
    fn switches_accept_sqlite_booleans() {
        let parsed = |sql: &str| request(&sql.into()).map(|r| r.map_err(|e| e.code().to_string()));
        for (value, on) in [("= ON", 1), ("=off", 0), ("(1)", 1), ("= false;", 0), ("= Yes", 1)] {
            let sql = format!("PRAGMA quorumlite_dqs_dml {value}");
            assert_eq!(parsed(&sql), Some(Ok(Request::Set(Setting::Switch(1), on))), "{sql}");
        }
        for value in ["= 2", "= 'x'", "=", "()"] {
            let sql = format!("PRAGMA quorumlite_foreign_keys {value}");
            assert_eq!(parsed(&sql), Some(Err("SQL_SWITCH".to_string())), "{sql}");
        }
        let mut switches = Switches::default();
        assert_eq!([0, 1, 2].map(|switch| switches.is_on(switch)), [true, false, false]);
        switches.set(0, false);
        switches.set(2, true);
        assert_eq!([0, 1, 2].map(|switch| switches.is_on(switch)), [false, false, true]);
        switches.set(0, true);
        switches.set(2, false);
        assert_eq!(switches, Switches::default());
    }
}
