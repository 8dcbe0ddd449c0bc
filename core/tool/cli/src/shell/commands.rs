//! The shell's dot-commands.

use std::fs::File;
use std::io::{BufReader, Write};

use quorumlite::driver::MAIN;
use quorumlite::{BackupOptions, LoadOptions, Node, SessionOptions};

use super::input::Input;
use super::{Shell, schema};
use crate::data::{backup_options, print_load_warnings, write_dump};
use crate::failure::Failure;
use crate::output::Output;
use crate::overview::{write_members, write_status};

/// A dot-command, as `.help` shows it.
pub struct Command {
    pub name: &'static str,
    arguments: &'static str,
    help: &'static str,
}

const fn command(name: &'static str, arguments: &'static str, help: &'static str) -> Command {
    Command { name, arguments, help }
}

/// In alphabetical order. Any unambiguous prefix is accepted.
pub const COMMANDS: [Command; 34] = [
    command("backup", "[--overwrite] FILE", "Write the database into a plain SQLite file"),
    command("bail", "on|off", "Stop at the first error in non-interactive input"),
    command("changes", "on|off", "Show how many rows statements have changed"),
    command("consistency", "[LEVEL]", "Read level: none session acknowledged linearizable"),
    command("databases", "", "List the node's databases"),
    command("dump", "[TABLE...]", "Show the database as SQL; TABLE may be a LIKE pattern"),
    command("echo", "on|off", "Show each command before it runs"),
    command("eqp", "on|off", "Show the plan of each statement before it runs"),
    command("exit", "[STATUS]", "Exit the shell"),
    command("explain", "[on|off|auto]", "Use a special format for EXPLAIN output"),
    command("headers", "on|off", "Show column names"),
    command("help", "[COMMAND]", "Show this"),
    command(
        "import",
        "[--csv] [--skip N] FILE TABLE",
        "Insert the rows of a file, creating the table if needed",
    ),
    command("indexes", "[TABLE]", "List indexes; TABLE may be a LIKE pattern"),
    command("members", "", "List the members of the cluster and their reachability"),
    command(
        "mode",
        "[MODE [TABLE]]",
        "box column csv html insert json line list markdown quote table tabs",
    ),
    command("nullvalue", "TEXT", "Show TEXT in place of NULL"),
    command("once", "FILE", "Write the next command's output to FILE"),
    command("output", "[FILE]", "Send output to FILE, standard output, or nowhere (off)"),
    command("print", "TEXT...", "Show TEXT"),
    command("quit", "", "Exit the shell"),
    command("read", "FILE", "Run the commands in FILE"),
    command("restore", "[--replace] FILE", "Replace the database on all nodes with an SQLite file"),
    command("schema", "[TABLE]", "Show the CREATE statements; TABLE may be a LIKE pattern"),
    command("separator", "COLUMN [ROW]", "Set the column and row separators"),
    command("shell", "COMMAND...", "Run a command in the system shell"),
    command("show", "", "Show the settings"),
    command("status", "", "Show the node's status"),
    command("tables", "[TABLE]", "List tables and views; TABLE may be a LIKE pattern"),
    command("timeout", "MILLISECONDS", "How long a write waits for the write lock"),
    command("timer", "on|off", "Show how long statements take"),
    command("use", "NAME", "Continue in another of the node's databases"),
    command("version", "", "Show the versions of Quorumlite and SQLite"),
    command("width", "[NUMBER...]", "Set column widths; a negative width aligns right"),
];

/// Alternative names that `sqlite3` accepts.
const ALIASES: [(&str, &str); 5] = [
    ("fullschema", "schema"),
    ("indices", "indexes"),
    ("m", "mode"),
    ("save", "backup"),
    ("system", "shell"),
];

/// The commands that read or change the current database.
const WITH_DATA: [&str; 7] = ["backup", "dump", "import", "indexes", "restore", "schema", "tables"];

/// The nesting limit for `.read`.
const MAX_READ_DEPTH: usize = 25;

impl Shell {
    /// Runs a line that begins with a dot. One that begins with `#` is a comment.
    pub fn command(&mut self, line: &str) -> Result<(), Failure> {
        let Some(line) = line.strip_prefix('.') else { return Ok(()) };
        if self.echo {
            writeln!(self.output, ".{line}")?;
        }
        let words = split(line);
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let Some((name, arguments)) = words.split_first() else { return Err(unknown("")) };
        let command = find(name)?;
        if WITH_DATA.contains(&command.name) {
            self.require_choice()?;
        }
        let is_option = |word: &&str| word.starts_with('-');
        match (command.name, arguments) {
            ("backup", [.., file]) if arguments.len() <= 2 => self.backup(arguments, file)?,
            ("bail", [on]) => self.bail = switch(on)?,
            ("changes", [on]) => self.changes = switch(on)?,
            ("consistency", []) => writeln!(self.output, "{}", self.consistency.as_str())?,
            ("consistency", [level]) => self.set_consistency(level)?,
            ("databases", []) => self.list_databases()?,
            ("dump", tables) if !tables.iter().any(is_option) => {
                let tables = tables.iter().map(|table| table.to_string()).collect();
                let Shell { connection, node, interrupts, output, options, .. } = self;
                let dump = write_dump(node, tables, options.consistency, output);
                connection.threads.block_on(interrupts.unless(dump))?;
            }
            ("echo", [on]) => self.echo = switch(on)?,
            ("eqp", [on]) => self.plans = switch(on)?,
            ("exit", [status]) => {
                let status = status.parse().map_err(|_| usage(command))?;
                return Err(Failure::Ended(status));
            }
            ("exit" | "quit", []) => {
                return Err(Failure::Ended(i32::from(self.errors > 0)));
            }
            ("explain", [] | ["auto"]) => self.style.explains = true,
            ("explain", [on]) => self.style.explains = switch(on)?,
            ("headers", [on]) => self.style.headers = Some(switch(on)?),
            ("help", []) => {
                for command in &COMMANDS {
                    self.help(command)?;
                }
            }
            ("help", [name]) => self.help(find(name.trim_start_matches('.'))?)?,
            ("import", [_, _, ..]) => self.import(arguments)?,
            ("indexes", []) => self.list(schema::INDEXES, "%")?,
            ("indexes", [table]) => self.list(schema::INDEXES, table)?,
            ("members", []) => {
                let members = self.wait(self.connection.node.members())?;
                write_members(&members, self.json, &mut self.output)?;
            }
            ("mode", []) => {
                writeln!(self.output, "current output mode: {}", self.style.mode.as_str())?;
            }
            ("mode", [mode, table @ ..]) if table.len() <= 1 => {
                self.style.change(mode.parse().map_err(Failure::usage)?);
                self.style.table = table.first().unwrap_or(&"table").to_string();
            }
            ("nullvalue", [text]) => self.style.null = text.to_string(),
            ("once" | "output", [file]) => {
                // Close the current file even if the new one cannot be opened.
                self.output = Output::standard();
                self.output =
                    Output::named(file, command.name == "once").map_err(Failure::usage)?;
                // Skip the cleanup below, which would end `.once` immediately.
                return Ok(());
            }
            ("output", []) => self.output = Output::standard(),
            ("print", words) => writeln!(self.output, "{}", words.join(" "))?,
            ("read", [file]) => self.read(file)?,
            ("restore", [file] | ["main", file]) => self.restore(file, false)?,
            ("restore", ["--replace", file]) => self.restore(file, true)?,
            // Statements are shown as they were written.
            ("schema", [] | ["--indent"]) => self.show_schema("%")?,
            ("schema", [table] | ["--indent", table]) if !is_option(table) => {
                self.show_schema(table)?
            }
            ("separator", [column, row @ ..]) if row.len() <= 1 => {
                self.style.column_separator = column.to_string();
                self.style.is_separator_chosen = true;
                if let [row] = row {
                    self.style.row_separator = row.to_string();
                }
            }
            ("shell", [_, ..]) => {
                let (_, rest) = line.trim().split_once(char::is_whitespace).unwrap_or_default();
                self.system(rest)?;
            }
            ("show", []) => self.show()?,
            ("status", []) => {
                write_status(&self.connection.node.status()?, self.json, &mut self.output)?;
            }
            ("tables", []) => self.list(schema::TABLES, "%")?,
            ("tables", [table]) => self.list(schema::TABLES, table)?,
            ("timeout", [time]) => {
                let time: u32 = time.parse().map_err(|_| usage(command))?;
                self.wait(self.session.execute(format!("PRAGMA busy_timeout = {time}"), ()))?;
            }
            ("timer", [on]) => self.timer = switch(on)?,
            ("use", [name]) => self.use_database(name)?,
            ("version", []) => self.show_version()?,
            ("width", widths) => {
                let widths: Result<_, _> = widths.iter().map(|width| width.parse()).collect();
                self.style.widths = widths.map_err(|_| usage(command))?;
            }
            _ => return Err(usage(command)),
        }
        Ok(self.output.settle()?)
    }

    fn help(&mut self, command: &Command) -> Result<(), Failure> {
        let call = format!(".{} {}", command.name, command.arguments);
        Ok(writeln!(self.output, "{call:<38} {}", command.help)?)
    }

    fn backup(&mut self, arguments: &[&str], file: &str) -> Result<(), Failure> {
        let overwrite = match arguments {
            ["--overwrite", _] => true,
            // The `sqlite3` shell takes the name of a database here.
            [_] | ["main", _] => false,
            _ => {
                return Err(Failure::usage(
                    ".backup writes the current database: choose it with .use",
                ));
            }
        };
        let options = BackupOptions { overwrite, ..backup_options(self.options.consistency) };
        self.wait(self.node.backup(file, options)).map(|_| ())
    }

    fn restore(&mut self, file: &str, replace: bool) -> Result<(), Failure> {
        if self.session.in_transaction() {
            return Err(Failure::usage("cannot restore within a transaction: end it first"));
        }
        if !replace && !self.texts(schema::TABLES, "%")?.is_empty() {
            return Err(Failure::usage(
                "this replaces the database in the whole cluster: use .restore --replace FILE to \
                 confirm",
            ));
        }
        let loaded = self.wait(self.node.load(file, LoadOptions::default()))?;
        print_load_warnings(Ok(loaded.warnings), self.json);
        Ok(())
    }

    fn system(&mut self, command: &str) -> Result<(), Failure> {
        self.output.flush()?;
        match crate::system::shell(command).status() {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(Failure::usage(format!("the command failed with {status}"))),
            Err(e) => Err(Failure::usage(format!("cannot run the command: {e}"))),
        }
    }

    fn list_databases(&mut self) -> Result<(), Failure> {
        let mut names = self.wait(self.node.stored_databases())?;
        let current = self.database.as_deref();
        // It exists only after its first commit.
        if names.is_empty() {
            names.push(MAIN.to_owned());
        }
        for name in names {
            let mark = if name == current.unwrap_or(MAIN) { " (current)" } else { "" };
            writeln!(self.output, "{name}{mark}")?;
        }
        Ok(())
    }

    pub fn use_database(&mut self, name: &str) -> Result<(), Failure> {
        let node = self.wait(self.connection.node.database(name))?;
        self.replace_session(node.node(), self.options.clone())?;
        self.database = Some(name.to_owned());
        Ok(())
    }

    fn set_consistency(&mut self, level: &str) -> Result<(), Failure> {
        let level = level.parse()?;
        let options = SessionOptions { consistency: Some(level), ..self.options.clone() };
        self.replace_session(self.node.clone(), options)?;
        self.consistency = level;
        Ok(())
    }

    /// A session's database and consistency are fixed.
    fn replace_session(&mut self, node: Node, options: SessionOptions) -> Result<(), Failure> {
        if self.session.in_transaction() {
            return Err(Failure::usage("this cannot change within a transaction: end it first"));
        }
        self.session = node.session(options.clone())?;
        self.node = node;
        self.options = options;
        Ok(())
    }

    pub fn read(&mut self, file: &str) -> Result<(), Failure> {
        if self.depth >= MAX_READ_DEPTH {
            return Err(Failure::usage(format!(
                ".read is nested more than {MAX_READ_DEPTH} levels deep: \"{file}\""
            )));
        }
        let opened =
            File::open(file).map_err(|e| Failure::usage(format!("cannot open \"{file}\": {e}")))?;
        self.depth += 1;
        let done = self.run(Input::Text(Box::new(BufReader::new(opened))));
        self.depth -= 1;
        done
    }

    fn show(&mut self) -> Result<(), Failure> {
        let on = |on: bool| if on { "on" } else { "off" }.to_string();
        let style = &self.style;
        let settings = [
            ("bail", on(self.bail)),
            ("changes", on(self.changes)),
            ("consistency", self.consistency.as_str().to_string()),
            ("echo", on(self.echo)),
            ("headers", on(style.shows_headers())),
            ("mode", style.mode.as_str().to_string()),
            ("nullvalue", format!("{:?}", style.null)),
            ("output", self.output.name.clone().unwrap_or_else(|| "stdout".to_string())),
            ("colseparator", format!("{:?}", style.column_separator)),
            ("rowseparator", format!("{:?}", style.row_separator)),
            ("timer", on(self.timer)),
            ("directory", self.directory.clone()),
        ];
        for (name, value) in settings {
            writeln!(self.output, "{name:>12}: {value}")?;
        }
        Ok(())
    }
}

fn find(name: &str) -> Result<&'static Command, Failure> {
    let name = ALIASES.iter().find(|(other, _)| *other == name).map_or(name, |(_, ours)| ours);
    if let Some(command) = COMMANDS.iter().find(|command| command.name == name) {
        return Ok(command);
    }
    let mut begin = COMMANDS.iter().filter(|command| command.name.starts_with(name));
    match (begin.next(), begin.next()) {
        (Some(command), None) if !name.is_empty() => Ok(command),
        _ => Err(unknown(name)),
    }
}

/// Splits a command into words. C escapes such as `\n` apply, except in single quotes.
fn split(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = line.trim();
    while let Some(first) = rest.chars().next() {
        let is_quoted = matches!(first, '"' | '\'');
        let ends = |c: char| if is_quoted { c == first } else { c.is_whitespace() };
        let mut word = String::new();
        let mut chars = rest.char_indices().skip(usize::from(is_quoted));
        let mut end = rest.len();
        while let Some((at, c)) = chars.next() {
            if ends(c) {
                end = at + usize::from(is_quoted);
                break;
            }
            word.push(match c {
                '\\' if first != '\'' => match chars.next() {
                    Some((_, 'n')) => '\n',
                    Some((_, 'r')) => '\r',
                    Some((_, 't')) => '\t',
                    Some((_, c)) => c,
                    None => '\\',
                },
                c => c,
            });
        }
        words.push(word);
        rest = rest[end..].trim_start();
    }
    words
}

fn switch(word: &str) -> Result<bool, Failure> {
    match word.to_ascii_lowercase().as_str() {
        "on" | "yes" | "true" | "1" => Ok(true),
        "off" | "no" | "false" | "0" => Ok(false),
        _ => Err(Failure::usage(format!("\"{word}\" is not a valid value: use on or off"))),
    }
}

fn unknown(name: &str) -> Failure {
    if name == "open" {
        return Failure::usage(
            "there is no .open: .use NAME chooses another of the node's databases, and .restore \
             FILE fills one from an SQLite file",
        );
    }
    Failure::usage(format!("unknown command: \".{name}\". Enter \".help\" for help"))
}

fn usage(command: &Command) -> Failure {
    Failure::usage(format!("usage: .{} {}", command.name, command.arguments))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_split_as_sqlite3_splits_them() {
        for (line, words) in [
            ("tables", vec!["tables"]),
            ("  read  a.sql ", vec!["read", "a.sql"]),
            (r#"separator "\t" 'a\t b'"#, vec!["separator", "\t", r"a\t b"]),
            (r#"print "a \"b\"" ''"#, vec!["print", "a \"b\"", ""]),
            ("print 'open", vec!["print", "open"]),
            ("print \u{e4}\u{2003}b", vec!["print", "\u{e4}", "b"]),
        ] {
            assert_eq!(split(line), words, "{line}");
        }
    }

    #[test]
    fn a_command_may_be_abbreviated() {
        assert!(find("sch").is_ok_and(|command| command.name == "schema"));
        assert!(find("s").is_err() && find("").is_err() && find("tablesx").is_err());
    }
}
