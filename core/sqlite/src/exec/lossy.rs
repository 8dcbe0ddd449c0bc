//! [`Lossy`]: reads for which a TEXT that is not UTF-8 is no error.
//!
//! Never on the writer or on trial: what a statement gives there is compared with what other nodes find.

use std::cell::Cell;
use std::marker::PhantomData;

thread_local! {
    static LOSSY: Cell<bool> = const { Cell::new(false) };
}

/// While it lives, what this thread reads has U+FFFD in the place of bytes that are no UTF-8.
pub struct Lossy(PhantomData<*const ()>);

impl Lossy {
    pub fn begin() -> Lossy {
        LOSSY.set(true);
        Lossy(PhantomData)
    }

    pub(crate) fn is_active() -> bool {
        LOSSY.get()
    }
}

impl Drop for Lossy {
    fn drop(&mut self) {
        LOSSY.set(false);
    }
}
