//! [`PerDatabase`]: a queue or a limit for each database, so that one database cannot delay the
//! others.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use quorumlite_base::sync::Mutex;

/// A value exists only while somebody holds it, so idle databases cost no memory.
pub struct PerDatabase<T>(Mutex<BTreeMap<String, Weak<T>>>);

impl<T> Default for PerDatabase<T> {
    fn default() -> Self {
        PerDatabase(Mutex::default())
    }
}

impl<T> PerDatabase<T> {
    /// The value of `database`. It calls `make` if nobody holds one.
    pub fn get(&self, database: &str, make: impl FnOnce() -> T) -> Arc<T> {
        let mut all = self.0.lock();
        all.get(database).and_then(Weak::upgrade).unwrap_or_else(|| {
            if all.len().is_power_of_two() {
                all.retain(|_, value| value.strong_count() > 0);
            }
            let value = Arc::new(make());
            all.insert(database.to_owned(), Arc::downgrade(&value));
            value
        })
    }

    /// How many hold the value of `database`.
    pub(crate) fn holders(&self, database: &str) -> usize {
        self.0.lock().get(database).map_or(0, Weak::strong_count)
    }

    /// The values that somebody holds.
    pub fn all(&self) -> Vec<Arc<T>> {
        self.0.lock().values().filter_map(Weak::upgrade).collect()
    }
}
