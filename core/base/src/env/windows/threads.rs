//! Threads on Windows: there are no signals, and CPU time has a resolution of 16 ms.

use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::time::Duration;

use windows_sys::Win32::Foundation::{FILETIME, HANDLE};
use windows_sys::Win32::System::Threading::{
    GetCurrentThread, GetCurrentThreadId, GetThreadTimes, OpenThread,
    THREAD_QUERY_LIMITED_INFORMATION,
};

/// CPU time used by the calling thread.
pub fn processor_time() -> Duration {
    // SAFETY: no preconditions.
    used_by(unsafe { GetCurrentThread() })
}

/// A thread's CPU clock, readable from other threads.
#[derive(Debug)]
pub struct ProcessorTime(Option<OwnedHandle>);

impl ProcessorTime {
    pub fn of_this_thread() -> ProcessorTime {
        // SAFETY: only a non-null handle is wrapped, and we own it.
        ProcessorTime(unsafe {
            let thread = OpenThread(THREAD_QUERY_LIMITED_INFORMATION, 0, GetCurrentThreadId());
            (!thread.is_null()).then(|| OwnedHandle::from_raw_handle(thread))
        })
    }

    pub fn used(&self) -> Duration {
        self.0.as_ref().map_or(Duration::ZERO, |thread| used_by(thread.as_raw_handle()))
    }
}

fn used_by(thread: HANDLE) -> Duration {
    let [mut begun, mut ended, mut kernel, mut user] = [FILETIME::default(); 4];
    // SAFETY: the output pointers are valid for writes; an error leaves the values unchanged.
    unsafe {
        GetThreadTimes(thread, &raw mut begun, &raw mut ended, &raw mut kernel, &raw mut user)
    };
    let of = |time: FILETIME| u64::from(time.dwHighDateTime) << 32 | u64::from(time.dwLowDateTime);
    Duration::from_nanos((of(kernel) + of(user)) * 100)
}

pub(in crate::env) struct SignalsBlocked;

impl SignalsBlocked {
    pub(in crate::env) fn new() -> SignalsBlocked {
        SignalsBlocked
    }
}
