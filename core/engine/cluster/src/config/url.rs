//! [`Url`]: a URL that was passed in place of a data directory.

use std::fmt;
use std::net::SocketAddr;
use std::path::Path;

use quorumlite_base::error::Error;
use quorumlite_base::host::temporary_folder::TemporaryFolder;

/// These start a URL even if no slash follows them.
const SCHEMES: [&str; 4] = ["quorumlite", "file", "jdbc", "sqlite"];

/// The text may contain a secret, so `Debug` and errors show only the scheme.
#[derive(Clone, PartialEq, Eq)]
pub struct Url(String);

impl Url {
    /// Returns `None` for a path, and for SQLite's names of in-memory databases. A network address
    /// counts as a URL, so that it is refused too.
    pub(super) fn of(dir: &Path) -> Option<Url> {
        let text = dir.to_str().filter(|_| !TemporaryFolder::is_named(dir))?;
        let (scheme, rest) = text.split_once(':')?;
        // RFC 3986, section 3.1. A single letter is a drive on Windows.
        let is_scheme = scheme.len() > 1
            && scheme.starts_with(|first: char| first.is_ascii_alphabetic())
            && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
        let is_known = SCHEMES.iter().any(|known| known.eq_ignore_ascii_case(scheme));
        let is_url = is_known || is_scheme && rest.starts_with('/');
        (is_url || is_address(text)).then(|| Url(text.to_owned()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The text before the first colon.
    pub fn scheme(&self) -> &str {
        self.0.split(':').next().unwrap_or_default()
    }

    pub(super) fn not_a_directory(&self) -> Error {
        if is_address(&self.0) {
            return Error::invalid(
                "the data directory cannot be a network address, because the node runs in this \
                 process. Pass a path such as \"data\", and the address as the option listen or \
                 join. If a folder really has this name, put ./ before it",
            );
        }
        Error::invalid(format!(
            "the data directory cannot be a {}: URL. Pass a path such as \"data\", or a URL such \
             as \"quorumlite:data?database=ann\". To start from a SQLite file, add the option \
             import_file. If a folder really has this name, put ./ before it",
            self.scheme()
        ))
    }
}

fn is_address(text: &str) -> bool {
    let is_local = text.strip_prefix("localhost:").is_some_and(|port| port.parse::<u16>().is_ok());
    is_local || text.parse::<SocketAddr>().is_ok()
}

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:(hidden)", self.scheme())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_told_from_paths() {
        let is_url = |text: &str| Url::of(Path::new(text)).is_some();
        for url in ["quorumlite:a", "sqlite:///a.db", "file:a.db", "postgresql+psycopg://db/a"] {
            assert!(is_url(url), "{url}");
        }
        for path in ["data", "./sqlite:a", "/a/file:b", "C:/data", "run-10:30", "file::memory:"] {
            assert!(!is_url(path), "{path}");
        }
    }
}
