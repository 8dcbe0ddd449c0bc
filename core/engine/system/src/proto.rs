//! The log entries and the rows, generated from `proto/*.proto`.
//!
//! Adjacent versions must read the same log. Add fields; never renumber or reuse them.

include!("../proto/generated.rs");

impl RequestId {
    pub fn new(client: u128, sequence: u64, acked_below: u64) -> RequestId {
        let client_high = (client >> 64) as u64;
        let client_low = client as u64;
        RequestId { client_high, client_low, sequence, acked_below }
    }

    pub fn client(&self) -> u128 {
        u128::from(self.client_high) << 64 | u128::from(self.client_low)
    }
}

impl Receipt {
    /// Whether the leader may refuse it for another reason than its request ID.
    pub fn has_conditions(&self) -> bool {
        !self.key.is_empty()
            || self.outbox.is_some()
            || self.device.is_some()
            || self.fence.is_some()
    }

    /// The name of the token that has made the request, or `None` for a member.
    pub fn writer(&self) -> Option<&str> {
        self.device.as_ref().map(|device| device.name.as_str())
    }

    /// Appends it to an encoded [`Receipts`].
    pub fn append_to(&self, receipts: &mut Vec<u8>) {
        prost::encoding::message::encode(1, self, receipts);
    }
}
