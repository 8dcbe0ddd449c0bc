//! Registers that are read, written, and compared and swapped. All clients use one until its
//! history is full.

use quorumlite::Consistency;

use super::client::Client;
use super::histories;
use crate::invariants::exactly_once::Outcome;
use crate::invariants::linearizable::{Call, History, Response};
use crate::rng;

pub const SCHEMA: &[&str] =
    &["CREATE TABLE IF NOT EXISTS registers(id INTEGER PRIMARY KEY, value)"];

#[derive(Default)]
pub struct Registers {
    histories: Vec<History>,
    /// The last value that was given out.
    value: i64,
}

impl Registers {
    /// The register, the call, and its number.
    fn begin(&mut self) -> (usize, Call, usize) {
        if self.histories.last().is_none_or(History::is_full) {
            self.histories.push(History::default());
        }
        let call = match rng::below(5) {
            0..3 => Call::Read,
            3 => Call::Write(self.value + 1),
            _ => Call::Swap(self.value, self.value + 1),
        };
        self.value += i64::from(call != Call::Read);
        let id = self.histories.len() - 1;
        (id, call, self.histories[id].call(call))
    }
}

pub async fn step(client: &Client) -> Option<()> {
    let (id, call, number) = histories().registers.begin();
    let (answer, outcome) = match call {
        Call::Read => (read(client, id).await, Outcome::NotApplied),
        Call::Write(to) => {
            change(client, format!("REPLACE INTO registers VALUES ({id}, {to})")).await
        }
        Call::Swap(from, to) => {
            let sql =
                format!("UPDATE registers SET value = {to} WHERE id = {id} AND value = {from}");
            change(client, sql).await
        }
    };
    let history = &mut histories().registers.histories[id];
    match (answer, outcome) {
        (Some(answer), _) => history.answer(number, answer),
        (None, Outcome::NotApplied) => history.withdraw(number),
        (None, _) => {}
    }
    Some(())
}

async fn read(client: &Client, id: usize) -> Option<Response> {
    let sql = format!("SELECT value FROM registers WHERE id = {id}");
    let found = client.numbers(&sql, Consistency::Linearizable).await?;
    Some(Response::Value(found.first().copied()))
}

async fn change(client: &Client, sql: String) -> (Option<Response>, Outcome) {
    let result = client.write(sql).await;
    let outcome = Outcome::of(&result);
    (result.ok().map(|result| Response::Changed(result.rows_affected == 1)), outcome)
}

pub async fn verify(client: &Client) -> Option<()> {
    let rows = client.read("SELECT id, value FROM registers", Consistency::Linearizable).await?;
    for (id, history) in histories().registers.histories.iter_mut().enumerate() {
        let row = rows.values().iter().find(|row| row[0].as_i64() == Some(id as i64));
        let last = history.call(Call::Read);
        history.answer(last, Response::Value(row.and_then(|row| row[1].as_i64())));
        history.check(id);
    }
    Some(())
}
