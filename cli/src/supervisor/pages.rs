//! [`Replication`]: what `run --pages` does in place of redirecting drivers.

use std::env;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorumlite::pages::{Mount, Options, Places, Supervision, set_places};
use quorumlite::supervision::Fence;
use quorumlite::{Consistency, Error, Result};

use super::say;
use crate::redirect::invalid;
use crate::serve::DEFAULT_TIMEOUT;
use crate::{duration, paths};

/// The places of the application's databases, and how its connections use them.
pub struct Replication {
    pub places: Places,
    options: Options,
}

impl Replication {
    /// Gives the node the places that `arguments` name.
    ///
    /// # Errors
    /// `CONFIG_DATABASES` or `CONFIG_REDIRECT`, for a path or a variable.
    pub fn prepare(arguments: &[PathBuf]) -> Result<Replication> {
        if arguments.is_empty() {
            let message =
                "no database was specified: pass a file, a folder or a pattern with --database";
            return Err(Error::config("CONFIG_DATABASES", message));
        }
        let places = Places::parse(arguments)?;
        if places.dir().join(paths::MARKER).exists() {
            let message = format!(
                "{} has the data of a redirected file: run `quorumlite eject` on that file first, or \
                 omit --pages",
                places.dir().display()
            );
            return Err(Error::config("CONFIG_DATABASES", message));
        }
        let options = Options {
            timeout: variable("TIMEOUT", duration::seconds)?.unwrap_or(DEFAULT_TIMEOUT),
            consistency: variable("CONSISTENCY", str::parse)?.unwrap_or(Consistency::Acknowledged),
            early_unlock: variable("EARLY_UNLOCK", str::parse)?.unwrap_or(true),
            fence: None,
        };
        #[cfg(unix)]
        raise_descriptor_limit();
        Ok(Replication { places: set_places(places)?, options })
    }

    /// The mount for the instance of the application that has `fence`.
    pub fn mount(&self, fence: Option<Fence>) -> Arc<Mount> {
        Mount::new(self.places.clone(), Options { fence, ..self.options }, None)
    }
}

/// Waits until the cluster has adopted the files with which its machines have started. A file that
/// fails does not keep the application from using the others.
pub async fn adopt_files(mount: Arc<Mount>) {
    warn(tokio::task::spawn_blocking(move || mount.adopt_files()).await.unwrap_or(Ok(()))).await;
}

/// Tells the node whether the application `is_active` here, and waits until it has adopted any new files.
pub async fn supervise(mount: Arc<Mount>, is_active: bool) -> Option<Supervision> {
    let (supervision, result) =
        tokio::task::spawn_blocking(move || mount.supervise(is_active)).await.ok()?;
    warn(result).await;
    Some(supervision)
}

/// Lets the node record what the application has done to the files, for at most `timeout`.
pub async fn finish(supervision: Supervision, timeout: Duration) {
    let finished = tokio::task::spawn_blocking(move || supervision.finish());
    if let Ok(Ok(result)) = tokio::time::timeout(timeout, finished).await {
        warn(result).await;
    }
}

/// Each open database needs five descriptors here, and seven in the application, which inherits this.
#[cfg(unix)]
fn raise_descriptor_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // Some programs loop over all possible descriptors, and macOS refuses more than the second value.
    let raises = |wanted: u64| {
        let wanted = wanted.min(maximum.unwrap_or(u64::MAX));
        let current = current.map(|current| current.max(wanted));
        setrlimit(Resource::Nofile, Rlimit { current, maximum }).is_ok()
    };
    _ = raises(65_536) || raises(10_240);
}

async fn warn(result: Result<()>) {
    if let Err(error) = result {
        say(format!("warning: not all files are replicated yet: {}", error.message())).await;
    }
}

fn variable<T, E: std::fmt::Display>(
    option: &str,
    parse: impl FnOnce(&str) -> std::result::Result<T, E>,
) -> Result<Option<T>> {
    let name = format!("QUORUMLITE_{option}");
    let text = env::var(&name).ok().filter(|text| !text.is_empty());
    text.map(|text| parse(&text).map_err(|e| invalid(format!("{name} is invalid: {e}"))))
        .transpose()
}
