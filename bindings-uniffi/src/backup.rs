//! Backups: what they are, and what they have in them.

use quorumlite::BackupOptions;

/// What a backup is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, uniffi::Enum)]
pub enum BackupFormat {
    /// A database file of SQLite.
    Sqlite,
    /// A text of SQL statements.
    Sql,
}

impl From<BackupFormat> for quorumlite::BackupFormat {
    fn from(format: BackupFormat) -> Self {
        match format {
            BackupFormat::Sqlite => quorumlite::BackupFormat::Sqlite,
            BackupFormat::Sql => quorumlite::BackupFormat::Sql,
        }
    }
}

/// What a file has in it that was written or loaded.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct BackupSummary {
    /// The log index at which that is the content of the database.
    pub index: u64,
    /// Its size.
    pub bytes: u64,
}

impl From<quorumlite::BackupSummary> for BackupSummary {
    fn from(s: quorumlite::BackupSummary) -> Self {
        BackupSummary { index: s.index, bytes: s.bytes }
    }
}

pub(crate) fn options(
    format: BackupFormat,
    overwrite: bool,
    vacuum: bool,
    compress: bool,
) -> BackupOptions {
    BackupOptions { format: format.into(), overwrite, vacuum, compress, ..BackupOptions::default() }
}
