//! Reduces a failing sequence of calls to those needed to reproduce the failure.

use std::time::{Duration, Instant};

use crate::call::Call;
use crate::replay;

/// One replay can take as long as the hang timeout.
const TIME: Duration = Duration::from_secs(60);

/// A signature that is equal for reports of the same failure.
pub fn sort(text: &str) -> String {
    let words: Vec<&str> = text.split(' ').take(2).collect();
    match words[..] {
        ["Slow", ..] => "Slow".to_string(),
        ["Panic", ..] => text.chars().filter(|c| !c.is_ascii_digit()).take(80).collect(),
        _ => words.join(" "),
    }
}

/// Returns the minimized calls and their violation.
pub fn minimize(history: &[Call], text: &str) -> (Vec<Call>, String) {
    let end = Instant::now() + TIME;
    let wanted = sort(text);
    let fails = |calls: &[Call]| match replay(calls) {
        (Some(text), made) if sort(&text) == wanted => Some((text, made)),
        _ => None,
    };
    // The schema and the last call are often enough.
    let mut kept = history.to_vec();
    let mut last = text.to_string();
    let tail = kept.len().saturating_sub(1);
    for from in [tail, tail.saturating_sub(8)] {
        if let Some((text, made)) = fails(&history[from..]) {
            kept = history[from..from + made].to_vec();
            last = text;
            break;
        }
    }
    let mut size = kept.len() / 2;
    while size > 0 && Instant::now() < end {
        let mut at = 0;
        while at < kept.len() && kept.len() > 1 && Instant::now() < end {
            let mut fewer = kept.clone();
            fewer.drain(at..(at + size).min(kept.len()));
            match fails(&fewer) {
                Some((text, made)) => {
                    fewer.truncate(made.max(1));
                    kept = fewer;
                    last = text;
                }
                None => at += size,
            }
        }
        size /= 2;
    }
    (kept, last)
}
