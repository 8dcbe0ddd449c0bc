//! Keeps the keys that SQLite chooses on a device away from the application.
//!
//! Such a key may belong to somebody else's row on the cluster. So an offline write must not let
//! SQLite choose an INTEGER PRIMARY KEY ([`chosen_keys`]), or name a hidden rowid ([`rules`]). An
//! append-only table is the exception: no offline write may read its keys or change its rows, and
//! its pending rows get [`placeholders`].

mod chosen_keys;
mod placeholders;
mod rules;
