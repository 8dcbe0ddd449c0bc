//! `quorumlite serve`: a node without an application.

use std::fmt::Display;
use std::io::Write;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use quorumlite::tool::files::{PROGRESS_TARGET, Places, resolve, set_places};
use quorumlite::{Error, ErrorCode, Event, EventKind, EventStream, Node, Role};
use serde_json::json;

use crate::args::ServeArgs;
use crate::data::print_load_warnings;
use crate::failure::{Failure, print_error, print_warning};
use crate::maintenance::Report;
use crate::output::Output;
use crate::runtime::threads;
use crate::{discovery, paths, system};

/// Long enough for an operator to start the other nodes by hand.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of buffered output lines. Further lines are dropped.
const LINES: usize = 1000;
/// How long to wait at exit for buffered lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the node and prints its events and warnings until a shutdown signal arrives.
pub fn serve(mut args: ServeArgs, json: bool) -> Result<(), Failure> {
    args.node.timeout.get_or_insert(DEFAULT_TIMEOUT);
    args.node.role.get_or_insert(Role::Voter);
    let warn: fn(&str) =
        if json { |text| print_warning(text, true) } else { |text| print_warning(text, false) };
    let discovery = args.discovery.parse(&mut args.node, warn)?;
    let config = args.node.config(&args.dir)?.exclusive(true);
    config.validate()?;
    place_new_node(&args.dir)?;
    quorumlite::host::start_logging("info", move |records| {
        for record in &records {
            if matches!(record.level, "warning" | "error") {
                print_warning(&record.message, json);
            } else if record.target == PROGRESS_TARGET && !json {
                print_error(&record.message);
            }
        }
    })?;
    let lines = Lines::new()?;
    let served: Result<(), Failure> = threads()?.block_on(async {
        let shutdown_signal = system::shutdown_signal()?;
        tokio::pin!(shutdown_signal);
        let node = tokio::select! {
            node = discovery::open(config, discovery) => node?,
            () = &mut shutdown_signal => return Ok(()),
        };
        if args.node.flags.import_file.is_some() {
            print_load_warnings(node.load_warnings().await, json);
        }
        let on_report = |report| lines.report(describe_job(&report, json));
        let served = tokio::select! {
            () = args.schedule.run(&node, json, on_report) => Ok(()),
            ended = report_events(&node, &lines, json) => ended,
            () = &mut shutdown_signal => Ok(()),
        };
        node.close().await?;
        served
    });
    lines.end();
    served
}

/// Lets a new node in `FILE.quorumlite` keep its database in `FILE`, as `run` would. A running node
/// cannot move its files, so `run` could not use it otherwise.
fn place_new_node(dir: &Path) -> Result<(), Error> {
    match Places::parse(&[dir.with_extension("")]) {
        Ok(places) if places.dir() == resolve(dir) && !paths::is_data_directory(dir) => {
            set_places(places).map(drop)
        }
        _ => Ok(()),
    }
}

/// Writes lines to standard output on a separate thread, so a stalled reader blocks nothing.
struct Lines {
    waiting: SyncSender<String>,
    written: Receiver<()>,
}

impl Lines {
    fn new() -> Result<Lines, Failure> {
        let (waiting, lines) = sync_channel::<String>(LINES);
        let (end, written) = sync_channel(0);
        std::thread::Builder::new().name("output".to_string()).spawn(move || {
            let _end: SyncSender<()> = end;
            let mut out = Output::standard();
            for line in lines {
                // Keep serving even if the output is closed.
                _ = writeln!(out, "{line}").and_then(|()| out.flush());
            }
        })?;
        Ok(Lines { waiting, written })
    }

    fn report(&self, line: impl Display) {
        _ = self.waiting.try_send(line.to_string());
    }

    fn end(self) {
        drop(self.waiting);
        // Nothing is ever sent: this returns when the thread exits or on timeout.
        _ = self.written.recv_timeout(FLUSH_TIMEOUT);
    }
}

/// Prints events until the node stops.
async fn report_events(node: &Node, lines: &Lines, json: bool) -> Result<(), Failure> {
    let events: EventStream = node.events()?;
    let status = node.status()?;
    let ready = if json {
        json!({
            "kind": "ready",
            "node_id": status.node_id,
            "address": status.address,
            "http_url": status.http_url,
        })
        .to_string()
    } else {
        let http = status.http_url.as_ref().map(|url| format!("; it serves {url}"));
        let place = match &status.address {
            Some(address) => format!("at {address}"),
            None => "as a standalone node".to_owned(),
        };
        format!("{} is ready {place}{}", status.node_id, http.unwrap_or_default())
    };
    lines.report(ready);
    while let Some(event) = events.next().await {
        if json {
            lines.report(event_json(&event))
        } else {
            lines.report(&event)
        }
        if event.kind == EventKind::Stopped {
            // Exit with an error, so that a supervisor can restart the process.
            return Err(Error::new(ErrorCode::NodeStopped, event.message).into());
        }
    }
    Ok(())
}

fn describe_job(report: &Report, json: bool) -> String {
    let Report { job, due, databases, duration } = report;
    let seconds = duration.as_secs_f64();
    if json {
        json!({ "kind": job, "due": due.as_secs(), "databases": databases, "seconds": seconds })
            .to_string()
    } else {
        format!("the scheduled {job} took {seconds:.1} s (databases: {databases})")
    }
}

fn event_json(event: &Event) -> serde_json::Value {
    json!({
        "kind": event.kind.as_str(),
        "node_id": event.node_id,
        "term": event.term,
        "index": event.index,
        "message": event.message,
    })
}
