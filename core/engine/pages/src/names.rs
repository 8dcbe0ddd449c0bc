//! The names of databases, and the patterns that select several of them.

use std::collections::BTreeMap;
use std::ops::Bound;

use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::places::{FILES_DATABASE, MAIN, is_valid_name};

const MAX_NEW_NAME_BYTES: usize = 200;

/// Whether `pattern` selects the database `name`. A `*` stands for any text, including slashes. A
/// pattern that has one never selects [`MAIN`], which usually holds the accounts of all tenants.
pub fn matches(pattern: &str, name: &str) -> bool {
    if name == FILES_DATABASE {
        return false;
    }
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = name.strip_prefix(first).and_then(|name| name.strip_suffix(last));
    let after = |text, part| str::split_once(text, part).map(|(_, after)| after);
    name != MAIN && between.and_then(|text| middle.split('*').try_fold(text, after)).is_some()
}

/// Whether any of `patterns` [selects](matches) the database `name`.
pub fn matches_any(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| matches(pattern, name))
}

/// The text with which every name that `pattern` selects begins.
pub fn prefix(pattern: &str) -> &str {
    pattern.split('*').next().unwrap_or(pattern)
}

/// The entries of `all` that `pattern` selects. It looks only at the names with its [`prefix`].
pub fn select<'a, T>(
    all: &'a BTreeMap<String, T>,
    pattern: &'a str,
) -> impl Iterator<Item = (&'a String, &'a T)> {
    let end = if pattern.contains('*') { Bound::Unbounded } else { Bound::Included(pattern) };
    all.range::<str, _>((Bound::Included(prefix(pattern)), end))
        .take_while(move |(name, _)| name.starts_with(prefix(pattern)))
        .filter(move |(name, _)| matches(pattern, name))
}

/// Checks the name for a new database. It must also be usable as a relative path, and as a pattern
/// that selects only itself.
///
/// # Errors
/// `Config` (`CONFIG_INVALID`).
pub fn check_new(name: &str) -> Result<()> {
    let is_special = |character: char| character.is_control() || r#"*?\:<>|""#.contains(character);
    let is_plain = !name.contains(is_special) && !name.starts_with('.');
    if name.len() <= MAX_NEW_NAME_BYTES && is_plain && is_valid_name(name) {
        return Ok(());
    }
    let message = format!(
        "{:?} cannot be the name of a database. Use 1 to {MAX_NEW_NAME_BYTES} bytes that would be \
         a valid relative path, such as \"users/ann\", and do not end it with -wal, -shm or \
         -journal",
        shorten(name)
    );
    Err(Error::invalid(message))
}

/// The error for a database that does not exist.
pub fn unknown(name: &str) -> Error {
    let message = format!(
        "there is no database {:?}: databases() lists them, and create_database() adds one",
        shorten(name)
    );
    Error::new(ErrorCode::ConfigDatabaseUnknown, message)
}

fn shorten(name: &str) -> String {
    name.chars().take(MAX_NEW_NAME_BYTES).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_select_names() {
        let all = [FILES_DATABASE, "main", "user", "user-1", "user-1/mail", "user-10", "users"];
        let all = BTreeMap::from(all.map(|name| (name.to_owned(), ())));
        for (pattern, expected) in [
            ("main", "main"),
            ("m*", ""),
            (FILES_DATABASE, ""),
            ("*", "user user-1 user-1/mail user-10 users"),
            ("user-1", "user-1"),
            ("user-*", "user-1 user-1/mail user-10"),
            ("*-*/*l", "user-1/mail"),
            ("user*r", ""),
            ("", ""),
        ] {
            let names: Vec<_> = select(&all, pattern).map(|(name, _)| name.as_str()).collect();
            assert_eq!(names.join(" "), expected, "{pattern}");
        }
    }

    #[test]
    fn a_new_name_is_a_plain_relative_path() {
        for name in ["ann", "users/ann@example.com", "zoë 2"] {
            check_new(name).unwrap();
        }
        for name in
            ["", "../a", "a/../b", "/a", "a/", "a*", "a:b", "a\n", "a-wal", &"a".repeat(201)]
        {
            assert_eq!(check_new(name).unwrap_err().code().as_str(), "CONFIG_INVALID", "{name}");
        }
    }
}
