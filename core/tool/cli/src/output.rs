//! [`Output`]: where a command writes. The shell's `.output` and `.once` change it.

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};

/// A buffered output. Each write must consist of complete UTF-8 characters.
pub struct Output {
    to: BufWriter<Box<dyn Write>>,
    /// The name given by the user, or `None` for standard output.
    pub name: Option<String>,
    /// For one command only.
    once: bool,
    /// Escape control characters, which a terminal would interpret.
    escapes_controls: bool,
}

impl Output {
    fn new(to: impl Write + 'static, escapes_controls: bool) -> Output {
        Output { to: BufWriter::new(Box::new(to)), name: None, once: false, escapes_controls }
    }

    /// Standard output.
    pub fn standard() -> Output {
        Output::new(io::stdout(), io::stdout().is_terminal())
    }

    /// Standard error.
    pub fn errors() -> Output {
        Output::new(io::stderr(), io::stderr().is_terminal())
    }

    /// Creates the file `name`, or selects a special output such as `off`.
    ///
    /// # Errors
    /// The file cannot be created, or `sqlite3` would treat `name` as a pipe or option.
    pub fn named(name: &str, once: bool) -> Result<Output, String> {
        let output = match name {
            "stdout" => return Ok(Output::standard()),
            "stderr" => Output::errors(),
            "off" => Output::new(io::sink(), false),
            _ if name.starts_with(['|', '-']) => {
                return Err(format!(
                    "pipes and options are not supported: for a file with this name, write \
                     \"./{name}\""
                ));
            }
            _ => {
                let file = File::create(name)
                    .map_err(|e| format!("cannot open \"{name}\" to write: {e}"))?;
                let is_terminal = file.is_terminal();
                Output::new(file, is_terminal)
            }
        };
        Ok(Output { name: Some(name.to_string()), once, ..output })
    }

    /// Flushes after a command, so that other programs see its output.
    pub fn settle(&mut self) -> io::Result<()> {
        self.flush()?;
        if self.once {
            *self = Output::standard();
        }
        Ok(())
    }

    /// Switches back to standard output and returns the previous output's name, if any.
    pub fn reset(&mut self) -> Option<String> {
        let name = self.name.take()?;
        *self = Output::standard();
        Some(name)
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.escapes_controls {
            return self.to.write(bytes);
        }
        let at = (0..bytes.len()).find(|at| is_control(&bytes[*at..])).unwrap_or(bytes.len());
        match bytes {
            _ if at > 0 => self.to.write_all(&bytes[..at]).map(|()| at),
            // C1 controls (U+0080 to U+009F) are equivalent to ESC and a letter.
            [0xc2, second, ..] => self.to.write_all(&[b'^', b'[', second ^ 0xc0]).map(|()| 2),
            // Caret notation, such as `^[` for ESC.
            [first, ..] => self.to.write_all(&[b'^', first ^ 0x40]).map(|()| 1),
            [] => Ok(0),
        }
    }

    fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        if !self.escapes_controls {
            return self.to.write_all(bytes);
        }
        while !bytes.is_empty() {
            bytes = &bytes[self.write(bytes)?..];
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// Prints the result of a command as one line: `value` with `--json`, and otherwise `text`.
pub fn print_result(json: bool, value: serde_json::Value, text: &str) -> io::Result<()> {
    if json { writeln!(io::stdout(), "{value}") } else { writeln!(io::stdout(), "{text}") }
}

/// Whether `text` starts with a control character other than whitespace.
fn is_control(text: &[u8]) -> bool {
    match text {
        [b'\t' | b'\n' | b'\r', ..] => false,
        [0xc2, 0x80..=0x9f, ..] => true,
        [first, ..] => first.is_ascii_control(),
        [] => false,
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Seek};

    use super::*;

    #[test]
    fn control_characters_are_escaped_for_a_terminal() {
        let mut file = tempfile::tempfile().expect("a file");
        let mut out = Output::new(file.try_clone().expect("a descriptor"), true);
        write!(out, "a\x1b[31mb\u{9b}c\u{e9}\u{7f}\t\n\u{85}").expect("it is written");
        out.flush().expect("it is written");
        let mut text = String::new();
        file.rewind().and_then(|()| file.read_to_string(&mut text)).expect("text");
        assert_eq!(text, "a^[[31mb^[[c\u{e9}^?\t\n^[E");
    }
}
