//! Offline access to the Raft log, for `check` and `recover_lost_quorum`.

use quorumlite_pages::proto::Change;
use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_log::{Log, LogPosition, Record};
use quorumlite_system::{Applied, EntryKind};

use super::startup_check;
use super::startup_check::{durable, mismatch, read_error};
use crate::codec;
use crate::member::{MemberEntry, MemberInfo};
use crate::proto;
use crate::types::{Membership, NodeId, Payload, Vote, members};

/// Bytes of log that are read at a time.
const READ_BYTES: usize = 4 << 20;

/// The result of scanning a log.
#[derive(Debug, Default)]
pub struct LogSummary {
    /// The index of the first record; none if there is none.
    pub first_index: Option<u64>,
    /// The last record, or the last one purged.
    pub last: Option<LogPosition>,
    /// The end of the purged prefix.
    pub purged: Option<LogPosition>,
    /// The term of the last vote.
    pub term: u64,
    /// The latest membership in the log or the database.
    pub members: Vec<MemberEntry>,
    /// The checksums of the databases before and after its commits.
    pub checksums: BTreeSet<u64>,
    /// For each database that it creates, replaces or drops, the index of the last such entry.
    pub renewed: BTreeMap<String, u64>,
    /// The problems found.
    pub problems: Vec<Error>,
}

/// Reads all of `log` and compares it with the database's applied state, if known.
pub fn summarize(log: &Log, applied: Option<&Applied>) -> LogSummary {
    let state = log.state();
    let mut summary =
        LogSummary { last: state.last, purged: state.purged, ..LogSummary::default() };
    match stored_vote(log) {
        Ok(vote) => summary.term = vote.map_or(0, |vote| vote.leader_id.term),
        Err(e) => summary.problems.push(unreadable("its vote", e)),
    }
    if let Some(last) = state.last
        && last.term > summary.term
    {
        summary.problems.push(mismatch(format!(
            "the log ends in term {}, after the last vote, of term {}",
            last.term, summary.term
        )));
    }
    let stored = applied
        .and_then(|applied| applied.membership.clone())
        .map(|(position, bytes)| (position.map_or(0, |position| position.index), bytes));
    let mut membership = None;
    if let Some((index, bytes)) = stored {
        match codec::stored_membership(Some((None, bytes))) {
            Ok(stored) => membership = Some((index, stored.membership().clone())),
            Err(e) => summary.problems.push(unreadable("the membership in the database", e)),
        }
    }
    if let Err(e) = read_all(log, &mut summary, &mut membership) {
        summary.problems.push(e);
    }
    summary.members = membership.map(|(_, m)| members(&m)).unwrap_or_default();
    if let Some(applied) = applied
        && let Err(e) = startup_check::check_positions(log, applied)
    {
        summary.problems.push(e);
    }
    summary
}

fn read_all(
    log: &Log,
    summary: &mut LogSummary,
    membership: &mut Option<(u64, Membership)>,
) -> Result<()> {
    let mut next = 0;
    loop {
        let records = log.read(next..u64::MAX, READ_BYTES).map_err(|e| read_error(&e))?;
        let Some(last) = records.last() else { return Ok(()) };
        next = last.index + 1;
        for record in records {
            summary.first_index.get_or_insert(record.index);
            match codec::payload_from_bytes(record.payload) {
                Ok(Payload::Membership(found)) => {
                    if let Some((index, stored)) = membership
                        && *index == record.index
                        && *stored != found
                    {
                        summary.problems.push(mismatch(format!(
                            "the database and the log name different members at index {index}"
                        )));
                    }
                    if membership.as_ref().is_none_or(|(index, _)| *index <= record.index) {
                        *membership = Some((record.index, found));
                    }
                }
                Ok(Payload::Normal(data)) => match codec::decode_data(&data) {
                    Ok(EntryKind::Commits(commits)) => {
                        let states = commits
                            .changes
                            .iter()
                            .filter(|change| !change.is_chunk)
                            .map(Change::result);
                        summary.checksums.extend(states.clone().map(|state| state.checksum));
                        // After a power cut, a file may be at the state before the first commit.
                        summary
                            .checksums
                            .extend(commits.changes.iter().map(|change| change.base_checksum));
                        let renewals = states.filter(|state| state.is_independent());
                        summary
                            .renewed
                            .extend(renewals.map(|_| (commits.database.clone(), record.index)));
                        for change in commits.changes {
                            summary.renewed.extend(
                                change.renamed_from.map(|old| (old.database, record.index)),
                            );
                        }
                    }
                    Ok(_) => {}
                    Err(e) => {
                        summary.problems.push(unreadable(&format!("record {}", record.index), e))
                    }
                },
                Ok(Payload::Blank) => {}
                // All that comes after it may be unknown too.
                Err(e) if e.code() == ErrorCode::FormatTooNew => return Err(e),
                Err(e) => {
                    summary.problems.push(unreadable(&format!("record {}", record.index), e));
                }
            }
        }
    }
}

fn unreadable(what: &str, e: Error) -> Error {
    Error::new(
        ErrorCode::CorruptionLog,
        format!(
            "{what} has a valid checksum but cannot be decoded ({e}); if a newer version wrote \
             it, upgrade this node"
        ),
    )
}

fn stored_vote(log: &Log) -> Result<Option<Vote>> {
    let decode = |bytes| codec::vote_from_proto(Some(codec::decode(bytes, "the stored vote")?));
    log.vote().map(decode).transpose()
}

/// Durably appends a membership with `node_id` as the only member, in a new term. All existing
/// entries are kept, and the next start commits them.
///
/// # Errors
/// `Corruption` if log and database do not match, `Unavailable` if the disk fails.
pub fn become_only_member(
    log: &Log,
    applied: &Applied,
    node_id: &str,
    info: MemberInfo,
) -> Result<LogPosition> {
    startup_check::check_positions(log, applied)?;
    startup_check::close_gap(log, applied)?;
    let last = log.state().last;
    let voted = stored_vote(log)?.map_or(0, |vote| vote.leader_id.term);
    let term = voted.max(last.map_or(0, |last| last.term)) + 1;
    let me = NodeId::from(node_id);
    let vote = proto::Vote { term, node_id: node_id.to_owned(), committed: false };
    let membership =
        Membership::new(vec![BTreeSet::from([me.clone()])], BTreeMap::from([(me, info.into())]))
            .map_err(|e| codec::malformed("a membership").with_source(e))?;
    let at = LogPosition { term, index: last.map_or(0, |last| last.index + 1) };
    let payload = codec::payload_to_bytes(&Payload::Membership(membership));
    let record = Record { term: at.term, index: at.index, payload };
    durable(|done| log.save_vote(vote.encode_to_vec().into(), done))?;
    durable(|done| log.append(vec![record], done))?;
    Ok(at)
}
