//! [`Opener`]: makes a database's file agree with the log before a connection reads it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::proto::{Access, Opened};
use quorumlite_pages::store::{Found, Store};

use super::context::Context;
use super::disputes::DisputeExchange;
use super::reconcile::{RETRY_INTERVAL, Reconciled, Reconciler};
use super::runners::Runners;

/// How long the only copy of a database is tried again after the file system has reported an error.
const DISK_ERROR_TIME: Duration = Duration::from_secs(1);

pub(crate) struct Opener {
    context: Context,
    runners: Arc<Runners>,
    disputes: Arc<DisputeExchange>,
    reconciler: Arc<Reconciler>,
}

impl Opener {
    pub(super) fn new(
        context: &Context,
        runners: &Arc<Runners>,
        disputes: &Arc<DisputeExchange>,
        reconciler: &Arc<Reconciler>,
    ) -> Opener {
        Opener {
            context: context.clone(),
            runners: runners.clone(),
            disputes: disputes.clone(),
            reconciler: reconciler.clone(),
        }
    }

    /// Makes the file of `name` readable. Returns `None` if it is only to be read, and is not
    /// replicated.
    ///
    /// # Errors
    /// `CORRUPTION_PAGES` if no node has a sound copy; why it could not be adopted or repaired in
    /// time.
    pub(crate) async fn open(
        &self,
        name: &str,
        access: Access,
        deadline: Instant,
    ) -> Result<Option<Opened>> {
        let Context { replica, store, timeout, .. } = &self.context;
        let mut failing_since = None;
        loop {
            if let Ok(Found::Ready(opened)) = self.inspect(name).await {
                if opened.id == 0 && self.disputes.describe(name).is_some() {
                    self.check_dispute_is_over(name, deadline).await?;
                    continue;
                }
                return Ok(Some(opened));
            }
            if let Some(opened) = self.open_as_applied(name).await? {
                return Ok(Some(opened));
            }
            match self.reconciler.reconcile(name, Some(access), deadline).await {
                Ok(Reconciled::Agrees) if env::now() < deadline + *timeout => continue,
                Ok(Reconciled::Agrees) => return Err(quorumlite_pages::Error::Locked.into()),
                Ok(Reconciled::NotReplicated) if access == Access::Read => {
                    if !replica.has_only_copy() {
                        store.written().report_read(name);
                    }
                    return Ok(None);
                }
                Ok(Reconciled::NotReplicated) => {
                    // After a takeover, `run` may have yet to tell this node about its command.
                    if self.runners.is_complete() || env::now() >= deadline {
                        return Err(self.not_replicated(name));
                    }
                }
                Err(error) => {
                    // No other node can take over, and the caller may have no deadline.
                    if is_disk_error(&error) && replica.has_only_copy() {
                        let since = *failing_since.get_or_insert_with(env::now);
                        if env::since(since) >= DISK_ERROR_TIME {
                            return Err(error.with_retryable(false));
                        }
                    }
                    if !may_pass_soon(&error) || env::now() >= deadline {
                        return Err(error);
                    }
                }
            }
            env::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn inspect(&self, name: &str) -> Result<Found> {
        let name = name.to_owned();
        self.context.on_store(move |store| store.inspect(&name)).await?
    }

    /// Fails if a member still disputes `name`. The user may just have chosen.
    async fn check_dispute_is_over(&self, name: &str, deadline: Instant) -> Result<()> {
        self.context.refresh(deadline).await?;
        self.disputes.exchange().await?;
        match self.disputes.describe(name) {
            Some(reason) => Err(Error::new(ErrorCode::ConfigDatabases, reason)),
            None => Ok(()),
        }
    }

    /// Opens a file that differs from the log only because this node has yet to catch up.
    async fn open_as_applied(&self, name: &str) -> Result<Option<Opened>> {
        let name = name.to_owned();
        // A dial-out replica may be offline, and so cannot wait until it has caught up.
        let is_dial_out = self.context.replica.is_dial_out();
        let open = move |store: &Store| match store.replicas().open_during_fetch(&name) {
            None if is_dial_out => store.replicas().open_before_creation(&name),
            opened => opened,
        };
        self.context.on_store(open).await
    }

    fn not_replicated(&self, name: &str) -> Error {
        let places = self.context.store.places();
        let message = format!(
            "{} is not replicated, and no command of `quorumlite run` is running here. To \
             replicate the files of this machine, run: {}",
            places.paths(name).database.display(),
            places.adopt_command()
        );
        Error::new(ErrorCode::ConfigDatabases, message)
    }
}

/// Whether the file system has refused an operation. A file that is locked or being copied has no
/// such cause.
fn is_disk_error(error: &Error) -> bool {
    error.code() == ErrorCode::DatabaseUnavailable && std::error::Error::source(error).is_some()
}

fn may_pass_soon(error: &Error) -> bool {
    error.retryable() && !matches!(error.code(), ErrorCode::OutOfResources | ErrorCode::Offline)
}
