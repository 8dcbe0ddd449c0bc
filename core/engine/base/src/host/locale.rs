//! [`ThreadLocale`]: the C library's locale for one thread.
//!
//! sqlite-vec parses numbers with `strtod`. If the application selects a locale with a decimal
//! comma, `[1,2]` would be read as one number instead of two.

use std::ptr;
use std::sync::OnceLock;

use crate::host::fork;

/// Overrides the current thread's locale until dropped.
pub struct ThreadLocale {
    before: libc::locale_t,
}

impl ThreadLocale {
    /// Selects the "C" locale.
    pub fn standard() -> ThreadLocale {
        static C: OnceLock<usize> = OnceLock::new();
        // SAFETY: the name is terminated, and a null base is allowed.
        let create = || unsafe {
            libc::newlocale(libc::LC_NUMERIC_MASK, c"C".as_ptr(), ptr::null_mut()) as usize
        };
        let locale = *fork::once(&C, create) as libc::locale_t;
        // SAFETY: the locale is never freed.
        ThreadLocale { before: unsafe { libc::uselocale(locale) } }
    }
}

impl Drop for ThreadLocale {
    fn drop(&mut self) {
        // SAFETY: this thread was using that locale, so its owner has not freed it.
        unsafe { libc::uselocale(self.before) };
    }
}
