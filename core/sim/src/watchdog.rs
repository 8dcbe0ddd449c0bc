//! Ends the process of a seed if a thread spins or blocks outside the simulated kernel.
//!
//! It looks at processor time, because at a low priority a correct seed can take any real time.

use std::io::Read;
use std::process::Child;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

/// The unit of the times in `/proc`, which is the same on all platforms of the simulation.
const TICK: Duration = Duration::from_millis(10);

/// When a process counts as hanging.
pub struct Watchdog {
    /// It has used more processor time than this.
    pub max_cpu_time: Duration,
    /// It has used none for this long, in real time.
    pub max_blocked: Duration,
}

impl Watchdog {
    /// Returns all that `child` writes to its piped output. If it hangs, kills it and says why.
    pub fn read_output(&self, child: &mut Child) -> Result<String, String> {
        let mut output = child.stdout.take().expect("it is piped");
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || {
            let mut text = String::new();
            _ = output.read_to_string(&mut text);
            _ = sender.send(text);
        });
        let mut before = None;
        let reason = loop {
            if let Ok(text) = receiver.recv_timeout(self.max_blocked) {
                return Ok(text);
            }
            let used = cpu_time(child);
            if used > self.max_cpu_time {
                break format!("still running after {:?} of processor time", self.max_cpu_time);
            }
            if before.replace(used) == Some(used) {
                break format!("blocked for {:?} of real time", self.max_blocked);
            }
        };
        _ = child.kill();
        Err(format!("hang: {reason}"))
    }
}

/// The sum of `utime` and `stime`, which are the fields 14 and 15 in proc_pid_stat(5).
fn cpu_time(child: &Child) -> Duration {
    let path = format!("/proc/{}/stat", child.id());
    let stat = std::fs::read_to_string(path).expect("nobody has waited for the child");
    let (_, from_field_3) = stat.rsplit_once(") ").expect("field 2 is in parentheses");
    let ticks = from_field_3.split(' ').skip(11).take(2);
    TICK * ticks.map(|field| field.parse::<u32>().expect("a number")).sum()
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    fn watch(script: &str, max_cpu_time: Duration) -> Result<String, String> {
        let mut shell = Command::new("sh");
        let mut child = shell.args(["-c", script]).stdout(Stdio::piped()).spawn().unwrap();
        let watchdog = Watchdog { max_cpu_time, max_blocked: Duration::from_secs(1) };
        let result = watchdog.read_output(&mut child);
        child.wait().unwrap();
        result
    }

    #[test]
    fn a_spinning_process_is_killed() {
        let reason = watch("while :; do :; done", 5 * TICK).unwrap_err();
        assert_eq!(reason, "hang: still running after 50ms of processor time");
    }

    #[test]
    fn a_blocked_process_is_killed() {
        let reason = watch("exec sleep 600", Duration::MAX).unwrap_err();
        assert_eq!(reason, "hang: blocked for 1s of real time");
    }

    #[test]
    fn a_slow_process_finishes() {
        let script = "trap 'echo done; exit' USR1; (sleep 3; kill -USR1 $$) & while :; do :; done";
        assert_eq!(watch(script, Duration::MAX).unwrap(), "done\n");
    }
}
