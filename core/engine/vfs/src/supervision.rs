//! The requests about files that belong to no SQLite connection, such as those of `quorumlite run`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::absolute;
use quorumlite_pages::may_have_hot_journal;
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{
    Access, CompareFiles, Empty, Load, Locate, Open, PlainFile, Reply, Supervise,
};

use crate::client::{Client, should_retry};
use crate::mount::{Mount, Options};

/// How long a file outside the places waits for a node that is suspended.
const REPORT_TIMEOUT: Duration = Duration::from_millis(500);

/// While this lives, the node knows that an application runs on its machine.
pub struct Supervision {
    mount: Arc<Mount>,
    client: Client,
    request: Supervise,
}

impl Mount {
    /// Makes the node keep the database `name` open and locked until the result is dropped. A new
    /// file is adopted first.
    ///
    /// # Errors
    /// The node cannot be reached within `timeout`, or the file cannot be used.
    pub fn hold(&self, name: &str, timeout: Duration) -> Result<impl Sized + use<>> {
        let mut client = self.client()?;
        client.call(Call::Open(Open { database: name.to_owned(), ..Open::default() }), timeout)?;
        Ok(client)
    }

    /// Lets the cluster adopt the files that were there before a place was replicated. Returns why
    /// the application must still wait, if it must. The call should then be repeated. An application
    /// that `needs_majority` to start also waits until the other machines can be asked.
    ///
    /// # Errors
    /// `Config` (`CONFIG_DATABASES`) if the members' places give one file two names; the node or a
    /// majority cannot be reached.
    pub fn compare_files(&self, needs_majority: bool) -> Result<Option<String>> {
        Ok(self.call(Call::CompareFiles(CompareFiles { needs_majority }), env::FOREVER)?.waits_for)
    }

    /// Replicates every SQLite file in this machine's places that the cluster does not have, or that
    /// waits for a decision, whatever the other machines have. Returns their names.
    ///
    /// # Errors
    /// The node cannot be reached, or a file was not adopted.
    pub fn adopt_files(&self) -> Result<Vec<String>> {
        Ok(self.call(Call::AdoptFiles(Empty {}), env::FOREVER)?.adopted)
    }

    /// Lets the application continue without the files of this machine that wait for a decision.
    /// Returns where they were set aside.
    ///
    /// # Errors
    /// The node cannot be reached; disk errors.
    pub fn reject_files(&self) -> Result<Vec<String>> {
        Ok(self.call(Call::RejectFiles(Empty {}), env::FOREVER)?.rejected)
    }

    /// Makes the private file `copy` the database `name`, which need not exist or be readable.
    /// Returns the log index.
    ///
    /// # Errors
    /// Those of a commit.
    pub fn load(&self, name: &str, copy: &Path, options: Options) -> Result<u64> {
        // The node may see its directory at another path.
        let path = copy.strip_prefix(self.dir()).unwrap_or(copy).to_str();
        let path =
            path.ok_or_else(|| Error::invalid("the temporary folder's path must be UTF-8"))?;
        let load = Load { database: name.to_owned(), path: path.to_owned(), fence: options.fence };
        Ok(self.call(Call::Load(load), options.timeout)?.index)
    }

    /// Tells the node what is about to run here, once it has dealt with all earlier changes to
    /// files.
    ///
    /// # Errors
    /// The node cannot be reached within `timeout`, or a leftover file cannot be set aside.
    pub fn supervise(
        self: &Arc<Self>,
        request: Supervise,
        timeout: Duration,
    ) -> Result<Supervision> {
        let attempt = || {
            let mut client = self.client()?;
            client.call(Call::Supervise(request), env::FOREVER).map(|_| client)
        };
        let mut deadline = None;
        let client = loop {
            match attempt() {
                Err(error) if should_retry(&error, &mut deadline, timeout) => {}
                result => break result?,
            }
        };
        Ok(Supervision { mount: self.clone(), client, request })
    }

    /// Whether the node says that the file `name` is not replicated, and leaves it so for a reader.
    pub(crate) fn is_unreplicated(&self, name: &str) -> bool {
        let paths = self.places.paths(name);
        // The VFS hides the journals in its places, so SQLite would read a half-written
        // transaction.
        if paths.checksums.exists()
            || !paths.database.is_file()
            || may_have_hot_journal(&paths.database)
        {
            return false;
        }
        let open =
            Open { database: name.to_owned(), access: Access::Read.into(), ..Open::default() };
        self.call(Call::Open(open), self.options().timeout)
            .is_ok_and(|reply| reply.opened.is_none())
    }

    /// As [`Places::discover`](quorumlite_pages::Places::discover), for a guest.
    pub(crate) fn locate(&self, opened: &Path, real: &Path) -> Result<Option<String>> {
        let opened = absolute(opened.to_owned());
        let Some((opened, real)) = opened.to_str().zip(real.to_str()) else { return Ok(None) };
        let request = Locate { opened: opened.to_owned(), real: real.to_owned() };
        let timeout = self.options().timeout;
        let mut deadline = None;
        loop {
            match self.call(Call::Locate(request.clone()), timeout) {
                Err(error) if should_retry(&error, &mut deadline, timeout) => {}
                // This node serves no guests, who must still be able to use their other files.
                Err(error) if error.code() == ErrorCode::ConfigPermission => return Ok(None),
                reply => return Ok(reply?.located),
            }
        }
    }

    /// Has the node give the database `name` its mode and its owner, which a new replica lacks at first.
    pub(crate) fn apply_permissions(&self, name: &str) -> Result<()> {
        self.call(Call::ApplyPermissions(name.to_owned()), self.options().timeout).map(drop)
    }

    pub(crate) fn report_plain_file(&self, path: &str, is_written: bool) -> Result<()> {
        let file = PlainFile { path: path.to_owned(), is_written, owner: None };
        self.call(Call::PlainFile(file), REPORT_TIMEOUT).map(drop)
    }

    fn call(&self, call: Call, timeout: Duration) -> Result<Reply> {
        self.client()?.call(call, timeout)
    }

    fn client(&self) -> Result<Client> {
        let mut client = Client::default();
        client.connect(|| self.connect())?;
        Ok(client)
    }
}

impl Supervision {
    /// Tells the node again, if another process has taken it over.
    ///
    /// # Errors
    /// As [`Mount::supervise`].
    pub fn renew(&mut self) -> Result<()> {
        if self.client.call(Call::IsLockWanted(Empty {}), env::FOREVER).is_err() {
            *self = self.mount.supervise(self.request, Duration::ZERO)?;
        }
        Ok(())
    }

    /// Records what the application has done to the files, and ends the supervision.
    ///
    /// # Errors
    /// As [`Mount::supervise`].
    pub fn finish(mut self) -> Result<()> {
        self.client.connect(|| self.mount.connect())?;
        self.client.call(Call::Supervise(Supervise::default()), env::FOREVER).map(drop)
    }
}
