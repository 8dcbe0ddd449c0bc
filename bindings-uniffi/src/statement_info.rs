//! [`StatementInfo`]: the description of a compiled statement.

/// A statement's parameters and result columns.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct StatementInfo {
    /// Each parameter's name with its prefix, if it is named.
    pub parameters: Vec<Option<String>>,
    /// The result columns; empty if the statement returns no rows.
    pub columns: Vec<ColumnInfo>,
    /// Whether the statement leaves the database unchanged.
    pub read_only: bool,
    /// The unparsed text after the first statement.
    pub tail: String,
}

impl From<quorumlite::StatementInfo> for StatementInfo {
    fn from(s: quorumlite::StatementInfo) -> Self {
        StatementInfo {
            parameters: s.parameters,
            columns: s.columns.into_iter().map(Into::into).collect(),
            read_only: s.read_only,
            tail: s.tail,
        }
    }
}

/// A result column. An expression has only a name.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct ColumnInfo {
    /// The column's name in the result.
    pub name: String,
    /// The type declared in CREATE TABLE.
    pub declared_type: Option<String>,
    /// The column's name in its source table.
    pub origin: Option<String>,
    /// The source table.
    pub table: Option<String>,
    /// The source table's database.
    pub database: Option<String>,
}

impl From<quorumlite::ColumnInfo> for ColumnInfo {
    fn from(c: quorumlite::ColumnInfo) -> Self {
        ColumnInfo {
            name: c.name,
            declared_type: c.declared_type,
            origin: c.origin,
            table: c.table,
            database: c.database,
        }
    }
}
