//! [`Repairer`]: puts the cluster's version of a database back, or refuses the database if no node
//! has that.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_consensus::fetch_database;
use quorumlite_pages::proto::FetchRequest;
use quorumlite_pages::store::{Examined, FILES_TARGET, Store};

use super::context::Context;
use super::disputes::way_back;
use crate::codec;

/// This node may take this long to catch up with one that asks for pages.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Repairer {
    context: Context,
}

impl Repairer {
    pub(super) fn new(context: &Context) -> Arc<Repairer> {
        Arc::new(Repairer { context: context.clone() })
    }

    /// Restores the file of `name`, which has that `problem`, and may have been renamed to
    /// `new_name`. Without a problem, the cluster has no such database, and the file is only set
    /// aside.
    pub(super) async fn restore(
        &self,
        name: &str,
        new_name: Option<&str>,
        mut examined: Examined,
        problem: Option<Error>,
    ) -> Result<()> {
        let owned = name.to_owned();
        let Some(problem) = problem else {
            return self
                .context
                .on_store(move |store| store.repair().set_aside_foreign(&owned))
                .await?;
        };
        let findings = &self.context.replica.file_faults.findings;
        findings.send_if_modified(|findings| findings.damaged.insert(name.to_owned()));
        let is_renamed = new_name.is_some();
        // On a standalone node, a renamed file is the only copy.
        let new_name =
            new_name.filter(|_| !self.context.replica.has_only_copy()).map(str::to_owned);
        let restore = move |store: &Store| {
            if let Some(new_name) = new_name {
                // If this fails, the other nodes have the commits.
                _ = store.adoption().complete_renamed(&owned, &new_name);
                store.repair().set_aside_foreign(&new_name)?;
            }
            if is_renamed {
                examined = Examined::at(&store.places().paths(&owned).database);
            }
            store.repair().restore(&owned, examined)
        };
        if !self.context.on_store(restore).await?? {
            self.fetch(name, problem.clone()).await?;
        }
        let problem = problem.message();
        tracing::warn!(target: FILES_TARGET, "the database {name:?} was restored ({problem})");
        findings.send_modify(|findings| {
            findings.refused.remove(name);
            findings.repairs += u64::from(findings.damaged.remove(name));
        });
        Ok(())
    }

    /// Fetches the file of `name`, which has that `problem`, from another node.
    async fn fetch(&self, name: &str, problem: Error) -> Result<()> {
        if self.context.replica.has_only_copy() {
            return Err(self.refuse(name, Some(problem)));
        }
        let fetched = match self.context.replica.uplink.as_ref().map(|uplink| uplink.connection()) {
            Some(Some(member)) => fetch_database(&self.context.store, name, &[&*member]).await,
            Some(None) => Err(self.context.replica.no_leader()),
            None => {
                let sources = self.context.replica.consensus.other_sources();
                fetch_database(&self.context.store, name, &sources).await
            }
        };
        let Err(cause) = fetched else { return Ok(()) };
        // The user must free space then, and not look for a backup.
        if cause.code() == ErrorCode::SQLITE_FULL {
            return Err(cause);
        }
        let reason = format!("no other node has provided a copy ({})", cause.message());
        let refusal = self.record_refusal(name, self.advise(name, problem, &reason));
        Err(refusal.with_retryable(cause.kind() != ErrorKind::Corruption))
    }

    /// Records that `name` cannot be used until the user acts, and returns the error that says how.
    /// Without a `problem`, a new file has taken the name of a dropped database.
    pub(super) fn refuse(&self, name: &str, problem: Option<Error>) -> Error {
        if let Some(problem) = problem {
            return self
                .record_refusal(name, self.advise(name, problem, "no other node has a copy"));
        }
        let places = self.context.store.places();
        let path = places.paths(name).database;
        let way_back = way_back(&self.context.store, name);
        let message = format!(
            "the database {name:?} was dropped, and another program's file then took its name, so \
             both are kept until you choose. If the application copies databases itself, give \
             `run` the option --adopt-replaced. To use the new file, run `{}`. To get the old \
             database back, {way_back}",
            places.load_command(&path, name)
        );
        self.record_refusal(name, Error::new(ErrorCode::ConfigDatabases, message))
    }

    fn advise(&self, name: &str, problem: Error, reason: &str) -> Error {
        let places = self.context.store.places();
        problem.with_advice(format_args!(
            "{reason}, and nothing was deleted. Put the right file or its volume back. Or restore \
             a backup with `quorumlite restore`, and load that or any other file with: {}",
            places.load_command("FILE".as_ref(), name)
        ))
    }

    fn record_refusal(&self, name: &str, error: Error) -> Error {
        self.context.replica.file_faults.findings.send_if_modified(|findings| {
            findings.refused.insert(name.to_owned(), error.message().to_owned()).is_none()
        });
        error
    }

    /// Answers a node that asks for pages, which is `device` if it is a dial-out replica.
    pub(crate) async fn serve_pages(&self, body: Bytes, device: Option<u64>) -> Result<Bytes> {
        let request: FetchRequest = codec::decode(body, "a request for pages")?;
        self.context.replica.wait_applied(request.min_index, env::now() + CATCH_UP_TIMEOUT).await?;
        let response =
            self.context.on_store(move |store| store.transfers().serve(&request, device)).await??;
        Ok(codec::encode(&response))
    }
}
