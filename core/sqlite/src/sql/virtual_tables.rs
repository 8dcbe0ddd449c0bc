//! The modules of virtual tables, and the shadow tables in which they store their content.

use super::{tokens, unquote};

/// The most columns of one kind in a `vec0` table. Each has a numbered shadow table.
const VEC0_COLUMNS: usize = 16;

/// Modules, the suffixes of their shadow tables, and the suffixes that a column number follows.
const SHADOW_TABLES: [(&[&str], &[&str], &[&str]); 4] = [
    (&["fts3", "fts4"], &["_content", "_docsize", "_segdir", "_segments", "_stat"], &[]),
    (&["fts5"], &["_config", "_content", "_data", "_docsize", "_idx"], &[]),
    (&["rtree", "rtree_i32"], &["_node", "_parent", "_rowid"], &[]),
    (
        &["vec0"],
        &["_auxiliary", "_chunks", "_info", "_rowids"],
        &["_metadatachunks", "_metadatatext", "_vector_chunks"],
    ),
];

/// The lower-case module of a CREATE VIRTUAL TABLE statement.
pub(crate) fn module_of(sql: &str) -> String {
    let module = tokens(sql).skip_while(|token| !token.eq_ignore_ascii_case("USING")).nth(1);
    unquote(module.unwrap_or_default()).to_ascii_lowercase()
}

/// The names of the shadow tables that `table` may have. `module` is in lower case.
pub fn shadow_tables(table: &str, module: &str) -> Vec<String> {
    let found = SHADOW_TABLES.into_iter().find(|(modules, ..)| modules.contains(&module));
    let (_, fixed, numbered) = found.unwrap_or_default();
    let numbered = numbered
        .iter()
        .flat_map(|suffix| (0..VEC0_COLUMNS).map(move |n| format!("{table}{suffix}{n:02}")));
    fixed.iter().map(|suffix| format!("{table}{suffix}")).chain(numbered).collect()
}

/// The name of every shadow table contains one of these.
pub(crate) fn shadow_suffixes<'a>() -> impl Iterator<Item = &'a str> {
    SHADOW_TABLES.into_iter().flat_map(|(_, fixed, numbered)| fixed.iter().chain(numbered).copied())
}

/// Whether `table` is named like the shadow table of a vector column.
pub(crate) fn holds_vectors(table: &str) -> bool {
    matches!(table.as_bytes(), [name @ .., b'0' | b'1', b'0'..=b'9'] if name.ends_with(b"_vector_chunks"))
}
