//! [`Reloadable`]: a value that is parsed from files and replaced when they change.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorumlite::{Error, Result};
use tokio::sync::watch;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Creates the value from the files' contents and the previous value.
type Parse<T> = fn(&[Vec<u8>], Option<&T>) -> Result<T, String>;

/// Changes are detected by content, since timestamps can miss a quick edit or a replaced link.
pub struct Reloadable<T> {
    /// Each path with the name of its option.
    files: Vec<(&'static str, PathBuf)>,
    initial_contents: Vec<Vec<u8>>,
    parse: Parse<T>,
    current: watch::Sender<Arc<T>>,
}

impl<T> Reloadable<T> {
    /// Reads the files, blocking. Fails with `CONFIG_INVALID`.
    pub fn load(files: Vec<(&'static str, PathBuf)>, parse: Parse<T>) -> Result<Reloadable<T>> {
        let invalid = |message: String| Error::invalid(message);
        let initial_contents = read(&files).map_err(invalid)?;
        let current =
            watch::Sender::new(Arc::new(parse(&initial_contents, None).map_err(invalid)?));
        Ok(Reloadable { files, initial_contents, parse, current })
    }

    pub fn get(&self) -> Arc<T> {
        self.current.borrow().clone()
    }

    /// Polls the files until the future is dropped. While they are missing or invalid, the previous
    /// value stays in use.
    pub async fn poll_files(&self) {
        let mut seen = Ok(self.initial_contents.clone());
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let files = self.files.clone();
            match tokio::task::spawn_blocking(move || read(&files)).await {
                Ok(contents) if contents != seen => seen = contents,
                _ => continue,
            }
            match seen.clone().and_then(|contents| (self.parse)(&contents, Some(&*self.get()))) {
                Ok(value) => {
                    self.current.send_replace(Arc::new(value));
                    tracing::info!("reloaded {}", self.files[0].0);
                }
                Err(message) => tracing::warn!("{message}; the previous version stays in use"),
            }
        }
    }
}

fn read(files: &[(&'static str, PathBuf)]) -> Result<Vec<Vec<u8>>, String> {
    let contents = files.iter().map(|(option, path)| {
        std::fs::read(path).map_err(|e| format!("{option}: cannot read {}: {e}", path.display()))
    });
    contents.collect()
}
