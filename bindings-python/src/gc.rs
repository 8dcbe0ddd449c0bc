//! Disables Python's garbage collector during conversions. `calls.rs` gives the reason.

use pyo3::ffi;
use pyo3::prelude::*;

/// Makes Python objects, an exception included, with the garbage collector off.
pub(crate) fn converting<T>(py: Python<'_>, work: impl FnOnce() -> PyResult<T>) -> PyResult<T> {
    // An error is otherwise made when the method has returned.
    without_collector(py, || work().inspect_err(|error| drop(error.value(py).clone())))
}

/// Runs `work` with Python's garbage collector off.
pub(crate) fn without_collector<T>(_py: Python<'_>, work: impl FnOnce() -> T) -> T {
    struct On(bool);
    impl Drop for On {
        fn drop(&mut self) {
            if self.0 {
                // SAFETY: as below; the guard does not outlive the function.
                unsafe { ffi::PyGC_Enable() };
            }
        }
    }
    // SAFETY: the caller is attached to the interpreter, as `_py` shows.
    let _on = On(unsafe { ffi::PyGC_Disable() } != 0);
    work()
}
