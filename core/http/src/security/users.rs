//! The users file, in rqlite's format.

use std::collections::HashMap;
use std::sync::Arc;

use serde_json::Value;

use super::password::Password;
use super::permission::{NONE, Permissions};

pub struct User {
    pub name: String,
    pub password: Arc<Password>,
    pub permissions: Permissions,
}

/// One version of the users file.
#[derive(Default)]
pub struct Users {
    pub by_name: HashMap<String, Arc<User>>,
    /// The permissions of the user `*`, which everyone has.
    pub anonymous: Permissions,
}

impl Users {
    /// Parses the file. Unchanged passwords are shared with `previous`, so they stay verified.
    /// Error messages are logged, and must not quote a password.
    pub fn parse(json: &[u8], previous: Option<&Users>) -> Result<Users, String> {
        let json: Value = serde_json::from_slice(json).map_err(|e| format!("invalid JSON: {e}"))?;
        let mut users = Users::default();
        for entry in json.as_array().ok_or("the file must contain a list of users")? {
            let name = entry["username"].as_str().ok_or("a user has no \"username\"")?;
            let invalid = |problem: &str| format!("user {name:?} {problem}");
            let permissions = parse_permissions(&entry["perms"])
                .ok_or_else(|| invalid("needs a list of names as \"perms\""))?;
            if name == "*" {
                users.anonymous = permissions;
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
            let user = User { name: name.to_owned(), password, permissions };
            users.by_name.insert(name.to_owned(), Arc::new(user));
        }
        Ok(users)
    }

    /// The current permissions of a user who may have logged in under an earlier version.
    pub fn permissions_of(&self, user: Option<&User>) -> Permissions {
        let current = user.and_then(|old| {
            self.by_name.get(&old.name).filter(|new| Arc::ptr_eq(&new.password, &old.password))
        });
        self.anonymous.and(current.map_or(NONE, |user| user.permissions))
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
