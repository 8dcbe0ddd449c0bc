//! [`Owners`]: converts between the IDs of users and groups, and their names. The same user often
//! has different IDs on different machines.

use std::collections::HashMap;
use std::sync::Arc;

use quorumlite::tool::files::FILES_TARGET;
use quorumlite_base::host::accounts;

use crate::stat::Stat;

/// The IDs of a user and a group. They are `None` unless this process is root.
pub(crate) type Ids = (Option<u32>, Option<u32>);

/// Stands for a name that this machine does not know. Other programs trust the files of root.
const NOBODY: u32 = 65534;

/// Remembers each answer, because looking one up may use the network.
#[derive(Default)]
pub(crate) struct Owners {
    names: HashMap<(u32, u32), Arc<str>>,
    ids: HashMap<Arc<str>, Ids>,
}

impl Owners {
    /// Returns `user:group`. An ID without a name stands for itself, as is common in containers.
    pub(crate) fn name(&mut self, stat: &Stat) -> Arc<str> {
        let look_up = || {
            format!("{}:{}", accounts::user_name(stat.user), accounts::group_name(stat.group))
                .into()
        };
        self.names.entry((stat.user, stat.group)).or_insert_with(look_up).clone()
    }

    /// The IDs to give a file of `owner`. Only root can give a file away, so others get none.
    pub(crate) fn ids(&mut self, owner: &Arc<str>) -> Ids {
        let look_up = || {
            let Some((user, group)) = owner.split_once(':').filter(|_| accounts::is_root()) else {
                return (None, None);
            };
            let user_id = accounts::user_id(user);
            let group_id = accounts::group_id(group);
            if user_id.is_none() || group_id.is_none() {
                tracing::warn!(
                    target: FILES_TARGET,
                    "this machine lacks the user or the group of {owner}, so its copies of their \
                     files belong to nobody. Create them, and restart `run`"
                );
            }
            (user_id.or(Some(NOBODY)), group_id.or(Some(NOBODY)))
        };
        *self.ids.entry(owner.clone()).or_insert_with(look_up)
    }
}
