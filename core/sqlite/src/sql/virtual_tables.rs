//! The modules of virtual tables, and the shadow tables in which they store their content.

use super::{tokens, unquote};

/// The most columns of one kind in a `vec0` table. Each has a numbered shadow table.
const VEC0_COLUMNS: usize = 16;

/// The lower-case module of a CREATE VIRTUAL TABLE statement.
pub(crate) fn module_of(sql: &str) -> String {
    let module = tokens(sql).skip_while(|token| !token.eq_ignore_ascii_case("USING")).nth(1);
    unquote(module.unwrap_or_default()).to_ascii_lowercase()
}

/// The names of the shadow tables that `table` may have. `module` is in lower case.
pub fn shadow_tables(table: &str, module: &str) -> Vec<String> {
    let (fixed, numbered): (&[&str], &[&str]) = match module {
        "fts3" | "fts4" => (&["content", "docsize", "segdir", "segments", "stat"], &[]),
        "fts5" => (&["config", "content", "data", "docsize", "idx"], &[]),
        "rtree" | "rtree_i32" => (&["node", "parent", "rowid"], &[]),
        "vec0" => (
            &["auxiliary", "chunks", "info", "rowids"],
            &["metadatachunks", "metadatatext", "vector_chunks"],
        ),
        _ => (&[], &[]),
    };
    let numbered = numbered
        .iter()
        .flat_map(|suffix| (0..VEC0_COLUMNS).map(move |n| format!("{table}_{suffix}{n:02}")));
    fixed.iter().map(|suffix| format!("{table}_{suffix}")).chain(numbered).collect()
}

/// Whether `table` is named like the shadow table of a vector column.
pub(crate) fn holds_vectors(table: &str) -> bool {
    matches!(table.as_bytes(), [name @ .., b'0' | b'1', b'0'..=b'9'] if name.ends_with(b"_vector_chunks"))
}
