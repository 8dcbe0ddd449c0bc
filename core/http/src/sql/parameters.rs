//! Distributes the values of an element among its statements.
//!
//! Values that do not match a statement are passed on, so that the node reports the mismatch as
//! that statement's error.

use std::collections::{BTreeMap, HashSet, VecDeque};

use quorumlite::driver::{offset_in, tokens};
use quorumlite::{Params, Value};

const NAME_PREFIXES: [char; 3] = [':', '@', '$'];

/// The values that follow an element's SQL.
#[derive(Default)]
pub(super) struct Arguments {
    pub positional: VecDeque<Value>,
    pub named: BTreeMap<String, Value>,
}

impl Arguments {
    /// The values for the element's next statement. The last one gets all remaining positional
    /// values. Named values that a statement does not use are ignored.
    pub fn take(&mut self, sql: &str, is_last: bool) -> Params {
        let Arguments { positional, named } = self;
        if named.is_empty() && (positional.is_empty() || (is_last && !sql.contains(NAME_PREFIXES)))
        {
            return Params::Positional(std::mem::take(positional).into());
        }
        let (count, names) = scan(sql);
        if !named.is_empty() {
            let mut used = Vec::new();
            for name in names {
                if let Some(value) = named.get(&name[1..]).or_else(|| named.get(name)) {
                    used.push((name.to_owned(), value.clone()));
                }
            }
            // The node rejects this name, so positional values are not dropped silently.
            used.extend(positional.pop_front().map(|value| ("?".to_owned(), value)));
            return Params::Named(used);
        }
        let taken = if is_last { positional.len() } else { count.min(positional.len()) };
        let values = positional.drain(..taken);
        // rqlite binds a list to names in the order of their first appearance.
        if names.len() == count && taken == count {
            return Params::Named(names.into_iter().map(String::from).zip(values).collect());
        }
        Params::Positional(values.collect())
    }
}

/// The number of parameters [as SQLite counts them], and their distinct names in order. It takes
/// linear time.
///
/// [as SQLite counts them]: https://www.sqlite.org/lang_expr.html#varparam
fn scan(sql: &str) -> (usize, Vec<&str>) {
    let mut count = 0_usize;
    let mut names = Vec::new();
    let mut seen = HashSet::new();
    for token in tokens(sql) {
        if token == "?" {
            let rest = &sql[offset_in(sql, token) + 1..];
            let digits = &rest[..rest.bytes().take_while(u8::is_ascii_digit).count()];
            count = digits.parse::<u16>().map_or(count + 1, |number| count.max(number.into()));
        } else if token.starts_with(NAME_PREFIXES) && seen.insert(token) {
            count += 1;
            names.push(token);
        }
    }
    (count, names)
}
