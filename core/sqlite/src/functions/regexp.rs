//! `regexp(pattern, text)`, which `text REGEXP pattern` calls: whether the pattern occurs anywhere in the text.
//!
//! The time is that of the text's length, for whatever pattern; but what one byte may take grows with the pattern.
//! So it is charged by both, and what could take many minutes within one call is refused. Where a read might take seconds,
//! it goes through the text itself, and looks on the way whether it has ended.

use std::cell::RefCell;
use std::sync::{Arc, OnceLock};

use regex::bytes::{Regex, RegexBuilder};
use regex_automata::Input;
use regex_automata::hybrid::dfa::DFA;
use regex_automata::nfa::thompson::{self, NFA};
use regex_automata::util::syntax;
use rusqlite::types::Value;
use rusqlite::{Connection, Error, Result, ffi};

use super::calls::{Call, define, failure, pay, refusal};
use crate::runtime::active_read::ActiveRead;

/// In bytes.
const LONGEST_PATTERN: usize = 32 << 10;
/// What a compiled pattern may take, in bytes; the smallest that suffices says what it costs.
const SIZES: [usize; 3] = [16 << 10, 128 << 10, 2 << 20];
/// Bytes of it that may be looked at for each byte of a text, all in all.
const MOST: usize = 1 << 39;
/// With more than this a search may take some tenths of a second.
const LONG: usize = 1 << 30;
/// Bytes of a text from one look at the end of the read to the next.
const CHUNK: usize = 128;
/// As many patterns stay compiled on each thread.
const KEPT: usize = 8;

struct Pattern {
    regex: Regex,
    size: usize,
    /// The same pattern, for long searches.
    stepwise: OnceLock<Option<DFA>>,
}

impl Pattern {
    /// Whether it occurs in `text`, for a read that may end meanwhile. None where that takes more than an automaton: the
    /// boundary of a word (`\b`) in a text that is not ASCII.
    fn watched_match(&self, text: &[u8]) -> Result<Option<bool>> {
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
        let Some(dfa) = self.stepwise.get_or_init(build) else { return Ok(None) };
        let cache = &mut dfa.create_cache();
        let Ok(mut state) = dfa.start_state_forward(cache, &Input::new(text)) else {
            return Ok(None);
        };
        for piece in text.chunks(CHUNK) {
            if !ActiveRead::goes_on_after(self.size as u64 / 16) {
                return Err(failure(ffi::SQLITE_INTERRUPT, None));
            }
            for byte in piece {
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
    /// The last one that was asked for comes first.
    static COMPILED: RefCell<Vec<(String, Arc<Pattern>)>> = const { RefCell::new(Vec::new()) };
}

pub(super) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    define(conn, "regexp", 2, regexp)
}

/// Tells apart versions whose characters are of other classes.
pub(crate) fn characters() -> String {
    match regex_syntax::parse(r"(?i)\w\pL\s") {
        Ok(classes) => format!("{classes:?}"),
        Err(e) => e.to_string(),
    }
}

/// What each of some patterns takes in memory once compiled: versions that differ in this call others too large.
pub(crate) fn sizes() -> Vec<usize> {
    let size = |pattern| NFA::new(pattern).map_or(0, |compiled| compiled.memory_usage());
    [r"(?i)^ab?c{2,5}\d$", r"[^\n]*é|x+?"].map(size).to_vec()
}

fn regexp(call: &Call<'_>) -> Result<Value> {
    let (Some(pattern), Some(text)) = (call.text(0), call.bytes(1)) else { return Ok(Value::Null) };
    // Within a statement SQLite keeps what was made of a pattern that does not change. What this thread
    // remembers besides must not show in what the command is charged.
    let pattern = match call.0.get_aux::<Arc<Pattern>>(0)? {
        Some(kept) => Arc::clone(&*kept),
        None => {
            let made = compiled(&pattern)?;
            pay((64 * pattern.len() + made.size / 16) as u64)?;
            call.0.set_aux(0, Arc::clone(&made))?;
            made
        }
    };
    let work = text.len().saturating_mul(pattern.size);
    if work > MOST {
        return Err(refusal(format!(
            "REGEXP: a text of {} bytes is too long for so large a pattern",
            text.len()
        )));
    }
    pay((text.len() / 16 + work / (64 << 10)) as u64)?;
    let watched =
        if work > LONG && ActiveRead::is_active() { pattern.watched_match(&text)? } else { None };
    Ok(Value::Integer(watched.unwrap_or_else(|| pattern.regex.is_match(&text)).into()))
}

fn compiled(pattern: &str) -> Result<Arc<Pattern>> {
    COMPILED.with_borrow_mut(|compiled| {
        if let Some(at) = compiled.iter().position(|(known, _)| known == pattern) {
            compiled[..=at].rotate_right(1);
        } else {
            let made = Arc::new(compile(pattern)?);
            compiled.truncate(KEPT - 1);
            compiled.insert(0, (pattern.to_string(), made));
        }
        Ok(Arc::clone(&compiled[0].1))
    })
}

fn compile(pattern: &str) -> Result<Pattern> {
    let too_large = || refusal("REGEXP: the pattern is too large");
    if pattern.len() > LONGEST_PATTERN {
        return Err(too_large());
    }
    for size in SIZES {
        // The second bounds what searching keeps to be faster the next time.
        let built = RegexBuilder::new(pattern).size_limit(size).dfa_size_limit(1 << 20).build();
        match built {
            Ok(regex) => return Ok(Pattern { regex, size, stepwise: OnceLock::new() }),
            Err(regex::Error::CompiledTooBig(_)) => {}
            Err(e) => return Err(invalid(&e)),
        }
    }
    Err(too_large())
}

/// The last line says it; those before draw where.
fn invalid(error: &regex::Error) -> Error {
    let text = error.to_string();
    let reason = text.rsplit("error: ").next().unwrap_or_default().trim();
    refusal(format!("REGEXP: {reason}"))
}
