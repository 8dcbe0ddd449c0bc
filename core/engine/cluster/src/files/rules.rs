//! [`decide`]: what follows when a file differs from the log. `docs/guides/files.md` has the same
//! table.
//!
//! In a cluster, one machine's file never overrules the others, unless the application that runs
//! there has clearly asked for that. A standalone node has no other copy, so it accepts what SQLite
//! would.

use quorumlite_pages::proto::{Access, Runner};
use quorumlite_pages::store::Difference;

/// All that a decision depends on, besides the [`Difference`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Circumstances {
    pub is_standalone: bool,
    /// What runs on this machine. A standby has nothing.
    pub runner: Runner,
    /// The file has changed while that was running, and not before.
    pub is_recent: bool,
    /// `--adopt-replaced` is set.
    pub adopts_replaced: bool,
    /// A `--database` names the file itself.
    pub is_named: bool,
    /// How a connection is opening the file, if one is.
    pub access: Option<Access>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// The file stays as it is, and is not replicated.
    Leave,
    /// The file becomes the database. It must pass a check if it replaces one.
    Adopt,
    /// The database gets the new name of its file.
    Rename,
    Drop,
    /// The file is set aside, and the cluster's version takes its place.
    Restore,
    /// Nothing changes, and the name cannot be used until the user acts.
    Refuse,
}

pub(super) fn decide(difference: &Difference, circumstances: Circumstances) -> Action {
    let Circumstances { is_standalone, runner, is_recent, adopts_replaced, is_named, access } =
        circumstances;
    let may_commit = is_standalone || runner != Runner::None;
    let is_by_command = runner == Runner::Command && is_recent;
    let may_replace = is_standalone || is_by_command && adopts_replaced;
    let is_created = access == Some(Access::Create);
    let is_for_writing = is_created || access == Some(Access::Write);
    let may_reuse_name = is_standalone || adopts_replaced;

    match difference {
        Difference::NewAfterDrop if !may_reuse_name && (may_commit || access.is_some()) => {
            Action::Refuse
        }
        Difference::New | Difference::NewAfterDrop if may_commit && is_for_writing => Action::Adopt,
        Difference::New | Difference::NewAfterDrop => Action::Leave,
        Difference::Written if may_commit => Action::Adopt,
        Difference::RenamedTo(_) if is_standalone || may_commit && is_recent => Action::Rename,
        Difference::Deleted if is_standalone => Action::Drop,
        Difference::Deleted if is_by_command && (!is_named || is_created) => Action::Drop,
        // The new file can get the inode of the deleted one.
        Difference::Emptied if may_replace || is_by_command && is_created => Action::Drop,
        Difference::Foreign if may_replace => Action::Adopt,
        Difference::OutOfReach if is_standalone => Action::Refuse,
        _ => Action::Restore,
    }
}

#[cfg(test)]
mod tests {
    use Access::{Create, Read, Write};
    use Action::*;
    use Difference::*;

    use super::*;

    const STANDBY: Circumstances = Circumstances {
        is_standalone: false,
        runner: Runner::None,
        is_recent: true,
        adopts_replaced: false,
        is_named: false,
        access: None,
    };
    const ACTIVE: Circumstances = Circumstances { runner: Runner::Command, ..STANDBY };
    const OPTED_IN: Circumstances = Circumstances { adopts_replaced: true, ..ACTIVE };
    /// The change is older than the command, which has opted in.
    const EARLIER: Circumstances = Circumstances { is_recent: false, ..OPTED_IN };
    const LIBRARY: Circumstances = Circumstances { runner: Runner::Library, ..STANDBY };
    const ALONE: Circumstances = Circumstances { is_standalone: true, is_recent: false, ..STANDBY };

    #[test]
    fn each_difference_has_the_documented_outcome() {
        let renamed = RenamedTo("b".to_owned());
        let machines = [ACTIVE, OPTED_IN, EARLIER, LIBRARY, STANDBY, ALONE];
        #[rustfmt::skip]
        let table = [
            //             opened        named   ACTIVE   OPTED_IN EARLIER  LIBRARY  STANDBY  ALONE
            (New,          None,         false, [Leave,   Leave,   Leave,   Leave,   Leave,   Leave]),
            (New,          Some(Read),   false, [Leave,   Leave,   Leave,   Leave,   Leave,   Leave]),
            (New,          Some(Write),  false, [Adopt,   Adopt,   Adopt,   Adopt,   Leave,   Adopt]),
            (NewAfterDrop, None,         false, [Refuse,  Leave,   Leave,   Refuse,  Leave,   Leave]),
            (NewAfterDrop, Some(Read),   false, [Refuse,  Leave,   Leave,   Refuse,  Refuse,  Leave]),
            (NewAfterDrop, Some(Write),  false, [Refuse,  Adopt,   Adopt,   Refuse,  Refuse,  Adopt]),
            (Written,      None,         true,  [Adopt,   Adopt,   Adopt,   Adopt,   Restore, Adopt]),
            (renamed,      None,         true,  [Rename,  Rename,  Restore, Rename,  Restore, Rename]),
            (Deleted,      None,         false, [Drop,    Drop,    Restore, Restore, Restore, Drop]),
            (Deleted,      Some(Write),  true,  [Restore, Restore, Restore, Restore, Restore, Drop]),
            (Deleted,      Some(Create), true,  [Drop,    Drop,    Restore, Restore, Restore, Drop]),
            (Emptied,      Some(Write),  false, [Restore, Drop,    Restore, Restore, Restore, Drop]),
            (Emptied,      Some(Create), true,  [Drop,    Drop,    Restore, Restore, Restore, Drop]),
            (OutOfReach,   Some(Create), false, [Restore, Restore, Restore, Restore, Restore, Refuse]),
            (Foreign,      Some(Write),  false, [Restore, Adopt,   Restore, Restore, Restore, Adopt]),
            (Damaged,      Some(Write),  false, [Restore, Restore, Restore, Restore, Restore, Restore]),
        ];
        for (difference, access, is_named, expected) in table {
            let outcome =
                |machine| decide(&difference, Circumstances { access, is_named, ..machine });
            assert_eq!(machines.map(outcome), expected, "{difference:?}, {access:?}");
        }
    }
}
