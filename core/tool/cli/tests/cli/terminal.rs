//! The interactive shell on a pseudo-terminal.
#![cfg(target_os = "linux")]

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use nix::pty::{Winsize, openpty};

use super::quorumlite;

/// How long an answer may take before the test fails.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The editor sends this when it is ready for another line.
const READY: &str = "\x1b[?2004h";

/// A terminal in which the shell runs.
struct Terminal {
    process: Child,
    keyboard: File,
    screen: Receiver<Vec<u8>>,
    /// The output after the last match.
    rest: Vec<u8>,
}

impl Terminal {
    fn start(home: &Path) -> Terminal {
        let size = Winsize { ws_row: 50, ws_col: 100, ws_xpixel: 0, ws_ypixel: 0 };
        let pair = openpty(&size, None).expect("a terminal");
        let end = || Stdio::from(pair.slave.try_clone().expect("a descriptor"));
        // Only a session's controlling terminal sends signals.
        let mut command = Command::new("setsid");
        command.arg("--ctty").arg(quorumlite("").get_program()).arg("shell").arg(home.join("data"));
        command.env("QUORUMLITE_HISTORY", home.join("history")).env("TERM", "xterm");
        let process = command.stdin(end()).stdout(end()).stderr(end()).spawn().expect("it starts");
        let keyboard = File::from(pair.master);
        let mut master = keyboard.try_clone().expect("a descriptor");
        let (sender, screen) = channel();
        std::thread::spawn(move || {
            let mut bytes = [0; 4096];
            // Reading fails once the last process has closed the terminal.
            while let Ok(count) = master.read(&mut bytes) {
                if sender.send(bytes[..count].to_vec()).is_err() {
                    break;
                }
            }
        });
        let mut terminal = Terminal { process, keyboard, screen, rest: Vec::new() };
        terminal.wait_for("Enter \".help\" for usage hints.");
        terminal.wait_for(READY);
        terminal
    }

    fn press(&mut self, keys: &str) {
        self.keyboard.write_all(keys.as_bytes()).expect("it is typed");
    }

    fn wait_for(&mut self, text: &str) {
        let mut searched = 0;
        loop {
            let new = &self.rest[searched..];
            if let Some(at) = new.windows(text.len()).position(|part| part == text.as_bytes()) {
                self.rest.drain(..searched + at + text.len());
                return;
            }
            // The start of the text may have arrived already.
            searched = (self.rest.len() + 1).saturating_sub(text.len()).max(searched);
            match self.screen.recv_timeout(TEST_TIMEOUT) {
                Ok(bytes) => self.rest.extend(bytes),
                Err(_) => panic!("no {text:?} in {:?}", String::from_utf8_lossy(&self.rest)),
            }
        }
    }

    /// Types a line, and waits for its answer and the next prompt.
    fn enter(&mut self, line: &str, answer: &str) {
        self.press(line);
        self.press("\r");
        self.wait_for(answer);
        self.wait_for(READY);
    }

    fn status(mut self) -> Option<i32> {
        self.process.wait().expect("it ends").code()
    }
}

#[test]
fn a_session_at_a_terminal() {
    let home = tempfile::tempdir().expect("a directory");
    let mut shell = Terminal::start(home.path());

    // A statement over several lines, shown as a table.
    shell.enter("CREATE TABLE person(id INTEGER PRIMARY KEY,", "\n");
    shell.wait_for("...> ");
    shell.enter("name TEXT);", "\n");
    shell.enter("INSERT INTO person(name) VALUES ('ann');", "\n");
    shell.enter("SELECT * FROM person;", "│ 1  │ ann  │");

    // Names are completed.
    shell.enter("SELECT count(*) AS found FROM per\t;", "│ found │");

    // Ctrl-C clears the current line and the unfinished statement.
    shell.enter("SELECT 1,", "\n");
    shell.press("2\x03");
    shell.wait_for(READY);
    shell.enter("SELECT 'a' || 'fresh' AS start;", "│ afresh │");

    // Ctrl-C cancels the running statement without exiting.
    shell.enter(".mode list", "\n");
    let endless =
        "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT x FROM c;";
    shell.press(&format!("{endless}\rDROP TABLE person;\r"));
    shell.wait_for("\n5000\r");
    shell.press("\x03");
    shell.wait_for("Error: interrupted");
    shell.wait_for(READY);

    // Ctrl-C discarded the type-ahead. Otherwise each typed-ahead line runs.
    shell.press("SELECT name FROM person;\rSELECT\r'a' || 'head';\r");
    for answer in ["\nann\r", "\nahead\r", READY] {
        shell.wait_for(answer);
    }

    // Ctrl-C also ends the statements of a file that has many.
    let file = home.path().join("many.sql");
    std::fs::write(&file, "SELECT 'short';\n".repeat(100_000)).expect("a file");
    shell.press(&format!(".read {}\r", file.display()));
    shell.wait_for("\nshort\r");
    shell.press("\x03");
    shell.wait_for("Error: interrupted");
    shell.wait_for(READY);

    // Pasted text runs line by line.
    shell.press("\x1b[200~.print one\nSELECT 'two';\nSELECT\n'three';\x1b[201~\r");
    for answer in ["\none\r", "\ntwo\r", "\nthree\r", READY] {
        shell.wait_for(answer);
    }

    // Invalid UTF-8 input is rejected, and the shell continues.
    shell.keyboard.write_all(b"SELECT '\xff").expect("it is typed");
    shell.wait_for("not UTF-8");
    shell.wait_for(READY);

    // Control characters in data are escaped.
    shell.enter("SELECT 'a' || char(27) || '[31mb';", "\na^[[31mb\r");
    shell.enter("SELECT 'c' || char(155) || '31md\u{e9}';", "\nc^[[31md\u{e9}\r");
    std::fs::write(&file, "SELECT [\u{9b}31m];").expect("a file");
    shell.enter(&format!(".read {}", file.display()), "no such column: ^[[31m");
    shell.press(".exit 7\r");
    assert_eq!(shell.status(), Some(7));

    // The history stores whole statements.
    let history = std::fs::read_to_string(home.path().join("history")).expect("a history");
    assert!(history.contains("KEY,\\nname TEXT);"), "{history}");
    let mut shell = Terminal::start(home.path());
    shell.press("\x04");
    assert_eq!(shell.status(), Some(0));
}
