//! `quorumlite shell`: a SQL shell modelled on `sqlite3`.
//!
//! [`Shell`] reads [`input`], separates statements from [`commands`], and prints rows with
//! [`format`]. SQL runs in a library session, which has the same interface for local and attached
//! nodes. The main thread does all terminal I/O and blocks on the node.

mod commands;
mod dumps;
mod editor;
pub mod flags;
mod format;
mod import;
mod input;
mod interrupts;
mod keywords;
mod layout;
mod schema;
mod separated;

use std::io::{self, BufReader, Cursor, IsTerminal, Write};
use std::time::{Duration, Instant};

use quorumlite::driver::MAIN;
use quorumlite::{
    Consistency, Error, ErrorCode, Node, Rows, Session, SessionOptions, complete_statements,
};

use self::dumps::Dumps;
use self::editor::{Editor, Next};
pub use self::format::json_value;
use self::format::{Printer, Style};
use self::input::{Input, MAX_INPUT_BYTES};
use self::interrupts::Interrupts;
use crate::args::ShellArgs;
use crate::connect::NodeConnection;
use crate::database::require_main;
use crate::failure::{DAMAGED, Failure, RETRY_LATER};
use crate::mode::Mode;
use crate::output::Output;
use crate::paths::require_database;

/// Effectively no timeout: a standalone node has no other users, and Ctrl-C cancels a statement.
const STANDALONE_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// Runs `quorumlite shell`.
pub fn start(args: ShellArgs, json: bool) -> Result<(), Failure> {
    let is_interactive = args.commands.is_empty()
        && !args.batch
        && io::stdin().is_terminal()
        && io::stdout().is_terminal();
    let default = match (json, io::stdout().is_terminal()) {
        (true, _) => Mode::Json,
        (false, true) => Mode::Box,
        (false, false) => Mode::List,
    };
    let mut style = Style::new(args.mode.unwrap_or(default));
    style.headers = (args.header || args.noheader).then_some(args.header);
    style.is_separator_chosen = args.separator.is_some();
    style.column_separator = args.separator.unwrap_or(style.column_separator);
    style.row_separator = args.newline.unwrap_or(style.row_separator);
    style.null = args.nullvalue.unwrap_or_default();
    let consistency = args.node.consistency;
    let timeout = args.node.timeout;
    let mut options = SessionOptions { consistency, timeout, ..SessionOptions::default() };
    if args.database.name.is_some() && args.node.flags.join.is_none() {
        require_database(&args.dir)?;
    }
    let connection = NodeConnection::new(&args.dir, &args.node)?;
    if args.node.flags.listen.is_none() && !connection.is_attached() {
        options.timeout.get_or_insert(STANDALONE_TIMEOUT);
        options.idle_timeout = STANDALONE_TIMEOUT;
    }
    let interrupts = connection.threads.block_on(async { Interrupts::new() })?;
    let session = connection.node.session(options.clone())?;
    let mut shell = Shell {
        consistency: consistency.unwrap_or(Consistency::Session),
        node: connection.node.clone(),
        database: None,
        session,
        options,
        interrupts,
        directory: args.dir.display().to_string(),
        json,
        output: Output::standard(),
        style,
        echo: args.echo,
        plans: false,
        bail: args.bail,
        changes: false,
        timer: false,
        errors: 0,
        status: 0,
        depth: 0,
        dumps: Dumps::default(),
        connection,
    };
    let chosen = args.database.name.map_or(Ok(()), |name| shell.use_database(&name));
    let ended = chosen.and_then(|()| shell.run_first(args.init, args.cmd)).and_then(|()| {
        if is_interactive { shell.greet_and_run() } else { shell.run_all(args.commands) }
    });
    let errors = shell.errors;
    let ended = ended.and(shell.output.settle().map_err(Failure::from));
    shell.connection.threads.block_on(shell.session.close());
    let closed = shell.connection.close();
    ended?;
    closed?;
    if errors > 0 { Err(Failure::Ended(1)) } else { Ok(()) }
}

struct Shell {
    connection: NodeConnection,
    /// The handle on the current database.
    node: Node,
    /// Its name; `None` for `main`, until that has been chosen or checked.
    database: Option<String>,
    session: Session,
    options: SessionOptions,
    consistency: Consistency,
    interrupts: Interrupts,
    directory: String,
    /// Errors are printed as JSON.
    json: bool,
    output: Output,
    style: Style,
    echo: bool,
    /// The plan of each statement is shown before it runs.
    plans: bool,
    bail: bool,
    changes: bool,
    timer: bool,
    /// How many commands failed.
    errors: u64,
    /// The exit status for the last failure.
    status: i32,
    /// The nesting depth of `.read`.
    depth: usize,
    dumps: Dumps,
}

impl Shell {
    fn show_version(&mut self) -> io::Result<()> {
        let version = env!("CARGO_PKG_VERSION");
        let sqlite = quorumlite::sqlite_version();
        writeln!(self.output, "Quorumlite {version} (SQLite {sqlite})")
    }

    fn greet_and_run(&mut self) -> Result<(), Failure> {
        self.show_version()?;
        writeln!(self.output, "Enter \".help\" for usage hints.")?;
        if self.directory == ":memory:" {
            writeln!(self.output, "The database is temporary and is lost on exit.")?;
        }
        if self.connection.is_attached() {
            writeln!(self.output, "Attached to the node that runs in {}.", self.directory)?;
        }
        self.output.flush()?;
        let names = commands::COMMANDS.iter().map(|command| command.name).collect();
        let editor = Editor::new(self.node.clone(), self.connection.threads, names)?;
        self.run(Input::Terminal(Box::new(editor)))?;
        // End the prompt's line before exiting.
        Ok(writeln!(self.output)?)
    }

    /// Runs `--init` and `--cmd`. An error ends the shell, since later input may rely on them.
    fn run_first(&mut self, file: Option<String>, commands: Vec<String>) -> Result<(), Failure> {
        if let Some(file) = file {
            self.read(&file)?;
        }
        self.run_arguments(commands)
    }

    /// Runs the arguments up to the first error, or standard input if there are none.
    fn run_all(&mut self, commands: Vec<String>) -> Result<(), Failure> {
        if commands.is_empty() {
            return self.run(Input::Text(Box::new(BufReader::new(io::stdin()))));
        }
        self.run_arguments(commands)
    }

    fn run_arguments(&mut self, commands: Vec<String>) -> Result<(), Failure> {
        for command in commands {
            if self.errors == 0 {
                self.run(Input::Argument(Cursor::new(command)))?;
            }
        }
        if self.errors > 0 { Err(Failure::Ended(self.status)) } else { Ok(()) }
    }

    /// Runs all of `input`, reporting and counting errors. As in `sqlite3`, a command line argument
    /// stops at its first error, since later statements may depend on it.
    fn run(&mut self, mut input: Input) -> Result<(), Failure> {
        let errors = self.errors;
        let is_terminal = input.is_terminal();
        let is_argument = matches!(input, Input::Argument(_));
        let stops =
            |shell: &Shell| (shell.bail || is_argument) && shell.errors > errors && !is_terminal;
        let mut text = String::new();
        let mut is_text = true;
        let mut line_number = 0_u64;
        let mut begin = 0;
        while !stops(self) {
            let line = match input.next(!text.is_empty(), &self.node)? {
                Next::Line { text: line, is_text: whole } => {
                    is_text &= whole;
                    line
                }
                Next::Cleared => {
                    text.clear();
                    continue;
                }
                Next::End => break,
            };
            line_number += 1;
            if text.is_empty() {
                begin = line_number;
                if line.starts_with(['.', '#']) {
                    input.add_history(&line);
                    let checked = check_text(std::mem::replace(&mut is_text, true));
                    self.attempt(&mut input, None, |shell| {
                        checked.and_then(|()| shell.command(&line))
                    })?;
                    continue;
                }
            }
            let is_new = text.is_empty();
            text += &line;
            text.push('\n');
            if text.len() > MAX_INPUT_BYTES {
                let message =
                    "a statement is longer than 64 MB: `quorumlite load` takes large scripts";
                return Err(Error::new(ErrorCode::BusyCommandTooLarge, message).into());
            }
            // Only such lines can complete a statement. This avoids rescanning a long one on every
            // line.
            if !(is_new || line.contains(';') || line.contains("*/")) {
                continue;
            }
            if let Some(statements) = complete_statements(&text) {
                if !statements.is_empty() {
                    input.add_history(&text);
                }
                self.attempt(&mut input, Some(begin), |shell| {
                    shell.statements(&statements, is_text)
                })?;
                text.clear();
                is_text = true;
            }
        }
        // A file's last statement needs no semicolon. Unfinished interactive input is discarded.
        if text.is_empty() || is_terminal || stops(self) {
            return Ok(());
        }
        let closed = format!("{text};");
        let statements = complete_statements(&closed).unwrap_or_else(|| vec![&text]);
        self.attempt(&mut input, Some(begin), |shell| shell.statements(&statements, is_text))
    }

    /// Runs one command and reports its error.
    ///
    /// # Errors
    /// Failures that end the shell.
    fn attempt(
        &mut self,
        input: &mut Input,
        line: Option<u64>,
        command: impl FnOnce(&mut Shell) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.dumps.is_reading = matches!(input, Input::Text(_));
        let done = if self.depth == 0 {
            self.interrupts.begin();
            let done = command(self);
            self.interrupts.end();
            done
        } else {
            // Commands in a file count as part of the `.read` that runs them.
            self.interrupts.check().and_then(|()| command(self))
        };
        let Err(failure) = done else { return Ok(()) };
        // Flush the output first, so that the error appears after it.
        let settled = match failure {
            Failure::Output(_) => Ok(()),
            _ => self.output.settle().map_err(Failure::Output),
        };
        for failure in std::iter::once(failure).chain(settled.err()) {
            let failure = self.recover_from(failure, input)?;
            self.errors += 1;
            self.status = match failure.status() {
                status @ (RETRY_LATER | DAMAGED) => status,
                _ => 1,
            };
            failure.report_at(self.json, line.filter(|_| matches!(input, Input::Text(_))));
        }
        Ok(())
    }

    /// Returns the failure to report if the shell can continue.
    ///
    /// # Errors
    /// Failures that end the shell.
    fn recover_from(&mut self, failure: Failure, input: &mut Input) -> Result<Failure, Failure> {
        match failure {
            Failure::Node(ref error) if error.code() == ErrorCode::AttachFailed => Err(failure),
            Failure::Node(_) => Ok(failure),
            Failure::Interrupted if input.is_terminal() => {
                input.discard_pending();
                Ok(failure)
            }
            Failure::Output(error) => match self.output.reset() {
                Some(name) => Ok(Failure::usage(format!(
                    "\"{name}\" cannot be written, so output returns to stdout: {error}"
                ))),
                None => Err(Failure::Output(error)),
            },
            failure => Err(failure),
        }
    }

    fn wait<T, E: Into<Failure>>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        self.connection.threads.block_on(self.interrupts.unless(work))
    }

    /// Fails if no database was chosen on a node that has only others than `main`.
    fn require_choice(&mut self) -> Result<(), Failure> {
        if self.database.is_none() {
            self.wait(require_main(&self.node))?;
            self.database = Some(MAIN.to_owned());
        }
        Ok(())
    }

    /// Runs statements that came together, up to the first error.
    fn statements(&mut self, statements: &[&str], is_text: bool) -> Result<(), Failure> {
        check_text(is_text)?;
        if !statements.is_empty() {
            self.require_choice()?;
        }
        let began = Instant::now();
        for sql in statements {
            if self.echo {
                writeln!(self.output, "{sql};")?;
            }
            if self.plans {
                match self.statement(&format!("EXPLAIN QUERY PLAN {sql}")) {
                    // Not every statement has a plan, and running it reports any error.
                    Ok(()) | Err(Failure::Node(_)) => {}
                    Err(failure) => return Err(failure),
                }
            }
            self.statement(sql)?;
        }
        if statements.is_empty() {
            return Ok(());
        }
        if self.changes {
            let changes = self.session.changes();
            let total = self.session.total_changes();
            writeln!(self.output, "changes: {changes}   total_changes: {total}")?;
        }
        if self.timer {
            writeln!(self.output, "Run Time: real {:.3}", began.elapsed().as_secs_f64())?;
        }
        Ok(self.output.settle()?)
    }

    /// Runs one statement, and shows its rows as they come.
    fn statement(&mut self, sql: &str) -> Result<(), Failure> {
        let adapted = self.dumps.adapt(sql, self.session.in_transaction());
        let (first, stream) = if let Some(adapted) = adapted {
            let result = self.wait(self.session.execute_batch([adapted]))?.pop();
            (result.map(|mut result| result.take_rows()).unwrap_or_default(), None)
        } else {
            match self.wait(self.session.query_stream(&sql.into()))? {
                None => self
                    .wait(self.session.execute_streaming(sql, ()))
                    .map(|(mut result, stream)| (result.take_rows(), stream))?,
                stream => (Rows::default(), stream),
            }
        };
        let columns = stream.as_ref().map_or(first.columns(), |stream| stream.columns());
        let mut printer = Printer::new(&self.style, sql, columns);
        printer.rows(first.values(), &mut self.output)?;
        while let Some(stream) = &stream
            && let Some(rows) = self.wait(stream.next_batch())?
        {
            printer.rows(rows.values(), &mut self.output)?;
        }
        Ok(printer.end(&mut self.output)?)
    }
}

/// Rejects lossily decoded input, whose meaning may have changed.
fn check_text(is_text: bool) -> Result<(), Failure> {
    if is_text {
        return Ok(());
    }
    Err(Error::new(ErrorCode::SqlInvalid, "this is not UTF-8 text, and was not run").into())
}
