//! Operations on data directories that no node has open.

use std::path::PathBuf;

use napi_derive::napi;
use quorumlite::Error;

use crate::generated::{CheckReport, Recovery};
use crate::operation::{Call, Reply};

#[napi]
pub fn check(dir: String) -> Call<CheckReport> {
    on_thread(move || quorumlite::check(PathBuf::from(dir)).map(CheckReport::from))
}

#[napi]
pub fn recover_lost_quorum(dir: String) -> Call<Recovery> {
    on_thread(move || quorumlite::recover_lost_quorum(PathBuf::from(dir)).map(Recovery::from))
}

#[napi]
pub fn sign_out_directory(dir: String, discard_pending: bool) -> Call {
    on_thread(move || quorumlite::sign_out(PathBuf::from(dir), discard_pending))
}

fn on_thread<T: Reply>(work: impl FnOnce() -> quorumlite::Result<T> + Send + 'static) -> Call<T> {
    Call::detached(None, async move {
        let done = tokio::task::spawn_blocking(work).await;
        done.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
    })
}
