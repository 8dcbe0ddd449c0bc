//! Converts statuses, the options of reads, events and backup listings to and from their messages.

mod generated;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prost::Message;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_base::events::{Event, EventKind};
use quorumlite_base::sync::Mutex;

use quorumlite_archive::StoredBackup;

use super::{Read, Records, to_micros, unexpected};
use crate::ReadOptions;

/// A type that [`Records`] can contain.
pub(crate) trait Record: Sized {
    type Wire: Message + Default + From<Self> + Into<Self>;
}

impl Read {
    /// A read with these options, at the level `consistency`, that includes the log index `after`.
    pub(crate) fn new(options: &ReadOptions, consistency: Consistency, after: u64) -> Read {
        let options = ReadOptions { consistency: Some(consistency), ..options.clone() };
        Read { options: generated::ReadOptions::from(options).encode_to_vec(), after }
    }

    pub(crate) fn options(&self) -> Result<ReadOptions> {
        generated::ReadOptions::decode(&self.options[..]).map_err(|_| unexpected())?.try_into()
    }
}

impl Records {
    pub(crate) fn of<T: Record>(values: impl IntoIterator<Item = T>) -> Records {
        let records = values.into_iter().map(|value| T::Wire::from(value).encode_to_vec());
        Records { records: records.collect() }
    }

    pub(crate) fn parse<T: Record>(&self) -> Result<Vec<T>> {
        let messages = self.records.iter().map(|bytes| T::Wire::decode(bytes.as_slice()));
        messages.map(|message| message.map(Into::<T>::into).map_err(|_| unexpected())).collect()
    }
}

/// Interns a string that is a constant in the owner's process. There are few of them.
pub(crate) fn intern(word: String) -> &'static str {
    static INTERNED: Mutex<Vec<&'static str>> = Mutex::new(Vec::new());
    let mut interned = INTERNED.lock();
    interned.iter().copied().find(|known| *known == word).unwrap_or_else(|| {
        let word: &'static str = word.leak();
        interned.push(word);
        word
    })
}

impl From<Event> for super::Event {
    fn from(event: Event) -> Self {
        let Event { kind, node_id, term, index, missed, message, .. } = event;
        Self { kind: kind.as_str().to_owned(), node_id, term, index, missed, message }
    }
}

impl super::Event {
    /// Returns `None` for a kind that only a later release knows.
    pub(crate) fn into_event(self) -> Option<Event> {
        let mut event = Event::new(EventKind::from_name(&self.kind)?, self.message);
        event.node_id = self.node_id;
        event.term = self.term;
        event.index = self.index;
        event.missed = self.missed;
        Some(event)
    }
}

impl From<StoredBackup> for super::StoredBackup {
    fn from(backup: StoredBackup) -> Self {
        let micros = |time: SystemTime| time.duration_since(UNIX_EPOCH).map_or(0, to_micros);
        Self {
            cluster_id: backup.cluster_id,
            name: backup.name,
            bytes: backup.bytes,
            index: backup.index,
            time_us: micros(backup.time),
            last_index: backup.last_index,
            last_time_us: micros(backup.last_time),
        }
    }
}

impl From<super::StoredBackup> for StoredBackup {
    fn from(backup: super::StoredBackup) -> Self {
        let time = |us| UNIX_EPOCH.checked_add(Duration::from_micros(us)).unwrap_or(UNIX_EPOCH);
        let first = (backup.index, time(backup.time_us));
        let last = (backup.last_index, time(backup.last_time_us));
        StoredBackup::new(backup.cluster_id, backup.name, backup.bytes, first, last)
    }
}
