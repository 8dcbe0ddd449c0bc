//! The modes and owners of the databases' files and folders.

use quorumlite_pages::Permissions;
use quorumlite_pages::proto::Permission;

use crate::storage::rows::{Rows, Table};

pub(crate) fn store(rows: &Rows, all: &mut Permissions, permissions: Vec<Permission>) {
    for permission in permissions {
        rows.put(Table::Permissions.named(&permission.entry), &permission);
        all.insert(permission.entry.clone(), permission);
    }
}

/// Removes those of a dropped `database`, and of the folders that have no other.
pub(crate) fn forget(rows: &Rows, all: &mut Permissions, database: &str) {
    let folders = database.rmatch_indices('/').map(|(at, _)| &database[..=at]);
    for entry in std::iter::once(database).chain(folders) {
        let mut later = all.range(entry.to_owned()..).map(|(other, _)| other);
        let is_needed = entry != database
            && later.find(|other| *other != entry).is_some_and(|other| other.starts_with(entry));
        if !is_needed && all.remove(entry).is_some() {
            rows.delete(Table::Permissions.named(entry));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_forgotten_with_its_last_database() {
        let (rows, mut all) = (Rows::default(), Permissions::new());
        let entries = ["/", "a/", "a/b/", "a/b/x", "a/b/x2", "a/y"];
        let new = |entry: &str| Permission { entry: entry.to_owned(), ..Permission::default() };
        store(&rows, &mut all, entries.map(new).into());
        for (database, rest) in
            [("a/b/x", "/ a/ a/b/ a/b/x2 a/y"), ("a/b/x2", "/ a/ a/y"), ("a/y", "/")]
        {
            forget(&rows, &mut all, database);
            assert_eq!(Vec::from_iter(all.keys().cloned()).join(" "), rest);
        }
    }
}
