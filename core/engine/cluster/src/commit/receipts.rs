//! The receipts that a commit carries for the system database.

use bytes::Bytes;
use quorumlite_system::Key;
use quorumlite_system::proto::{Receipt, Receipts, RequestId};

use crate::codec;
use crate::routing::ExternalId;

/// The receipts for the commit of a native transaction. The cluster then commits at most one
/// transaction with this `id`, and one with this `key`.
pub fn transaction_receipt(id: Option<ExternalId>, key: Option<Key>) -> Bytes {
    let mut receipts = Vec::new();
    if id.is_some() || key.is_some() {
        let mut receipt = Receipt {
            id: id.map(|id| RequestId::new(id.client, id.sequence, id.acked_below)),
            key: key.map(Key::to_bytes).unwrap_or_default(),
            ..Receipt::default()
        };
        receipt.set_result(&Ok(Vec::new()), usize::MAX);
        receipt.append_to(&mut receipts);
    }
    receipts.into()
}

/// The receipts for the commit of a load, an adoption or a drop, which undoes the writes that have
/// used idempotency keys.
pub fn load_receipt() -> Bytes {
    codec::encode(&Receipts { forgets_keys: true, ..Receipts::default() })
}
