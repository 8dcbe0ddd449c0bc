//! [`DisputeExchange`]: makes all members refuse a name that one of them has found
//! [reused](quorumlite_pages::store::Undo::is_reused).
//!
//! A deployment can delete a database, put an old file in its place, and then stop the machine. The
//! next machine has neither, so its application would start on an empty database. Each member
//! therefore tells the others which names it **disputes**, and they remember that until it takes it
//! back, or until the database exists again.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_consensus::MemberEntry;
use quorumlite_pages::store::Store;

use super::context::Context;
use crate::proto::{Disputes, Method};

const EXCHANGE_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct DisputeExchange {
    context: Context,
}

impl DisputeExchange {
    pub(super) fn new(context: &Context) -> Arc<DisputeExchange> {
        Arc::new(DisputeExchange { context: context.clone() })
    }

    /// Runs until it is dropped.
    pub(crate) async fn keep_exchanging(&self) {
        while !self.context.store.places().is_empty() {
            env::sleep(env::coalesced_delay(EXCHANGE_INTERVAL)).await;
            _ = self.exchange().await;
        }
    }

    /// Does nothing unless this member knows of a dispute.
    pub(super) async fn exchange(&self) -> Result<()> {
        if self.context.store.undo().disputes().is_empty() {
            return Ok(());
        }
        let own = self.update(None).await?;
        let is_member = !self.context.replica.is_dial_out();
        let others: Vec<_> =
            self.context.replica.consensus.membership.others().filter(|_| is_member).collect();
        let answers = self.send(&others, &own).await;
        for (member, theirs) in others.iter().zip(answers) {
            if theirs.is_some() {
                self.update(theirs).await?;
                continue;
            }
            // A member that was down meanwhile must learn the disputes of one that is down now.
            let mut remembered = disputes_of(&self.context.store, member.node_id.clone());
            remembered.is_relayed = true;
            if !remembered.names.is_empty() {
                let rest = others.iter().filter(|other| other.node_id != member.node_id);
                self.send(&rest.cloned().collect::<Vec<_>>(), &remembered).await;
            }
        }
        Ok(())
    }

    async fn send(&self, members: &[MemberEntry], disputes: &Disputes) -> Vec<Option<Disputes>> {
        let ask = |member| {
            self.context.ask_member(member, Method::ExchangeDisputes, disputes, EXCHANGE_INTERVAL)
        };
        let calls: Vec<_> = members.iter().map(ask).collect();
        join_all(calls).await
    }

    /// Records the disputes of another member, and returns those that this one still has.
    pub(crate) async fn update(&self, theirs: Option<Disputes>) -> Result<Disputes> {
        let node_id = self.context.replica.node_id().to_owned();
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
        self.context.on_store(update).await?
    }

    /// Begins a dispute about `name`, whose file is on this machine.
    pub(super) async fn begin(&self, name: &str) -> Result<()> {
        let dispute = (name.to_owned(), self.context.replica.node_id().to_owned());
        if self.context.store.undo().disputes().contains(&dispute) {
            return Ok(());
        }
        self.context
            .on_store(|store| store.undo().change_disputes(|all| _ = all.insert(dispute)))
            .await??;
        self.exchange().await
    }

    /// What the user must know if a member disputes `name`.
    pub(super) fn describe(&self, name: &str) -> Option<String> {
        let (_, member) = self
            .context
            .store
            .undo()
            .disputes()
            .into_iter()
            .find(|(disputed, _)| disputed == name)?;
        Some(format!(
            "the database {name:?} was dropped, and another program's file then took its name on \
             {member}, so both are kept until you choose. To use that file, run `quorumlite adopt` \
             there. To get the old database back, {}",
            way_back(&self.context.store, name)
        ))
    }
}

/// How to undo the last drop of `name`.
pub(super) fn way_back(store: &Store, name: &str) -> String {
    match store.undo().last_copy_of(name) {
        Some(copy) => format!("run: {}", store.places().load_command(&copy, name)),
        None => "follow the line about it in the logs of the machines".to_owned(),
    }
}

fn disputes_of(store: &Store, node_id: String) -> Disputes {
    let theirs = store.undo().disputes().into_iter().filter(|(_, member)| *member == node_id);
    Disputes { names: theirs.map(|(name, _)| name).collect(), node_id, is_relayed: false }
}
