//! [`Interrupts`]: Ctrl-C cancels the running statement. When idle, or pressed twice, it exits the process.

use tokio::sync::watch;

use crate::failure::Failure;
use crate::system;

/// What the process does, as far as Ctrl-C is concerned.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Activity {
    Idle,
    Running,
    Interrupted,
}

/// Tracks whether a command is running or interrupted.
pub struct Interrupts(watch::Sender<Activity>);

impl Interrupts {
    /// Listens from now on. Called on a runtime.
    ///
    /// # Errors
    /// The signal handler cannot be installed.
    pub fn new() -> Result<Interrupts, Failure> {
        let mut signals = system::interrupts()?;
        let now = watch::Sender::new(Activity::Idle);
        let heard = now.clone();
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                if heard.send_replace(Activity::Interrupted) != Activity::Running {
                    system::exit_now(Failure::Interrupted.status());
                }
            }
        });
        Ok(Interrupts(now))
    }

    /// Runs `work`, which is dropped where Ctrl-C comes before its end, or came since [`Interrupts::begin`].
    ///
    /// # Errors
    /// `Interrupted`, and those of the work.
    pub async fn unless<T, E: Into<Failure>>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        let mut heard = self.0.subscribe();
        tokio::select! {
            biased;
            _ = heard.wait_for(|now| *now == Activity::Interrupted) => Err(Failure::Interrupted),
            done = work => done.map_err(Into::into),
        }
    }

    /// Whether Ctrl-C came since [`Interrupts::begin`].
    ///
    /// # Errors
    /// `Interrupted`: then it did.
    pub fn check(&self) -> Result<(), Failure> {
        if *self.0.borrow() == Activity::Interrupted { Err(Failure::Interrupted) } else { Ok(()) }
    }

    /// A command begins.
    pub fn begin(&self) {
        self.0.send_replace(Activity::Running);
    }

    /// It has ended.
    pub fn end(&self) {
        self.0.send_replace(Activity::Idle);
    }
}
