//! [`Servers`]: the processes of a client-server database.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use load::Result;

/// The startup timeout.
const TIMEOUT: Duration = Duration::from_secs(150);
/// The readiness polling interval.
const POLL: Duration = Duration::from_millis(10);

/// Server processes, which are killed on drop.
#[derive(Default)]
pub struct Servers(Vec<Child>);

impl Servers {
    /// Starts one more.
    pub fn start(&mut self, command: &mut Command) -> Result<()> {
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        self.0.push(command.spawn().map_err(|e| format!("{:?}: {e}", command.get_program()))?);
        Ok(())
    }

    /// Retries an operation until it succeeds, as long as all servers are running.
    pub async fn until(&mut self, attempt: impl AsyncFn() -> Result<()>) -> Result<()> {
        let started = Instant::now();
        while let Err(e) = attempt().await {
            if let Some(status) = self.0.iter_mut().find_map(|s| s.try_wait().ok().flatten()) {
                return Err(format!("a server has ended ({status})").into());
            }
            if started.elapsed() > TIMEOUT {
                return Err(format!("a server is not ready: {e}").into());
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// The ids of their processes.
    pub fn ids(&self) -> Vec<u32> {
        self.0.iter().map(Child::id).collect()
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for server in &mut self.0 {
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}
