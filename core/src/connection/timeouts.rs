//! Enforces a transaction's idle and total timeouts, by releasing its snapshot and its lock.

use std::sync::Weak;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use tokio::sync::Mutex;

use super::state::{Purpose, State};

/// How often an idle holder of the write lock asks whether anybody is waiting.
const HOLDER_INTERVAL: Duration = Duration::from_millis(100);

/// Runs until the open transaction has ended, and rolls it back if it is cancelled. It does nothing
/// if there is none, or another task does this.
pub(super) async fn watch(state: Weak<Mutex<State>>) {
    let Some(first) = state.upgrade() else { return };
    let Some((cancel, ended)) = first.lock_owned().await.begin_watch() else { return };
    let enforce = async {
        // A running call has a deadline of its own.
        while let Some(state) = state.upgrade() {
            let mut state = state.lock_owned().await;
            let next = match state.due().filter(|_| !ended.ended()) {
                Some(due) if due > env::now() && !cancel.ended() => {
                    drop(state);
                    Some(due)
                }
                Some(_) => {
                    let expire = move || {
                        let next = state.expire();
                        state.release_descriptors_if_idle();
                        next
                    };
                    env::blocking::run(expire).await.ok().flatten()
                }
                None => break,
            };
            let Some(next) = next else { break };
            _ = cancel.unless(env::sleep_until(next).map(Ok)).await;
        }
        Result::Ok(())
    };
    _ = ended.unless(enforce).await;
}

impl State {
    /// Returns the signals that the transaction is cancelled, and that it has ended.
    fn begin_watch(&mut self) -> Option<(Cancel, Cancel)> {
        let open = self.open.as_mut().filter(|open| open.watched.is_none())?;
        let ended = Cancel::new();
        open.watched = Some(ended.on_drop());
        Some((open.cancel.clone(), ended))
    }

    fn due(&self) -> Option<Instant> {
        let open = self.open.as_ref()?;
        let [idle, total] = [self.options.idle_timeout, self.options.total_timeout]
            .map(|timeout| timeout.min(env::FOREVER));
        Some((open.idle_since + idle).min(open.began + total))
    }

    /// Returns when to check again.
    fn expire(&mut self) -> Option<Instant> {
        self.check().ok()?;
        let is_idle = env::since(self.open.as_ref()?.began) < self.options.total_timeout;
        let what = if is_idle {
            format!("was idle for {} s (idle_timeout)", self.options.idle_timeout.as_secs_f64())
        } else {
            format!("took {} s (total_timeout)", self.options.total_timeout.as_secs_f64())
        };
        let has_lock = self.has_lock();
        if has_lock && is_idle && !self.opened()?.native().is_lock_wanted() {
            return Some(env::now() + HOLDER_INTERVAL);
        }
        let (code, message) = match self.purpose {
            _ if has_lock => (
                ErrorCode::BusyWriteLockLost,
                format!(
                    "the transaction lost the write lock, and nothing was applied: it {what}. \
                     Roll it back and run it again"
                ),
            ),
            Purpose::Stream { .. } => (
                ErrorCode::BusyTransactionTime,
                format!(
                    "the stream {what}, so its snapshot was released: read it without long pauses"
                ),
            ),
            _ => (
                ErrorCode::BusyTransactionTime,
                format!(
                    "the transaction {what}, so its snapshot was released to allow WAL \
                     checkpoints: commit the work so far, or run it again and keep it short"
                ),
            ),
        };
        let error = Error::new(code, message);
        // A later COMMIT must not report success for writes to an attached database that are gone.
        let loses_writes = self.open.as_ref()?.record.is_none() && self.opened()?.has_written();
        if has_lock || loses_writes || self.status.has_temporary {
            self.abort(error);
        } else {
            self.open.as_mut()?.expiry = Some(error);
            _ = self.opened()?.roll_back();
        }
        None
    }
}
