//! How the source of a transfer compares its pages with those of the receiver.
//!
//! The receiver sends the checksums of a range of its pages, and gets the pages that differ. It
//! then asks for the next range, until the response has reached the last page.

use std::iter;

use crate::page::page_checksum;
use crate::proto::{FetchRequest, FetchResponse, State};

/// The pages that one request compares, at most.
pub const PAGES_PER_REQUEST: usize = 4096;
/// A response ends after this many bytes of pages, unless the request has a lower limit.
pub const RESPONSE_BYTES: usize = 1 << 20;

impl FetchRequest {
    /// Limits both this request and its response to about `bytes`, but to no less than one page.
    pub fn limit_to(&mut self, bytes: usize) {
        self.max_bytes = bytes.clamp(1, RESPONSE_BYTES) as u32;
        self.checksums.truncate(self.max_compared());
    }

    /// The response ends after this many bytes of pages.
    fn response_bytes(&self) -> usize {
        match self.max_bytes {
            0 => RESPONSE_BYTES,
            bytes => RESPONSE_BYTES.min(bytes as usize),
        }
    }

    /// The pages that the response compares, at most.
    fn max_compared(&self) -> usize {
        self.response_bytes().div_ceil(size_of::<u64>()).min(PAGES_PER_REQUEST)
    }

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
        let theirs = self.checksums.iter().chain(iter::repeat(&0)).take(self.max_compared());
        for (number, checksum) in (next_page..=state.page_count).zip(theirs) {
            if pages.len() >= self.response_bytes() {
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

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: [u8; 512] = [7; 512];

    fn answer_within(bytes: usize, checksums: Vec<u64>) -> FetchResponse {
        let mut request = FetchRequest { checksums, ..FetchRequest::default() };
        request.limit_to(bytes);
        let state = State { page_size: 512, page_count: 1000, ..State::default() };
        let read = |_, page: &mut [u8]| {
            page.copy_from_slice(&PAGE);
            Ok::<(), ()>(())
        };
        request.answer(state, read).unwrap()
    }

    #[test]
    fn a_limited_response_has_at_least_one_page() {
        assert_eq!(answer_within(1024, Vec::new()).numbers, [1, 2]);
        assert_eq!(answer_within(0, Vec::new()).numbers, [1]);
    }

    #[test]
    fn pages_whose_checksums_exceed_the_limit_are_not_compared() {
        let checksums = (1..=1000).map(|number| page_checksum(number, &PAGE)).collect();
        let response = answer_within(1024, checksums);
        assert!(response.numbers.is_empty());
        assert_eq!(response.next_page, 129);
    }
}
