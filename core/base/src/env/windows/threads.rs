//! Windows has no signals.

pub(in crate::env) struct SignalsBlocked;

impl SignalsBlocked {
    pub(in crate::env) fn new() -> SignalsBlocked {
        SignalsBlocked
    }
}
