//! Signals and process trees on Windows. `process.rs` has the same interface.
//!
//! A job object tracks the descendants, and kills them when `run` ends
//! (<https://learn.microsoft.com/windows/win32/procthread/job-objects>).

use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;
use std::{io, mem, ptr};

use tokio::signal::windows::{CtrlBreak, CtrlC, ctrl_break, ctrl_c};
use windows_sys::Win32::System::JobObjects::{
    AssignProcessToJobObject, CreateJobObjectW, JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE,
    JOBOBJECT_BASIC_ACCOUNTING_INFORMATION, JOBOBJECT_EXTENDED_LIMIT_INFORMATION,
    JobObjectBasicAccountingInformation, JobObjectExtendedLimitInformation,
    QueryInformationJobObject, SetInformationJobObject, TerminateJobObject,
};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Ctrl-C or Ctrl-Break, which the console sends to the command too.
#[derive(Clone, Copy)]
pub struct Signal;

impl Signal {
    pub fn requests_stop(self) -> bool {
        true
    }

    pub fn is_termination(self) -> bool {
        false
    }
}

pub struct Signals(CtrlC, CtrlBreak);

impl Signals {
    pub fn listen() -> io::Result<Signals> {
        Ok(Signals(ctrl_c()?, ctrl_break()?))
    }

    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.0.recv() => Signal,
            _ = self.1.recv() => Signal,
        }
    }

    pub async fn stop_requested(&mut self) {
        self.next().await;
    }
}

pub fn spawn(command: &mut Command) -> io::Result<Child> {
    command.spawn()
}

pub struct ProcessTree {
    /// `None` once its status has been returned.
    command: Option<Child>,
    job: OwnedHandle,
}

impl ProcessTree {
    pub fn spawn(command: &mut Command) -> io::Result<ProcessTree> {
        // SAFETY: null selects the defaults. The handle is checked before it is owned. Zeros are
        // valid limits, and the size is theirs.
        let job = unsafe {
            let job = CreateJobObjectW(ptr::null(), ptr::null());
            if job.is_null() {
                return Err(io::Error::last_os_error());
            }
            let mut limits: JOBOBJECT_EXTENDED_LIMIT_INFORMATION = mem::zeroed();
            limits.BasicLimitInformation.LimitFlags = JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE;
            let class = JobObjectExtendedLimitInformation;
            let size = size_of_val(&limits) as u32;
            SetInformationJobObject(job, class, (&raw const limits).cast(), size);
            OwnedHandle::from_raw_handle(job)
        };
        let command = command.spawn()?;
        // SAFETY: both handles are open. This fails if the command has already ended.
        unsafe { AssignProcessToJobObject(job.as_raw_handle(), command.as_raw_handle()) };
        Ok(ProcessTree { command: Some(command), job })
    }

    pub async fn next(&mut self) -> Option<ExitStatus> {
        while let Some(command) = &mut self.command {
            if let Some(status) = command.try_wait().ok()? {
                self.command = None;
                return Some(status);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        while self.processes() > 0 {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        None
    }

    fn processes(&self) -> u32 {
        // SAFETY: the handle is open, zeros are a valid result, and the size is its own.
        unsafe {
            let mut found: JOBOBJECT_BASIC_ACCOUNTING_INFORMATION = mem::zeroed();
            let class = JobObjectBasicAccountingInformation;
            let size = size_of_val(&found) as u32;
            let job = self.job.as_raw_handle();
            QueryInformationJobObject(job, class, (&raw mut found).cast(), size, ptr::null_mut());
            found.ActiveProcesses
        }
    }

    pub fn forward(&self, _: Signal, has_exited: bool) {
        if has_exited {
            self.kill();
        }
    }

    /// Windows has no signal with which to ask.
    pub fn terminate(&self) {
        self.kill();
    }

    pub fn kill(&self) {
        // SAFETY: the handle is open.
        unsafe { TerminateJobObject(self.job.as_raw_handle(), 1) };
    }

    /// Without a process in between, nothing can end the command of a suspended `run`.
    pub fn keep_alive(&mut self) {}

    pub fn watchdog_has_expired(&self) -> bool {
        false
    }
}

pub fn exit_code(status: ExitStatus) -> i32 {
    status.code().unwrap_or(1)
}
