//! Who may send which request. `docs/reference/http.md` describes the rules for operators.

pub mod auth;
pub mod browser;
pub mod guesses;
pub mod password;
pub mod permission;
pub mod reload;
pub mod tls;
pub mod users;
