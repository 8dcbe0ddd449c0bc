//! `run --probe`: asks the application whether it answers, because its processes may outlive that.

use std::net::SocketAddr;
use std::process::Stdio;
use std::str::FromStr;
use std::time::{Duration, Instant};

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::process::ProcessTree;
use super::say;
use crate::system::shell;

/// The pause between two attempts: until the first answer, and afterwards.
const PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];
/// The application gets no requests while an attempt takes longer.
const SLOW_ATTEMPT: Duration = Duration::from_secs(5);
/// How long the body of a response is read, which may be endless.
#[cfg(feature = "http")]
const BODY_TIME: Duration = Duration::from_millis(500);
/// How long a daemon may take for its first answer, after the command itself has exited.
const DAEMON_START_TIME: Duration = Duration::from_secs(300);

/// What shows that the application answers.
#[derive(Debug, Clone, PartialEq)]
pub enum Probe {
    /// A `GET` has a status below 500.
    #[cfg(feature = "http")]
    Url(hyper::Uri),
    /// This host and port accept a connection.
    Port(String),
    /// This shell command succeeds.
    Command(String),
}

/// The results of a probe for one run of the application.
#[derive(Clone, Default)]
pub struct Answers {
    /// When the application last answered.
    answered: Option<Instant>,
    /// Why the last attempt has failed.
    failure: Option<String>,
    /// That attempt has timed out, or the one before has failed too.
    is_conclusive: bool,
}

/// A handle to the task that repeats a probe, which ends when this is dropped.
pub struct Prober {
    answers: watch::Receiver<Answers>,
    limit: Duration,
    /// Time before this does not count as silence.
    excused: Instant,
    _task: JoinSet<()>,
}

impl FromStr for Probe {
    type Err = String;

    fn from_str(text: &str) -> Result<Probe, String> {
        let is_port = |port: &str| port.parse::<u16>().is_ok_and(|port| port != 0);
        let is_host = |host: &str| host.chars().all(|c| c.is_alphanumeric() || ".-".contains(c));
        if text.trim().is_empty() {
            Err("expected a URL, a port or a shell command".to_owned())
        } else if text.bytes().all(|byte| byte.is_ascii_digit()) {
            let port = is_port(text).then(|| Probe::Port(format!("localhost:{text}")));
            port.ok_or_else(|| "a port is a number from 1 to 65535".to_owned())
        } else if text.starts_with("http://") || text.starts_with("https://") {
            parse_url(text)
        } else if text.parse::<SocketAddr>().is_ok() {
            Ok(Probe::Port(text.to_owned()))
        } else {
            let address = text.split('/').next().and_then(|address| address.rsplit_once(':'));
            match address.filter(|(host, port)| is_host(host) && is_port(port)) {
                None => Ok(Probe::Command(text.to_owned())),
                Some(_) if text.contains('/') => Err(format!("did you mean http://{text}?")),
                Some(("", port)) => Err(format!("did you mean {port}?")),
                Some(_) => Ok(Probe::Port(text.to_owned())),
            }
        }
    }
}

fn parse_url(text: &str) -> Result<Probe, String> {
    #[cfg(feature = "http")]
    if text.starts_with("http://") {
        return text
            .parse()
            .map(Probe::Url)
            .map_err(|error| format!("the URL is invalid: {error}"));
    }
    Err(format!("this URL needs a command, such as: curl --fail --insecure '{text}'"))
}

impl Probe {
    /// Returns why the application has not answered.
    async fn attempt(&self) -> Result<(), String> {
        match self {
            #[cfg(feature = "http")]
            Probe::Url(url) => match get(url).await {
                Ok(status) if !status.is_server_error() => Ok(()),
                Ok(status) => Err(format!("{url} has the status {status}")),
                Err(error) => Err(format!("{url}: {error}")),
            },
            Probe::Port(address) => {
                TcpStream::connect(address).await.map(drop).map_err(|e| format!("{address}: {e}"))
            }
            Probe::Command(line) => {
                let mut command = shell(line);
                command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
                let failed =
                    |cause: &dyn std::fmt::Display| format!("`{line}` has failed ({cause})");
                let mut tree = ProcessTree::spawn(&mut command).map_err(|e| failed(&e))?;
                match tree.next().await {
                    Some(status) if status.success() => Ok(()),
                    Some(status) => Err(failed(&status)),
                    None => Err(failed(&"it was killed")),
                }
            }
        }
    }
}

/// The status of `url`, without following a redirect or using a proxy.
#[cfg(feature = "http")]
async fn get(
    url: &hyper::Uri,
) -> Result<hyper::StatusCode, Box<dyn std::error::Error + Send + Sync>> {
    use std::future::poll_fn;
    use std::pin::Pin;

    use hyper::body::Body;
    use hyper::header::{CONNECTION, HOST, USER_AGENT};

    let host = url.host().unwrap_or_default();
    let stream = TcpStream::connect(format!("{host}:{}", url.port_u16().unwrap_or(80))).await?;
    let io = hyper_util::rt::TokioIo::new(stream);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(io).await?;
    let mut task = JoinSet::new();
    task.spawn(connection);
    let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
    let request = hyper::Request::get(format!("{}{query}", url.path()))
        .header(HOST, url.port().map_or(host.to_owned(), |port| format!("{host}:{port}")))
        .header(USER_AGENT, "quorumlite-probe")
        .header(CONNECTION, "close")
        .body(String::new())?;
    let mut response = sender.send_request(request).await?;
    // A server would log an error if its client left before the end.
    let mut body = Pin::new(response.body_mut());
    let read_all = async {
        while let Some(Ok(_)) = poll_fn(|context| body.as_mut().poll_frame(context)).await {}
    };
    _ = timeout(BODY_TIME, read_all).await;
    Ok(response.status())
}

async fn repeat(probe: Probe, limit: Duration, answers: watch::Sender<Answers>) {
    let began = Instant::now();
    let mut has_warned = false;
    loop {
        let attempt = timeout(limit, probe.attempt()).await;
        let last = answers.borrow().clone();
        let is_conclusive = attempt.is_err() || last.failure.is_some();
        let late = |_| Err(format!("no answer within {} s", limit.as_secs_f64()));
        let failure = attempt.unwrap_or_else(late).err();
        let answered = failure.is_none().then(Instant::now).or(last.answered);
        answers.send_replace(Answers { answered, failure: failure.clone(), is_conclusive });
        if let (None, Some(failure)) = (answered, failure)
            && began.elapsed() > limit
            && !std::mem::replace(&mut has_warned, true)
        {
            say(format!(
                "warning: the probe has not succeeded yet ({failure}). The application gets no \
                 requests until it does: check --probe, unless it is still starting"
            ))
            .await;
        }
        sleep(PAUSES[usize::from(answered.is_some())]).await;
    }
}

impl Answers {
    /// Why the application should get no requests, if it should not.
    #[cfg_attr(not(feature = "http"), allow(dead_code, reason = "only --health asks"))]
    pub fn problem(&self) -> Option<String> {
        match (self.answered, &self.failure) {
            (None, None) => Some("starting".to_owned()),
            (None, Some(failure)) => Some(format!("starting: {failure}")),
            (Some(_), Some(failure)) => Some(format!("the probe fails: {failure}")),
            (Some(at), None) => (at.elapsed() > PAUSES[1] + SLOW_ATTEMPT)
                .then(|| "the probe gets no answer".to_owned()),
        }
    }
}

impl Prober {
    /// Starts to probe an application that has just been started. It has failed if it stops
    /// answering for `limit`.
    pub fn start(probe: Probe, limit: Duration) -> Prober {
        let (sender, answers) = watch::channel(Answers::default());
        let mut task = JoinSet::new();
        task.spawn(repeat(probe, limit, sender));
        Prober { answers, limit, excused: Instant::now(), _task: task }
    }

    pub fn answers(&self) -> watch::Receiver<Answers> {
        self.answers.clone()
    }

    /// Call this while the node has an outage, which a restart of the application would not end.
    pub fn excuse(&mut self) {
        self.excused = Instant::now();
    }

    /// Why the application must be ended. It may start as slowly as it likes while its command runs.
    /// That has `exited` at the given time, and has left only background processes.
    pub fn verdict(&self, exited: Option<Instant>) -> Option<String> {
        let Answers { answered, failure, is_conclusive } = &*self.answers.borrow();
        let failure = failure.as_ref().filter(|_| *is_conclusive)?;
        let (since, limit) = match answered {
            Some(at) => (*at, self.limit),
            None => (exited?, self.limit.max(DAEMON_START_TIME)),
        };
        let is_over = since.max(self.excused).elapsed() > limit;
        is_over.then(|| format!("the probe has failed for {} s ({failure})", limit.as_secs_f64()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_is_recognized_by_its_form() {
        let port = |address: &str| Ok(Probe::Port(address.to_owned()));
        assert_eq!("8080".parse(), port("localhost:8080"));
        for address in ["[::1]:80", "10.0.0.1:80", "my-host.example:80"] {
            assert_eq!(address.parse(), port(address));
        }
        for line in ["./check.sh", "true", "curl localhost:80"] {
            assert_eq!(line.parse(), Ok(Probe::Command(line.to_owned())));
        }
        for invalid in
            ["", ":80", "localhost:80/health", "0", "65536", "http://a b", "https://localhost/"]
        {
            assert!(invalid.parse::<Probe>().is_err(), "{invalid}");
        }
    }
}
