//! [`Pragma`]: the name and the argument of a PRAGMA statement.

use quorumlite_base::settings::ConnectionSetting;

use super::{after_blanks, is_one_of, tokens, unquote};

/// They only describe the database, with or without an argument.
pub(crate) const INSPECTING_PRAGMAS: &[&str] = &[
    "foreign_key_check",
    "foreign_key_list",
    "index_info",
    "index_list",
    "index_xinfo",
    "integrity_check",
    "quick_check",
    "table_info",
    "table_list",
    "table_xinfo",
];

/// A PRAGMA statement. Both parts are without quotes and in lower case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pragma {
    /// Its name, without that of the database.
    pub name: String,
    /// The first token of its argument.
    pub argument: Option<String>,
}

impl Pragma {
    /// `None` unless `sql` begins with the keyword PRAGMA.
    pub fn of(sql: &str) -> Option<Pragma> {
        Pragma::parse(tokens(after_blanks(sql)))
    }

    /// As [`Pragma::of`], but also after EXPLAIN. Many PRAGMAs act when they are compiled.
    pub fn compiled_by(sql: &str) -> Option<Pragma> {
        let is_prefix = |token: &&str| is_one_of(token, &["EXPLAIN", "QUERY", "PLAN"]);
        Pragma::parse(tokens(after_blanks(sql)).skip_while(is_prefix))
    }

    fn parse<'a>(mut tokens: impl Iterator<Item = &'a str>) -> Option<Pragma> {
        if !tokens.next()?.eq_ignore_ascii_case("PRAGMA") {
            return None;
        }
        let mut tokens = tokens.take_while(|token| *token != ";").peekable();
        let mut name = tokens.next()?;
        if tokens.next_if_eq(&".").is_some() {
            name = tokens.next()?;
        }
        // It follows `=` or `(`.
        let argument = tokens.nth(1);
        let normalize = |token: &str| unquote(token).to_ascii_lowercase();
        Some(Pragma { name: normalize(name), argument: argument.map(normalize) })
    }

    /// Whether it only describes the database, even if it has an argument.
    pub fn only_inspects(&self) -> bool {
        INSPECTING_PRAGMAS.contains(&self.name.as_str())
    }

    /// Whether it concerns a number in the header of the database that belongs to the application.
    pub fn is_stored(&self) -> bool {
        matches!(self.name.as_str(), "user_version" | "application_id")
    }
}

/// Whether compiling `sql` may change the meaning of LIKE on its connection.
pub fn changes_like(sql: &str) -> bool {
    Pragma::compiled_by(sql).is_some_and(|pragma| pragma.name == "case_sensitive_like")
}

/// The setting that the PRAGMA `sql` changes, and its new value.
pub fn setting_of(sql: &str) -> Option<(ConnectionSetting, bool)> {
    let pragma = Pragma::of(sql)?;
    let setting = ConnectionSetting::named(&pragma.name)?;
    let argument = pragma.argument?;
    let is_on = match argument.as_str() {
        "on" | "yes" | "true" => true,
        "fast" => setting == ConnectionSetting::SecureDelete,
        other => other.parse::<u64>().is_ok_and(|number| number != 0),
    };
    Some((setting, is_on))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_tokens_of_a_pragma_count() {
        let pragma = |name: &str, argument: Option<&str>| {
            Some(Pragma { name: name.into(), argument: argument.map(String::from) })
        };
        for (sql, expected) in [
            ("PRAGMA a", pragma("a", None)),
            ("; pragma /* b */ main.[A] = 'B' -- c", pragma("a", Some("b"))),
            ("PRAGMA a; SELECT 1", pragma("a", None)),
            ("EXPLAIN QUERY PLAN PRAGMA a(b)", pragma("a", Some("b"))),
            ("EXPLAIN SELECT 'PRAGMA a'", None),
            ("/* PRAGMA a */ SELECT pragma FROM t", None),
            ("PRAGMA", None),
        ] {
            assert_eq!(Pragma::compiled_by(sql), expected, "{sql}");
        }
        assert_eq!(Pragma::of("EXPLAIN PRAGMA a"), None);
    }

    #[test]
    fn settings_are_found_in_pragmas() {
        let keys = |on| Some((ConnectionSetting::ForeignKeys, on));
        assert_eq!(setting_of("PRAGMA main.\"Foreign_Keys\" = 'Yes'"), keys(true));
        assert_eq!(setting_of("/* */ pragma foreign_keys(0)"), keys(false));
        assert_eq!(setting_of("PRAGMA foreign_keys"), None);
        assert_eq!(setting_of("PRAGMA synchronous = 1"), None);
    }
}
