//! [`SignalsBlocked`] for Windows, where it does nothing because threads have no signal mask.

pub(in crate::env) struct SignalsBlocked;

impl SignalsBlocked {
    pub(in crate::env) fn new() -> SignalsBlocked {
        SignalsBlocked
    }
}
