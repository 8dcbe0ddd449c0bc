//! Checks that the voters back up to the store that this member sees.
//!
//! Only the leader uploads. If the same path is another folder on each machine, each folder ends
//! where its machine last led, and looks complete. So each member puts a **probe**, an object with a
//! random name, into its store, and tells the others in its pings. A member that cannot see a voter's
//! probe marks its own store as unshared, which stops a restore and fails `verify`. The leader removes
//! the marker once it sees the probes of all voters.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_archive::{Archive, Catalog, Marker};
use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::random::random_u64;
use quorumlite_base::role::Role;
use quorumlite_consensus::MemberEntry;
use tracing::Instrument;

use super::service::{BackupService, Work, refusal};

/// The other voters with the option `backups`, by where they back up.
#[derive(Default)]
pub(super) struct Voters {
    here: Vec<String>,
    /// They have this node's URL, which leads to another place there.
    hidden: Vec<String>,
    /// They have another URL, as they do while it is being changed.
    elsewhere: Vec<String>,
    /// They have not answered, or have no probe.
    unknown: Vec<String>,
}

impl Voters {
    /// Looks for the probes that the voters have named in the last poll.
    async fn locate(backups: &BackupService, archive: &Archive) -> Result<Voters> {
        let url_of = |id: &str| backups.peers.options(id).map(|options| options.backup_url());
        let own_url = url_of(backups.replica.node_id());
        let mut voters = Voters::default();
        for (member, probe) in probes(backups) {
            let url = url_of(&member.node_id);
            let group = match &probe {
                _ if url == Some(None) => continue,
                Some(probe) if archive.has(probe).await? => &mut voters.here,
                Some(probe) if still_has(backups, &member, probe).await => {
                    let has_other_url = url.is_some() && url != own_url;
                    if has_other_url { &mut voters.elsewhere } else { &mut voters.hidden }
                }
                _ => &mut voters.unknown,
            };
            group.push(member.node_id);
        }
        Ok(voters)
    }

    fn problem(&self, me: &str) -> Option<Error> {
        if !self.hidden.is_empty() {
            return Some(refusal(format!(
                "{me} does not share the backup folder of {}, so a restore would lack writes. Give \
                 all members a new url that leads to one place: a bucket, or a folder that all \
                 machines have mounted",
                self.hidden.join(", ")
            )));
        }
        (!self.elsewhere.is_empty()).then(|| {
            Error::invalid(format!(
                "{me} backs up to another place than {}, so a restore may lack writes: give all \
                 members the same url",
                self.elsewhere.join(", ")
            ))
        })
    }

    /// The reason not to open. If some voter shares this node's store, the fault is the others'.
    pub(super) fn refusal(&self, me: &str) -> Option<Error> {
        self.problem(me).filter(|_| !self.hidden.is_empty() && self.here.is_empty())
    }
}

/// The other voters, and their probes in the last poll.
fn probes(backups: &BackupService) -> Vec<(MemberEntry, Option<String>)> {
    let voters = backups.consensus.membership.others().filter(|member| member.role == Role::Voter);
    let with_probe = |member: MemberEntry| {
        let probe = backups.peers.answer(&member.node_id).and_then(|answer| answer.backups?.probe);
        (member, probe)
    };
    voters.map(with_probe).collect()
}

/// A member that closes stops naming its probe before it removes it.
async fn still_has(backups: &BackupService, member: &MemberEntry, probe: &str) -> bool {
    let pong = backups.peers.ping_member(member).await;
    pong.and_then(|pong| pong.backups?.probe).is_some_and(|named| named == probe)
}

/// Puts this node's probe into the store, unless it is there. Returns whether it was.
pub(super) async fn publish_probe(backups: &BackupService, archive: &Arc<Archive>) -> Result<bool> {
    let published = backups.probe.lock().as_ref().map(|(_, name)| name.clone());
    let name = match published {
        Some(name) if archive.has(&name).await? => return Ok(true),
        Some(name) => name,
        None => format!("member-{:016x}.probe", random_u64()?),
    };
    archive.write_name(&name).await?;
    *backups.probe.lock() = Some((archive.clone(), name));
    Ok(false)
}

/// Reports the voters that back up elsewhere, and marks the store if there are any.
pub(super) async fn compare(backups: &BackupService, archive: &Archive) -> Result<Voters> {
    let voters = Voters::locate(backups, archive).await?;
    let problem = voters.problem(backups.replica.node_id());
    if problem.is_some() {
        archive.write_marker(&marker(backups)).await?;
    }
    backups.report(Work::Sharing, problem);
    Ok(voters)
}

/// Removes the marker from the leader's `timeline` if all voters share the store. Otherwise returns
/// why it stays.
pub(super) async fn review_marker(
    backups: &BackupService,
    archive: &Archive,
    timeline: &Catalog,
) -> Result<Option<Error>> {
    let marker = marker(backups);
    if !timeline.markers.contains(&marker) {
        return Ok(None);
    }
    let voters = Voters::locate(backups, archive).await?;
    let unconfirmed = (!voters.unknown.is_empty()).then(|| {
        Error::invalid(format!(
            "the members did not all back up to this place, and {} cannot confirm that they do: \
             start them with the same url, or remove them from the cluster",
            voters.unknown.join(", ")
        ))
    });
    let problem = voters.problem(backups.replica.node_id()).or(unconfirmed);
    if problem.is_none() {
        archive.remove(&[marker.to_string()]).await?;
    }
    Ok(problem)
}

fn marker(backups: &BackupService) -> Marker {
    Marker::unshared(backups.replica.identity.cluster_hex())
}

/// The last comparison that has found no problem.
#[derive(Default)]
struct Monitor(Option<(Instant, Vec<Option<String>>)>);

impl Monitor {
    /// Compares after each `interval`, and at once if a voter has restarted.
    async fn update(&mut self, backups: &BackupService, interval: Duration) -> Result<()> {
        let Some((archive, _)) = backups.destination.lock().clone() else { return Ok(()) };
        let named: Vec<_> = probes(backups).into_iter().map(|(_, probe)| probe).collect();
        let is_recent = |at: &Instant| env::since(*at) < interval;
        if self.0.as_ref().is_some_and(|(at, before)| is_recent(at) && *before == named) {
            return Ok(());
        }
        self.0 = None;
        // A store that was emptied has lost the probes of the others too.
        if !publish_probe(backups, &archive).await? {
            return Ok(());
        }
        if compare(backups, &archive).await?.problem(backups.replica.node_id()).is_none() {
            self.0 = Some((env::now(), named));
        }
        Ok(())
    }
}

/// Follows the polls until the node closes.
pub(super) fn start(backups: &Arc<BackupService>, interval: Duration) {
    let weak = Arc::downgrade(backups);
    let mut polled = backups.peers.polled.subscribe();
    let task = async move {
        let mut monitor = Monitor::default();
        while polled.changed().await.is_ok() {
            let Some(backups) = weak.upgrade().filter(|b| !b.closing.ended()) else { return };
            if let Err(error) = backups.closing.unless(monitor.update(&backups, interval)).await {
                tracing::debug!(%error, "cannot check that the members share their backups");
            }
        }
    };
    env::spawn(task.in_current_span());
}
