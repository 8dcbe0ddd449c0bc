//! Lowers the log indexes in the answers to a device.
//!
//! A device waits until it has applied the index of each answer, but it gets only the commits of
//! its own databases. Once the member has applied an index, the last of those commits stands for
//! it.

use std::time::Duration;

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Result};
use quorumlite_base::token::Device;

use crate::codec;
use crate::proto::{self, Method};
use crate::replica::Replica;
use quorumlite_consensus::not_ready;

/// How long this member may take to apply what the leader has answered.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the `answer` to a request of `method`, with indexes that `device` will reach.
pub(crate) async fn lower_indexes(
    replica: &Replica,
    device: &Device,
    method: Method,
    answer: Result<Bytes>,
) -> Result<Bytes> {
    let mut highest = 0;
    let answer = change_indexes(method, answer, &mut |index| highest = highest.max(*index));
    if replica.wait_applied(highest, env::now() + APPLY_TIMEOUT).await.is_err() {
        return Err(not_ready("the member is behind the leader").with_effect(Effect::Unknown));
    }
    // If the token is no longer valid, the connection ends anyway.
    let last = replica.consensus.last_index_for(device).unwrap_or(u64::MAX);
    if highest <= last {
        answer
    } else {
        change_indexes(method, answer, &mut |index| *index = last.min(*index))
    }
}

fn change_indexes(
    method: Method,
    answer: Result<Bytes>,
    change: &mut dyn FnMut(&mut u64),
) -> Result<Bytes> {
    let body = answer.map_err(|error| match error.index() {
        Some(mut index) => {
            change(&mut index);
            error.with_index(index)
        }
        None => error,
    })?;
    Ok(match method {
        Method::ReadIndex => {
            let mut response: proto::ReadIndexResponse = codec::decode(body, "a read index")?;
            change(&mut response.index);
            change(&mut response.acknowledged);
            codec::encode(&response)
        }
        Method::Command => {
            let mut response: proto::ExecuteResponse = codec::decode(body, "results")?;
            for result in &mut response.results {
                change(&mut result.index);
            }
            codec::encode(&response)
        }
        Method::Execute => {
            let mut group: proto::GroupResponse = codec::decode(body, "results")?;
            for proto::GroupResult { done, error } in &mut group.results {
                let results = done.iter_mut().flat_map(|done| &mut done.results);
                let errors = error.iter_mut().flat_map(|error| &mut error.index);
                for index in results.map(|result| &mut result.index).chain(errors) {
                    change(index);
                }
            }
            codec::encode(&group)
        }
        _ => body,
    })
}
