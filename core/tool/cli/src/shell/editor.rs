//! [`Editor`]: interactive line editing with history and completion.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use quorumlite::host::Runtime;
use quorumlite::{Consistency, Node, ReadOptions};
use rustyline::completion::{Completer, FilenameCompleter, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Helper};

use super::keywords::KEYWORDS;
use crate::failure::Failure;

const PROMPT: &str = "quorumlite> ";
const CONTINUATION_PROMPT: &str = "       ...> ";
/// Overrides the history file. An empty value disables it.
const HISTORY: &str = "QUORUMLITE_HISTORY";
const HISTORY_FILE: &str = ".quorumlite_history";

/// Reads lines from a terminal.
pub struct Editor {
    lines: rustyline::Editor<Completion, FileHistory>,
    history: Option<PathBuf>,
    /// The remaining lines of a multi-line input.
    rest: VecDeque<String>,
}

/// The result of reading a line.
pub enum Next {
    /// A line without its terminator. Invalid UTF-8 is flagged and decoded lossily.
    Line {
        text: String,
        is_text: bool,
    },
    /// The user discarded the pending input.
    Cleared,
    End,
}

impl Editor {
    /// Creates an editor that completes `commands` and names from the schema of `node`.
    ///
    /// # Errors
    /// The terminal cannot be used.
    pub fn new(
        node: Node,
        threads: &'static Runtime,
        commands: Vec<&'static str>,
    ) -> Result<Editor, Failure> {
        let mut lines = rustyline::Editor::with_config(config()).map_err(unusable)?;
        lines.set_helper(Some(Completion {
            node,
            threads,
            commands,
            files: FilenameCompleter::new(),
        }));
        let history = match std::env::var_os(HISTORY) {
            Some(file) => Some(PathBuf::from(file)).filter(|file| !file.as_os_str().is_empty()),
            None => std::env::home_dir().map(|home| home.join(HISTORY_FILE)),
        };
        if let Some(file) = &history {
            // The file does not exist on first use.
            _ = lines.load_history(file);
        }
        Ok(Editor { lines, history, rest: VecDeque::new() })
    }

    /// Reads a line, in which names are completed from the schema of `node`.
    pub fn next(&mut self, is_continuation: bool, node: &Node) -> Result<Next, Failure> {
        if let Some(completion) = self.lines.helper_mut() {
            completion.node = node.clone();
        }
        if let Some(text) = self.rest.pop_front() {
            return Ok(Next::Line { text, is_text: true });
        }
        match self.lines.readline(if is_continuation { CONTINUATION_PROMPT } else { PROMPT }) {
            Ok(text) => {
                // Pasted text and history entries can have several lines.
                let mut lines = text.split('\n').map(String::from);
                let text = lines.next().unwrap_or_default();
                self.rest.extend(lines);
                Ok(Next::Line { text, is_text: true })
            }
            Err(ReadlineError::Io(e)) if e.kind() == io::ErrorKind::InvalidData => {
                // Discard the remaining input, whose meaning could change without this part.
                crate::system::discard_input();
                Failure::usage("this is not UTF-8 text, and was ignored").report(false);
                Ok(Next::Cleared)
            }
            Err(ReadlineError::Interrupted) => Ok(Next::Cleared),
            Err(ReadlineError::Eof) => Ok(Next::End),
            Err(e) => Err(unusable(e)),
        }
    }

    /// Discards pending input.
    pub fn discard_pending(&mut self) {
        self.rest.clear();
        // The only way to drop rustyline's type-ahead buffer is to create a new editor.
        let Ok(mut lines) = rustyline::Editor::with_config(config()) else { return };
        lines.set_helper(self.lines.helper().map(Completion::again));
        std::mem::swap(lines.history_mut(), self.lines.history_mut());
        self.lines = lines;
    }

    /// Saves history immediately, since the process may be killed. Ignores write errors.
    pub fn add_history(&mut self, command: &str) {
        let is_new = self.lines.add_history_entry(command.trim_end()).unwrap_or(false);
        if let (true, Some(file)) = (is_new, &self.history) {
            _ = self.lines.append_history(file);
        }
    }
}

fn config() -> Config {
    Config::builder().completion_type(CompletionType::List).history_ignore_space(true).build()
}

fn unusable(error: ReadlineError) -> Failure {
    Failure::Output(io::Error::other(error))
}

struct Completion {
    node: Node,
    threads: &'static Runtime,
    commands: Vec<&'static str>,
    files: FilenameCompleter,
}

/// Commands whose arguments are files.
const FILE_COMMANDS: [&str; 7] =
    [".backup", ".import", ".once", ".output", ".read", ".restore", ".save"];

impl Completer for Completion {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let before = &line[..position];
        let is_part = |c: char| c.is_alphanumeric() || c == '_';
        let start = before.trim_end_matches(is_part).len();
        let word = &before[start..];
        if before[..start] == *"." {
            let names = self.commands.iter().copied();
            return Ok((start, matching(names, word)));
        }
        if FILE_COMMANDS.iter().any(|command| before.starts_with(command)) {
            return self.files.complete_path(line, position);
        }
        if word.is_empty() {
            return Ok((start, Vec::new()));
        }
        let names = self.names();
        let mut found = matching(names.iter().map(String::as_str), word);
        if !before.starts_with('.') {
            let is_lowercase = word.chars().any(char::is_lowercase);
            let words = if is_lowercase { KEYWORDS.to_lowercase() } else { KEYWORDS.to_string() };
            found.extend(matching(words.split(' '), word));
        }
        Ok((start, found))
    }
}

impl Completion {
    fn again(&self) -> Completion {
        Completion {
            node: self.node.clone(),
            threads: self.threads,
            commands: self.commands.clone(),
            files: FilenameCompleter::new(),
        }
    }

    /// Table, index and column names. They are read outside the session, so that its transaction
    /// takes no snapshot.
    fn names(&self) -> Vec<String> {
        const NAMES: &str = "SELECT name FROM sqlite_schema UNION SELECT c.name FROM \
                             sqlite_schema AS s, pragma_table_info(s.name) AS c WHERE s.type IN \
                             ('table', 'view')";
        let options = ReadOptions {
            // Read locally, so that completion never waits for the cluster.
            consistency: Some(Consistency::None),
            timeout: Some(Duration::from_secs(10)),
            ..ReadOptions::default()
        };
        let rows =
            self.threads.block_on(async { self.node.query_with(NAMES.into(), options).await });
        let rows = rows.unwrap_or_default();
        let names = rows.iter().filter_map(|row| row[0].as_str().map(String::from));
        // The terminal would interpret control characters.
        names.filter(|name| !name.contains(char::is_control)).collect()
    }
}

fn matching<'a>(names: impl Iterator<Item = &'a str>, word: &str) -> Vec<Pair> {
    let begins = |name: &&str| {
        name.get(..word.len()).is_some_and(|beginning| beginning.eq_ignore_ascii_case(word))
    };
    let pair = |name: &str| Pair { display: name.to_string(), replacement: name.to_string() };
    names.filter(begins).map(pair).collect()
}

impl Helper for Completion {}
impl Hinter for Completion {
    type Hint = String;
}
impl Highlighter for Completion {}
impl Validator for Completion {}
