//! [`Sections`]: the up and down sections of a migration's SQL, which other tools mark with comments.
//!
//! Only comments between statements count. Running a down section loses data, and so does skipping
//! what was none, so a comment that could be either a marker or prose is refused.

use quorumlite_base::error::Result;

use super::definition::invalid_migration;
use super::directives::Directives;

/// The starts of comments, in lower case and without blanks, that are never prose.
const TOOL_UPS: [&str; 3] = ["--+gooseup", "--+migrateup", "--migrate:up"];
/// The last two are those of MyBatis and tern.
const TOOL_DOWNS: [&str; 5] =
    ["--+goosedown", "--+migratedown", "--migrate:down", "--//@undo", "----createabove/dropbelow"];
/// The words that may accompany the direction, as in `-- Down Migration`.
const FILLERS: [&str; 9] =
    ["goose", "migrate", "migration", "migrations", "script", "section", "sql", "begin", "start"];
/// These also head notes, such as a statement that is commented out.
const SYNONYMS_OF_DOWN: [&str; 5] = ["rollback", "undo", "revert", "downgrade", "backward"];

#[derive(Clone, Copy, PartialEq, Default)]
enum Section {
    #[default]
    Up,
    Down,
    /// After a comment that may or may not begin a down section.
    Unclear,
}

/// Follows one text from its start.
#[derive(Default)]
pub(super) struct Sections {
    current: Section,
    /// The line of the comment that began the current section.
    since: usize,
    pub(super) has_up_marker: bool,
    /// The text has a tool's own marker. To that tool, all other comments are prose.
    has_tool_marker: bool,
    directives: Directives,
    has_up_statement: bool,
    has_down_statement: bool,
}

impl Sections {
    /// Reads the blanks and comments before a statement or the end. They begin in `line`.
    ///
    /// # Errors
    /// If a comment hides the rest of the text, or is a directive that cannot be followed.
    pub(super) fn read_gap(&mut self, mut gap: &str, mut line: usize) -> Result<()> {
        // A comment behind a statement is about that statement.
        let mut starts_line = !self.has_up_statement && !self.has_down_statement;
        while let Some(start) = gap.find(['-', '/']) {
            let (blanks, rest) = gap.split_at(start);
            line += blanks.matches('\n').count();
            starts_line |= blanks.contains('\n');
            let is_line_comment = rest.starts_with("--");
            let end = if is_line_comment {
                rest.find('\n')
            } else {
                rest.get(2..).and_then(|inner| inner.find("*/")).map(|end| end + 4)
            };
            let comment;
            (comment, gap) = rest.split_at(end.unwrap_or(rest.len()));
            if is_line_comment && comment.trim_end().contains('\r') {
                return Err(invalid_migration(format!(
                    "line {line}: a carriage return alone does not end a comment in SQLite: save \
                     the file with LF or CRLF line ends"
                )));
            }
            if self.current != Section::Down
                && let Some(directive) = self.directives.unsupported(comment)
            {
                return Err(invalid_migration(format!(
                    "line {line}: {directive} is not supported, and the SQL would run as it is \
                     written: keep only what should run here, and remove the directive"
                )));
            }
            self.has_tool_marker |= self.directives.is_liquibase || tool_marker(comment).is_some();
            if let Some(section) = self.begun_by(comment, starts_line) {
                self.has_up_marker |= section == Section::Up;
                // Nothing in a down section runs, whatever its comments mean.
                if section == Section::Up || self.current != Section::Down {
                    self.current = section;
                    self.since = line;
                }
            }
            line += comment.matches('\n').count();
        }
        Ok(())
    }

    /// Whether the next statement, `sql`, is to run.
    ///
    /// # Errors
    /// If that is unclear.
    pub(super) fn includes(&mut self, sql: &str) -> Result<bool> {
        let since = self.since;
        let is_up_marker = |line: &str| {
            line.trim_start().starts_with("--") && self.begun_by(line, true) == Some(Section::Up)
        };
        match self.current {
            Section::Up => self.has_up_statement = true,
            Section::Down if !self.has_up_marker && sql.lines().any(is_up_marker) => {
                return Err(invalid_migration(format!(
                    "line {since}: the down section runs into the up section: end its last \
                     statement with a semicolon"
                )));
            }
            Section::Down => self.has_down_statement = true,
            Section::Unclear => {
                return Err(invalid_migration(format!(
                    "line {since}: this comment may begin a down section, which must not run. If \
                     it does, write `-- Down`, and otherwise reword it"
                )));
            }
        }
        Ok(self.current == Section::Up)
    }

    /// # Errors
    /// If the whole text was a down section.
    pub(super) fn finish(self) -> Result<()> {
        if self.has_down_statement && !self.has_up_statement && !self.has_up_marker {
            return Err(invalid_migration(format!(
                "line {}: all statements are in a down section, which does not run: put `-- Up` \
                 before those that should",
                self.since
            )));
        }
        Ok(())
    }

    fn begun_by(&self, comment: &str, starts_line: bool) -> Option<Section> {
        tool_marker(comment).or_else(|| match self.plain_marker(comment, starts_line)? {
            section if !self.has_tool_marker => Some(section),
            Section::Down => Some(Section::Unclear),
            _ => None,
        })
    }

    fn plain_marker(&self, comment: &str, starts_line: bool) -> Option<Section> {
        let comment = comment.to_lowercase();
        let words = comment.split(|c: char| !c.is_alphanumeric());
        let words: Vec<_> = words.filter(|w| !w.is_empty() && !FILLERS.contains(w)).collect();
        let is_down = |word: &str| word == "down" || SYNONYMS_OF_DOWN.contains(&word);
        let is_label = |word: &str| {
            let after = comment.split_once(word).map_or("", |(_, after)| after);
            [":", " (", " - ", " migration"].iter().any(|start| after.starts_with(start))
        };
        match words[..] {
            ["down"] if !starts_line && self.has_up_marker => Some(Section::Unclear),
            _ if !starts_line => None,
            ["up" | "ups" | "upgrade" | "forward"] => Some(Section::Up),
            ["down" | "downs"] => Some(Section::Down),
            [word] if is_down(word) && self.has_up_marker => Some(Section::Down),
            [word] if is_down(word) => Some(Section::Unclear),
            ["down", word] | [word, "down"] if is_down(word) => Some(Section::Down),
            [word, ..] if is_down(word) && self.has_up_marker && is_label(word) => {
                Some(Section::Unclear)
            }
            ["down", ..] if self.has_up_marker || is_label("down") => Some(Section::Unclear),
            ["up", ..] if is_label("up") && !self.has_up_marker => Some(Section::Up),
            _ => None,
        }
    }
}

fn tool_marker(comment: &str) -> Option<Section> {
    let comment = comment.to_lowercase();
    let compact: String = comment.split_whitespace().collect();
    // `-- migrate: download the links` only begins like a marker.
    let mut words = comment.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    let direction = words.find(|word| ["up", "down", "undo", "below"].contains(word));
    let begins_with = |mark: &&str| {
        // Any number of dashes may come before a rule such as tern's.
        (compact.starts_with(mark) || mark.starts_with("---") && compact.contains(mark))
            && direction.is_some_and(|word| mark.ends_with(word))
    };
    // Play finds its markers anywhere in a comment.
    let has_play_marker = |mark: &str| {
        comment.starts_with("--") && comment.split([' ', '\t', '\r', '-']).any(|word| word == mark)
    };
    if TOOL_UPS.iter().any(begins_with) || has_play_marker("!ups") {
        Some(Section::Up)
    } else if TOOL_DOWNS.iter().any(begins_with) || has_play_marker("!downs") {
        Some(Section::Down)
    } else {
        None
    }
}
