//! Transfers preserve the total balance, at every consistency level: writes are atomic, and a read
//! sees one state (Gray and Reuter, "Transaction Processing", 1993, section 1.2;
//! `docs/concepts/consistency.md`, "Reads").

use crate::identity::current_node;
use crate::trace::require;

pub const ACCOUNTS: usize = 4;
/// The initial balance of each account.
pub const BALANCE: i64 = 100;

pub fn check(balances: &[i64]) {
    require!(
        balances.len() == ACCOUNTS
            && balances.iter().all(|balance| *balance >= 0)
            && balances.iter().sum::<i64>() == BALANCE * ACCOUNTS as i64,
        "{} sees the balances {balances:?}",
        current_node()
    );
}
