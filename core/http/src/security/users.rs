//! The users file, in rqlite's format. An entry may also list the `databases` to which it is
//! limited.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quorumlite::driver::names;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::password::Password;
use super::permission::{NONE, ON_DATABASE, Permissions, QUERY, READY, UI};

pub struct User {
    pub name: String,
    pub password: Arc<Password>,
    access: Access,
}

/// The keys that an entry may have, each once. Ignoring another could lift a limit.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "serde's errors about values could quote a password")]
struct Keys {
    username: Option<IgnoredAny>,
    password: Option<IgnoredAny>,
    perms: Option<IgnoredAny>,
    databases: Option<IgnoredAny>,
}

/// What one entry of the file allows.
#[derive(Default)]
struct Access {
    permissions: Permissions,
    /// Names or patterns. With them, the entry gives no permission that concerns the whole node.
    databases: Option<Vec<String>>,
}

impl Access {
    /// The permissions for `database`, or without one, for any of the entry's databases.
    fn permissions(&self, database: Option<&str>) -> Permissions {
        let Some(patterns) = &self.databases else { return self.permissions };
        let is_covered = database.is_none_or(|name| names::matches_any(patterns, name));
        self.permissions.limited_to(UI.and(READY).and(if is_covered { ON_DATABASE } else { NONE }))
    }
}

/// One version of the users file.
#[derive(Default)]
pub struct Users {
    pub by_name: HashMap<String, Arc<User>>,
    /// The entry of the user `*`, which applies to everyone.
    anonymous: Access,
}

impl Users {
    /// Parses the file. Unchanged passwords are shared with `previous`, so they stay verified.
    /// Error messages are logged, and must not quote a password.
    pub fn parse(json: &[u8], previous: Option<&Users>) -> Result<Users, String> {
        let list: Value = serde_json::from_slice(json).map_err(|e| format!("invalid JSON: {e}"))?;
        let entries = list.as_array().filter(|entries| entries.iter().all(Value::is_object));
        let entries = entries.ok_or("the file must contain a list of users")?;
        serde_json::from_slice::<Vec<Keys>>(json).map_err(|e| e.to_string())?;
        let mut users = Users::default();
        let mut names = HashSet::new();
        for entry in entries {
            let name = entry["username"].as_str().ok_or("a user has no \"username\"")?;
            let invalid = |problem: &str| format!("user {name:?} {problem}");
            if !names.insert(name) {
                return Err(invalid("is listed twice"));
            }
            let permissions = parse_permissions(&entry["perms"])
                .ok_or_else(|| invalid("needs a list of names as \"perms\""))?;
            let databases = entry
                .get("databases")
                .map(Vec::deserialize)
                .transpose()
                .map_err(|_| invalid("needs a list of names as \"databases\""))?;
            let access = Access { permissions, databases };
            if name == "*" {
                users.anonymous = access;
                continue;
            }
            let stored =
                entry["password"].as_str().ok_or_else(|| invalid("has no \"password\""))?;
            let password = match previous.and_then(|users| users.by_name.get(name)) {
                Some(user) if user.password.stored == stored => user.password.clone(),
                _ => Password::parse(stored).map(Arc::new).ok_or_else(|| {
                    invalid("has a malformed bcrypt hash, or one with a cost above 16")
                })?,
            };
            let user = User { name: name.to_owned(), password, access };
            users.by_name.insert(name.to_owned(), Arc::new(user));
        }
        Ok(users)
    }

    /// The current permissions of a user, for `database` if one is given.
    pub fn permissions_of(&self, user: Option<&User>, database: Option<&str>) -> Permissions {
        self.entries(user).fold(NONE, |all, access| all.and(access.permissions(database)))
    }

    /// The patterns of the databases that a user may query, or `None` for all.
    pub fn databases_of(&self, user: Option<&User>) -> Option<Vec<String>> {
        let entries = self.entries(user).filter(|access| access.permissions.contains(QUERY));
        let lists: Option<Vec<_>> = entries.map(|access| access.databases.clone()).collect();
        lists.map(|lists| lists.concat())
    }

    /// The entries that apply now to a user who may have logged in under an earlier version.
    fn entries(&self, user: Option<&User>) -> impl Iterator<Item = &Access> {
        let current = user.and_then(|old| {
            self.by_name.get(&old.name).filter(|new| Arc::ptr_eq(&new.password, &old.password))
        });
        current.map(|user| &user.access).into_iter().chain([&self.anonymous])
    }
}

fn parse_permissions(names: &Value) -> Option<Permissions> {
    if names.is_null() {
        return Some(NONE);
    }
    let mut all = NONE;
    for name in names.as_array()? {
        match Permissions::named(name.as_str()?) {
            Some(permission) => all = all.and(permission),
            None => tracing::warn!("http_users: ignoring the unknown permission {name}"),
        }
    }
    Some(all)
}
