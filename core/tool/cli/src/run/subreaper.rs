//! The process between `run` and its command, which kills the application if `run` dies or hangs.
//!
//! On Linux it adopts every descendant whose parent exits, so it also finds daemons
//! (`PR_SET_CHILD_SUBREAPER` in <https://man7.org/linux/man-pages/man2/prctl.2.html>). On other
//! systems it knows only the command. It exits when it has no children left.
//!
//! It is a fork of `run` without an `exec`, because `run` may be a Python or Node.js process that
//! cannot cheaply start a copy of itself. So it must not allocate memory or take a lock.
//!
//! `run` sends single bytes: a signal to deliver, or [`KEEP_ALIVE`]. It receives the command's wait
//! status.

use std::os::fd::RawFd;
use std::time::{Duration, Instant};
use std::{io, mem, ptr};

use nix::libc::{self, pid_t};
use nix::sys::signal::{SigHandler, SigSet, SigmaskHow, Signal, signal};

/// The request that starts or resets the watchdog.
pub const KEEP_ALIVE: u8 = 0;
/// How long the command outlives a `run` that is suspended, and may have been replaced.
pub const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(14);
/// How often to look for newly adopted processes while killing them all.
const KILL_INTERVAL: Duration = Duration::from_millis(50);
/// The subreaper's only descriptor.
const SOCKET: RawFd = 0;

/// Forks. The child returns, to execute the command, and the parent becomes its subreaper.
///
/// # Safety
/// Call it only between `fork` and `exec`. `socket` must be open.
pub unsafe fn fork(socket: RawFd) -> io::Result<()> {
    let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    // SAFETY: the only pointer is to a C string, and the process has one thread.
    unsafe {
        #[cfg(target_os = "linux")]
        libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1 as libc::c_ulong);
        match libc::fork() {
            -1 => Err(io::Error::last_os_error()),
            0 => {
                #[cfg(target_os = "linux")]
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong);
                Ok(mask.thread_set_mask()?)
            }
            command => {
                // It must survive a signal to the process group or the name of `run`.
                libc::setsid();
                #[cfg(target_os = "linux")]
                libc::prctl(libc::PR_SET_NAME, c"subreaper".as_ptr());
                libc::dup2(socket, SOCKET);
                close_other_descriptors();
                _ = signal(Signal::SIGCHLD, SigHandler::Handler(wake_up));
                serve(command)
            }
        }
    }
}

extern "C" fn wake_up(_: i32) {}

/// Their copies would keep the data directory locked, and the ports bound.
fn close_other_descriptors() {
    // SAFETY: no other code of this process runs again.
    unsafe {
        #[cfg(target_os = "linux")]
        if libc::syscall(libc::SYS_close_range, SOCKET + 1, u32::MAX, 0) == 0 {
            return;
        }
        let limit = libc::sysconf(libc::_SC_OPEN_MAX).clamp(1 << 10, 1 << 16) as RawFd;
        for descriptor in SOCKET + 1..limit {
            libc::close(descriptor);
        }
    }
}

fn serve(command: pid_t) -> ! {
    let mut command = Some(command);
    let mut deadline = None;
    let mut is_killing = false;
    loop {
        reap(&mut command);
        is_killing |= deadline.is_some_and(|deadline| Instant::now() >= deadline);
        if is_killing {
            // Their children are adopted next, so this works its way down the tree.
            if let Some(command) = command {
                send(command, libc::SIGKILL);
            }
            for_each_child(|child| send(child, libc::SIGKILL));
            wait(false, Some(KILL_INTERVAL));
        } else if wait(
            true,
            deadline.map(|at: Instant| at.saturating_duration_since(Instant::now())),
        ) {
            // If `run` has died, nothing is read and this stays.
            let mut request = libc::SIGKILL as u8;
            // SAFETY: the buffer is one valid byte.
            unsafe { libc::read(SOCKET, (&raw mut request).cast(), 1) };
            match (request, command) {
                (KEEP_ALIVE, _) => deadline = Some(Instant::now() + WATCHDOG_TIMEOUT),
                _ if request == libc::SIGKILL as u8 => is_killing = true,
                (_, Some(command)) => send(command, request.into()),
                (_, None) => for_each_child(|child| send(child, request.into())),
            }
        }
    }
}

/// Collects the children that have ended, reports the command's status, and exits after the last.
fn reap(command: &mut Option<pid_t>) {
    loop {
        let mut status = 0;
        // SAFETY: both pointers are to `status`, which is valid.
        unsafe {
            match libc::waitpid(-1, &mut status, libc::WNOHANG) {
                0 => return,
                -1 => libc::_exit(0),
                child if command.take_if(|command| *command == child).is_some() => {
                    libc::write(SOCKET, (&raw const status).cast(), size_of_val(&status));
                }
                _ => {}
            }
        }
    }
}

/// Waits until a child ends, `timeout` passes or, if it `listens`, a request arrives. Returns true
/// in the last case. SIGCHLD is unblocked only here, so none is missed.
fn wait(listens: bool, timeout: Option<Duration>) -> bool {
    let mut mask = SigSet::all();
    mask.remove(Signal::SIGCHLD);
    // SAFETY: zeros are valid for both C structures, and all pointers are valid or null.
    unsafe {
        let (mut readable, mut time): (libc::fd_set, libc::timespec) = mem::zeroed();
        if listens {
            libc::FD_SET(SOCKET, &mut readable);
        }
        let time = timeout.map_or(ptr::null(), |timeout| {
            time.tv_sec = timeout.as_secs() as _;
            time.tv_nsec = timeout.subsec_nanos() as _;
            &raw const time
        });
        let none = ptr::null_mut();
        libc::pselect(SOCKET + 1, &mut readable, none, none, time, mask.as_ref()) > 0
    }
}

/// `child` has not been reaped, so its ID cannot belong to another process.
fn send(child: pid_t, signal: i32) {
    // SAFETY: it has no precondition.
    unsafe { libc::kill(child, signal) };
}

/// Reads the list in <https://man7.org/linux/man-pages/man5/proc_tid_children.5.html>, if it
/// exists.
fn for_each_child(action: impl Fn(pid_t)) {
    let mut buffer = [0u8; 4096];
    let mut child = 0;
    // SAFETY: the path ends with NUL, and the length is that of the buffer.
    unsafe {
        let file = libc::open(c"/proc/thread-self/children".as_ptr(), libc::O_RDONLY);
        while let length @ 1.. = libc::read(file, buffer.as_mut_ptr().cast(), buffer.len()) {
            for byte in &buffer[..length as usize] {
                match byte {
                    b'0'..=b'9' => child = child * 10 + pid_t::from(byte - b'0'),
                    // An ID from the procfs of another PID namespace could be any process's.
                    _ if is_child(child) => action(mem::take(&mut child)),
                    _ => child = 0,
                }
            }
        }
        libc::close(file);
    }
}

fn is_child(pid: pid_t) -> bool {
    let flags = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT;
    // SAFETY: zeros are a valid `siginfo_t`, and `WNOWAIT` leaves the child as it is.
    pid > 0 && unsafe { libc::waitid(libc::P_PID, pid as _, &mut mem::zeroed(), flags) } == 0
}
