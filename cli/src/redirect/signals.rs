//! Forwards signals to a child process, and its exit status to our parent.

use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicI32, Ordering::SeqCst};

use nix::libc;
use nix::sys::signal::Signal::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH};
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, sigaction};

/// The child's process ID, or 0 while there is none.
static CHILD: AtomicI32 = AtomicI32::new(0);
/// A signal that arrived before the child started, or 0.
static PENDING: AtomicI32 = AtomicI32::new(0);

/// Runs `command` and forwards signals to it. On Linux it is also killed if this process is.
pub fn run_to_end(command: &mut Command) -> io::Result<ExitStatus> {
    let action =
        SigAction::new(SigHandler::SigAction(on_signal), SaFlags::SA_RESTART, SigSet::empty());
    for signal in [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH] {
        // SAFETY: the handler only uses atomics and `kill`, which is async-signal-safe.
        let previous = unsafe { sigaction(signal, &action) }?;
        if matches!(previous.handler(), SigHandler::SigIgn) {
            // SAFETY: no function is installed. The child inherits this, as `nohup` expects.
            unsafe { sigaction(signal, &previous) }?;
        }
    }
    // SAFETY: the closure only makes system calls, which take no pointers.
    unsafe {
        command.pre_exec(|| {
            // Node.js marks its standard streams as close-on-exec.
            for descriptor in 0..3 {
                libc::fcntl(descriptor, libc::F_SETFD, 0);
            }
            #[cfg(target_os = "linux")]
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong);
            Ok(())
        })
    };
    let mut child = command.spawn()?;
    CHILD.store(child.id().cast_signed(), SeqCst);
    forward(PENDING.swap(0, SeqCst));
    let status = child.wait();
    CHILD.store(0, SeqCst);
    status
}

extern "C" fn on_signal(signal: i32, info: *mut libc::siginfo_t, _: *mut libc::c_void) {
    // SAFETY: the kernel passes a valid pointer to a handler with `SA_SIGINFO`.
    let (sender, code) = unsafe { ((*info).si_pid(), (*info).si_code) };
    // On Linux, a sender outside the container also has the ID 0, but not a positive code.
    let is_from_kernel = sender == 0 && (code > 0 || !cfg!(target_os = "linux"));
    // The terminal signals the whole process group, except for a hangup.
    if is_from_kernel && signal != libc::SIGHUP {
        return;
    }
    if CHILD.load(SeqCst) != 0 {
        return forward(signal);
    }
    PENDING.store(signal, SeqCst);
    if CHILD.load(SeqCst) != 0 {
        forward(PENDING.swap(0, SeqCst));
    }
}

fn forward(signal: i32) {
    if let child @ 1.. = CHILD.load(SeqCst) {
        // SAFETY: it has no precondition. Signal 0 has no effect.
        unsafe { libc::kill(child, signal) };
    }
}

/// The child's exit code. If a signal ended the child, it also ends this process.
pub fn exit_code(status: ExitStatus) -> i32 {
    let Some(signal) = status.signal() else { return status.code().unwrap_or(1) };
    // A core dump of this process could overwrite the child's.
    if !status.core_dumped() {
        // SAFETY: no function is installed.
        unsafe {
            libc::signal(signal, libc::SIG_DFL);
            libc::raise(signal);
        }
    }
    128 + signal
}
