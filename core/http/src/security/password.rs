//! Passwords in plain text or as bcrypt hashes.
//!
//! bcrypt runs only until a password has been verified once. From then on, a SHA-256 digest in
//! memory accepts or rejects every attempt.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use quorumlite::{Error, ErrorCode, Result};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use tokio::sync::{Mutex, oneshot};

use crate::error::ApiError;

const COST: u32 = 12;
/// A hash of this cost takes several seconds.
const MAX_COST: u32 = 16;
/// bcrypt ignores any further bytes.
const MAX_PASSWORD_BYTES: usize = 72;
const VERIFY_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns a salted bcrypt hash (`$2b$12$…`, 60 characters) for the `password` field of a users
/// file. It blocks for about a quarter of a second.
///
/// # Errors
/// `Config` (`CONFIG_INVALID`) unless the password has 1 to 72 bytes, and `Unavailable`
/// (`INTERNAL`) if the operating system provides no salt.
pub fn hash_password(password: &str) -> Result<String> {
    if !(1..=MAX_PASSWORD_BYTES).contains(&password.len()) {
        let message = format!("a password must have 1 to {MAX_PASSWORD_BYTES} bytes");
        return Err(Error::invalid(message));
    }
    bcrypt::hash(password, COST).map_err(|e| Error::new(ErrorCode::Internal, e.to_string()))
}

/// Held while bcrypt runs, so that a server computes one hash at a time.
pub type HashLock = Arc<Mutex<()>>;

/// One user's password.
pub struct Password {
    /// The text in the users file.
    pub stored: String,
    /// The digest of the correct password, once it is known.
    known: OnceLock<[u8; 32]>,
    /// Admits one attempt to the [`HashLock`], so that guesses for one user cannot starve others.
    queue: Mutex<()>,
}

impl Password {
    /// Returns `None` for a malformed hash, which must not be accepted as a plain text password.
    pub fn parse(stored: &str) -> Option<Password> {
        let is_hash = ["$2a$", "$2b$", "$2x$", "$2y$"].iter().any(|id| stored.starts_with(id));
        let known = if is_hash {
            let cost = stored.parse::<bcrypt::HashParts>().ok()?.get_cost();
            (4..=MAX_COST).contains(&cost).then(OnceLock::new)?
        } else {
            OnceLock::from(digest(stored.as_bytes()))
        };
        Some(Password { stored: stored.to_owned(), known, queue: Mutex::new(()) })
    }

    /// Whether checking an attempt still takes bcrypt.
    pub fn needs_hash(&self) -> bool {
        self.known.get().is_none()
    }

    /// Whether `attempt` is the password. Fails with 503 if too many attempts are waiting.
    pub async fn verify(
        self: &Arc<Self>,
        attempt: &[u8],
        lock: &HashLock,
    ) -> Result<bool, ApiError> {
        if let Some(matches) = self.compare(attempt) {
            return Ok(matches);
        }
        let hashing = Box::pin(tokio::time::timeout(VERIFY_TIMEOUT, self.hash(attempt, lock)));
        hashing.await.ok().flatten().ok_or_else(|| {
            ApiError::unavailable(
                ErrorCode::HttpOverloaded,
                "too many password checks are in progress",
            )
        })
    }

    fn compare(&self, attempt: &[u8]) -> Option<bool> {
        self.known.get().map(|known| known[..].ct_eq(&digest(attempt)[..]).into())
    }

    async fn hash(self: &Arc<Self>, attempt: &[u8], lock: &HashLock) -> Option<bool> {
        // bcrypt would also match these variants of the password, and the wrong one would be
        // cached.
        if attempt.len() > MAX_PASSWORD_BYTES || attempt.contains(&0) {
            return Some(false);
        }
        let _first = self.queue.lock().await;
        if let Some(matches) = self.compare(attempt) {
            return Some(matches);
        }
        let guard = lock.clone().lock_owned().await;
        let password = self.clone();
        let attempt = attempt.to_vec();
        let (sender, receiver) = oneshot::channel();
        // The thread owns the guard, so a client cannot release it early by disconnecting.
        tokio::task::spawn_blocking(move || {
            let started = Instant::now();
            let matches = bcrypt::verify(&attempt, &password.stored).unwrap_or(false);
            if matches {
                password.known.get_or_init(|| digest(&attempt));
            }
            let _ = sender.send(matches);
            if !matches {
                // Limits wrong guesses to half of one core.
                std::thread::sleep(started.elapsed());
            }
            drop(guard);
        });
        receiver.await.ok()
    }
}

fn digest(password: &[u8]) -> [u8; 32] {
    Sha256::digest(password).into()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_an_unverified_password_waits_for_the_hash_lock() {
        let password = Arc::new(Password::parse(&bcrypt::hash("right", 4).unwrap()).unwrap());
        let lock = HashLock::default();
        let held = lock.lock().await;
        let waiting = password.verify(b"right", &lock);
        assert!(tokio::time::timeout(Duration::from_millis(200), waiting).await.is_err());
        drop(held);
        assert!(!password.verify(b"wrong", &lock).await.unwrap());
        assert!(password.verify(b"right", &lock).await.unwrap());

        let _held = lock.lock().await;
        assert!(password.verify(b"right", &lock).now_or_never().unwrap().unwrap());
        assert!(!password.verify(b"wrong", &lock).now_or_never().unwrap().unwrap());
    }
}
