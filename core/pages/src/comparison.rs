//! How the source of a transfer compares its pages with those of the receiver.
//!
//! The receiver sends the checksums of a range of its pages, and gets the pages that differ. It then
//! asks for the next range, until the response has reached the last page.

use std::iter;

use crate::page::page_checksum;
use crate::proto::{FetchRequest, FetchResponse, State};

/// The pages that one request compares, at most.
pub const PAGES_PER_REQUEST: usize = 4096;
/// A response ends after this many bytes of pages.
pub const RESPONSE_BYTES: usize = 1 << 20;

impl FetchRequest {
    /// Answers from a database in `state`, whose pages `read` provides by their number. The caller
    /// sets the `snapshot` of the response.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn answer<E>(
        &self,
        state: State,
        mut read: impl FnMut(u32, &mut [u8]) -> Result<(), E>,
    ) -> Result<FetchResponse, E> {
        let mut next_page = self.first_page.max(1);
        let mut numbers = Vec::new();
        let mut pages = Vec::new();
        let mut page = state.shape().zeros();
        let theirs = self.checksums.iter().chain(iter::repeat(&0)).take(PAGES_PER_REQUEST);
        for (number, checksum) in (next_page..=state.page_count).zip(theirs) {
            if pages.len() >= RESPONSE_BYTES {
                break;
            }
            read(number, &mut page)?;
            if page_checksum(number, &page) != *checksum {
                numbers.push(number);
                pages.extend_from_slice(&page);
            }
            next_page = number + 1;
        }
        let pages = pages.into();
        Ok(FetchResponse { snapshot: 0, state: Some(state), numbers, pages, next_page })
    }
}

impl FetchResponse {
    /// Whether the source has no further pages to compare.
    pub fn is_last(&self) -> bool {
        self.state.is_none_or(|state| self.next_page > state.page_count)
    }
}
