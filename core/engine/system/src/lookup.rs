//! [`Lookups`]: decides which requests may take effect in a commit. The leader asks before it runs
//! them, and again before it appends the commit.

use std::collections::BTreeSet;

use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::database::Database;
use crate::outcome::CommandResult;
use crate::proto::{OutboxPosition, Receipt};
use crate::state::keys::Key;
use crate::state::tokens;

/// What the applied state says about a request.
pub enum Lookup {
    /// It may run, and its outcome must be recorded.
    New,
    /// It must not run, and this error must be recorded as its outcome.
    Fails(Error),
    /// It must not run, and nothing is recorded. The answer has a log index.
    Answered(CommandResult),
    /// An earlier request of this commit has its ID, key or place in an outbox. The answer depends
    /// on the outcome of that one.
    Repeated,
}

impl Database {
    /// The last write in the epoch of `write` that has an outcome, with the log index of that.
    /// Blocks.
    ///
    /// # Errors
    /// `REPLICA_DAMAGED`; disk errors.
    pub fn outbox_position(&self, write: &OutboxPosition) -> Result<Option<OutboxPosition>> {
        write.last_of_epoch(&self.0.rows).map_err(|error| self.fail(error))
    }
}

/// The requests of one commit, in their order.
pub struct Lookups<'a> {
    system: &'a Database,
    database: &'a str,
    now_us: i64,
    ids: BTreeSet<(u128, u64)>,
    /// Keys and places in outboxes.
    names: BTreeSet<Vec<u8>>,
    outbox: Option<OutboxPosition>,
}

impl<'a> Lookups<'a> {
    /// Starts a commit of `database` at the log time `now_us`.
    pub fn new(system: &'a Database, database: &'a str, now_us: i64) -> Lookups<'a> {
        Lookups {
            system,
            database,
            now_us,
            ids: BTreeSet::new(),
            names: BTreeSet::new(),
            outbox: None,
        }
    }

    /// Whether [`Lookups::add`] may read the disk for `receipt`.
    pub fn blocks(receipt: &Receipt) -> bool {
        !receipt.key.is_empty() || receipt.outbox.is_some()
    }

    /// Looks up the next request. It is part of the commit if its outcome must be recorded.
    ///
    /// # Errors
    /// `REPLICA_DAMAGED`; disk errors.
    pub fn add(&mut self, receipt: &Receipt) -> Result<Lookup> {
        let system = self.system;
        let key = Key::from_bytes(&receipt.key);
        let id = receipt.id.map(|id| (id.client(), id.sequence));
        let names =
            [key.map(|key| key.name.to_vec()), receipt.outbox.map(|outbox| outbox.rejection())];
        if id.is_some_and(|id| self.ids.contains(&id))
            || names.iter().flatten().any(|name| self.names.contains(name))
        {
            return Ok(Lookup::Repeated);
        }
        if let Some(answer) = self.answer(receipt, key).map_err(|error| system.fail(error))? {
            return Ok(Lookup::Answered(answer.map_err(|error| match error.index() {
                Some(_) => error,
                None => error.with_index(system.applied_index()),
            })));
        }
        self.ids.extend(id);
        self.names.extend(names.into_iter().flatten());
        self.outbox = receipt.outbox;
        let of_device =
            || system.0.key_quota.lock().refusal(receipt.device.as_ref()?.id, self.now_us);
        let refusal = key.and_then(|_| of_device().or(system.0.keys.lock().refusal(self.now_us)));
        Ok(refusal.map_or(Lookup::New, Lookup::Fails))
    }

    /// The outcome that a write from the outbox of `device` has got while its token allowed it.
    fn earlier_result(&self, receipt: &Receipt, device: u64) -> Result<Option<CommandResult>> {
        let Some(write) = receipt.outbox else { return Ok(None) };
        let write = OutboxPosition { previous: 0, ..write };
        write.answer(&self.system.0.rows, (device, self.system.applied_index()), None)
    }

    fn answer(&self, receipt: &Receipt, key: Option<Key>) -> Result<Option<CommandResult>> {
        let shared = &self.system.0;
        if let Some(answer) = receipt.id.and_then(|id| shared.dedup.lock().answer(&id)) {
            return Ok(Some(answer));
        }
        // The member that has accepted the request may have been behind.
        if let Some(device) = &receipt.device {
            let all = shared.tokens.borrow();
            let stored = all.get(&device.name).filter(|token| token.device_id == device.id);
            let token = tokens::valid(stored, &device.key_hash, self.now_us);
            match token.and_then(|token| token.check_writes(self.database)) {
                Ok(()) => {}
                Err(error) if error.code() == ErrorCode::ForbiddenRights => {
                    return Ok(Some(
                        self.earlier_result(receipt, device.id)?.unwrap_or(Err(error)),
                    ));
                }
                Err(error) => return Ok(Some(Err(error))),
            }
        }
        if let Some(outbox) = receipt.outbox
            && let sender = receipt.device.as_ref().map_or(0, |device| device.id)
            && let answer @ Some(_) =
                outbox.answer(&shared.rows, (sender, self.system.applied_index()), self.outbox)?
        {
            return Ok(answer);
        }
        if let Some(key) = key
            && let answer @ Some(_) = key.answer(&shared.rows, self.database, self.now_us)?
        {
            return Ok(answer);
        }
        // After the stored results, which a replaced instance may still ask for.
        Ok(shared.leases.check_fence(receipt.fence).err().map(Err))
    }
}
