//! [`ConnectionSettings`]: the options of a connection that change what SQL means.

/// A SQLite setting that each session may choose. The discriminants are stored in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConnectionSetting {
    /// <https://www.sqlite.org/pragma.html#pragma_foreign_keys>
    ForeignKeys = 0,
    /// Accepts double-quoted strings in queries and writes
    /// (<https://www.sqlite.org/quirks.html#dblquote>).
    DqsDml = 1,
    /// Accepts double-quoted strings in schema changes.
    DqsDdl = 2,
    /// <https://www.sqlite.org/pragma.html#pragma_recursive_triggers>
    RecursiveTriggers = 3,
    /// <https://www.sqlite.org/pragma.html#pragma_secure_delete>
    SecureDelete = 4,
    /// <https://www.sqlite.org/pragma.html#pragma_legacy_alter_table>
    LegacyAlterTable = 5,
}

const PRAGMAS: [(&str, ConnectionSetting); 6] = [
    ("foreign_keys", ConnectionSetting::ForeignKeys),
    ("dqs_dml", ConnectionSetting::DqsDml),
    ("dqs_ddl", ConnectionSetting::DqsDdl),
    ("recursive_triggers", ConnectionSetting::RecursiveTriggers),
    ("legacy_alter_table", ConnectionSetting::LegacyAlterTable),
    ("secure_delete", ConnectionSetting::SecureDelete),
];

impl ConnectionSetting {
    /// The setting of a session's PRAGMA. `name` is in lower case.
    #[doc(hidden)]
    pub fn named(name: &str) -> Option<Self> {
        PRAGMAS.iter().find(|(known, _)| *known == name).map(|(_, setting)| *setting)
    }
}

/// The lower of each setting's two bits, which says that it is set. The higher one is its value.
const IS_SET: u16 = 0b01_01_01_01_01_01;

/// For each [`ConnectionSetting`]: on, off, or (by default) unset, which means the default of the
/// handle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ConnectionSettings(u16);

impl ConnectionSettings {
    /// The value of `setting`, unless it is unset.
    #[inline]
    pub fn get(self, setting: ConnectionSetting) -> Option<bool> {
        let bits = self.0 >> (2 * setting as u16);
        (bits & 1 != 0).then_some(bits & 2 != 0)
    }

    /// A copy in which `setting` has `value`.
    #[inline]
    #[must_use]
    pub fn with(self, setting: ConnectionSetting, value: impl Into<Option<bool>>) -> Self {
        let bits = value.into().map_or(0, |on| if on { 0b11 } else { 0b01 });
        let shift = 2 * setting as u16;
        Self(self.0 & !(0b11 << shift) | bits << shift)
    }

    /// A copy that takes its unset values from `defaults`.
    #[inline]
    #[must_use]
    pub fn or(self, defaults: Self) -> Self {
        Self(self.0 | defaults.0 & !((self.0 & IS_SET) * 0b11))
    }

    /// The wire format; 0 if nothing is set.
    #[doc(hidden)]
    #[inline]
    pub fn to_bits(self) -> u32 {
        self.0.into()
    }

    /// Ignores unknown settings. A new one reaches the log only under a new feature version.
    #[doc(hidden)]
    #[inline]
    pub fn from_bits(bits: u32) -> Self {
        let bits = bits as u16;
        Self(bits & ((bits & IS_SET) * 0b11))
    }
}
