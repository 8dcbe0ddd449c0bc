//! [`WriterRules`]: how `run` treats a program that has an SQLite of its own.

/// What follows if a program writes to a database without the VFS.
#[derive(Clone, Copy)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux can notice that"))]
pub struct WriterRules {
    /// It is locked out once it has been found.
    pub locks: bool,
    /// The new files of programs that were not found count as the command's, and are adopted at its end.
    pub is_brief: bool,
    /// The command fails only if that program is the application itself.
    pub is_service: bool,
}
