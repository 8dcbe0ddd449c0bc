//! The event stream of a feed. It only reads: it acknowledges nothing and takes no lock.

use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use axum::response::sse::Event;
use futures_util::{StreamExt, stream};
use quorumlite::{Change, Commit, Database, Error, ErrorCode, Value};
use serde_json::json;

use super::feeds::{check_access, check_scope, find};
use super::sse::{self, begin_object, write_array, write_row};
use crate::cluster::catch_up;
use crate::databases;
use crate::error::ApiError;
use crate::flags::{Flags, PathParameter};
use crate::json::unix_ms;
use crate::security::auth::Caller;
use crate::sql::values::{Conversion, Encoder};
use crate::state::AppState;

/// Each read contacts the leader, so the stream of an isolated node fails instead of staying
/// silent.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// `GET /api/feeds/{name}/changes`.
pub async fn changes(
    State(state): State<AppState>,
    Extension(caller): Extension<Caller>,
    PathParameter(name): PathParameter,
    flags: Flags,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let node = databases::choose(&state, &flags).await?;
    check_access(&caller, &node, &name, &flags).await?;
    let after = match sse::last_event_id(&headers)?.or(flags.get("after")) {
        Some(text) => text.parse().map_err(|_| ApiError::bad_request("invalid feed position"))?,
        None => {
            catch_up(&node, &flags).await?;
            find(&node, &name)?.acknowledged
        }
    };
    let encoder = Encoder::new(&flags, &state.options);
    let mut cursor = Cursor { node, caller, name, after, may_skip: flags.has("skip"), encoder };
    // An error status, unlike the end of a stream, stops a browser from reconnecting.
    let first = cursor.read(Duration::ZERO).await?;
    let rest = stream::unfold(Some(cursor), |cursor| async move {
        let mut cursor = cursor?;
        Some(match cursor.read(READ_TIMEOUT).await {
            Ok(events) => (events, Some(cursor)),
            Err(error) => (vec![sse::failure(&error)], None),
        })
    });
    let events = stream::iter(first).chain(rest.flat_map(stream::iter));
    Ok(sse::respond(events.boxed(), state.shutdown.clone()))
}

struct Cursor {
    node: Database,
    caller: Caller,
    name: String,
    /// The last position that was sent or skipped.
    after: u64,
    may_skip: bool,
    encoder: Encoder,
}

impl Cursor {
    /// The next events, or none after `timeout`.
    async fn read(&mut self, timeout: Duration) -> Result<Vec<Event>, Error> {
        let read = self.node.read_feed(&self.name, Some(self.after), Some(timeout)).await;
        let commits = match read {
            Ok(commits) => commits,
            Err(error) => return Ok(vec![self.skip(error)?]),
        };
        let Some(last) = commits.last() else { return Ok(Vec::new()) };
        // Another feed may have got the name since the stream began.
        let is_foreign = |commit: &Commit| commit.database != self.node.name();
        check_scope(&self.caller, commits.iter().any(is_foreign))?;
        self.after = last.position;
        let encoder = self.encoder;
        sse::offload(move || commits.iter().map(|commit| encode(commit, encoder)).collect()).await
    }

    /// Moves past commits that a consumer has deleted, if they caused `error`.
    fn skip(&mut self, error: Error) -> Result<Event, Error> {
        if !self.may_skip || error.code() != ErrorCode::ConfigFeed {
            return Err(error);
        }
        let acknowledged = find(&self.node, &self.name)?.acknowledged;
        if acknowledged <= self.after {
            return Err(error);
        }
        let data = json!({ "from": self.after + 1, "to": acknowledged });
        self.after = acknowledged;
        Ok(Event::default().event("skipped").id(acknowledged.to_string()).data(data.to_string()))
    }
}

fn encode(commit: &Commit, encoder: Encoder) -> Event {
    let head = json!({
        "position": commit.position,
        "index": commit.index,
        "time_ms": unix_ms(commit.time),
        "last": commit.last,
        "snapshot": commit.snapshot,
        "database": commit.database,
        "writer": commit.writer,
    });
    let mut out = Vec::new();
    begin_object(&mut out, &head);
    out.extend_from_slice(br#","changes":"#);
    write_array(&mut out, &commit.changes, |out, change| write_change(out, change, encoder));
    out.push(b'}');
    let id = commit.position.to_string();
    Event::default().event("commit").id(id).data(String::from_utf8_lossy(&out))
}

fn write_change(out: &mut Vec<u8>, change: &Change, encoder: Encoder) {
    let head = json!({
        "op": change.op.as_str(),
        "table": &*change.table,
        "columns": &*change.columns,
        "key_changed": change.key_changed,
        "sql": change.sql,
    });
    begin_object(out, &head);
    for (key, row) in [(r#","before":"#, &change.before), (r#","after":"#, &change.after)] {
        out.extend_from_slice(key.as_bytes());
        match row {
            Some(row) => write_row(out, row, encoder),
            None => out.extend_from_slice(b"null"),
        }
    }
    let rowids = [(r#","old_rowid":"#, change.old_rowid), (r#","new_rowid":"#, change.new_rowid)];
    for (key, rowid) in rowids {
        out.extend_from_slice(key.as_bytes());
        encoder.write(out, &Value::from(rowid), Conversion::None);
    }
    out.push(b'}');
}
