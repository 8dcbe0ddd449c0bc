//! The inputs ([`Statement`], [`Params`]) and results ([`Rows`], [`ExecuteResult`]) of SQL calls.

use std::ops::Index;
use std::sync::{Arc, OnceLock};

use crate::host::fork;
use crate::settings::ConnectionSettings;
use crate::value::Value;

/// The parameters of one statement.
#[derive(Debug, Clone, PartialEq)]
pub enum Params {
    /// Bound in order to `?`, `?NNN`. The count must be exactly the statement's.
    Positional(Vec<Value>),
    /// Bound by name to `:name`, `@name` or `$name`; the name is given without its prefix.
    /// Every name of the statement must be given, and no other.
    Named(Vec<(String, Value)>),
}

impl Params {
    /// See [`Statement::size`].
    #[doc(hidden)]
    pub fn size(&self) -> usize {
        match self {
            Params::Positional(values) => values.iter().map(Value::size).sum(),
            Params::Named(pairs) => {
                pairs.iter().map(|(name, value)| name.len() + 6 + value.size()).sum()
            }
        }
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        match self {
            Params::Positional(v) => v.is_empty(),
            Params::Named(v) => v.is_empty(),
        }
    }
}

impl Default for Params {
    fn default() -> Self {
        Params::Positional(Vec::new())
    }
}

impl From<()> for Params {
    fn from((): ()) -> Self {
        Params::default()
    }
}

impl From<Vec<Value>> for Params {
    fn from(values: Vec<Value>) -> Self {
        Params::Positional(values)
    }
}

impl<const N: usize> From<[Value; N]> for Params {
    fn from(values: [Value; N]) -> Self {
        Params::Positional(values.into())
    }
}

impl From<Vec<(String, Value)>> for Params {
    fn from(values: Vec<(String, Value)>) -> Self {
        Params::Named(values)
    }
}

/// Positional parameters from a list of anything that converts into a [`Value`].
#[macro_export]
macro_rules! params {
    ($($value:expr),* $(,)?) => {
        $crate::statement::Params::Positional(vec![$($crate::value::Value::from($value)),*])
    };
}

/// Named parameters: `named_params! { "id": 1, "name": "ann" }`.
#[macro_export]
macro_rules! named_params {
    ($($name:literal : $value:expr),* $(,)?) => {
        $crate::statement::Params::Named(vec![
            $(($name.to_string(), $crate::value::Value::from($value))),*
        ])
    };
}

/// One SQL statement with its parameters.
#[derive(Debug, Clone, PartialEq)]
pub struct Statement {
    /// Exactly one SQL statement; a trailing semicolon and comments are fine.
    pub sql: String,
    /// Its parameters.
    pub params: Params,
    /// The settings of the session that runs it. Only sessions and scripts set this.
    #[doc(hidden)]
    pub settings: ConnectionSettings,
    /// See [`Statement::for_first_row`].
    #[doc(hidden)]
    pub needs_only_first_row: bool,
}

impl Statement {
    /// A statement with parameters.
    pub fn new(sql: impl Into<String>, params: impl Into<Params>) -> Self {
        Statement {
            sql: sql.into(),
            params: params.into(),
            settings: ConnectionSettings::default(),
            needs_only_first_row: false,
        }
    }

    /// The same query, for a caller that ignores all rows but the first. It may then stop there.
    #[doc(hidden)]
    #[must_use]
    pub fn for_first_row(self) -> Self {
        Statement { needs_only_first_row: true, ..self }
    }

    /// The same statement, which takes its unset settings from `settings`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_settings(self, settings: ConnectionSettings) -> Self {
        Statement { settings: self.settings.or(settings), ..self }
    }

    /// The size in bytes that counts towards limits: an upper bound on the encoded size.
    #[doc(hidden)]
    pub fn size(&self) -> usize {
        self.sql.len() + self.params.size() + 16
    }
}

impl From<&str> for Statement {
    fn from(sql: &str) -> Self {
        Statement::new(sql, ())
    }
}

impl From<String> for Statement {
    fn from(sql: String) -> Self {
        Statement::new(sql, ())
    }
}

impl<S: Into<String>, P: Into<Params>> From<(S, P)> for Statement {
    fn from((sql, params): (S, P)) -> Self {
        Statement::new(sql, params)
    }
}

/// The result of a query or RETURNING clause. Equality compares column names and values.
#[derive(Debug, Clone, Default)]
pub struct Rows {
    /// `None` if there are no columns, which saves an allocation for most writes.
    head: Option<Arc<Head>>,
    rows: Vec<Vec<Value>>,
}

/// What all results of a statement share.
#[derive(Debug, Clone, Default)]
struct Head {
    columns: Arc<[String]>,
    declared_types: DeclaredTypes,
}

impl Rows {
    /// Rows with the given column names.
    pub fn new(columns: impl Into<Arc<[String]>>, rows: Vec<Vec<Value>>) -> Self {
        let head = Head { columns: columns.into(), declared_types: DeclaredTypes::default() };
        Rows { head: Some(Arc::new(head)), rows }
    }

    /// The same rows, whose columns were declared with these types.
    #[doc(hidden)]
    pub fn with_types(mut self, declared_types: DeclaredTypes) -> Self {
        Arc::make_mut(self.head.get_or_insert_default()).declared_types = declared_types;
        self
    }

    /// Other rows with the same columns.
    #[doc(hidden)]
    #[inline]
    pub fn like(&self, rows: Vec<Vec<Value>>) -> Rows {
        Rows { head: self.head.clone(), rows }
    }

    #[inline]
    fn head(&self) -> &Head {
        static NONE: OnceLock<Head> = OnceLock::new();
        self.head.as_deref().unwrap_or_else(|| fork::once(&NONE, Head::default))
    }

    /// Each column's type as declared in CREATE TABLE. `None` for expressions and untyped columns,
    /// and when unknown: for rows not read from a database.
    pub fn declared_types(&self) -> impl Iterator<Item = Option<&str>> {
        let mut types = self.types().0.split_terminator('\0');
        self.columns().iter().map(move |_| types.next().filter(|declared| !declared.is_empty()))
    }

    /// The declared types in their wire format.
    #[doc(hidden)]
    pub fn types(&self) -> &DeclaredTypes {
        &self.head().declared_types
    }

    /// The names of the columns, in order; a name may occur twice.
    #[inline]
    pub fn columns(&self) -> &Arc<[String]> {
        &self.head().columns
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Whether there is no row.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Row `i`, if there is one.
    pub fn get(&self, i: usize) -> Option<Row<'_>> {
        self.rows.get(i).map(|values| Row { columns: self.columns(), values })
    }

    /// All rows in order.
    pub fn iter(&self) -> impl Iterator<Item = Row<'_>> {
        let columns = &self.columns()[..];
        self.rows.iter().map(move |values| Row { columns, values })
    }

    /// Consumes the result, and returns the values of each row in column order.
    pub fn into_values(self) -> Vec<Vec<Value>> {
        self.rows
    }

    /// The values of each row, in column order.
    pub fn values(&self) -> &[Vec<Value>] {
        &self.rows
    }
}

impl PartialEq for Rows {
    fn eq(&self, other: &Rows) -> bool {
        self.columns() == other.columns() && self.rows == other.rows
    }
}

/// The declared types of all columns, packed into one string because every result carries them.
/// Each type is NUL-terminated. The string is empty if no column has a type.
#[derive(Debug, Clone, Default)]
pub struct DeclaredTypes(pub String);

impl DeclaredTypes {
    /// Types can be arbitrary text and do not count towards result limits, so those beyond this
    /// size are omitted.
    const MAX_BYTES: usize = 16 << 10;

    /// Adds the type of `column`. Columns must be added in order.
    pub fn add(&mut self, column: usize, declared: Option<&str>) {
        let all = &mut self.0;
        match declared.filter(|declared| all.len() + declared.len() <= Self::MAX_BYTES) {
            None if all.is_empty() => return,
            None => {}
            Some(declared) => {
                if all.is_empty() {
                    all.reserve(column + 32);
                    all.extend(std::iter::repeat_n('\0', column));
                }
                all.push_str(declared);
            }
        }
        all.push('\0');
    }
}

/// One row: index it by position, or look a column up by name.
#[derive(Debug, Clone, Copy)]
pub struct Row<'a> {
    pub(crate) columns: &'a [String],
    pub(crate) values: &'a [Value],
}

impl<'a> Row<'a> {
    /// The value of the first column called `name`. Falls back to an ASCII case-insensitive match,
    /// as in SQLite.
    pub fn get(&self, name: &str) -> Option<&'a Value> {
        let exact = self.columns.iter().position(|c| c == name);
        let same = || self.columns.iter().position(|c| c.eq_ignore_ascii_case(name));
        self.values.get(exact.or_else(same)?)
    }

    /// The values in the order of the columns.
    pub fn values(&self) -> &'a [Value] {
        self.values
    }
}

impl Index<usize> for Row<'_> {
    type Output = Value;

    /// # Panics
    /// If `i` is out of range.
    fn index(&self, i: usize) -> &Value {
        &self.values[i]
    }
}

/// The result of one write.
#[derive(Debug, Clone, Default)]
pub struct ExecuteResult {
    /// Rows inserted, updated or deleted by the statement itself, as `sqlite3_changes()` counts;
    /// 0 for statements that are none of these.
    pub rows_affected: u64,
    /// The rowid of the last row that this command inserted, or 0 if it inserted none.
    pub last_insert_rowid: i64,
    /// The log index at which the write was applied.
    pub index: u64,
    /// The rows of a RETURNING clause (or of a SELECT sent as a write).
    pub rows: Rows,
    /// Rows changed by triggers, foreign key actions and virtual tables, which only
    /// `sqlite3_total_changes()` counts. Replicas neither compare nor store this number, so it is 0
    /// in the result of a deduplicated write, and `==` ignores it.
    pub indirect_changes: u64,
    /// The ID of the write in the outbox, if the option `offline_writes` has put it there. The write
    /// is then not confirmed: the other fields are those of this device, and the cluster may still
    /// reject it.
    pub outbox_id: Option<u64>,
}

impl ExecuteResult {
    /// Whether the cluster has applied the write. Otherwise it has an [`outbox_id`](Self::outbox_id).
    pub fn is_confirmed(&self) -> bool {
        self.outbox_id.is_none()
    }
}

impl PartialEq for ExecuteResult {
    fn eq(&self, other: &ExecuteResult) -> bool {
        let numbers =
            |r: &ExecuteResult| (r.rows_affected, r.last_insert_rowid, r.index, r.outbox_id);
        numbers(self) == numbers(other) && self.rows == other.rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_column_has_its_type() {
        let rows = |types: &[Option<&str>]| {
            let mut all = DeclaredTypes::default();
            for (i, declared) in types.iter().enumerate() {
                all.add(i, *declared);
            }
            Rows::new(vec!["c".to_string(); types.len()], Vec::new()).with_types(all)
        };
        for types in [
            &[][..],
            &[None, None],
            &[Some("INTEGER")],
            &[None, None, Some("VARCHAR(20)"), None, Some("my own"), None],
        ] {
            assert_eq!(rows(types).declared_types().collect::<Vec<_>>(), types);
        }
        let long = "x".repeat(DeclaredTypes::MAX_BYTES);
        let found = rows(&[Some("TEXT"), Some(&long), Some("BLOB")]);
        assert_eq!(found.declared_types().collect::<Vec<_>>(), [Some("TEXT"), None, Some("BLOB")]);
        let made = Rows::new(vec!["c".to_string()], Vec::new());
        assert_eq!(made.declared_types().collect::<Vec<_>>(), [None]);
        assert_eq!(made, rows(&[Some("TEXT")]), "equality ignores declared types");
    }
}
