//! Loading an uploaded SQLite file or SQL script.

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use quorumlite::{Database, Error, ErrorCode, ErrorKind, LoadOptions, Upload, WriteOptions};
use serde_json::{Value, json};

use crate::cluster::catch_up;
use crate::error::ApiError;
use crate::flags::Flags;
use crate::json::respond;
use crate::state::AppState;
use crate::{databases, redirect};

/// `POST /db/load`. The content decides between a file and a script, not the content type.
pub async fn load(
    State(state): State<AppState>,
    flags: Flags,
    body: Body,
) -> Result<Response, ApiError> {
    if let Some(redirect) = redirect::to_leader(&state, &flags)? {
        return Ok(redirect);
    }
    let node = databases::choose(&state, &flags).await?;
    let upload = receive(&state, &node, &flags, body).await?;
    let mut results = Vec::new();
    if upload.is_database().await? {
        replace_database(&upload, &flags).await?;
    } else {
        results.push(run_script(&upload, &flags).await?);
    }
    let mut answer = json!({ "results": results });
    if let Some(warnings) = warnings(&node).await {
        answer["warnings"] = warnings.into();
    }
    Ok(respond(&flags, &answer))
}

/// `POST /boot`. Unlike rqlite's, it goes through the log, so it also works in a cluster.
pub async fn boot(
    State(state): State<AppState>,
    flags: Flags,
    body: Body,
) -> Result<Response, ApiError> {
    if let Some(redirect) = redirect::to_leader(&state, &flags)? {
        return Ok(redirect);
    }
    let node = databases::choose(&state, &flags).await?;
    let upload = receive(&state, &node, &flags, body).await?;
    if !upload.is_database().await? {
        return Err(ApiError::bad_request("invalid SQLite data"));
    }
    replace_database(&upload, &flags).await?;
    Ok(match warnings(&node).await {
        Some(warnings) => respond(&flags, &json!({ "warnings": warnings })),
        None => ().into_response(),
    })
}

/// Stages the whole body, and checks for a quorum while a 503 response is still safe.
async fn receive(
    state: &AppState,
    node: &Database,
    flags: &Flags,
    body: Body,
) -> Result<Upload, ApiError> {
    let upload = node.begin_load();
    let mut chunks = body.into_data_stream();
    while let Some(chunk) = chunks.next().await {
        if state.shutdown.is_cancelled() {
            return Err(Error::closed().into());
        }
        let chunk = chunk.map_err(|e| ApiError::bad_request(format!("the upload failed: {e}")))?;
        upload.write(chunk.into()).await?;
    }
    catch_up(node, flags).await?;
    Ok(upload)
}

async fn replace_database(upload: &Upload, flags: &Flags) -> Result<(), ApiError> {
    let options = LoadOptions { timeout: flags.duration("timeout")?, ..LoadOptions::default() };
    match upload.finish(options).await {
        Ok(_) => Ok(()),
        Err(error) if is_about_content(&error) => Err(error.into()),
        Err(error) => Err(interrupted(&error)),
    }
}

/// The script's one result.
async fn run_script(upload: &Upload, flags: &Flags) -> Result<Value, ApiError> {
    let options = WriteOptions { timeout: flags.duration("timeout")?, ..WriteOptions::default() };
    Ok(match upload.run(options).await {
        Ok(summary) => match summary.require_statements()?.rows_affected {
            0 => json!({}),
            rows => json!({ "rows_affected": rows }),
        },
        Err(error) if error.code() == ErrorCode::SqlEmpty => return Err(error.into()),
        Err(error) if is_about_content(&error) => {
            // Clients match on SQLite's own message.
            let reason = error.reason();
            let code = error.code().as_str();
            let detail = error.message();
            let mut v2 = json!({ "message": reason });
            if let Some(code) = error.sqlite_code() {
                v2["sqlite"] = json!({ "code": code & 0xff, "extended_code": code });
            }
            json!({ "error": reason, "error_v2": v2, "code": code, "detail": detail })
        }
        Err(error) => return Err(interrupted(&error)),
    })
}

fn is_about_content(error: &Error) -> bool {
    use ErrorKind::{Config, Constraint, Forbidden, Sql};
    matches!(error.kind(), Config | Constraint | Forbidden | Sql)
}

/// A load has several steps, and an error describes only the last. Clients would resend it after a
/// 5xx status, which could repeat a script's transactions or overwrite later writes.
fn interrupted(error: &Error) -> ApiError {
    let message = format!("the load was interrupted and may have been applied: {error}");
    ApiError::new(StatusCode::CONFLICT, error.code(), message)
}

/// The load is already applied, so a failure here must not fail the request.
async fn warnings(node: &Database) -> Option<Vec<String>> {
    match node.load_warnings().await {
        Ok(warnings) => (!warnings.is_empty()).then_some(warnings),
        Err(error) => Some(vec![format!("cannot compare the schema with the settings: {error}")]),
    }
}
