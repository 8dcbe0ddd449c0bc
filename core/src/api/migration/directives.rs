//! [`Directives`]: comments with which other tools decide whether, or with which values, SQL runs.
//!
//! Ignoring one would run what was meant for tests or another database, so it is refused.

/// With a colon, these follow the ID of a changeset.
const ATTRIBUTES: [&str; 6] = ["context", "contextfilter", "labels", "dbms", "ignore", "runalways"];
/// The values that change nothing here.
const HARMLESS: [&str; 4] = ["dbms:sqlite", "dbms:all", "ignore:false", "runalways:false"];

/// Follows the comments of one text.
#[derive(Default)]
pub(super) struct Directives {
    pub(super) is_liquibase: bool,
}

impl Directives {
    /// The directive in `comment`, if it has one that cannot be followed.
    pub(super) fn unsupported(&mut self, comment: &str) -> Option<String> {
        let text = comment.strip_prefix("--")?.to_lowercase().replace(['"', '\''], "");
        let words: Vec<_> = text.split_whitespace().collect();
        let is_condition = |word: &&&str| {
            word.split_once(':').is_some_and(|(name, _)| ATTRIBUTES.contains(&name))
                && !HARMLESS.contains(*word)
        };
        let found = match &words[..] {
            ["+goose", "envsub", "on"] => return Some("goose's ENVSUB".to_owned()),
            ["liquibase", "formatted", ..] => {
                self.is_liquibase = true;
                return None;
            }
            ["changeset", rest @ ..] => rest.iter().skip(1).find(is_condition)?,
            _ if !self.is_liquibase => return None,
            [first @ ("property" | "include" | "includeall"), next, ..] if next.contains(':') => {
                first
            }
            [first, ..] if first.starts_with("precondition-") => first,
            [first, ..] if first.starts_with("ignorelines:") => first,
            _ => return None,
        };
        Some(format!("Liquibase's {found}"))
    }
}
