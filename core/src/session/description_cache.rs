//! [`DescriptionCache`]: statement metadata, kept while the schema version is unchanged.

use std::collections::HashMap;
use std::sync::Arc;

use quorumlite_base::value::Value;
use quorumlite_sqlite::{StatementInfo, first_keyword};

pub(super) const SCHEMA_VERSION: &str = "SELECT schema_version FROM pragma_schema_version";
const MAX_ENTRIES: usize = 512;
const MAX_SQL_BYTES: usize = 16_384;

#[derive(Default)]
pub(super) struct DescriptionCache {
    version: Option<Value>,
    entries: HashMap<String, Arc<StatementInfo>>,
}

impl DescriptionCache {
    /// The description of any other statement also depends on the session's state.
    pub(super) fn accepts(sql: &str) -> bool {
        let keyword = first_keyword(sql);
        let kinds = ["SELECT", "INSERT", "UPDATE", "DELETE", "REPLACE", "WITH"];
        sql.len() <= MAX_SQL_BYTES && kinds.iter().any(|kind| kind.eq_ignore_ascii_case(keyword))
    }

    pub(super) fn get(&self, version: &Value, sql: &str) -> Option<Arc<StatementInfo>> {
        self.entries.get(sql).filter(|_| self.version.as_ref() == Some(version)).cloned()
    }

    /// `version` must have been read before `info` was computed.
    pub(super) fn insert(&mut self, version: Value, sql: &str, info: Arc<StatementInfo>) {
        if self.version.as_ref() != Some(&version) || self.entries.len() >= MAX_ENTRIES {
            self.entries.clear();
            self.version = Some(version);
        }
        self.entries.insert(sql.to_owned(), info);
    }
}
