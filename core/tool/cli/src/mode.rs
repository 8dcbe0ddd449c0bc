//! [`Mode`]: the names of the shell's output formats.

use std::str::FromStr;

/// An output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Box,
    Column,
    Csv,
    Html,
    Insert,
    Json,
    Line,
    List,
    Markdown,
    Quote,
    Table,
    Tabs,
}

const MODES: [(&str, Mode); 12] = [
    ("box", Mode::Box),
    ("column", Mode::Column),
    ("csv", Mode::Csv),
    ("html", Mode::Html),
    ("insert", Mode::Insert),
    ("json", Mode::Json),
    ("line", Mode::Line),
    ("list", Mode::List),
    ("markdown", Mode::Markdown),
    ("quote", Mode::Quote),
    ("table", Mode::Table),
    ("tabs", Mode::Tabs),
];

impl Mode {
    /// The mode's name.
    pub fn as_str(self) -> &'static str {
        MODES.iter().find(|(_, mode)| *mode == self).map_or("", |(name, _)| name)
    }

    /// Whether `name` is the full name of a mode.
    pub fn is_name(name: &str) -> bool {
        MODES.iter().any(|(known, _)| *known == name)
    }
}

impl FromStr for Mode {
    type Err = String;

    fn from_str(name: &str) -> Result<Mode, String> {
        // Accept prefixes and the common spelling `columns`.
        let is_meant =
            |known: &str| known.starts_with(name) || (known, name) == ("column", "columns");
        let found = MODES.iter().find(|(known, _)| !name.is_empty() && is_meant(known));
        let found = found.map(|(_, mode)| *mode);
        found.ok_or_else(|| {
            let names: Vec<&str> = MODES.iter().map(|(name, _)| *name).collect();
            format!("mode should be one of: {}", names.join(" "))
        })
    }
}
