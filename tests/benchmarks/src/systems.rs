//! [`System`]: the compared databases and their start commands.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use load::Result;

use crate::machine::sync_delay_us;

/// One database in one configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct System {
    /// Its name in tables and in JSON.
    pub name: &'static str,
    /// The program that it needs.
    pub kind: Kind,
    /// How many nodes there are.
    pub nodes: usize,
    /// Whether each node of Quorumlite has a process of its own.
    pub apart: bool,
    /// How many of the nodes do not vote.
    pub learners: usize,
    /// Whether the nodes are independent.
    standalone: bool,
    /// SQLite's `synchronous`, hiqlite's `wal_sync`, or rqlite's write mode.
    sync: &'static str,
    /// The read consistency levels. Empty if it differs from another system only in single writes.
    pub levels: &'static [&'static str],
    /// Whether an acknowledged write is on disk.
    pub durable: bool,
}

/// The database implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// rusqlite alone.
    Plain,
    /// rusqlite behind a queue.
    Grouped,
    /// Quorumlite.
    Quorumlite,
    /// The program in `tests/benchmarks/hiqlite`.
    Hiqlite,
    /// `rqlited`.
    Rqlite,
    /// `dqlite-demo`.
    Dqlite,
}

/// `weak` is `acknowledged`, under the name by which it is compared with rqlite and dqlite.
const ALL_LEVELS: &[&str] = &["none", "session", "weak", "linearizable"];
const HIQLITE_LEVELS: &[&str] = &["none", "linearizable"];
const RQLITE_LEVELS: &[&str] = &["none", "weak", "linearizable", "strong"];

const fn system(
    name: &'static str,
    kind: Kind,
    nodes: usize,
    sync: &'static str,
    levels: &'static [&'static str],
    durable: bool,
) -> System {
    System {
        name,
        kind,
        nodes,
        apart: false,
        learners: 0,
        standalone: nodes == 1,
        sync,
        levels,
        durable,
    }
}

/// The baseline for all ratios.
pub const BASELINE: System = system("rusqlite-full", Kind::Plain, 1, "full", &["none"], true);

/// The systems compared with the baseline.
pub const SYSTEMS: &[System] = &[
    system("rusqlite-normal", Kind::Plain, 1, "normal", &["none"], false),
    system("rusqlite-grouped", Kind::Grouped, 1, "full", &[], true),
    system("quorumlite-1", Kind::Quorumlite, 1, "", ALL_LEVELS, true),
    system("quorumlite-3", Kind::Quorumlite, 3, "", ALL_LEVELS, true),
    System {
        apart: true,
        ..system("quorumlite-3-apart", Kind::Quorumlite, 3, "", ALL_LEVELS, true)
    },
    system("hiqlite-1-fsync", Kind::Hiqlite, 1, "immediate", HIQLITE_LEVELS, true),
    system("hiqlite-3-fsync", Kind::Hiqlite, 3, "immediate", HIQLITE_LEVELS, true),
    system("hiqlite-1-default", Kind::Hiqlite, 1, "default", HIQLITE_LEVELS, false),
    system("hiqlite-3-default", Kind::Hiqlite, 3, "default", HIQLITE_LEVELS, false),
    system("rqlite-1", Kind::Rqlite, 1, "", RQLITE_LEVELS, true),
    system("rqlite-3", Kind::Rqlite, 3, "", RQLITE_LEVELS, true),
    system("rqlite-1-gathered", Kind::Rqlite, 1, "gathered", &[], true),
    system("rqlite-3-gathered", Kind::Rqlite, 3, "gathered", &[], true),
    system("rqlite-1-queued", Kind::Rqlite, 1, "queued", &[], false),
    system("rqlite-3-queued", Kind::Rqlite, 3, "queued", &[], false),
    // Its leader answers all reads from its own copy.
    system("dqlite-1", Kind::Dqlite, 1, "", &["weak"], true),
    system("dqlite-3", Kind::Dqlite, 3, "", &["weak"], true),
];

/// The executables of the other databases.
#[derive(Debug, Default)]
pub struct Programs {
    /// That of `tests/benchmarks/hiqlite`.
    hiqlite: Option<PathBuf>,
    rqlite: Option<PathBuf>,
    dqlite: Option<PathBuf>,
    /// Another build of this program, which hosts the databases instead.
    subject: Option<PathBuf>,
}

impl Programs {
    /// Those that the environment names, and hiqlite's.
    pub fn named(hiqlite: Option<&str>) -> Programs {
        let named = |variable| std::env::var_os(variable).filter(|v| !v.is_empty()).map(Into::into);
        let hiqlite = hiqlite.map(Into::into);
        Programs { hiqlite, rqlite: named("RQLITED"), dqlite: named("DQLITE_DEMO"), subject: None }
    }

    /// Runs Quorumlite in `program`, another build of these benchmarks.
    pub fn with_subject(program: &str) -> Programs {
        Programs { subject: Some(program.into()), ..Programs::default() }
    }

    /// The one that a kind of system needs, if it needs one.
    ///
    /// # Errors
    /// Why it cannot be measured.
    pub fn of(&self, kind: Kind) -> Result<Option<&Path>> {
        let (program, missing) = match kind {
            Kind::Plain | Kind::Grouped | Kind::Quorumlite => return Ok(None),
            Kind::Hiqlite => (&self.hiqlite, "--hiqlite is not given"),
            // Go makes its system calls itself, and dqlite writes with O_DSYNC.
            _ if sync_delay_us() > 0 => return Err("its syncs cannot be slowed".into()),
            Kind::Rqlite => (&self.rqlite, "RQLITED is not set"),
            Kind::Dqlite => (&self.dqlite, "DQLITE_DEMO is not set"),
        };
        Ok(Some(program.as_deref().ok_or(missing)?))
    }
}

/// The directory and ports of an instance.
#[derive(Debug, Clone)]
pub struct Location {
    /// Its data.
    pub dir: PathBuf,
    /// The URL that receives its changes.
    pub webhook: Option<String>,
    ports: Vec<u16>,
}

impl Location {
    /// A directory below `root` and ports that are free now.
    pub fn new(system: &System, root: &Path, name: &str) -> Result<Location> {
        let count = match system.kind {
            Kind::Plain | Kind::Grouped => 0,
            Kind::Quorumlite if system.standalone => 0,
            Kind::Quorumlite => system.nodes,
            Kind::Hiqlite | Kind::Rqlite | Kind::Dqlite => 2 * system.nodes,
        };
        let listeners: std::io::Result<Vec<_>> =
            (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
        let ports: std::io::Result<Vec<_>> =
            listeners?.iter().map(|l| l.local_addr().map(|a| a.port())).collect();
        let dir = root.join(format!("{}-{name}", system.name));
        std::fs::create_dir_all(&dir)?;
        Ok(Location { dir, webhook: None, ports: ports? })
    }
}

impl System {
    /// Standalone Quorumlite nodes in one process.
    pub fn standalone(nodes: usize) -> System {
        System { standalone: true, ..system("standalone", Kind::Quorumlite, nodes, "", &[], true) }
    }

    /// A cluster of Quorumlite with a process for each member.
    pub fn cluster(voters: usize, learners: usize) -> System {
        let all = system("cluster", Kind::Quorumlite, voters + learners, "", &[], true);
        System { apart: true, learners, standalone: false, ..all }
    }

    /// The command that starts it; `expect` is the number of rows that were acknowledged, none for a
    /// new database.
    pub fn command(
        &self,
        location: &Location,
        programs: &Programs,
        expect: Option<i64>,
    ) -> Result<Command> {
        let mut command = match (self.kind, programs.of(self.kind)?) {
            (Kind::Hiqlite, Some(program)) => Command::new(program),
            (kind, program) => {
                let subject = programs.subject.clone().map_or_else(std::env::current_exe, Ok)?;
                let mut command = Command::new(subject);
                command.args(["subject", "--kind", &format!("{kind:?}").to_lowercase()]);
                if let Some(program) = program {
                    command.arg("--program").arg(program);
                }
                command
            }
        };
        command.arg("--dir").arg(&location.dir);
        command.args(["--nodes", &self.nodes.to_string(), "--sync", self.sync]);
        if self.learners > 0 {
            command.args(["--learners", &self.learners.to_string()]);
        }
        if !location.ports.is_empty() {
            let ports: Vec<_> = location.ports.iter().map(u16::to_string).collect();
            command.args(["--ports", &ports.join(",")]);
        }
        if let Some(url) = &location.webhook {
            command.args(["--webhook", url]);
        }
        match expect {
            Some(rows) => command.args(["--expect", &rows.to_string()]),
            None => command.arg("--fresh"),
        };
        Ok(command)
    }
}
