//! The event stream of a live query.
//!
//! Each event has the whole result, so resuming needs no history. The ID is a hash of the result,
//! which lets any node see whether a reconnecting client is up to date.

use std::hash::{DefaultHasher, Hasher};

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use axum::response::sse::Event;
use futures_util::StreamExt;
use quorumlite::Rows;
use serde_json::json;

use super::sse::{self, begin_object, write_array, write_row};
use crate::databases;
use crate::error::ApiError;
use crate::flags::Flags;
use crate::sql::single::{Input, single_statement};
use crate::sql::values::Encoder;
use crate::state::AppState;

/// `GET` and `POST /api/watch`.
pub async fn watch(
    State(state): State<AppState>,
    flags: Flags,
    headers: HeaderMap,
    input: Input,
) -> Result<Response, ApiError> {
    let encoder = Encoder::new(&flags, &state.options);
    let max_rows = flags.count("max_rows")?.unwrap_or(usize::MAX);
    let mut known_id = sse::last_event_id(&headers)?.map(str::to_owned);
    let statement = single_statement(input, &flags, encoder).await?;

    let node = databases::choose(&state, &flags).await?;
    let results = node.watch(statement.sql, statement.params).await?;
    let events = results.filter_map(move |result| {
        let known_id = known_id.take();
        async move {
            let encoded = match result {
                Ok(rows) => sse::offload(move || encode(&rows, max_rows, encoder)).await,
                Err(error) => Err(error),
            };
            match encoded {
                Ok((id, event)) => (Some(id) != known_id).then_some(event),
                // This ID matches no result, so a client that resumes here receives the next one.
                Err(error) => Some(sse::failure(&error).id("failure")),
            }
        }
    });
    Ok(sse::respond(events.boxed(), state.shutdown.clone()))
}

/// The ID and the event of a result.
fn encode(rows: &Rows, max_rows: usize, encoder: Encoder) -> (String, Event) {
    let mut head = json!({ "columns": rows.columns().to_vec() });
    if rows.len() > max_rows {
        head["truncated"] = true.into();
    }
    let mut out = Vec::new();
    begin_object(&mut out, &head);
    out.extend_from_slice(br#","values":"#);
    let values = &rows.values()[..rows.len().min(max_rows)];
    write_array(&mut out, values, |out, row| write_row(out, row, encoder));
    out.push(b'}');

    // Another build may hash differently, which only repeats a result.
    let mut hasher = DefaultHasher::new();
    hasher.write(&out);
    let id = format!("{:016x}", hasher.finish());
    let event = Event::default().event("rows").id(&id).data(String::from_utf8_lossy(&out));
    (id, event)
}
