//! The allowed pragmas, and advice for the refused ones.

use quorumlite_base::error::Error;

use super::refusals::Denial;
use super::request::Role;
use crate::runtime::context::Stage;
use crate::sql::is_one_of;

/// Schema pragmas, which are the same on every replica, with or without an argument.
const SCHEMA_PRAGMAS: &[&str] =
    &["table_info", "table_xinfo", "index_list", "index_info", "index_xinfo", "foreign_key_list"];

/// The schema pragmas that list columns.
pub(crate) const COLUMN_PRAGMAS: &[&str] = &["table_info", "table_xinfo"];

/// Settings stored in the database. Commands may read and set them.
const CONTENT_PRAGMAS: &[&str] = &["user_version", "application_id"];

/// Slow or node-specific checks. Allowed in reads, with or without an argument.
const CHECK_PRAGMAS: &[&str] = &["integrity_check", "quick_check"];

/// Pragmas whose row order depends on the connection's history, unless a table is given.
const UNORDERED_PRAGMAS: &[&str] = &["foreign_key_check", "table_list"];

/// Pragmas about this node or connection. Reads may query them but not set them.
pub(crate) const LOCAL_PRAGMAS: &[&str] = &[
    "application_id",
    "auto_vacuum",
    "collation_list",
    "compile_options",
    "data_version",
    "database_list",
    "encoding",
    "foreign_keys",
    "freelist_count",
    "function_list",
    "journal_mode",
    "module_list",
    "page_count",
    "page_size",
    "pragma_list",
    "recursive_triggers",
    "schema_version",
    "secure_delete",
    "user_version",
];

/// Whether the pragma `name` only describes the schema.
pub(crate) fn is_schema_pragma(name: &str) -> bool {
    is_one_of(name, SCHEMA_PRAGMAS)
}

/// Whether a statement of `role` may use the pragma `name`.
pub(crate) fn allowed(role: Role, stage: Stage, name: &str, has_value: bool) -> bool {
    if is_one_of(name, SCHEMA_PRAGMAS) {
        return true;
    }
    match role {
        Role::Reader => {
            is_one_of(name, CHECK_PRAGMAS)
                || is_one_of(name, UNORDERED_PRAGMAS)
                || (!has_value && is_one_of(name, LOCAL_PRAGMAS))
        }
        Role::Writer => {
            is_one_of(name, CONTENT_PRAGMAS)
                || name.eq_ignore_ascii_case("defer_foreign_keys")
                // FTS and R*Tree read the page size, which is the same on all nodes. FTS5 reads the
                // data version at run time to validate its cache.
                || (!has_value && is_one_of(name, &["page_size", "encoding"]))
                || (has_value && is_one_of(name, UNORDERED_PRAGMAS))
                || (!has_value && stage == Stage::Step && name.eq_ignore_ascii_case("data_version"))
        }
    }
}

/// Pragmas that tools set on connecting, each with the fixed behaviour that replaces it.
const FIXED_PRAGMAS: &[(&[&str], &str)] = &[
    (
        &["foreign_keys"],
        "foreign keys are on by default, on every node. To check them at the end of a batch, \
         start it with PRAGMA defer_foreign_keys = ON. To turn them off for the whole cluster, \
         run PRAGMA quorumlite_foreign_keys = OFF",
    ),
    (
        &["journal_mode", "synchronous", "locking_mode", "fullfsync", "checkpoint_fullfsync"],
        "write-ahead logging is always on, and a write is acknowledged when a majority has it on \
         disk. Leave the statement out",
    ),
    (
        &["wal_autocheckpoint", "wal_checkpoint", "journal_size_limit"],
        "automatic checkpoints are always on. Leave the statement out",
    ),
    (
        &["page_size", "encoding"],
        "the file layout is the same on every node, and is set when the database is created. \
         Leave the statement out",
    ),
    (
        &["optimize", "analysis_limit"],
        "it depends on one node's query history: run ANALYZE with execute(), which is replicated",
    ),
    (
        &["query_only", "read_uncommitted"],
        "query() only ever reads, from one committed state. Leave the statement out",
    ),
    (
        &[
            "busy_timeout",
            "cache_size",
            "cache_spill",
            "mmap_size",
            "temp_store",
            "threads",
            "soft_heap_limit",
            "hard_heap_limit",
            "shrink_memory",
        ],
        "the node manages memory and waiting; use a call's timeout to limit its duration. Leave \
         the statement out",
    ),
    (
        &["recursive_triggers", "case_sensitive_like", "legacy_alter_table", "dqs_dml", "dqs_ddl"],
        "it is a per-connection setting: run it in a session",
    ),
    (
        &["trusted_schema"],
        "SQL semantics are fixed and the same on every node. Leave the statement out",
    ),
    (&["writable_schema"], "use CREATE, ALTER or DROP to change the schema"),
];

/// The refusal of the pragma `name`.
pub(crate) fn refusal(role: Role, name: &str, has_value: bool) -> Denial {
    let fixed = FIXED_PRAGMAS.iter().find(|(names, _)| is_one_of(name, names));
    let is_queryable = is_one_of(name, CHECK_PRAGMAS) || is_one_of(name, LOCAL_PRAGMAS);
    let advice = match (role, fixed) {
        (Role::Reader, _) if is_one_of(name, CONTENT_PRAGMAS) => {
            "query() only reads: set it with execute()"
        }
        (Role::Writer, _) if is_one_of(name, UNORDERED_PRAGMAS) => {
            "its row order may differ between nodes: use query(), or read sqlite_schema"
        }
        (Role::Writer, _) if !has_value && is_queryable => {
            "it is node-specific: read it with query()"
        }
        (_, Some((_, advice))) => advice,
        (Role::Writer, None) if is_one_of(name, CHECK_PRAGMAS) => {
            "it is node-specific: read it with query()"
        }
        (_, None) => {
            "the node manages database and connection settings, which must match on every \
             replica: leave the statement out"
        }
    };
    Denial("FORBIDDEN_PRAGMA", format!("PRAGMA {name} is not available here: {advice}"))
}

/// The refusal of a pragma in a write, if it is refused.
pub(crate) fn refused_pragma(name: &str, has_value: bool) -> Option<Error> {
    let allowed = allowed(Role::Writer, Stage::Prepare, name, has_value)
        || name.eq_ignore_ascii_case("foreign_key_check");
    (!allowed).then(|| refusal(Role::Writer, name, has_value).into_error())
}
