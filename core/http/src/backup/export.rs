//! Downloading a backup, and the state of the automatic backups.

use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use quorumlite::{
    Backup, BackupFormat, BackupOptions, BackupStep, Consistency, Error, ProblemCode,
};
use serde_json::{Value, json};

use crate::cluster::catch_up;
use crate::error::ApiError;
use crate::flags::Flags;
use crate::json::{respond, unix_ms};
use crate::state::AppState;
use crate::{databases, redirect};

const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// `GET /db/backup`. A follower catches up with the leader and copies its own replica.
pub async fn download(State(state): State<AppState>, flags: Flags) -> Result<Response, ApiError> {
    let options = backup_options(&flags)?;
    if !flags.has("noleader") {
        if let Some(redirect) = redirect::to_leader(&state, &flags)? {
            return Ok(redirect);
        }
        catch_up(&state.node, &flags).await?;
    }
    let (content_type, extension) = match options.format {
        BackupFormat::Sql => ("application/sql", "sql"),
        _ => ("application/octet-stream", "sqlite"),
    };
    let gzip = if options.compress { ".gz" } else { "" };
    let disposition = format!("attachment; filename=\"backup.{extension}{gzip}\"");

    // The file is complete and checked before its first chunk, so most errors get a status. A
    // later one aborts the response, which the client sees as an incomplete transfer.
    let backup = databases::choose(&state, &flags).await?.begin_backup(None, options);
    let first = next_chunk(&backup).await?;
    let rest = stream::try_unfold(backup, |backup| async move {
        let chunk = next_chunk(&backup).await?;
        Ok::<_, Error>(chunk.map(|chunk| (chunk, backup)))
    });
    let body = Body::from_stream(stream::iter(first.map(Ok)).chain(rest));
    let headers = [(CONTENT_TYPE, content_type.to_owned()), (CONTENT_DISPOSITION, disposition)];
    Ok((headers, body).into_response())
}

fn backup_options(flags: &Flags) -> Result<BackupOptions, ApiError> {
    let format = match flags.get("fmt") {
        None | Some("" | "binary" | "delete") => BackupFormat::Sqlite,
        Some("sql") => BackupFormat::Sql,
        Some(_) => return Err(ApiError::bad_request("fmt must be binary, delete or sql")),
    };
    let tables = flags.get("tables").unwrap_or_default().split(',').map(str::trim);
    Ok(BackupOptions {
        format,
        vacuum: flags.has("vacuum"),
        compress: flags.has("compress"),
        tables: tables.filter(|name| !name.is_empty()).map(str::to_owned).collect(),
        // `download` catches up first, within the request's timeout.
        consistency: Some(Consistency::Session),
        ..BackupOptions::default()
    })
}

async fn next_chunk(backup: &Backup) -> Result<Option<Vec<u8>>, Error> {
    loop {
        match backup.next().await? {
            BackupStep::Progress(_) => {}
            BackupStep::Bytes(chunk) => return Ok(Some(chunk)),
            BackupStep::Done(_) => return Ok(None),
        }
    }
}

/// `GET /api/backups`.
pub async fn health(State(state): State<AppState>, flags: Flags) -> Result<Response, ApiError> {
    let listed = tokio::time::timeout(LIST_TIMEOUT, state.node.stored_backups()).await;
    let status = state.node.status()?;
    let (stored, error) = match listed {
        Ok(Ok(stored)) => (stored, status.problem(ProblemCode::BackupsFailing)),
        Ok(Err(error)) => (Some(Vec::new()), Some(format!("{}: {error}", error.code()))),
        Err(_) => (Some(Vec::new()), Some("the store does not respond".to_owned())),
    };
    let backups = stored.iter().flatten().map(|backup| {
        json!({
            "name": backup.name,
            "bytes": backup.bytes,
            "index": backup.index,
            "time_ms": unix_ms(backup.time),
            "last_index": backup.last_index,
            "last_time_ms": unix_ms(backup.last_time),
        })
    });
    let health = json!({
        "enabled": stored.is_some(),
        "error": error,
        "applied_index": status.applied_index,
        "backups": backups.collect::<Value>(),
    });
    Ok(respond(&flags, &health))
}
