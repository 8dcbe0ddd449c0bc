//! [`Keys`]: the encryption keys with which a node can read backups.

use hkdf::Hkdf;
use quorumlite_base::error::{Error, Result};
use quorumlite_transport::hex;
use sha2::Sha256;

/// A key is not stretched: it must be too long to guess.
const MIN_KEY_BYTES: usize = 16;

const BYTE_ORDER_MARK: char = '\u{feff}';
/// What is left behind a key in a file, depending on the editor and on how the file is read.
const LINE_ENDS: [&str; 7] = ["", "\n", "\r\n", "\r", "\n\n", "\r\n\r\n", "\r\n\r"];

/// An option `key` and its `old_keys`. Without a key, only unencrypted backups are readable, and
/// with one only encrypted ones.
///
/// A key is the same whichever way its file was read. 0.4 encrypted with the text as it was given,
/// so each key is followed by the other forms that it may have had.
#[derive(Clone, Default)]
pub struct Keys(Vec<String>);

impl Keys {
    /// # Errors
    /// `CONFIG_INVALID` if a key is too short, or there are only old ones.
    pub fn new(key: Option<&str>, old_keys: &[String]) -> Result<Keys> {
        if key.is_none() && !old_keys.is_empty() {
            return Err(Error::invalid("old_keys requires key: set both"));
        }
        let all: Vec<String> =
            key.map(str::to_owned).into_iter().chain(old_keys.to_vec()).collect();
        if all.iter().any(|key| key.len() < MIN_KEY_BYTES) {
            return Err(Error::invalid(format!(
                "a backup key must be a random string of at least {MIN_KEY_BYTES} bytes, such as \
                 `openssl rand -hex 32` prints"
            )));
        }
        Ok(Keys(all.iter().flat_map(|key| forms(key)).collect()))
    }

    /// `key` without the byte order mark, blanks and quotes that a file may put around it, unless
    /// too little would be left.
    pub fn bare(key: &str) -> &str {
        let trimmed = key.trim_start_matches(BYTE_ORDER_MARK).trim();
        let within = |quote: char| trimmed.strip_prefix(quote)?.strip_suffix(quote);
        let bare = within('"').or_else(|| within('\'')).unwrap_or(trimmed);
        if bare.len() < MIN_KEY_BYTES { key } else { bare }
    }

    /// Whether the option `key`, given in any form, opens what `key` has encrypted.
    pub fn is_newest(&self, key: Option<&str>) -> bool {
        match (key, self.newest()) {
            (Some(key), Some(newest)) => forms(newest).iter().any(|form| form == key),
            (key, newest) => key == newest,
        }
    }

    /// The option `key`, [bare](Keys::bare).
    pub fn newest(&self) -> Option<&str> {
        self.0.first().map(String::as_str)
    }

    /// Each form of each key, or only `None` for backups without encryption.
    pub fn all(&self) -> impl Iterator<Item = Option<&str>> {
        let old = self.0.iter().skip(1).map(|key| Some(key.as_str()));
        [self.newest()].into_iter().chain(old)
    }
}

/// The forms of `key`, beginning with the bare one.
fn forms(key: &str) -> Vec<String> {
    let bare = Keys::bare(key);
    let lines = [
        bare.to_owned(),
        key.trim_end_matches(['\r', '\n']).to_owned(),
        format!("{bare} "),
        format!("{BYTE_ORDER_MARK}{bare}"),
        format!("\"{bare}\""),
        format!("'{bare}'"),
    ];
    let ended = lines.iter().flat_map(|line| LINE_ENDS.map(|end| format!("{line}{end}")));
    let mut forms = Vec::new();
    for form in ended.chain([key.to_owned()]) {
        if !forms.contains(&form) {
            forms.push(form);
        }
    }
    forms
}

/// Identifies `key`, or the absence of one, without revealing it. It is stored in the log, so it must
/// never change.
pub fn fingerprint(key: Option<&str>) -> String {
    let Some(key) = key else { return "none".to_owned() };
    let salt = b"quorumlite backup fingerprint";
    let (digest, _) = Hkdf::<Sha256>::extract(Some(salt), key.as_bytes());
    hex(&std::array::from_fn(|at| digest[at]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encrypted_file::{decrypt, encrypt};

    #[test]
    fn fingerprints_are_stable() {
        assert_eq!(fingerprint(None), "none");
        assert_eq!(fingerprint(Some("a key of sixteen bytes")), "6ea73789e6b14a0f215fda702cfc45a5");
    }

    #[test]
    fn a_file_that_was_encrypted_with_one_form_opens_with_any_other() {
        let forms = [
            "a key of sixteen bytes",
            "a key of sixteen bytes\n",
            "a key of sixteen bytes\r\n",
            "a key of sixteen bytes \n",
            "\u{feff}a key of sixteen bytes\r",
            "\"a key of sixteen bytes\"",
        ];
        for written in forms {
            // As in 0.4, the text is used as it is.
            let mut file = Vec::new();
            let mut content = b"content".to_vec();
            let write = |bytes: &[u8]| {
                file.extend_from_slice(bytes);
                Ok(())
            };
            encrypt(written, || Ok(std::mem::take(&mut content)), write).unwrap();
            let open = |key: &str| {
                let mut file = file.clone();
                let keys = Keys::new(Some(key), &[]).unwrap();
                decrypt("file", &keys, || Ok(std::mem::take(&mut file)), |_| Ok(()))
            };
            for given in forms {
                open(given).unwrap();
            }
            assert!(open("a key of sixteen bytes!\n").is_err());
            assert_eq!(Keys::new(Some(written), &[]).unwrap().newest(), Some(forms[0]));
        }
    }

    #[test]
    fn a_form_that_the_bare_key_does_not_open_counts_as_an_old_key() {
        let unusual = "\t a key of sixteen bytes";
        let keys = Keys::new(Some(unusual), &[]).unwrap();
        assert!(keys.all().any(|key| key == Some(unusual)));
        assert!(!keys.is_newest(Some(unusual)));
        assert!(keys.is_newest(Some("a key of sixteen bytes\n")));
    }

    #[test]
    fn every_key_must_be_long() {
        let long = "a key of sixteen bytes";
        assert!(Keys::new(Some(long), &[long.to_owned()]).is_ok());
        assert!(Keys::new(Some("short"), &[]).is_err());
        assert!(Keys::new(Some(long), &["short".to_owned()]).is_err());
        assert!(Keys::new(None, &[long.to_owned()]).is_err());
    }
}
