//! Threads on Windows: no signal reaches them, and their time goes on in steps of the system's clock, 16 ms.

use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::time::Duration;

use windows_sys::Win32::Foundation::{FILETIME, HANDLE};
use windows_sys::Win32::System::Threading::{
    GetCurrentThread, GetCurrentThreadId, GetThreadTimes, OpenThread,
    THREAD_QUERY_LIMITED_INFORMATION,
};

/// How much of a processor the calling thread has used.
pub fn processor_time() -> Duration {
    // SAFETY: takes nothing.
    used_by(unsafe { GetCurrentThread() })
}

/// How much of a processor a thread has used, for others to see.
#[derive(Debug)]
pub struct ProcessorTime(Option<OwnedHandle>);

impl ProcessorTime {
    pub fn of_this_thread() -> ProcessorTime {
        // SAFETY: the handle is taken only where there is one, which is ours to close.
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
    // SAFETY: the places are valid for the answers; an error leaves them.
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
