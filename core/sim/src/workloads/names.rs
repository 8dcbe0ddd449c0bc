//! Clients compete for names. No constraint enforces uniqueness: each transaction checks that a
//! name is free and then takes it, which causes write skew unless transactions are serializable.

use std::collections::BTreeMap;

use quorumlite::{Consistency, Transaction};

use super::client::{self, Client};
use super::histories;
use crate::invariants::exactly_once::{Ledger, Outcome, check_repeat};

pub const SCHEMA: &[&str] = &["CREATE TABLE IF NOT EXISTS names(name, claim)"];

/// The number of competing claims per name.
const CLAIMS_PER_NAME: i64 = 4;

#[derive(Default)]
pub struct Names {
    claims: Ledger,
    owners: BTreeMap<i64, i64>,
}

impl Names {
    fn grant(&mut self, claim: i64) {
        let name = claim / CLAIMS_PER_NAME;
        check_repeat(
            format_args!("the owner of name {name}"),
            self.owners.insert(name, claim),
            claim,
        );
    }
}

pub async fn step(client: &Client) -> Option<()> {
    let claim = histories().names.claims.begin();
    let name = claim / CLAIMS_PER_NAME;
    let work = |transaction: Transaction| async move {
        let is_free = transaction
            .query(format!("SELECT 1 FROM names WHERE name = {name}"), ())
            .await?
            .is_empty();
        if is_free {
            client::random_pause().await;
            transaction.execute(format!("INSERT INTO names VALUES ({name}, {claim})"), ()).await?;
        }
        Ok(is_free)
    };
    let transaction = client.node.transaction_with(client::transaction(), work);
    let result = client.call(format!("claim {claim} for name {name}"), transaction).await;
    let names = &mut histories().names;
    names.claims.end(
        claim,
        if matches!(result, Ok(false)) { Outcome::NotApplied } else { Outcome::of(&result) },
    );
    result.ok()?.then(|| names.grant(claim))
}

pub async fn verify(client: &Client) -> Option<()> {
    let claims = client.numbers("SELECT claim FROM names", Consistency::Linearizable).await?;
    let names = &mut histories().names;
    names.claims.check("names", &claims);
    for claim in claims {
        names.grant(claim);
    }
    Some(())
}
