//! Replaces a member whose log, vote or database is too damaged to open, or is a
//! [copy](super::relocation).
//!
//! The node takes a new directory ID and joins like an empty one, so it cannot vote before its
//! former membership is removed. Nothing changes until a leader has confirmed a quorum without this
//! node. That quorum holds every committed entry.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use futures_util::StreamExt;
use futures_util::future::join_all;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::host::files;
use quorumlite_base::role::Role;
use quorumlite_system::Database;
use quorumlite_transport::{Client, Lane, Local, machines, resolve_service};

use super::relocation::Relocation;
use crate::codec;
use crate::config::Config;
use crate::directory::{
    DIAL_OUT_MARKER, MEMBERS_FILE, REJOIN_MARKER, directory_error, hex, known_addresses, unhex,
};
use crate::identity::Identity;
use crate::proto::{self, Method};
use quorumlite_base::random::random_id;
use quorumlite_consensus::{Consensus, DirectoryId, INCOMING, MemberEntry, SEED_FILE};

/// Holds [`PARTS`] until the node has joined.
const DAMAGED_DIR: &str = "damaged";
const PARTS: [&str; 3] = ["state", "log", INCOMING];

const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The addresses cannot be saved while the disk is full.
const SAVE_RETRY_INTERVAL: Duration = Duration::from_secs(5);

const NO_MAJORITY: &str = "nothing was changed, because no healthy majority responded without this \
    node. Start the other members and open it again, or use recover_lost_quorum on a healthy member";

/// The content of the marker file, which exists from the decision until the node has joined.
struct Marker {
    new_id: DirectoryId,
    role: Role,
    addresses: Vec<String>,
}

/// The steps of opening a directory that concern a rejoin.
#[derive(Clone)]
pub(crate) struct Rejoin {
    dir: PathBuf,
    identity: Arc<Identity>,
    /// Where to look for the leader.
    addresses: Vec<String>,
    listens: bool,
    /// The role with which the node would join if it were empty, if it has `join` or `peers`.
    role_if_empty: Option<Role>,
    /// The directory is a dial-out replica, and is opened as one.
    is_dial_out: bool,
}

impl Rejoin {
    pub(crate) fn new(dir: &Path, identity: &Arc<Identity>, config: &Config) -> Rejoin {
        let seeds = [&config.join[..], &config.peers].concat();
        Rejoin {
            dir: dir.to_owned(),
            identity: identity.clone(),
            role_if_empty: (!seeds.is_empty()).then_some(config.role),
            addresses: [seeds, known_addresses(dir)].concat(),
            listens: config.listen.is_some(),
            is_dial_out: config.is_dial_out() && dir.join(DIAL_OUT_MARKER).exists(),
        }
    }

    /// Completes the changes to the files that an interrupted rejoin has begun. Returns the
    /// addresses of the members that it has found.
    pub(crate) async fn resume(&self) -> Result<BTreeSet<String>> {
        self.blocking(Rejoin::prepare).await?;
        Ok(self.marker().into_iter().flat_map(|marker| marker.addresses).collect())
    }

    /// Calls `start`. If that finds damage, or the directory is a copy that must rejoin, calls it on
    /// an empty directory once that is safe.
    ///
    /// # Errors
    /// Those of `start`; `CONFIG_COPIED`; `Closed` if `abandoned` completes while waiting for a
    /// leader; disk errors.
    pub(crate) async fn start<F: Future<Output = Result<Consensus>>>(
        &self,
        start: impl Fn() -> F,
        relocation: &Relocation,
        client: &Client,
        deadline: Instant,
        abandoned: impl Future<Output = ()>,
    ) -> Result<Consensus> {
        let cause = if relocation.must_rejoin {
            relocation.refuse_if_obsolete(client, &self.identity).await?;
            relocation.copied()
        } else {
            match start().await {
                Err(e) if is_damage(&e) => e,
                started => return started,
            }
        };
        let decision = tokio::select! {
            decision = self.wait_until_safe(relocation, client, deadline) => decision,
            () = abandoned => return Err(Error::closed()),
        };
        let (role, addresses) = decision.map_err(|advice| cause.clone().with_advice(advice))?;
        tracing::error!(error = %cause, "discarding this node's log and rejoining the cluster");
        let text = format!("{}\n{}\n{}", hex(&random_id()?), role.as_str(), addresses.join("\n"));
        self.identity.save_file(REJOIN_MARKER, &text, true)?;
        self.resume().await?;
        // Only now may a copy pass for an original.
        if relocation.must_rejoin {
            self.identity.save_home().await;
        }
        start().await
    }

    /// The options with which the node enters its cluster.
    pub(crate) fn options(&self, config: &Config) -> Config {
        let mut config = config.clone();
        if let Some(marker) = self.marker() {
            config.join.extend(marker.addresses);
            config.role = marker.role;
            config.keeps_role = false;
            config.takeover = None;
        }
        config
    }

    /// Call this once the node is a member. Deletes any damaged files, and keeps the members'
    /// addresses on disk from now on.
    pub(crate) async fn finish(self, consensus: &Consensus) {
        if self.marker().is_some()
            && let Err(error) = self.blocking(Rejoin::clean_up).await
        {
            tracing::warn!(%error, "the damaged files remain until the next start");
        }
        let mark = |this: &Rejoin| {
            let text = this.identity.token().map_or("", |_| "token");
            this.identity.save_file(DIAL_OUT_MARKER, text, false)
        };
        if consensus.leadership.is_dial_out()
            && !self.is_dial_out
            && let Err(error) = self.blocking(mark).await
        {
            tracing::debug!(%error, "cannot mark the directory as a dial-out replica");
        }
        let mut saved = known_addresses(&self.dir);
        let mut changes = consensus.membership.watch_other_addresses();
        env::spawn(async move {
            let mut addresses = saved.clone();
            loop {
                let wait = if addresses == saved { env::FOREVER } else { SAVE_RETRY_INTERVAL };
                match env::timeout(wait, changes.next()).await {
                    Ok(Some(changed)) => addresses = changed,
                    Ok(None) => return,
                    Err(_) => {}
                }
                if addresses == saved {
                    continue;
                }
                let text = addresses.join("\n");
                let save = move |this: &Rejoin| this.identity.save_file(MEMBERS_FILE, &text, false);
                match self.blocking(save).await {
                    Ok(()) => saved = addresses.clone(),
                    Err(error) => tracing::debug!(%error, "cannot save the members' addresses"),
                }
            }
        });
    }

    /// Returns this node's role and the members' addresses, or else advice.
    async fn wait_until_safe(
        &self,
        relocation: &Relocation,
        client: &Client,
        deadline: Instant,
    ) -> Result<(Role, Vec<String>), String> {
        if self.is_dial_out {
            // It has acknowledged nothing.
            return Ok((Role::Learner, self.addresses.clone()));
        }
        let stored = relocation.other_addresses(&self.identity.node_id());
        let addresses = BTreeSet::from_iter(self.addresses.iter().chain(&stored));
        if !self.listens || addresses.is_empty() || self.identity.cluster_id().is_none() {
            let advice = "open it with listen and join if it has a cluster, or restore a backup";
            return Err(advice.to_owned());
        }
        // A copy may be from before an earlier rejoin or a removal.
        let role_if_unlisted = self.role_if_empty.filter(|_| relocation.must_rejoin);
        let wait = async {
            loop {
                let mut asked = Vec::new();
                for address in &addresses {
                    asked.push(ask_leader(client, address));
                }
                let listed = join_all(asked).await.into_iter().flatten().next();
                if let Some(members) = listed {
                    let Some(role) = self.role_in(&members).or(role_if_unlisted) else {
                        let advice =
                            "it is no longer a member: move its directory away and join again";
                        return Err(advice.to_owned());
                    };
                    if has_sound_majority(client, &members).await {
                        let addresses = members.into_iter().map(|m| m.info.address);
                        return Ok((role, addresses.collect::<Vec<_>>()));
                    }
                }
                env::sleep(RETRY_INTERVAL).await;
            }
        };
        match env::timeout_at(deadline, wait).await {
            Ok(decision) => decision,
            Err(_) if relocation.must_rejoin => Err(relocation.advice_for_copy()),
            Err(_) => Err(NO_MAJORITY.to_owned()),
        }
    }

    fn role_in(&self, members: &[MemberEntry]) -> Option<Role> {
        let name = self.identity.node_id();
        let directory = self.identity.directory_id();
        let is_same = |m: &&MemberEntry| m.info.directory.is_none_or(|id| id == directory);
        let listed = members.iter().find(|m| m.node_id == name).filter(is_same);
        // An interrupted rejoin has not added the new directory yet.
        listed.map(|m| m.info.wanted).or_else(|| Some(self.marker()?.role))
    }

    fn marker(&self) -> Option<Marker> {
        let mut lines = lines(&self.dir.join(REJOIN_MARKER)).into_iter();
        let new_id = unhex(&lines.next()?)?;
        let role = lines.next()?.parse().ok()?;
        Some(Marker { new_id, role, addresses: lines.collect() })
    }

    /// Makes the files ready to open. Every step can be repeated after a crash.
    fn prepare(&self) -> Result<()> {
        match self.marker() {
            Some(marker) if self.identity.directory_id() != marker.new_id => {
                self.move_files().map_err(|e| directory_error(&self.dir, e))?;
                self.identity.replace_directory_id(marker.new_id)
            }
            _ => Ok(()),
        }
    }

    fn move_files(&self) -> io::Result<()> {
        let damaged = self.dir.join(DAMAGED_DIR);
        let incoming = self.dir.join(INCOMING);
        files::create_dir_all(&damaged)?;
        files::sync_dir(&self.dir)?;
        for part in PARTS.into_iter().filter(|part| self.dir.join(part).exists()) {
            remove(&damaged.join(part))?;
            files::rename(self.dir.join(part), damaged.join(part))?;
        }
        files::create_dir_all(&incoming)?;
        // Without this link, all pages are transferred.
        _ = fs::hard_link(Database::path_in(&damaged), incoming.join(SEED_FILE));
        files::sync_dir(&damaged)?;
        files::sync_dir(&self.dir)
    }

    fn clean_up(&self) -> Result<()> {
        let damaged = self.dir.join(DAMAGED_DIR);
        let removed = PARTS.iter().try_for_each(|part| remove(&damaged.join(part)));
        // The application may keep files of its own there.
        _ = fs::remove_dir(&damaged);
        removed
            .and_then(|()| remove(&self.dir.join(INCOMING).join(SEED_FILE)))
            .and_then(|()| remove(&self.dir.join(REJOIN_MARKER)))
            .and_then(|()| files::sync_dir(&self.dir))
            .map_err(|e| directory_error(&self.dir, e))
    }

    async fn blocking(
        &self,
        step: impl FnOnce(&Rejoin) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let this = self.clone();
        blocking(move || step(&this)).await
    }
}

/// Mismatched parts, a diverged history and newer formats need an operator instead.
fn is_damage(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::CorruptionLog | ErrorCode::CorruptionDatabase)
        || error.kind() == ErrorKind::Corruption && matches!(error.code(), ErrorCode::Sqlite(_))
}

/// The members, if the leader is behind `address`. It first confirms a quorum, and this node
/// answers no request yet.
async fn ask_leader(client: &Client, address: &str) -> Option<Vec<MemberEntry>> {
    let request = proto::BarrierRequest { timeout_ms: CALL_TIMEOUT.as_millis() as u64 };
    for node in resolve_service(address.to_owned()).await {
        for machine in machines(&node).await {
            if let Some(listed) = call(client, &machine, None, Method::ListMembers, &request).await
            {
                return codec::members_from_proto(listed).ok();
            }
        }
    }
    None
}

async fn has_sound_majority(client: &Client, members: &[MemberEntry]) -> bool {
    let request = proto::PingRequest::default();
    let mut pings = Vec::new();
    for m in members.iter().filter(|m| m.role == Role::Voter) {
        pings.push(call(client, &m.info.address, Some(&m.node_id), Method::Ping, &request));
    }
    let pongs: Vec<Option<proto::PingResponse>> = join_all(pings).await;
    pongs.iter().flatten().filter(|pong| !pong.damaged).count() > pongs.len() / 2
}

async fn call<M: prost::Message + Default>(
    client: &Client,
    address: &str,
    node_id: Option<&str>,
    method: Method,
    request: &impl prost::Message,
) -> Option<M> {
    let body = codec::encode(request);
    let answer = client.call(address, node_id, Lane::Control, method as u32, body, CALL_TIMEOUT);
    codec::decode(answer.await.ok()?, "an answer").ok()
}

/// The lines of a file; none if it is missing or unreadable.
fn lines(path: &Path) -> Vec<String> {
    fs::read_to_string(path).unwrap_or_default().lines().map(str::to_owned).collect()
}

fn remove(path: &Path) -> io::Result<()> {
    if path.is_file() { files::remove_file(path) } else { files::remove_dir_all(path) }
}
