//! The route table. A new route also needs an entry in `openapi.json` and in
//! `tests/http/permissions.rs`.
//!
//! Handlers share a thread with other requests, so they must yield in long loops.

use axum::http::Method;

use crate::security::permission::{
    ALL, BACKUP, DEMOTE, EXECUTE, LEADER_OPS, LOAD, NONE, OPTIMIZE, PROMOTE, QUERY, READY, REMOVE,
    SNAPSHOT, STATUS, UI,
};
use crate::server::Route;
use crate::{backup, cluster, console, databases, sql, streams};

const GET: Method = Method::GET;
const POST: Method = Method::POST;
const PUT: Method = Method::PUT;
const PATCH: Method = Method::PATCH;
const DELETE: Method = Method::DELETE;

pub fn table() -> Vec<Route> {
    vec![
        Route::new(POST, "/db/execute", EXECUTE, sql::execute),
        Route::new(GET, "/db/query", QUERY, sql::query),
        Route::new(POST, "/db/query", QUERY, sql::query),
        Route::new(POST, "/db/request", QUERY.and(EXECUTE), sql::request),
        Route::new(GET, "/db/sql", QUERY, sql::rewrite),
        Route::new(POST, "/db/sql", QUERY, sql::rewrite),
        Route::new(GET, "/db/backup", BACKUP, backup::download),
        Route::new(POST, "/db/load", LOAD, backup::load),
        Route::new(POST, "/db/optimize", OPTIMIZE, cluster::optimize),
        Route::new(POST, "/boot", LOAD, backup::boot),
        Route::new(GET, "/status", STATUS, cluster::status),
        Route::new(GET, "/nodes", STATUS, cluster::nodes),
        Route::new(GET, "/leader", LEADER_OPS, cluster::leader),
        Route::new(POST, "/leader", LEADER_OPS, cluster::transfer),
        Route::new(GET, "/readyz", READY, cluster::ready),
        Route::new(DELETE, "/remove", REMOVE, cluster::remove),
        Route::new(POST, "/promote", PROMOTE, cluster::set_vote::<true>),
        Route::new(POST, "/demote", DEMOTE, cluster::set_vote::<false>),
        Route::new(POST, "/snapshot", SNAPSHOT, cluster::snapshot),
        Route::new(POST, "/reap", SNAPSHOT, cluster::reap),
        Route::new(GET, "/metrics", STATUS, cluster::metrics),
        Route::new(GET, "/openapi.json", STATUS, cluster::openapi),
        Route::new(GET, "/api/status", STATUS, cluster::overview),
        Route::new(POST, "/api/members/{id}/promote", ALL, cluster::promote),
        Route::new(POST, "/api/members/{id}/demote", ALL, cluster::demote),
        Route::new(GET, "/api/tokens", ALL, cluster::list_tokens),
        Route::new(POST, "/api/tokens/{name}", ALL, cluster::issue_token),
        Route::new(PATCH, "/api/tokens/{name}", ALL, cluster::update_token),
        Route::new(DELETE, "/api/tokens/{name}", ALL, cluster::revoke_token),
        Route::new(GET, "/api/databases", QUERY, databases::list),
        Route::new(PUT, "/api/databases/{name}", ALL, databases::create),
        Route::new(DELETE, "/api/databases/{name}", ALL, databases::delete),
        Route::new(GET, "/api/backups", STATUS, backup::health),
        Route::new(GET, "/api/feeds", STATUS, streams::list_feeds),
        Route::new(PUT, "/api/feeds/{name}", QUERY.and(EXECUTE), streams::create_feed::<false>),
        Route::new(DELETE, "/api/feeds/{name}", QUERY.and(EXECUTE), streams::drop_feed::<false>),
        Route::new(POST, "/api/feeds/{name}/ack", QUERY.and(EXECUTE), streams::ack_feed),
        Route::new(GET, "/api/feeds/{name}/changes", QUERY, streams::changes),
        Route::new(PUT, "/api/webhooks/{name}", ALL, streams::create_feed::<true>),
        Route::new(DELETE, "/api/webhooks/{name}", ALL, streams::drop_feed::<true>),
        Route::new(POST, "/api/webhooks/{name}/resume", ALL, streams::resume_webhook),
        Route::new(GET, "/api/watch", QUERY, streams::watch),
        Route::new(POST, "/api/watch", QUERY, streams::watch),
        Route::new(GET, "/", NONE, console::redirect),
        Route::new(GET, "/console", NONE, console::redirect),
        Route::new(GET, "/console/", UI, console::file),
        Route::new(GET, "/console/{file}", UI, console::file),
        Route::new(GET, "/api/session", UI, console::session),
    ]
}
