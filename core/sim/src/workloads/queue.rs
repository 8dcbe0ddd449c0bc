//! A job queue. Queued writes insert jobs in order, and each job is claimed by one ticket.

use std::collections::BTreeMap;

use quorumlite::Consistency;

use super::client::{self, Client};
use super::histories;
use crate::invariants::exactly_once::{Ledger, Outcome, check_repeat};
use crate::rng;
use crate::trace::require;

pub const SCHEMA: &[&str] =
    &["CREATE TABLE IF NOT EXISTS jobs(id INTEGER PRIMARY KEY, job, ticket)"];

#[derive(Default)]
pub struct Queue {
    jobs: Ledger,
    tickets: Ledger,
    /// Which ticket was given which job.
    taken: BTreeMap<i64, i64>,
}

impl Queue {
    fn give(&mut self, job: i64, ticket: i64) {
        check_repeat(
            format_args!("the ticket of job {job}"),
            self.taken.insert(job, ticket),
            ticket,
        );
    }
}

pub async fn step(client: &Client) -> Option<()> {
    if rng::one_in(3) { put(client).await } else { take(client).await }
}

async fn put(client: &Client) -> Option<()> {
    let mut queued = Vec::new();
    for _ in 0..rng::within(1..=4) {
        let job = histories().queue.jobs.begin();
        let enqueue = client.node.enqueue(format!("INSERT INTO jobs(job) VALUES ({job})"), ());
        queued.push((job, client.call(format!("enqueue job {job}"), enqueue).await.ok()?));
    }
    let mut last = 0;
    for (job, write) in queued {
        // A queued write is retried for as long as its node is open.
        let waiting = client.call(format!("wait for job {job}"), write.wait());
        let result = tokio::time::timeout(client::timeout(), waiting).await.ok()?;
        histories().queue.jobs.end(job, Outcome::of(&result));
        let rowid = result.ok()?.last_insert_rowid;
        require!(
            rowid > std::mem::replace(&mut last, rowid),
            "job {job} has overtaken the one before it"
        );
    }
    Some(())
}

async fn take(client: &Client) -> Option<()> {
    let ticket = histories().queue.tickets.begin();
    let first = "(SELECT min(id) FROM jobs WHERE ticket IS NULL)";
    let sql = format!("UPDATE jobs SET ticket = {ticket} WHERE id = {first} RETURNING job");
    let result = client.write(sql).await;
    let queue = &mut histories().queue;
    let job = result.as_ref().map(|result| client::numbers(&result.rows).pop());
    queue.tickets.end(
        ticket,
        if matches!(job, Ok(None)) { Outcome::NotApplied } else { Outcome::of(&result) },
    );
    queue.give(job.ok()??, ticket);
    Some(())
}

pub async fn verify(client: &Client) -> Option<()> {
    let rows = client.read("SELECT job, ticket FROM jobs", Consistency::Linearizable).await?;
    let queue = &mut histories().queue;
    queue.jobs.check("jobs", &client::numbers(&rows));
    let taken = rows.values().iter().filter_map(|row| row[0].as_i64().zip(row[1].as_i64()));
    let (jobs, tickets): (Vec<_>, Vec<_>) = taken.unzip();
    queue.tickets.check("the tickets of jobs", &tickets);
    for (job, ticket) in jobs.into_iter().zip(tickets) {
        queue.give(job, ticket);
    }
    Some(())
}
