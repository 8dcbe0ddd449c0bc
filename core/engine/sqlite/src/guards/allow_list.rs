//! The functions, virtual tables and PRAGMAs that SQL from the network may use.
//!
//! Everything else that a connection has is refused, including what a newer SQLite, a compile
//! option or `sqlite3_auto_extension` adds. The tests of the HTTP server list what is left out.

use std::collections::BTreeSet;

use quorumlite_base::error::{Error, ErrorCode, Result};
use rusqlite::ffi;

use crate::authorizer::Action;
use crate::error::convert;
use crate::functions::SET_ROWID;
use crate::policy::Scope;
use crate::sql::{BEFORE_TABLE, begins_with, has_keyword, is_one_of, tokens, unquote};

/// SQLite's scalar, date, aggregate and window functions.
const CORE_FUNCTIONS: &str = "\
    abs avg changes char coalesce concat concat_ws count cume_dist current_date current_time \
    current_timestamp date datetime dense_rank first_value format glob group_concat hex if \
    ifnull iif instr julianday lag last_insert_rowid last_value lead length like likelihood \
    likely lower ltrim max min nth_value ntile nullif octet_length percent_rank printf quote \
    random randomblob rank replace round row_number rtrim sign soundex sqlite_compileoption_get \
    sqlite_compileoption_used sqlite_source_id sqlite_version strftime string_agg substr \
    substring subtype sum time timediff total total_changes trim typeof unhex unicode unistr \
    unistr_quote unixepoch unlikely upper zeroblob";
/// <https://www.sqlite.org/json1.html>
const JSON_FUNCTIONS: &str = "\
    -> ->> json json_array json_array_insert json_array_length json_error_position json_extract \
    json_group_array json_group_object json_insert json_object json_patch json_pretty json_quote \
    json_remove json_replace json_set json_type json_valid jsonb jsonb_array jsonb_array_insert \
    jsonb_extract jsonb_group_array jsonb_group_object jsonb_insert jsonb_object jsonb_patch \
    jsonb_remove jsonb_replace jsonb_set";
/// Full-text search, R-trees and sqlite-vec, without their debugging aids.
const SEARCH_FUNCTIONS: &str = "\
    bm25 fts5_get_locale fts5_insttoken fts5_locale fts5_source_id highlight match matchinfo \
    offsets optimize rtreecheck snippet vec_add vec_bit vec_distance_cosine vec_distance_hamming \
    vec_distance_l1 vec_distance_l2 vec_f32 vec_int8 vec_length vec_normalize \
    vec_quantize_binary vec_quantize_int8 vec_slice vec_sub vec_to_json vec_type vec_version";
/// The functions that this crate and the VFS add.
const ADDED_FUNCTIONS: &str = "\
    acos acosh asin asinh atan atan2 atanh ceil ceiling cos cosh degrees exp floor ln log log10 \
    log2 median mod percentile percentile_cont percentile_disc pi pow power quorumlite_writer \
    radians regexp sin sinh sqrt tan tanh trunc uuid uuid7";
/// They read only their arguments and ordinary tables.
const MODULES: &str = "\
    fts3 fts4 fts4aux fts5 fts5vocab json_each json_tree jsonb_each jsonb_tree rtree rtree_i32 \
    vec0 vec_each";
/// The authorizer decides which of them may also be set.
const PRAGMAS: &str = "\
    analysis_limit application_id auto_vacuum automatic_index busy_timeout cache_size \
    cache_spill case_sensitive_like cell_size_check checkpoint_fullfsync collation_list \
    compile_options count_changes data_version database_list default_cache_size \
    defer_foreign_keys empty_result_callbacks encoding foreign_key_check foreign_key_list \
    foreign_keys freelist_count full_column_names fullfsync function_list hard_heap_limit \
    ignore_check_constraints incremental_vacuum index_info index_list index_xinfo \
    integrity_check journal_mode journal_size_limit legacy_alter_table locking_mode \
    max_page_count mmap_size module_list optimize page_count page_size pragma_list query_only \
    quick_check read_uncommitted recursive_triggers reverse_unordered_selects schema_version \
    secure_delete short_column_names soft_heap_limit synchronous table_info table_list \
    table_xinfo temp_store threads trusted_schema user_version wal_autocheckpoint wal_checkpoint \
    writable_schema";

/// A name after one of these is not that of a function, even if a parenthesis follows it.
const BEFORE_OBJECT: &[&str] = &["USING", "TABLE", "INTO", "REFERENCES", "JOIN", "EXISTS"];

/// What one connection has beyond the allow-list.
///
/// Names that it does not have need no refusal. A DEFAULT may call a function of the application's
/// driver, and a dump with that must still load.
pub(crate) struct Unlisted {
    functions: Vec<String>,
    /// Modules, most of which are also tables, and table-valued PRAGMAs.
    tables: Vec<String>,
}

impl Unlisted {
    /// Asks `sqlite` what it has. This does not read the database.
    pub(crate) fn of(sqlite: &rusqlite::Connection) -> Result<Unlisted> {
        let mut functions = names(sqlite, "function_list")?;
        let allowed = [CORE_FUNCTIONS, JSON_FUNCTIONS, SEARCH_FUNCTIONS, ADDED_FUNCTIONS];
        let allowed = BTreeSet::from_iter(allowed.iter().flat_map(|list| list.split(' ')));
        functions.retain(|name| !allowed.contains(name.as_str()));

        let mut tables = names(sqlite, "module_list")?;
        tables.extend(names(sqlite, "pragma_list")?.iter().map(|name| format!("pragma_{name}")));
        tables.retain(|name| !is_allowed_table(name));
        Ok(Unlisted { functions, tables })
    }

    /// # Errors
    /// `FORBIDDEN_STATEMENT`, `FORBIDDEN_PRAGMA`.
    pub(crate) fn check(&self, action: &Action<'_>, scope: Scope) -> Result<()> {
        let second = action.second.unwrap_or_default();
        match action.code {
            // The record of a session's transaction has this call. It affects only that request.
            ffi::SQLITE_FUNCTION if scope == Scope::Replay && second == SET_ROWID => Ok(()),
            ffi::SQLITE_FUNCTION if action.is_call_of_watch() => Ok(()),
            ffi::SQLITE_FUNCTION => self.check_function(second),
            ffi::SQLITE_CREATE_VTABLE => self.check_table(second),
            ffi::SQLITE_READ | ffi::SQLITE_INSERT | ffi::SQLITE_UPDATE | ffi::SQLITE_DELETE => {
                self.check_table(action.first)
            }
            ffi::SQLITE_PRAGMA if !is_allowed_pragma(action.first, action.is_running) => {
                Err(refusal(ErrorCode::ForbiddenPragma, &format!("PRAGMA {}", action.first)))
            }
            _ => Ok(()),
        }
    }

    /// Checks the names in joins and definitions. A definition may later run as a part of the
    /// application's own statements, so it is refused before it is stored.
    ///
    /// # Errors
    /// `FORBIDDEN_STATEMENT`.
    pub(crate) fn check_text(&self, sql: &str) -> Result<()> {
        let is_definition = begins_with(sql, &["CREATE", "ALTER"]);
        let has = |keyword| has_keyword(sql, keyword);
        if !is_definition && !has("using") && !has("natural") {
            return Ok(());
        }
        let has_module_options = is_definition && has("virtual") && has("using");
        let has_query =
            !is_definition || has("select") || has("view") || has("trigger") || has_module_options;
        let mut tokens = tokens(sql).peekable();
        let mut previous = "";
        while let Some(token) = tokens.next() {
            if has_query && is_one_of(previous, BEFORE_TABLE) {
                self.check_table(&unquote(token))?;
            }
            if has_module_options && previous == "=" {
                self.check_table(&unquote(token))?;
                self.check_function(&unquote(token))?;
            }
            let names_object = is_one_of(previous, BEFORE_OBJECT);
            if tokens.peek() == Some(&"(") && !names_object {
                self.check_function(&unquote(token))?;
            }
            previous = token;
        }
        Ok(())
    }

    fn check_function(&self, name: &str) -> Result<()> {
        if self.functions.iter().any(|function| function.eq_ignore_ascii_case(name)) {
            return Err(refusal(ErrorCode::ForbiddenStatement, &format!("the function {name}()")));
        }
        Ok(())
    }

    fn check_table(&self, name: &str) -> Result<()> {
        if self.tables.iter().any(|table| table.eq_ignore_ascii_case(name)) {
            return Err(refusal(
                ErrorCode::ForbiddenStatement,
                &format!("the virtual table {name}"),
            ));
        }
        Ok(())
    }
}

fn is_allowed_table(name: &str) -> bool {
    match name.strip_prefix("pragma_") {
        Some(pragma) => is_allowed_pragma(pragma, true),
        None => contains(MODULES, name),
    }
}

/// The paths in `database_list` can be redacted only if they go straight to the caller.
fn is_allowed_pragma(name: &str, is_table_valued: bool) -> bool {
    contains(PRAGMAS, name) && !(is_table_valued && name.eq_ignore_ascii_case("database_list"))
}

fn contains(list: &str, name: &str) -> bool {
    list.split(' ').any(|entry| entry.eq_ignore_ascii_case(name))
}

/// The first column of `pragma`, in lower case.
fn names(sqlite: &rusqlite::Connection, pragma: &str) -> Result<Vec<String>> {
    let mut names = Vec::new();
    let listed = sqlite.pragma_query(None, pragma, |row| {
        names.push(row.get::<_, String>(0)?.to_ascii_lowercase());
        Ok(())
    });
    listed.map_err(convert)?;
    if names.is_empty() {
        let message = "SQL from the network cannot be checked: build SQLite without \
                       SQLITE_OMIT_INTROSPECTION_PRAGMAS";
        return Err(Error::new(ErrorCode::ForbiddenStatement, message));
    }
    Ok(names)
}

fn refusal(code: ErrorCode, what: &str) -> Error {
    let message = format!(
        "{what} is not on the allow-list for SQL from the network: use the native API or the \
         shell on a member"
    );
    Error::new(code, message)
}
