//! [`ThreadLocale`] for the Universal C Runtime. The older msvcrt.dll has no per-thread locales.

use std::ffi::{CStr, CString, c_char, c_int};
use std::marker::PhantomData;
use std::ptr;

const LC_NUMERIC: c_int = 4;
const PER_THREAD: c_int = 1;

unsafe extern "C" {
    fn _configthreadlocale(mode: c_int) -> c_int;
    fn setlocale(category: c_int, name: *const c_char) -> *mut c_char;
}

/// Overrides the current thread's locale until dropped.
pub struct ThreadLocale {
    /// The previous mode; -1 if it cannot be changed.
    mode: c_int,
    /// The previous numeric locale, if the thread had its own.
    numeric: Option<CString>,
    _this_thread: PhantomData<*const ()>,
}

impl ThreadLocale {
    /// Selects the "C" locale for numbers.
    pub fn standard() -> ThreadLocale {
        let guard = Self::select(PER_THREAD);
        if guard.mode != -1 {
            set_numeric(c"C");
        }
        guard
    }

    fn select(mode: c_int) -> ThreadLocale {
        // SAFETY: mode 0 and a null name only query. The thread's own name is copied at once.
        unsafe {
            let numeric = (_configthreadlocale(0) == PER_THREAD)
                .then(|| CStr::from_ptr(setlocale(LC_NUMERIC, ptr::null())).to_owned());
            ThreadLocale { mode: _configthreadlocale(mode), numeric, _this_thread: PhantomData }
        }
    }
}

/// The thread must have its own locale.
fn set_numeric(name: &CStr) {
    // SAFETY: the name is terminated, and a query returns a C string.
    unsafe {
        if CStr::from_ptr(setlocale(LC_NUMERIC, ptr::null())) != name {
            setlocale(LC_NUMERIC, name.as_ptr());
        }
    }
}

impl Drop for ThreadLocale {
    fn drop(&mut self) {
        if self.mode != -1 {
            // SAFETY: the runtime returned this mode.
            unsafe { _configthreadlocale(self.mode) };
        }
        if let Some(name) = &self.numeric {
            set_numeric(name);
        }
    }
}
