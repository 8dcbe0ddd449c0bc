//! Refuses a mistyped environment variable, which would leave its option at the default.

use crate::error::{Error, Result};

const PREFIX: &str = "QUORUMLITE_";

/// From this length, an option is still recognized with two typing errors.
const LONG_OPTION: usize = 8;

/// Checks the environment against the `options` that this program reads, given without the prefix.
/// It refuses a name that resembles one of them, or that has one of the `reserved_words` or its
/// plural. Other names are allowed, because scripts have variables of their own.
///
/// # Errors
/// `CONFIG_INVALID`.
pub fn check_spelling(options: &[impl AsRef<str>], reserved_words: &[&str]) -> Result<()> {
    let mut names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    names.try_for_each(|name| check_name(&name, options, reserved_words))
}

fn check_name(name: &str, options: &[impl AsRef<str>], reserved_words: &[&str]) -> Result<()> {
    let upper = name.to_ascii_uppercase();
    if !resembles_prefix(&upper) || is_from_kubernetes(&upper) {
        return Ok(());
    }
    let distance = |option: &str| strsim::osa_distance(&upper, &format!("{PREFIX}{option}"));
    let nearest = options.iter().map(AsRef::as_ref).map(|option| (distance(option), option)).min();
    let is_reserved = |word: &str| {
        reserved_words.iter().any(|reserved| matches!(word.strip_prefix(reserved), Some("" | "S")))
    };
    let advice = match nearest {
        // Windows ignores the case.
        Some((0, _)) if name == upper || cfg!(windows) => return Ok(()),
        Some((errors, meant)) if errors <= 1 || (errors == 2 && meant.len() >= LONG_OPTION) => {
            format!("did you mean {PREFIX}{meant}?")
        }
        _ if upper.starts_with(PREFIX) && upper.split('_').any(is_reserved) => {
            "correct it (`quorumlite serve --help` lists them), or unset it".to_owned()
        }
        _ => return Ok(()),
    };
    Err(Error::invalid(format!("{name} is not an option: {advice}")))
}

fn resembles_prefix(name: &str) -> bool {
    name.get(..PREFIX.len()).is_some_and(|start| strsim::osa_distance(start, PREFIX) <= 4)
}

/// Kubernetes defines such names for each service, which may be called `quorumlite-peers`.
fn is_from_kubernetes(name: &str) -> bool {
    name.ends_with("_SERVICE_HOST") || name.split('_').any(|word| word == "PORT")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: &str) -> Result<()> {
        check_name(name, &["PEERS", "BACKUP_KEY", "HTTP_CERT", "DIR"], &["KEY", "PEER"])
    }

    #[test]
    fn a_name_that_means_an_option_is_refused() {
        for name in [
            "QUORUMLITE_PEER",
            "QUORUMLITE_BACKUPS_KEYS",
            "QUORUMLITE_ENCRYPTION_KEY",
            "QUORUMLITE_INITIAL_PEERS",
            "QUORUM_LITE_PEERS",
            "QOURUMLITE_DIR",
        ] {
            assert!(check(name).is_err_and(|error| error.message().contains(name)), "{name}");
        }
        assert_eq!(check("quorumlite_peers").is_ok(), cfg!(windows));
    }

    #[test]
    fn options_and_the_names_of_others_are_allowed() {
        for name in [
            "QUORUMLITE_PEERS",
            "QUORUMLITE_VERSION",
            "QUORUMLITE_DIST",
            "QUORUMLITE_HTTP_PORT",
            "QUORUMLITE_PEERS_SERVICE_HOST",
            "QUORUMLITE_SERVICE_PORT_PEER",
            "QUORUMLITE_PEERS_PORT_7001_TCP_ADDR",
            "API_KEY",
        ] {
            check(name).unwrap();
        }
    }
}
