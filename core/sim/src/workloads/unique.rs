//! Clients insert the same name into a unique column at once. Some of their commits are bound to
//! fail, while the write lock has already passed on. An insert may be refused only for a row that
//! commits, through a driver too.

use std::collections::BTreeSet;

use quorumlite::{Consistency, ErrorKind, Result, SessionOptions};
use rusqlite::ErrorCode::ConstraintViolation;
use tokio::time::sleep;

use super::client::{self, Client};
use super::connection::Connection;
use super::interface::{self, Failure, Interface};
use super::{histories, process};
use crate::invariants::exactly_once::{Ledger, Outcome, check_repeat};
use crate::rng;
use crate::trace::require;
use crate::world::world;

pub const SCHEMA: &[&str] = &["CREATE TABLE IF NOT EXISTS logins(name UNIQUE, claim)"];

#[derive(Default)]
pub struct Claims {
    ledger: Ledger,
    last_name: i64,
    /// The names that an insert was told are taken.
    refused: BTreeSet<i64>,
}

pub async fn step(client: &Client) -> Option<()> {
    let name = {
        let claims = &mut histories().unique;
        claims.last_name += i64::from(!rng::one_in(4));
        claims.last_name
    };
    let client = &client.expecting(&[ErrorKind::Constraint, ErrorKind::Forbidden]);
    let other = claim_through_any_interface(client, name);
    tokio::join!(claim(client, name), claim(client, name), claim(client, name), other);
    Some(())
}

async fn claim_through_any_interface(client: &Client, name: i64) {
    let Some(interface) = Interface::open(client).await else { return };
    let claim = histories().unique.ledger.begin();
    let sql = format!("INSERT INTO logins VALUES ({name}, {claim})");
    let answer = interface.write("SELECT count(*) FROM logins", &sql).await;
    interface.close().await;
    let is_duplicate = match &answer {
        Err(Failure::Native(error)) => error.kind() == ErrorKind::Constraint,
        Err(Failure::Driver(error)) => error.sqlite_error_code() == Some(ConstraintViolation),
        _ => false,
    };
    let claims = &mut histories().unique;
    claims.ledger.end(claim, interface::outcome(&answer));
    if is_duplicate {
        claims.refused.insert(name);
    }
}

async fn claim(client: &Client, name: i64) {
    let claim = histories().unique.ledger.begin();
    let sql = format!("INSERT INTO logins VALUES ({name}, {claim})");
    let id = process::request_id();
    let kind = rng::below(6);
    let insert = async {
        match kind {
            0 => client.node.execute(&sql, ()).await.map(drop),
            1 => client.node.session(SessionOptions::default())?.execute(&sql, ()).await.map(drop),
            2 | 3 => in_transaction(client, &sql).await,
            // No instance has this fence.
            4 => process::commit(client, sql.clone(), None, Some(1)).await.map(drop),
            _ => process::commit(client, sql.clone(), Some(id), None).await.map(drop),
        }
    };
    // The process has lost its node, and asks the next one while its commit is still on the way.
    let resolve = async {
        (kind == 5).then_some(())?;
        let plan = &world().plan;
        sleep(rng::up_to((plan.latency + plan.sync + plan.apply) * rng::pick(&[0, 2, 6]))).await;
        client.call(format!("resolve claim {claim}"), process::resolve(client, id)).await.ok()
    };
    let (result, resolved) = tokio::join!(client.call(&sql, insert), resolve);
    let claims = &mut histories().unique;
    let mut outcome = Outcome::of(&result);
    if let Some(is_applied) = resolved {
        world().count("resolved-commits");
        let known = Some(outcome).filter(|outcome| *outcome != Outcome::Unknown);
        outcome = if is_applied { Outcome::Applied } else { Outcome::NotApplied };
        check_repeat(format_args!("the outcome of claim {claim}"), known, outcome);
    }
    claims.ledger.end(claim, outcome);
    if result.is_err_and(|error| error.kind() == ErrorKind::Constraint) {
        claims.refused.insert(name);
    }
}

async fn in_transaction(client: &Client, sql: &str) -> Result<()> {
    let connection = Connection::begin(client, client::mode()).await?;
    connection.write(sql, vec![().into()]).await?;
    connection.commit().await
}

pub async fn verify(client: &Client) -> Option<()> {
    let found = client.numbers("SELECT claim FROM logins", Consistency::Linearizable).await?;
    let names = client.numbers("SELECT name FROM logins", Consistency::Linearizable).await?;
    let claims = &histories().unique;
    claims.ledger.check("logins", &found);
    let free: Vec<_> = claims.refused.iter().filter(|name| !names.contains(name)).collect();
    require!(free.is_empty(), "the names {free:?} were refused as duplicates, but nobody has them");
    Some(())
}
