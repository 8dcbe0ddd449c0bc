//! rqlite's HTTP API and a web console, served by a Quorumlite node inside the application.
//!
//! ```no_run
//! # use quorumlite::{Config, Node};
//! # async fn example() -> quorumlite::Result<()> {
//! quorumlite_http::install();
//! let config = Config::new("data/n1").http("127.0.0.1:4001").http_users("users.json");
//! let node = Node::open(config).await?;
//! # node.close().await }
//! ```
//!
//! See `docs/reference/http.md`.

#![forbid(unsafe_code)]

mod backup;
mod cluster;
mod console;
mod databases;
mod error;
mod events;
mod flags;
mod json;
mod redirect;
mod routes;
mod security;
mod server;
mod sql;
mod state;
mod streams;

pub use security::password::hash_password;

/// Enables [`Config::http`](quorumlite::Config::http) for the nodes that this process opens from
/// now on. It starts nothing by itself, and later calls have no effect.
pub fn install() {
    quorumlite::http::install(|options, bound| server::prepare(options, bound, routes::table()));
}

/// The method and path of every route, for tests.
#[doc(hidden)]
pub fn route_list() -> Vec<(String, &'static str)> {
    let endpoints = routes::table().into_iter().map(|route| route.endpoint);
    endpoints.map(|endpoint| (endpoint.method.to_string(), endpoint.path)).collect()
}
