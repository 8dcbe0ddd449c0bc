//! [`Guesses`]: limits how fast a client can try passwords.
//!
//! A limit that still accepted the right password at once would not slow guessing, and one that
//! refused it would let an attacker lock its user out. Beyond the limit, attempts therefore wait
//! their turn, and only wrong ones delay the next. The limit is the generic cell rate algorithm.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use super::password::HashLock;
use super::users::User;
use crate::error::ApiError;

/// How many wrong passwords are checked without a delay.
const BURST: u64 = 10;
/// The time between further wrong passwords, in milliseconds.
const INTERVAL_MS: u64 = 100;
/// How long an attempt may wait for its turn.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// The time between log lines of one kind, in milliseconds.
const LOG_INTERVAL_MS: u64 = 10_000;
/// Clients share this many limits by a keyed hash, so no flood can grow the table or reset a limit.
const LIMITS: usize = 1024;

/// The result of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Right,
    Wrong,
    /// The client is over the limit, and the password was wrong or its turn did not come.
    Limited,
}

/// The limit for one user name at one address.
#[derive(Default)]
struct Limit {
    /// The time by which all wrong passwords so far will be forgotten.
    clear_at: AtomicU64,
    serial: Mutex<()>,
}

impl Limit {
    /// How long the next attempt must wait, in milliseconds.
    fn delay(&self, now: u64) -> u64 {
        self.clear_at.load(Ordering::Relaxed).saturating_sub(now + (BURST - 1) * INTERVAL_MS)
    }

    fn charge(&self, now: u64) {
        self.clear_at.fetch_max(now, Ordering::Relaxed);
        self.clear_at.fetch_add(INTERVAL_MS, Ordering::Relaxed);
    }
}

/// Checks the passwords of one server. Times are milliseconds since it started.
pub struct Guesses {
    limits: Box<[Limit]>,
    hasher: RandomState,
    hashing: HashLock,
    started: Instant,
    /// When a wrong and a limited attempt may be logged again.
    log_at: [AtomicU64; 2],
}

impl Default for Guesses {
    fn default() -> Guesses {
        Guesses {
            limits: (0..LIMITS).map(|_| Limit::default()).collect(),
            hasher: RandomState::new(),
            hashing: HashLock::default(),
            started: Instant::now(),
            log_at: Default::default(),
        }
    }
}

impl Guesses {
    /// Checks the password that `client` has sent for `user`. All unknown users count as one.
    ///
    /// # Errors
    /// Those of [`Password::verify`](super::password::Password::verify).
    pub async fn check(
        &self,
        client: IpAddr,
        user: Option<&User>,
        attempt: &[u8],
    ) -> Result<Verdict, ApiError> {
        let key = self.hasher.hash_one((network(client), user.map(|user| &user.name)));
        let limit = &self.limits[key as usize % LIMITS];
        let is_limited = limit.delay(self.now()) > 0;
        // Hashes take turns too, so that one client cannot fill the queue for them.
        let mut _guard = None;
        if is_limited || user.is_some_and(|user| user.password.needs_hash()) {
            let wait = async {
                let serial = limit.serial.lock().await;
                let delay = limit.delay(self.now());
                if delay > 0 {
                    tokio::time::sleep(Duration::from_millis(delay)).await;
                }
                serial
            };
            match Box::pin(tokio::time::timeout(MAX_WAIT, wait)).await {
                Ok(serial) => _guard = Some(serial),
                Err(_) => return Ok(self.refuse(client, user, true)),
            }
        }
        if let Some(user) = user
            && user.password.verify(attempt, &self.hashing).await?
        {
            return Ok(Verdict::Right);
        }
        limit.charge(self.now());
        Ok(self.refuse(client, user, is_limited))
    }

    /// An unknown name is not logged, because it may be a password in the wrong field.
    fn refuse(&self, client: IpAddr, user: Option<&User>, is_limited: bool) -> Verdict {
        let (verdict, message) = if is_limited {
            (Verdict::Limited, "too many wrong HTTP passwords: delaying this client")
        } else {
            (Verdict::Wrong, "an HTTP client sent a wrong password")
        };
        let now = self.now();
        let log_at = &self.log_at[usize::from(is_limited)];
        let next = |at| (at <= now).then_some(now + LOG_INTERVAL_MS);
        if log_at.try_update(Ordering::Relaxed, Ordering::Relaxed, next).is_ok() {
            let user = user.map_or("(unknown)", |user| &user.name);
            tracing::warn!(%client, user, "{message}");
        }
        verdict
    }

    fn now(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }
}

/// One IPv6 client usually has all the addresses of a /64 network.
fn network(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn the_limit_applies_to_one_network() {
        let guesses = Guesses::default();
        let check = |client: String| guesses.check(client.parse().unwrap(), None, b"");
        let is_delayed = |client| check(client).now_or_never().is_none();
        assert!((0..100).any(|host| is_delayed(format!("2001:db8::{host}"))));
        // Two networks share a limit once in 1,024 times.
        assert!((1..5).any(|network| !is_delayed(format!("2001:db8:{network}::1"))));
    }
}
