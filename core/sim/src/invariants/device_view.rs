//! A device's reads show its confirmed state plus its pending writes, each exactly once
//! (`docs/concepts/devices.md`, "Offline writes").

/// What a device has read from a list to which its writes append, in this order. It has added no
/// write meanwhile, but commits may have arrived.
#[derive(Debug)]
pub struct Readings {
    pub pending: Vec<i64>,
    pub confirmed_before: Vec<i64>,
    pub view: Vec<i64>,
    pub confirmed_after: Vec<i64>,
}

impl Readings {
    /// Whether the view is one of the confirmed states in between, followed by the pending writes
    /// that are not in that state.
    pub fn are_consistent(&self) -> bool {
        (self.confirmed_before.len()..=self.confirmed_after.len()).any(|length| {
            let confirmed = &self.confirmed_after[..length];
            let pending = self.pending.iter().filter(|number| !confirmed.contains(number));
            self.view.iter().eq(confirmed.iter().chain(pending))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_neither_doubled_nor_missing() {
        for (view, is_consistent) in [
            (&[1, 5, 6][..], true),
            (&[1, 2, 5, 6], true),
            (&[1, 2, 5, 5, 6], false),
            (&[1, 2, 6], false),
            (&[5, 6], false),
        ] {
            let readings = Readings {
                pending: vec![5, 6],
                confirmed_before: vec![1],
                view: view.to_vec(),
                confirmed_after: vec![1, 2, 5],
            };
            assert_eq!(readings.are_consistent(), is_consistent, "{view:?}");
        }
    }
}
