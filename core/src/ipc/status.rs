//! Support for the status messages, which are in [`super::generated`].

use quorumlite_base::sync::Mutex;

/// Interns a string that is a constant in the node's process. There are few of them.
pub(super) fn intern(word: String) -> &'static str {
    static INTERNED: Mutex<Vec<&'static str>> = Mutex::new(Vec::new());
    let mut interned = INTERNED.lock();
    interned.iter().copied().find(|known| *known == word).unwrap_or_else(|| {
        let word: &'static str = word.leak();
        interned.push(word);
        word
    })
}
