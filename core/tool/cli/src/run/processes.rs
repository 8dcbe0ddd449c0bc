//! [`Processes`]: the descendants of `run` at one moment, and what they have open, from `/proc`
//! (<https://man7.org/linux/man-pages/man5/proc.5.html>).
//!
//! A **program** is a process together with the workers that it has forked without `exec`.

use std::collections::BTreeSet;
use std::fs::{self, DirEntry};
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;

use super::command_exit::CommandExit;

/// The kernel's flag `PF_FORKNOEXEC`.
const HAS_NOT_EXECUTED: u64 = 0x40;
/// Where SQLite's locks begin in a database file.
const LOCK_OFFSET: u64 = 1 << 30;
/// The state of a socket in `/proc/net/tcp`.
const LISTENING: &str = "0A";
/// The flags of a listening socket in `/proc/net/unix`.
const ACCEPTING: &str = "00010000";
/// The file of the data directory that a process maps when it first opens a database.
const SHARED_MEMORY: &str = "quorumlite-shm";

pub struct Processes(Vec<Process>);

struct Process {
    id: u32,
    /// The first process of its program.
    program: u32,
    /// The program is the command itself.
    is_command: bool,
    /// It belongs to the command, as opposed to a probe or a hook.
    is_supervised: bool,
    /// The number and the target of each descriptor.
    descriptors: Vec<(String, PathBuf)>,
}

/// Identifies a program until it ends or executes another.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Program {
    id: u32,
    pub name: String,
}

/// What a process of the command does.
pub struct Activity {
    pub name: String,
    /// The processor time of the process and of its children that have ended.
    pub ticks: u64,
    pub waits_for_disk: bool,
    /// It has opened a database, and may have closed it since.
    pub uses_node: bool,
}

/// How a descriptor of a database file is used.
#[derive(PartialEq)]
pub enum Use {
    /// By the VFS or by a node, whose locks belong to the descriptor.
    Quorumlite,
    /// For reading and writing, by a SQLite without the VFS if it `is_locked` as by that.
    Writing {
        is_locked: bool,
    },
    Other,
}

/// A descriptor of a file.
pub struct Descriptor<'a> {
    process: &'a Process,
    number: &'a str,
    pub path: &'a Path,
}

impl Processes {
    pub fn list(exit: &CommandExit) -> Processes {
        let has_command = !exit.has_happened();
        let mut found = Vec::new();
        let mut pending = Vec::new();
        for child in children(Path::new("/proc/self")) {
            // Only the subreaper never executes a program.
            if is_fork(child) {
                let programs = children(&folder(child)).into_iter().enumerate();
                pending
                    .extend(programs.map(|(place, id)| (id, id, has_command && place == 0, true)));
            } else {
                pending.push((child, child, false, false));
            }
        }
        while let Some((id, program, is_command, is_supervised)) = pending.pop() {
            for child in children(&folder(id)) {
                pending.push(if is_fork(child) {
                    (child, program, is_command, is_supervised)
                } else {
                    (child, child, false, is_supervised)
                });
            }
            let target = |entry: DirEntry| {
                Some((entry.file_name().into_string().ok()?, fs::read_link(entry.path()).ok()?))
            };
            let descriptors = list(folder(id).join("fd")).filter_map(target).collect();
            found.push(Process { id, program, is_command, is_supervised, descriptors });
        }
        Processes(found)
    }

    pub fn files(&self) -> impl Iterator<Item = Descriptor<'_>> {
        self.0.iter().flat_map(|process| {
            let files = process.descriptors.iter().filter(|(_, path)| path.is_absolute());
            files.map(move |(number, path)| Descriptor { process, number, path })
        })
    }

    /// Those of the command's processes, whose node has the data directory `dir`.
    pub fn activities(&self, dir: &Path) -> Vec<Activity> {
        let shared_memory = dir.join(SHARED_MEMORY);
        let activity = |process: &Process| {
            let stat = read(folder(process.id).join("stat"));
            // The state is the third field, and the four times begin at the fourteenth.
            let mut fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
            let waits_for_disk = fields.next() == Some("D");
            let ticks = fields.skip(10).take(4).filter_map(|time| time.parse::<u64>().ok()).sum();
            let maps = fs::read(folder(process.id).join("maps")).unwrap_or_default();
            let uses_node =
                String::from_utf8_lossy(&maps).contains(&*shared_memory.to_string_lossy());
            Activity { name: name(process.id), ticks, waits_for_disk, uses_node }
        };
        self.0.iter().filter(|process| process.is_supervised).map(activity).collect()
    }

    /// The program of the process `id`, if that still runs.
    pub fn program_of(&self, id: u32) -> Option<Program> {
        let process = self.0.iter().find(|process| process.id == id)?;
        Some(Program { id: process.program, name: name(process.program) })
    }

    pub fn is_running(&self, program: &Program) -> bool {
        self.0.iter().any(|process| process.id == program.id) && name(program.id) == program.name
    }

    /// Whether `program` is the application, and no helper: the command itself, or behind a start
    /// script the server that has all of the command's listening sockets.
    pub fn is_application(&self, program: &Program) -> bool {
        let supervised = || self.0.iter().filter(|process| process.is_supervised);
        let own = || supervised().filter(|process| process.program == program.id);
        if own().any(|process| process.is_command) {
            return true;
        }
        let listening = listening_sockets(program.id);
        let ports = |process: &Process| -> Vec<_> {
            let targets = process.descriptors.iter().map(|(_, target)| target);
            targets.filter(|target| listening.contains(*target)).cloned().collect()
        };
        let own_ports: BTreeSet<_> = own().flat_map(ports).collect();
        !own_ports.is_empty() && supervised().flat_map(ports).all(|port| own_ports.contains(&port))
    }
}

impl Descriptor<'_> {
    pub fn program(&self) -> Program {
        let Process { id, program, .. } = *self.process;
        // It may have executed another program since it was listed, and opened the file only then.
        let executable = |id| fs::read_link(folder(id).join("exe")).ok();
        let id = if is_fork(id) && executable(id) == executable(program) { program } else { id };
        Program { id, name: name(id) }
    }

    /// See <https://man7.org/linux/man-pages/man5/proc_pid_fdinfo.5.html>.
    pub fn usage(&self) -> Use {
        let info = read(folder(self.process.id).join("fdinfo").join(self.number));
        let flags = info
            .lines()
            .find_map(|line| u32::from_str_radix(line.strip_prefix("flags:")?.trim(), 8).ok());
        let flags = OFlags::from_bits_retain(flags.unwrap_or(0));
        // The proof of a guest does not block.
        if info.contains("OFDLCK") || flags.contains(OFlags::RDWR | OFlags::NONBLOCK) {
            return Use::Quorumlite;
        } else if !flags.contains(OFlags::RDWR) {
            return Use::Other;
        }
        let first_byte = |line: &str| line.split_whitespace().nth_back(1)?.parse::<u64>().ok();
        let mut locks = info.lines().filter(|line| line.contains("POSIX")).filter_map(first_byte);
        Use::Writing { is_locked: locks.any(|byte| byte >= LOCK_OFFSET) }
    }
}

/// The targets of the descriptors that listen on a TCP port or a Unix socket, in the namespace of the
/// process `id`.
fn listening_sockets(id: u32) -> BTreeSet<PathBuf> {
    // Each has the value of its fourth column for such a socket, and the column of the inode.
    let tables =
        [("net/tcp", LISTENING, 9), ("net/tcp6", LISTENING, 9), ("net/unix", ACCEPTING, 6)];
    let mut sockets = BTreeSet::new();
    for (table, listening, column) in tables {
        for line in read(folder(id).join(table)).lines() {
            let fields: Vec<_> = line.split_whitespace().collect();
            if let Some(inode) = fields.get(column).filter(|_| fields[3] == listening) {
                sockets.insert(format!("socket:[{inode}]").into());
            }
        }
    }
    sockets
}

/// Oldest first, for each thread.
fn children(process: &Path) -> Vec<u32> {
    let tasks = list(process.join("task"));
    let lists: String = tasks.map(|task| read(task.path().join("children"))).collect();
    lists.split_whitespace().filter_map(|child| child.parse().ok()).collect()
}

fn is_fork(id: u32) -> bool {
    let stat = read(folder(id).join("stat"));
    // The fields follow the name, which is in parentheses.
    let flags = stat.rsplit(')').next().and_then(|fields| fields.split_whitespace().nth(6));
    flags.and_then(|flags| flags.parse::<u64>().ok()).is_some_and(|it| it & HAS_NOT_EXECUTED != 0)
}

fn name(id: u32) -> String {
    read(folder(id).join("comm")).trim_end().to_owned()
}

fn folder(id: u32) -> PathBuf {
    format!("/proc/{id}").into()
}

fn list(folder: PathBuf) -> impl Iterator<Item = DirEntry> {
    fs::read_dir(folder).into_iter().flatten().flatten()
}

fn read(path: PathBuf) -> String {
    fs::read_to_string(path).unwrap_or_default()
}
