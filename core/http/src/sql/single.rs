//! Parses a request that has exactly one read, such as a live query.

use quorumlite::Statement;

pub use super::body::Input;
use super::offload;
use super::plan::Plan;
use super::values::Encoder;
use crate::error::ApiError;
use crate::flags::Flags;

/// The statement of a request in any form that `/db/query` accepts.
pub async fn single_statement(
    input: Input,
    flags: &Flags,
    encoder: Encoder,
) -> Result<Statement, ApiError> {
    let source = input.source(flags);
    offload(source.bytes.len(), move || {
        let mut plan = Plan::new(source.parse(encoder)?, true)?;
        match (plan.refusal, plan.steps.pop()) {
            (Some(refusal), _) => Err(refusal.into()),
            (None, Some((_, statement))) if plan.steps.is_empty() => Ok(statement),
            _ => Err(ApiError::bad_request("the request must have exactly one statement")),
        }
    })
    .await
}
