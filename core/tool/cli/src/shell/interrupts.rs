//! [`Interrupts`]: Ctrl-C cancels the running statement. When idle, or pressed twice, it exits the
//! process.

use tokio::sync::watch;

use crate::failure::Failure;
use crate::system;

/// Determines the effect of Ctrl-C.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Activity {
    Idle,
    Running,
    Interrupted,
}

/// Tracks whether a command is running or interrupted.
pub struct Interrupts(watch::Sender<Activity>);

impl Interrupts {
    /// Starts listening. Must be called on a runtime.
    ///
    /// # Errors
    /// The signal handler cannot be installed.
    pub fn new() -> Result<Interrupts, Failure> {
        let mut signals = system::interrupts()?;
        let now = watch::Sender::new(Activity::Idle);
        let activity = now.clone();
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                if activity.send_replace(Activity::Interrupted) != Activity::Running {
                    system::exit_now(Failure::Interrupted.status());
                }
            }
        });
        Ok(Interrupts(now))
    }

    /// Runs `work`, or drops it with `Interrupted` on any Ctrl-C since [`Interrupts::begin`].
    pub async fn unless<T, E: Into<Failure>>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        let mut activity = self.0.subscribe();
        tokio::select! {
            biased;
            _ = activity.wait_for(|now| *now == Activity::Interrupted) => Err(Failure::Interrupted),
            done = work => done.map_err(Into::into),
        }
    }

    /// Fails with `Interrupted` if Ctrl-C was pressed since [`Interrupts::begin`].
    pub fn check(&self) -> Result<(), Failure> {
        if *self.0.borrow() == Activity::Interrupted { Err(Failure::Interrupted) } else { Ok(()) }
    }

    /// Marks the start of a command.
    pub fn begin(&self) {
        self.0.send_replace(Activity::Running);
    }

    /// Marks the end of a command.
    pub fn end(&self) {
        self.0.send_replace(Activity::Idle);
    }
}
