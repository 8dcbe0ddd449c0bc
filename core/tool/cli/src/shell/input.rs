//! [`Input`]: lines from a terminal, a pipe, a file or an argument.

use std::io::{BufRead, Cursor, Read};

use quorumlite::Node;
use quorumlite::driver::check_not_utf16;

use super::editor::{Editor, Next};
use crate::failure::Failure;

/// The size limit of a line or statement. Use `quorumlite load` or `.import` for more.
pub const MAX_INPUT_BYTES: usize = 64 << 20;

/// A source of input lines.
pub enum Input {
    Terminal(Box<Editor>),
    Text(Box<dyn BufRead>),
    /// A command line argument. Its errors have no line number.
    Argument(Cursor<String>),
}

impl Input {
    /// Waits for the next line. `is_continuation`: a statement has begun and not ended.
    pub fn next(&mut self, is_continuation: bool, node: &Node) -> Result<Next, Failure> {
        let source: &mut dyn BufRead = match self {
            Input::Terminal(editor) => return editor.next(is_continuation, node),
            Input::Text(source) => source,
            Input::Argument(source) => source,
        };
        let mut line = Vec::new();
        let read = source.take(MAX_INPUT_BYTES as u64).read_until(b'\n', &mut line);
        read.map_err(|e| Failure::usage(format!("the input cannot be read: {e}")))?;
        if line.is_empty() {
            return Ok(Next::End);
        }
        check_not_utf16(&line)?;
        line.pop_if(|last| *last == b'\n');
        line.pop_if(|last| *last == b'\r');
        Ok(match String::from_utf8(line) {
            Ok(text) => Next::Line { text, is_text: true },
            Err(e) => {
                let text = String::from_utf8_lossy(e.as_bytes()).into_owned();
                Next::Line { text, is_text: false }
            }
        })
    }

    /// Whether the input is interactive.
    pub fn is_terminal(&self) -> bool {
        matches!(self, Input::Terminal(_))
    }

    /// Discards pending terminal input.
    pub fn discard_pending(&mut self) {
        if let Input::Terminal(editor) = self {
            editor.discard_pending();
        }
    }

    /// Adds a complete command to the history.
    pub fn add_history(&mut self, command: &str) {
        if let Input::Terminal(editor) = self {
            editor.add_history(command);
        }
    }
}
