//! The SQL endpoints of rqlite's API, which `docs/reference/http.md` describes.
//!
//! [`body`] parses a request's elements, [`plan`] splits them into statements, [`run`] executes
//! those, [`output`] encodes the results, and [`response`] sends them.

mod body;
mod dates;
#[cfg(test)]
mod fuzz;
mod items;
mod options;
mod output;
mod parameters;
mod plan;
mod response;
mod run;
pub mod single;
pub mod values;

use axum::extract::State;
use axum::response::Response;
use quorumlite::{Consistency, Error};

use self::body::Input;
use self::options::{Endpoint, Options};
use self::plan::Plan;
use self::values::Encoder;
use self::values::write_string;
use crate::error::ApiError;
use crate::flags::Flags;
use crate::state::AppState;
use crate::{databases, redirect};

/// Larger requests are parsed on a blocking thread, so that they do not delay other tasks.
const MAX_INLINE_BYTES: usize = 64 << 10;

/// `/db/execute`.
pub async fn execute(
    State(state): State<AppState>,
    flags: Flags,
    input: Input,
) -> Result<Response, ApiError> {
    serve(Endpoint::Execute, state, flags, input).await
}

/// `/db/query`, which cannot change anything.
pub async fn query(
    State(state): State<AppState>,
    flags: Flags,
    input: Input,
) -> Result<Response, ApiError> {
    serve(Endpoint::Query, state, flags, input).await
}

/// `/db/request`.
pub async fn request(
    State(state): State<AppState>,
    flags: Flags,
    input: Input,
) -> Result<Response, ApiError> {
    serve(Endpoint::Request, state, flags, input).await
}

/// `/db/sql`: returns each statement unchanged, because Quorumlite does not rewrite SQL.
pub async fn rewrite(flags: Flags, input: Input) -> Result<Response, ApiError> {
    let source = input.source(&flags);
    let pretty = flags.has("pretty");
    if source.bytes.is_empty() {
        return Err(ApiError::bad_request("query not specified"));
    }
    offload(source.bytes.len(), move || {
        let mut json = br#"{"results":["#.to_vec();
        for (i, element) in source.parse(Encoder::default())?.enumerate() {
            let element = element?;
            if i > 0 {
                json.push(b',');
            }
            for member in [r#"{"original":"#, r#","rewritten":"#] {
                json.extend_from_slice(member.as_bytes());
                write_string(&mut json, &element.sql);
            }
            json.push(b'}');
        }
        json.extend_from_slice(b"]}");
        Ok(response::complete(json, pretty))
    })
    .await
}

async fn serve(
    endpoint: Endpoint,
    state: AppState,
    flags: Flags,
    input: Input,
) -> Result<Response, ApiError> {
    if flags.get("q") == Some("") {
        return Err(ApiError::bad_request("query parameter not set"));
    }
    let options = Options::new(endpoint, &state, &flags, input.key.as_ref())?;
    let source = input.source(&flags);
    let encoder = options.format.encoder;
    // rqlite's clients send an empty list to wait for earlier queued writes.
    let may_be_empty = options.queue && flags.has("wait");
    let plan = offload(source.bytes.len(), move || match source.parse(encoder)? {
        elements if elements.len() == 0 && !may_be_empty => {
            Err(ApiError::bad_request("no statements"))
        }
        elements => Plan::new(elements, endpoint == Endpoint::Query),
    })
    .await?;

    let is_local = matches!(options.level, Consistency::None | Consistency::Session);
    if (plan.may_write() || !is_local)
        && let Some(redirect) = redirect::to_leader(&state, &flags)?
    {
        return Ok(redirect);
    }
    // Parse the other waiting requests first, so that their writes share a log entry.
    tokio::task::yield_now().await;
    let pretty = flags.has("pretty");
    let node = databases::choose(&state, &flags).await?;
    response::streamed(pretty, move |chunks| run::run(node, options, plan, chunks)).await
}

/// Calls `parse`, on a blocking thread if its input of `bytes` is large.
async fn offload<T: Send + 'static>(
    bytes: usize,
    parse: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    if bytes <= MAX_INLINE_BYTES {
        return parse();
    }
    tokio::task::spawn_blocking(parse).await.map_err(|error| Error::closed().with_source(error))?
}
