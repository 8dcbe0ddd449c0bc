//! Checks on a statement's text before SQLite compiles it.

use quorumlite_base::error::{Error, ErrorKind};

use crate::exec::alter;
use crate::policy::request::Role;
use crate::policy::{generated, joins, local_time, modules, refusals};
use crate::runtime::context::CACHE;
use crate::runtime::internal;
use crate::runtime::internal::INTERNAL_MARK;
use crate::runtime::limits::CACHED_SQL;
use crate::sql::{after_blanks, only_statement, tokens};

/// The limit per schema object. Each ALTER TABLE resolves them again, without any limit.
const NATURAL_JOINS: usize = 8;

/// Checks `sql` and returns its only statement.
pub(crate) fn check<'a>(sql: &'a str, keyword: &str, role: Role) -> Result<&'a str, Error> {
    check_text(sql, keyword, role)?;
    let only = only_statement(sql)?;
    if role == Role::Writer && only == sql && sql.len() <= CACHED_SQL {
        CACHE.with(|c| {
            let checked = &mut *c.last_checked.borrow_mut();
            sql.clone_into(checked)
        });
    }
    Ok(only)
}

fn check_text(sql: &str, keyword: &str, role: Role) -> Result<(), Error> {
    if sql.as_bytes().contains(&0) {
        return Err(Error::new(
            ErrorKind::Sql,
            "SQL_NUL",
            "the SQL text contains a NUL character, at which SQLite would stop reading: pass it \
             in a parameter",
        ));
    }
    if sql.starts_with(INTERNAL_MARK) {
        return Err(Error::new(
            ErrorKind::Forbidden,
            "FORBIDDEN_STATEMENT",
            format!("a statement may not begin with the comment {INTERNAL_MARK}"),
        ));
    }
    if keyword.is_empty() && after_blanks(sql).is_empty() {
        return Err(Error::new(
            ErrorKind::Sql,
            "SQL_EMPTY",
            "the text contains no SQL statement, only whitespace or comments",
        ));
    }
    if keyword.eq_ignore_ascii_case("VACUUM") {
        return Err(match role {
            Role::Reader => refusals::write_in_query(),
            Role::Writer => refusals::vacuum(),
        });
    }
    if role == Role::Writer && keyword.eq_ignore_ascii_case("EXPLAIN") {
        return Err(refusals::explain_in_write());
    }
    if role == Role::Writer && local_time::is_in_definition(sql) {
        return Err(local_time::refusal());
    }
    if role == Role::Writer && keyword.eq_ignore_ascii_case("CREATE") {
        generated::check_text(sql)?;
        modules::check_text(sql)?;
        let joins = tokens(sql).filter(|token| token.eq_ignore_ascii_case("NATURAL")).count();
        if joins > NATURAL_JOINS {
            return Err(Error::new(
                ErrorKind::Sql,
                "SQL_TOO_COMPLEX",
                format!(
                    "more than {NATURAL_JOINS} NATURAL joins: SQLite compares all columns of all tables each \
                     time. Name the columns, with USING"
                ),
            ));
        }
    }
    match role {
        Role::Writer => joins::check(sql)?,
        Role::Reader if may_join_internal_table(sql) => return Err(refusals::internal_table()),
        Role::Reader => {}
    }
    if role == Role::Writer && keyword.eq_ignore_ascii_case("ALTER") {
        alter::check_text(sql)?;
    }
    // The authorizer does not see foreign keys or new names that refer to internal tables.
    if role == Role::Writer
        && (keyword.eq_ignore_ascii_case("CREATE") || keyword.eq_ignore_ascii_case("ALTER"))
        && sql.to_ascii_lowercase().contains(internal::INTERNAL_PREFIX)
    {
        return Err(refusals::internal_table());
    }
    Ok(())
}

/// Whether a query might read an internal table through the columns of a USING or NATURAL join,
/// which the authorizer does not see. It ignores SQL's syntax, so no quoting can hide the name.
fn may_join_internal_table(sql: &str) -> bool {
    let is_name = |at: usize| {
        let rest = sql.as_bytes()[at..].split_at_checked(internal::INTERNAL_PREFIX.len());
        let continues_a_name = at > 0 && sql.as_bytes()[at - 1].is_ascii_alphanumeric();
        !continues_a_name
            && rest.is_some_and(|(prefix, name)| {
                prefix.eq_ignore_ascii_case(internal::INTERNAL_PREFIX.as_bytes())
                    && name.first().is_some_and(u8::is_ascii_alphabetic)
            })
    };
    memchr::memchr_iter(b'_', sql.as_bytes()).any(is_name)
        && ["using", "natural"].iter().any(|word| sql.to_ascii_lowercase().contains(word))
}
