//! Transactions are strictly serializable: there is an order of them, which agrees with real time,
//! in which each saw all that came before it and nothing else (Papadimitriou, "The Serializability
//! of Concurrent Database Updates", 1979).
//!
//! Searching for that order is too slow. But if every write appends a unique number to a list, the
//! lists reveal the dependencies, and an order exists exactly if they have no cycle (Adya's thesis,
//! 1999, chapter 3; Kingsbury and Alvaro, "Elle", VLDB 2020). This check takes linear time.

use std::collections::BTreeMap;

use super::exactly_once::Outcome;
use crate::trace::broken;

/// The lists by key.
pub type Lists = BTreeMap<i64, Vec<i64>>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// The list's key and the appended number.
    Append(i64, i64),
    /// The list's key and the content read.
    Read(i64, Vec<i64>),
}

#[derive(Debug, Clone)]
pub struct Transaction {
    /// The logical times of its start and of its commit's response.
    pub began: usize,
    pub ended: Option<usize>,
    pub outcome: Outcome,
    pub steps: Vec<Step>,
}

/// Checks `history` against the final `lists`.
pub fn check(history: &[Transaction], lists: &Lists) {
    if let Err(what) = anomaly(history, lists) {
        broken!("{what}")
    }
}

pub(super) fn anomaly(history: &[Transaction], lists: &Lists) -> Result<(), String> {
    let writers = writers(history, lists)?;
    let is_committed = committed(history, &writers)?;
    // Timestamps are graph nodes too, numbered after the transactions. Real-time order then needs
    // one edge per timestamp instead of one per pair.
    let moments = history.iter().map(|t| t.ended.unwrap_or(t.began) + 1).max().unwrap_or(0);
    let mut graph = Graph(vec![Vec::new(); history.len() + moments]);
    for moment in history.len() + 1..graph.0.len() {
        graph.add(moment - 1, moment);
    }
    for writers in writers.values() {
        for pair in writers.windows(2) {
            graph.add(pair[0], pair[1]);
        }
    }
    for (id, transaction) in history.iter().enumerate().filter(|(id, _)| is_committed[*id]) {
        graph.add(history.len() + transaction.began, id);
        if let (Some(ended), Outcome::Applied) = (transaction.ended, transaction.outcome) {
            graph.add(id, history.len() + ended);
        }
        let mut own = Lists::new();
        for step in &transaction.steps {
            let (key, seen) = match step {
                Step::Append(key, number) => {
                    own.entry(*key).or_default().push(*number);
                    continue;
                }
                Step::Read(key, seen) => (key, seen),
            };
            let list = lists.get(key).map_or(&[][..], Vec::as_slice);
            if !list.starts_with(seen) {
                return Err(format!(
                    "transaction {id} read {seen:?} in list {key}, which became {list:?}"
                ));
            }
            let writers = writers.get(key).map_or(&[][..], Vec::as_slice);
            let own = own.get(key).map_or(&[][..], Vec::as_slice);
            let own_visible = writers[..seen.len()].iter().filter(|writer| **writer == id).count();
            if !seen.ends_with(own) || own_visible != own.len() {
                return Err(format!(
                    "transaction {id} had appended {own:?} to list {key}, and read {seen:?}"
                ));
            }
            if let Some(before) = writers[..seen.len()].last() {
                graph.add(*before, id);
            }
            if let Some(after) = writers.get(seen.len()) {
                graph.add(id, *after);
            }
        }
    }
    let Some(cycle) = graph.cycle() else { return Ok(()) };
    let cycle = cycle.iter().filter_map(|id| Some(format!("{id} {:?}", history.get(*id)?.steps)));
    Err(format!(
        "each of these transactions comes before the next: {}",
        cycle.collect::<Vec<_>>().join(", ")
    ))
}

/// The transaction that appended each element of each list.
fn writers(history: &[Transaction], lists: &Lists) -> Result<BTreeMap<i64, Vec<usize>>, String> {
    let mut unseen = BTreeMap::new();
    for (id, transaction) in history.iter().enumerate() {
        unseen
            .extend(appends(transaction).enumerate().map(|(place, append)| (append, (id, place))));
    }
    let mut writers = BTreeMap::new();
    for (key, list) in lists {
        let mut found: Vec<(usize, usize)> = Vec::new();
        for number in list {
            let writer = unseen.remove(&(*key, *number));
            let writer = writer
                .ok_or(format!("{number} is in list {key} more often than it was appended"))?;
            if found.last().is_some_and(|last| last.0 == writer.0 && last.1 > writer.1) {
                return Err(format!(
                    "the appends of transaction {} are out of order in list {key}",
                    writer.0
                ));
            }
            found.push(writer);
        }
        writers.insert(*key, found.into_iter().map(|(id, _)| id).collect());
    }
    Ok(writers)
}

/// Which transactions committed. Each must be atomic and match its reported outcome.
fn committed(
    history: &[Transaction],
    writers: &BTreeMap<i64, Vec<usize>>,
) -> Result<Vec<bool>, String> {
    let mut present = vec![0; history.len()];
    for id in writers.values().flatten() {
        present[*id] += 1;
    }
    let judge = |(id, transaction): (usize, &Transaction)| {
        let present = present[id];
        let all = appends(transaction).count();
        match transaction.outcome {
            Outcome::NotApplied | Outcome::Unknown if present == 0 => Ok(false),
            Outcome::Applied | Outcome::Unknown if present == all => Ok(true),
            outcome => Err(format!(
                "{present} of {all} appends of transaction {id} are there; it was {outcome:?}"
            )),
        }
    };
    history.iter().enumerate().map(judge).collect()
}

fn appends(transaction: &Transaction) -> impl Iterator<Item = (i64, i64)> {
    transaction.steps.iter().filter_map(|step| match step {
        Step::Append(key, number) => Some((*key, *number)),
        Step::Read(..) => None,
    })
}

/// Each node's predecessors.
struct Graph(Vec<Vec<usize>>);

impl Graph {
    fn add(&mut self, before: usize, after: usize) {
        if before != after {
            self.0[after].push(before);
        }
    }

    /// Removes nodes without predecessors (Kahn, 1962). Following predecessors from any remaining
    /// node leads into a cycle.
    fn cycle(&self) -> Option<Vec<usize>> {
        let mut waits: Vec<_> = self.0.iter().map(Vec::len).collect();
        let mut after = vec![Vec::new(); waits.len()];
        for (node, before) in self.0.iter().enumerate() {
            for before in before {
                after[*before].push(node);
            }
        }
        let mut free: Vec<_> = (0..waits.len()).filter(|node| waits[*node] == 0).collect();
        while let Some(node) = free.pop() {
            for &next in &after[node] {
                waits[next] -= 1;
                free.extend((waits[next] == 0).then_some(next));
            }
        }
        let mut path = vec![waits.iter().position(|waits| *waits > 0)?];
        loop {
            let before = *self.0[path[path.len() - 1]].iter().find(|node| waits[**node] > 0)?;
            if let Some(start) = path.iter().position(|node| *node == before) {
                return Some(path.drain(start..).rev().collect());
            }
            path.push(before);
        }
    }
}
