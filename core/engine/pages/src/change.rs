//! [`ChangeEncoder`]: turns the pages of a transaction into the [`Change`]s for the log.

use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::delta::DeltaEncoder;
use crate::page::{EmptyDatabase, Pages, Shape};
use crate::proto::{CHUNK_BYTES, Change, State};

/// Describes a commit of `database` that runs on the state `base` and leaves it with `shape`.
pub struct ChangeEncoder<'a> {
    /// The database's name.
    pub database: &'a str,
    /// All zeros if the database does not exist.
    pub base: State,
    /// The shape after the commit.
    pub shape: Shape,
}

impl ChangeEncoder<'_> {
    /// Returns the commit that gives the pages `numbers`, which must increase, the content that
    /// `read` provides. `old` has the pages of the base; without them the commit replaces the
    /// database. A large commit first passes its chunks to `send`, so that it needs little memory.
    ///
    /// # Errors
    /// Those of [`DeltaEncoder::add`], `read` and `send`.
    pub fn encode(
        &self,
        old: Option<&mut dyn Pages>,
        numbers: impl IntoIterator<Item = u32>,
        mut read: impl FnMut(u32, &mut [u8]) -> Result<()>,
        mut send: impl FnMut(Change) -> Result<()>,
    ) -> Result<Change> {
        let mut change = self.without_pages(old.is_none())?;
        let mut empty = EmptyDatabase(self.shape.page_size);
        let old: &mut dyn Pages = if let Some(old) = old { old } else { &mut empty };
        let mut encoder = DeltaEncoder::new(old, self.shape.page_count)?;
        let mut page = self.shape.zeros();
        for number in numbers {
            if let Some(delta) = encoder.take_chunk(CHUNK_BYTES) {
                send(Change { delta: delta.into(), is_chunk: true, ..change.clone() })?;
                change.chunks += 1;
            }
            read(number, &mut page)?;
            encoder.add(number, &page)?;
        }
        let (delta, checksum) = encoder.finish();
        Ok(Change {
            delta: delta.into(),
            state: Some(State { checksum, ..change.result() }),
            ..change
        })
    }

    /// The commit that drops `database`, which is in the state `base`.
    pub fn drop(database: &str, base: State) -> Result<Change> {
        let shape = Shape { page_size: 0, page_count: 0 };
        ChangeEncoder { database, base, shape }.without_pages(true)
    }

    fn without_pages(&self, replaces: bool) -> Result<Change> {
        let random = env::random::u64().map_err(|error| {
            let message = format!("the system provides no random numbers: {error}");
            Error::new(ErrorCode::DatabaseUnavailable, message)
        });
        let version = if InjectedBug::ReuseVersion.is_active() {
            self.base.version + 1
        } else {
            random?.max(1)
        };
        let id = if replaces { version } else { self.base.id };
        let Shape { page_size, page_count } = self.shape;
        Ok(Change {
            database: self.database.to_owned(),
            base_version: self.base.version,
            base_checksum: self.base.checksum,
            state: Some(State { id, version, page_size, page_count, ..State::default() }),
            ..Change::default()
        })
    }
}
