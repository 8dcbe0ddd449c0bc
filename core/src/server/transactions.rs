//! Runs the calls of a client's transactions.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::ExternalId;
use quorumlite_cluster::consensus::codec::{rows_to_proto, statement_from_proto};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::client::Client;
use crate::protocol::reply::Body;
use crate::protocol::transaction_call::Call;
use crate::protocol::{
    Batch, Empty, EndSavepoint, Reply, TransactionCall, TransactionState, unsupported,
};
use crate::transaction::provisional::SentResults;
use crate::transaction::wire::{decode_params, decode_statements};
use crate::transaction::{LocalTransaction, TransactionOptions};

struct HostedTransaction {
    transaction: LocalTransaction,
    sent: Mutex<SentResults>,
    /// Delays the owner's shutdown until the transaction has ended.
    shutdown_delay: Mutex<Option<TaskTrackerToken>>,
}

/// The timeout of a call is that of its transaction's options.
pub(super) async fn handle(
    client: &Arc<Client>,
    call: TransactionCall,
    _timeout: Option<Duration>,
) -> Result<Reply> {
    let TransactionCall { transaction: id, start, observed, call } = call;
    let call = call.ok_or_else(unsupported)?;
    let hosted = if id == 0 {
        // The token comes first, so that a drain either waits for this call or refuses it.
        let shutdown_delay = Mutex::new(Some(client.delay_shutdown()));
        if client.is_draining() {
            return Ok(Body::Moved(Empty {}).into());
        }
        let start = start.unwrap_or_default();
        let options = TransactionOptions::from_proto(&start)?;
        let transaction = LocalTransaction::new(&client.local, options, start.after)?;
        Arc::new(HostedTransaction { transaction, sent: Mutex::default(), shutdown_delay })
    } else {
        client.get::<HostedTransaction>(id)?
    };
    hosted.sent.lock().observe(&observed);
    let body = hosted.run(client, call).await;
    let state = TransactionState {
        ended: hosted.transaction.check().err().map(|reason| (&reason).into()),
        conflict: hosted.transaction.conflict(),
        settled: hosted.sent.lock().take_settled(),
    };
    if state.ended.is_some() {
        *hosted.shutdown_delay.lock() = None;
    }
    Ok(Reply {
        // This comes last, so that a cancelled call leaves no object behind.
        created: if id == 0 { client.insert(hosted) } else { 0 },
        transaction: Some(state),
        body: body.unwrap_or_else(|error| Some(Body::Error((&error).into()))),
        ..Reply::default()
    })
}

impl HostedTransaction {
    async fn run(&self, client: &Arc<Client>, call: Call) -> Result<Option<Body>> {
        let transaction = &self.transaction;
        Ok(Some(match call {
            Call::Query(statement) => {
                let Statement { sql, params, .. } = statement_from_proto(statement)?;
                Body::Rows(rows_to_proto(&transaction.query(sql, params).await?))
            }
            Call::QueryStream(statement) => {
                let Statement { sql, params, .. } = statement_from_proto(statement)?;
                let stream = boxed(transaction.query_stream(sql, params)).await?;
                Body::Cursor(client.cursor(stream).await?)
            }
            Call::Batch(Batch { statements, sql }) => {
                let results = match sql {
                    None => transaction.execute_batch(decode_statements(statements)?).await?,
                    Some(sql) => {
                        vec![transaction.execute_many(sql, decode_params(statements)?).await?]
                    }
                };
                self.sent.lock().encode(&results)
            }
            Call::BeginSavepoint(_) => Body::Number(transaction.begin_savepoint().await?),
            Call::EndSavepoint(EndSavepoint { number, keep }) => {
                match number {
                    Some(number) => transaction.end_savepoint(number, keep).await?,
                    None if keep => transaction.release_savepoint().await?,
                    None => transaction.rollback_to_savepoint().await?,
                }
                return Ok(None);
            }
            Call::Commit(id) => {
                let id = ExternalId::try_from(id)?;
                Body::Number(transaction.commit(Some(id)).await?)
            }
            Call::Rollback(_) => return boxed(transaction.try_rollback()).await.map(|()| None),
        }))
    }
}
