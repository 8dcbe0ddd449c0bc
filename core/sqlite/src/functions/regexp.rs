//! `regexp(pattern, text)`, the function behind `text REGEXP pattern`.
//!
//! A search is linear in both the text and the compiled pattern, so it is charged by their product
//! and rejected above a limit. Long searches in reads check for cancellation.

use std::cell::RefCell;
use std::sync::{Arc, OnceLock};

use regex::bytes::{Regex, RegexBuilder};
use regex_automata::Input;
use regex_automata::hybrid::dfa::DFA;
use regex_automata::nfa::thompson::{self, NFA};
use regex_automata::util::syntax;
use rusqlite::types::Value;
use rusqlite::{Connection, Error, Result, ffi};

use super::calls::{Call, charge, define, failure, invalid_argument};
use crate::runtime::active_read::ActiveRead;

/// In bytes.
const MAX_PATTERN_BYTES: usize = 32 << 10;
/// Size classes of compiled patterns, in bytes. The smallest that fits determines the cost.
const SIZES: [usize; 3] = [16 << 10, 128 << 10, 2 << 20];
/// The limit on pattern size times text length.
const MAX_WORK: usize = 1 << 39;
/// Above this product a read uses the interruptible search.
const INTERRUPTIBLE_WORK: usize = 1 << 30;
/// Bytes searched between two cancellation checks.
const CHUNK: usize = 128;
/// Compiled patterns cached per thread.
const CACHE_SIZE: usize = 8;

struct Pattern {
    regex: Regex,
    size: usize,
    /// The same pattern, for long searches.
    dfa: OnceLock<Option<DFA>>,
}

impl Pattern {
    /// Searches `text` while checking for cancellation. Returns `None` if the DFA cannot decide, as
    /// with Unicode word boundaries.
    fn match_interruptibly(&self, text: &[u8]) -> Result<Option<bool>> {
        let build = || {
            DFA::builder()
                .configure(
                    DFA::config().unicode_word_boundary(true).skip_cache_capacity_check(true),
                )
                .syntax(syntax::Config::new().utf8(false))
                .thompson(thompson::Config::new().utf8(false))
                .build(self.regex.as_str())
                .ok()
        };
        let Some(dfa) = self.dfa.get_or_init(build) else { return Ok(None) };
        let cache = &mut dfa.create_cache();
        let Ok(mut state) = dfa.start_state_forward(cache, &Input::new(text)) else {
            return Ok(None);
        };
        for chunk in text.chunks(CHUNK) {
            if !ActiveRead::continues_after(self.size as u64 / 16) {
                return Err(failure(ffi::SQLITE_INTERRUPT, None));
            }
            for byte in chunk {
                state = match dfa.next_state(cache, state, *byte) {
                    Ok(next) if !next.is_tagged() => next,
                    Ok(next) if next.is_match() || next.is_dead() => {
                        return Ok(Some(next.is_match()));
                    }
                    _ => return Ok(None),
                };
            }
        }
        Ok(dfa.next_eoi_state(cache, state).ok().map(|last| last.is_match()))
    }
}

thread_local! {
    /// Most recently used first.
    static COMPILED: RefCell<Vec<(String, Arc<Pattern>)>> = const { RefCell::new(Vec::new()) };
}

pub(super) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    define(conn, "regexp", 2, regexp)
}

/// A sample of the Unicode tables, for the build fingerprint.
pub(crate) fn characters() -> String {
    match regex_syntax::parse(r"(?i)\w\pL\s") {
        Ok(classes) => format!("{classes:?}"),
        Err(e) => e.to_string(),
    }
}

/// The compiled sizes of sample patterns, for the build fingerprint: sizes decide which patterns
/// are rejected.
pub(crate) fn sizes() -> Vec<usize> {
    let size = |pattern| NFA::new(pattern).map_or(0, |compiled| compiled.memory_usage());
    [r"(?i)^ab?c{2,5}\d$", r"[^\n]*é|x+?"].map(size).to_vec()
}

fn regexp(call: &Call<'_>) -> Result<Value> {
    let (Some(pattern), Some(text)) = (call.text(0), call.bytes(1)) else { return Ok(Value::Null) };
    // SQLite caches a constant pattern for the statement. The charge must not depend on the
    // thread's own cache.
    let pattern = match call.0.get_aux::<Arc<Pattern>>(0)? {
        Some(cached) => Arc::clone(&*cached),
        None => {
            let new = compiled(&pattern)?;
            charge((64 * pattern.len() + new.size / 16) as u64)?;
            call.0.set_aux(0, Arc::clone(&new))?;
            new
        }
    };
    let work = text.len().saturating_mul(pattern.size);
    if work > MAX_WORK {
        return Err(invalid_argument(format!(
            "REGEXP: a text of {} bytes is too long for so large a pattern",
            text.len()
        )));
    }
    charge((text.len() / 16 + work / (64 << 10)) as u64)?;
    let matched = if work > INTERRUPTIBLE_WORK && ActiveRead::is_active() {
        pattern.match_interruptibly(&text)?
    } else {
        None
    };
    Ok(Value::Integer(matched.unwrap_or_else(|| pattern.regex.is_match(&text)).into()))
}

fn compiled(pattern: &str) -> Result<Arc<Pattern>> {
    COMPILED.with_borrow_mut(|compiled| {
        if let Some(at) = compiled.iter().position(|(known, _)| known == pattern) {
            compiled[..=at].rotate_right(1);
        } else {
            let new = Arc::new(compile(pattern)?);
            compiled.truncate(CACHE_SIZE - 1);
            compiled.insert(0, (pattern.to_string(), new));
        }
        Ok(Arc::clone(&compiled[0].1))
    })
}

fn compile(pattern: &str) -> Result<Pattern> {
    let too_large = || invalid_argument("REGEXP: the pattern is too large");
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(too_large());
    }
    for size in SIZES {
        // `dfa_size_limit` bounds the search cache.
        let built = RegexBuilder::new(pattern).size_limit(size).dfa_size_limit(1 << 20).build();
        match built {
            Ok(regex) => return Ok(Pattern { regex, size, dfa: OnceLock::new() }),
            Err(regex::Error::CompiledTooBig(_)) => {}
            Err(e) => return Err(invalid(&e)),
        }
    }
    Err(too_large())
}

/// Keeps only the last line of the message; the others mark the position.
fn invalid(error: &regex::Error) -> Error {
    let text = error.to_string();
    let reason = text.rsplit("error: ").next().unwrap_or_default().trim();
    invalid_argument(format!("REGEXP: {reason}"))
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use quorumlite_base::cancel::Cancel;

    use super::*;

    #[test]
    fn a_search_stops_when_its_read_has_ended() {
        let search = || compile("b").unwrap().match_interruptibly(&[b'a'; 10_000]);
        assert_eq!(search().unwrap(), Some(false));
        let _read = ActiveRead::begin(Instant::now(), &Cancel::new());
        assert!(search().is_err());
    }
}
