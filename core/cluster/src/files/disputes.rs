//! Makes all members refuse a name that one of them has found [reused](quorumlite_pages::store::Undo::is_reused).
//!
//! A deployment can delete a database, put an old file in its place, and then stop the machine. The next
//! machine has neither, so its application would start on an empty database. Each member therefore tells
//! the others which names it **disputes**, and they remember that until it takes it back, or until the
//! database exists again.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_pages::store::Store;

use crate::databases::Databases;
use crate::proto::{Disputes, Method};
use quorumlite_consensus::MemberEntry;

const EXCHANGE_INTERVAL: Duration = Duration::from_secs(1);

impl Databases {
    /// Runs until it is dropped.
    pub(crate) async fn keep_exchanging_disputes(self: &Arc<Self>) {
        while !self.store.places().is_empty() {
            env::sleep(env::coalesced_delay(EXCHANGE_INTERVAL)).await;
            _ = self.exchange_disputes().await;
        }
    }

    /// Does nothing unless this member knows of a dispute.
    pub(super) async fn exchange_disputes(&self) -> Result<()> {
        if self.store.undo().disputes().is_empty() {
            return Ok(());
        }
        let own = self.update_disputes(None).await?;
        let is_member = !self.replica.is_dial_out();
        let others: Vec<_> =
            self.replica.consensus.membership.others().filter(|_| is_member).collect();
        let answers = self.send_disputes(&others, &own).await;
        for (member, theirs) in others.iter().zip(answers) {
            if theirs.is_some() {
                self.update_disputes(theirs).await?;
                continue;
            }
            // A member that was down meanwhile must learn the disputes of one that is down now.
            let mut remembered = disputes_of(&self.store, member.node_id.clone());
            remembered.is_relayed = true;
            if !remembered.names.is_empty() {
                let rest = others.iter().filter(|other| other.node_id != member.node_id);
                self.send_disputes(&rest.cloned().collect::<Vec<_>>(), &remembered).await;
            }
        }
        Ok(())
    }

    async fn send_disputes(
        &self,
        members: &[MemberEntry],
        disputes: &Disputes,
    ) -> Vec<Option<Disputes>> {
        let ask =
            |member| self.ask_member(member, Method::ExchangeDisputes, disputes, EXCHANGE_INTERVAL);
        let calls: Vec<_> = members.iter().map(ask).collect();
        join_all(calls).await
    }

    /// Records the disputes of another member, and returns those that this one still has.
    pub(crate) async fn update_disputes(&self, theirs: Option<Disputes>) -> Result<Disputes> {
        let node_id = self.replica.node_id().to_owned();
        let update = move |store: &Store| {
            store.undo().change_disputes(|all| {
                if let Some(theirs) = theirs {
                    all.retain(|(_, member)| theirs.is_relayed || *member != theirs.node_id);
                    all.extend(theirs.names.into_iter().map(|name| (name, theirs.node_id.clone())));
                }
                all.retain(|(name, member)| *member != node_id || store.undo().is_reused(name));
            })?;
            Ok(disputes_of(store, node_id))
        };
        self.on_store(update).await?
    }

    /// Begins a dispute about `name`, whose file is on this machine.
    pub(super) async fn dispute(&self, name: &str) -> Result<()> {
        let dispute = (name.to_owned(), self.replica.node_id().to_owned());
        if self.store.undo().disputes().contains(&dispute) {
            return Ok(());
        }
        self.on_store(|store| store.undo().change_disputes(|all| _ = all.insert(dispute)))
            .await??;
        self.exchange_disputes().await
    }

    /// What the user must know if a member disputes `name`.
    pub(super) fn describe_dispute(&self, name: &str) -> Option<String> {
        let (_, member) =
            self.store.undo().disputes().into_iter().find(|(disputed, _)| disputed == name)?;
        Some(format!(
            "the database {name:?} was dropped, and another program's file then took its name \
             on {member}, so both are kept until you choose. To use that file, run `quorumlite adopt` \
             there. To get the old database back, {}",
            self.way_back(name)
        ))
    }

    /// How to undo the last drop of `name`.
    pub(super) fn way_back(&self, name: &str) -> String {
        match self.store.undo().last_copy_of(name) {
            Some(copy) => format!("run: {}", self.store.places().load_command(&copy, name)),
            None => "follow the line about it in the logs of the machines".to_owned(),
        }
    }
}

fn disputes_of(store: &Store, node_id: String) -> Disputes {
    let theirs = store.undo().disputes().into_iter().filter(|(_, member)| *member == node_id);
    Disputes { names: theirs.map(|(name, _)| name).collect(), node_id, is_relayed: false }
}
