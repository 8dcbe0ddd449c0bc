//! [`Trail`]: decides which later events a batch must include.
//!
//! A batch is for the events up to some point, but it sees the folders as they are later. If a file
//! has left its name in between, publishing only that would lose the file, although a commit relies on
//! it. So the batch looks for the file under the names that may have it now, which are its **leads**.
//! The other later events wait for the next batch, and so cannot delay the commit.
//!
//! - After a rename, the new name is a lead.
//! - A file that is deleted may have been copied or linked first, which no event says. So each name
//!   that was written since the batch's own events, and exists at that moment, is a lead.
//! - The same goes for a file that moves out of sight, because a new folder has no watch yet.
//! - A file can leave a new folder without any event. So each name that was written before that folder
//!   had its watch is a lead. If such a lead is a new folder too, this repeats only while the batch
//!   knows of a file that is gone, even one that it has never seen. Otherwise, unpacking an archive
//!   would delay every commit to its end.
//! - A folder can leave a new one without any event too, and the new one can then move into it. So a
//!   move into a folder that was not found also makes all written names leads.

use std::collections::{HashMap, HashSet};
use std::ffi::{OsStr, OsString};

use crate::events::{Action, Event, Watch};

type Name = (Watch, OsString);

fn name_of(event: &Event) -> Name {
    (event.watch, event.name.clone())
}

/// What one pass over some names has found.
#[derive(Default)]
pub(super) struct Trail {
    examined: HashMap<Name, Finding>,
    /// The folders that were listed. A listing misses a file that moves meanwhile.
    listed: HashSet<Watch>,
    /// All of those had their watches once the queue had this many events, including the batch's own.
    watched_since: usize,
    /// The folders that have not been found. Their files may have left them first.
    missing: HashSet<Watch>,
    /// An entry was not found, and no other has its name.
    has_deletion: bool,
}

/// What a name had. By default, that is some file, which need not be the one of its event.
#[derive(Clone, Copy, Default)]
pub(super) struct Finding {
    pub(super) is_empty: bool,
    /// An entry has lost the name.
    pub(super) had_entry: bool,
}

/// Which events a batch has included so far. A position counts from the first later event.
#[derive(Default)]
pub(super) struct Followed {
    /// The number of the batch's own events.
    own_count: usize,
    positions: HashSet<usize>,
    /// The position of the last later event that was included for a name.
    last_positions: HashMap<Name, usize>,
    /// The names whose absence the batch's own events explain.
    removed: HashSet<Name>,
    /// The renames that matter, and whose second events have not been seen.
    open_moves: HashSet<u32>,
    /// A file that the batch may need has left its name, and no event says where it is.
    has_lost_file: bool,
}

impl Followed {
    /// Begins with the batch's own `events`.
    pub(super) fn after(events: &[Event]) -> Followed {
        let mut followed = Followed { own_count: events.len(), ..Followed::default() };
        for event in events {
            match event.action {
                Action::MovedFrom(number) => _ = followed.open_moves.insert(number),
                Action::MovedTo(number) => _ = followed.open_moves.remove(&number),
                Action::Deleted => followed.has_lost_file = true,
                _ => {}
            }
            match event.action {
                Action::MovedFrom(_) | Action::Deleted => {
                    _ = followed.removed.insert(name_of(event))
                }
                Action::MovedTo(_) | Action::Created => {
                    _ = followed.removed.remove(&name_of(event))
                }
                _ => {}
            }
        }
        followed
    }
}

/// A name that may have had a file which the batch needs.
#[derive(Clone, Copy)]
struct Lead {
    /// It got that file at this position, or had it before the later events.
    since: Option<usize>,
    finding: Finding,
}

impl Trail {
    pub(super) fn note_examined(&mut self, watch: Watch, name: &OsStr, finding: Finding) {
        let earlier = self.examined.entry((watch, name.to_owned())).or_insert(finding);
        earlier.is_empty |= finding.is_empty;
        earlier.had_entry |= finding.had_entry;
    }

    /// The folder has its watch, and the queue has `event_count` events.
    pub(super) fn note_listed(&mut self, watch: Watch, event_count: usize) {
        self.listed.insert(watch);
        self.watched_since = event_count;
    }

    pub(super) fn note_deletion(&mut self) {
        self.has_deletion = true;
    }

    pub(super) fn note_missing(&mut self, watch: Watch) {
        self.missing.insert(watch);
    }

    /// The folders whose later events matter.
    pub(super) fn folders(&self) -> HashSet<Watch> {
        let examined = self.examined.keys().map(|(watch, _)| watch);
        examined.chain(&self.listed).chain(&self.missing).copied().collect()
    }

    /// Returns those of the `later` events that the next pass must include.
    pub(super) fn follow(self, later: &[Event], followed: &mut Followed) -> Vec<Event> {
        let unwatched_count = self.watched_since.saturating_sub(followed.own_count);
        followed.has_lost_file |= self.has_deletion;
        let mut search = Search::new(self, later, followed);
        for (position, event) in later.iter().enumerate() {
            search.step(position, event);
            if position + 1 == unwatched_count {
                search.leave_new_folders();
            }
        }
        let mut chosen = search.chosen;
        chosen.sort_unstable();
        chosen.retain(|position| followed.positions.insert(*position));
        for position in &chosen {
            let last = followed.last_positions.entry(name_of(&later[*position])).or_default();
            *last = (*last).max(*position);
        }
        chosen.into_iter().map(|position| later[position].clone()).collect()
    }
}

/// One reading of the later events.
struct Search<'a> {
    followed: &'a mut Followed,
    listed: HashSet<Watch>,
    missing: HashSet<Watch>,
    /// The names that the pass has examined.
    leads: HashMap<Name, Lead>,
    /// The names that have a file which this reading has chosen, and no pass has looked for. Such a
    /// name can also be in `leads`, for a file that it gets later.
    unexamined: HashSet<Name>,
    /// The last position at which each name gets a file.
    last_arrivals: HashMap<Name, usize>,
    /// The renames that have their second event.
    complete_moves: HashSet<u32>,
    /// The names that were written so far and still exist, with the position of that.
    written: HashMap<Name, usize>,
    /// For each rename so far that lacks its second event, whether its file was in `written`.
    moves: HashMap<u32, bool>,
    /// A file was deleted so far. It may have been copied or linked into a folder without a watch.
    has_deleted: bool,
    chosen: Vec<usize>,
}

impl<'a> Search<'a> {
    fn new(trail: Trail, later: &[Event], followed: &'a mut Followed) -> Search<'a> {
        let mut leads = HashMap::new();
        for (name, finding) in trail.examined {
            let since = followed.last_positions.get(&name).copied();
            if finding.had_entry || since.is_some() || !followed.removed.contains(&name) {
                leads.insert(name, Lead { since, finding });
            }
        }
        let mut last_arrivals = HashMap::new();
        let mut complete_moves = HashSet::new();
        for (position, event) in later.iter().enumerate() {
            if let Action::MovedTo(number) = event.action {
                complete_moves.insert(number);
            }
            if matches!(event.action, Action::MovedTo(_) | Action::Created) {
                last_arrivals.insert(name_of(event), position);
            }
        }
        Search {
            followed,
            listed: trail.listed,
            missing: trail.missing,
            leads,
            unexamined: HashSet::new(),
            last_arrivals,
            complete_moves,
            written: HashMap::new(),
            moves: HashMap::new(),
            has_deleted: false,
            chosen: Vec::new(),
        }
    }

    fn step(&mut self, position: usize, event: &Event) {
        let name = name_of(event);
        match event.action {
            Action::Created | Action::Changed => _ = self.written.insert(name, position),
            Action::MovedFrom(number) => {
                let is_written = self.written.remove(&name).is_some();
                self.moves.insert(number, is_written);
                if self.may_have_missed(&name, position) {
                    self.followed.open_moves.insert(number);
                    if !self.complete_moves.contains(&number) {
                        self.look_for_lost_file();
                    }
                }
            }
            Action::MovedTo(number) => {
                let is_written = self.moves.remove(&number);
                if self.missing.contains(&name.0) {
                    self.look_for_lost_file();
                }
                // A new folder's files can leave it before it has a watch.
                let may_be_from_listed = is_written.is_none() && !self.listed.is_empty();
                if self.followed.open_moves.remove(&number) || may_be_from_listed {
                    self.choose(name, position);
                } else if is_written != Some(false) {
                    self.written.insert(name, position);
                }
            }
            Action::Deleted => {
                self.has_deleted = true;
                self.written.remove(&name);
                if self.may_have_missed(&name, position) {
                    self.look_for_lost_file();
                }
            }
            Action::Overflow(_) => self.chosen.push(position),
        }
    }

    /// Whether the file that leaves `name` at `position` is needed, and may have left before the pass
    /// looked there.
    fn may_have_missed(&mut self, name: &Name, position: usize) -> bool {
        let is_unexamined = self.unexamined.remove(name);
        let is_missed = self.has_pass_missed(name, position);
        is_unexamined || is_missed
    }

    fn has_pass_missed(&mut self, name: &Name, position: usize) -> bool {
        if self.missing.contains(&name.0) {
            return true;
        }
        let is_listed = self.listed.contains(&name.0);
        let Some(Lead { since, finding }) = self.leads.get(name).copied() else { return is_listed };
        // An earlier batch may have seen any of the files that had this name.
        if finding.had_entry {
            return true;
        }
        if since.is_some_and(|since| position < since) {
            return is_listed;
        }
        // The next file of that name is a later write.
        self.leads.remove(name);
        let has_next_file = self.last_arrivals.get(name).is_some_and(|arrival| *arrival > position);
        finding.is_empty || has_next_file
    }

    /// Until now, anything may have happened to a file in a folder that the pass has listed.
    fn leave_new_folders(&mut self) {
        let has_open_move = !self.followed.open_moves.is_empty() || !self.moves.is_empty();
        self.followed.has_lost_file |= has_open_move || self.has_deleted;
        let is_first_pass = self.followed.positions.is_empty();
        if is_first_pass || self.followed.has_lost_file {
            self.choose_written();
        }
    }

    fn look_for_lost_file(&mut self) {
        self.followed.has_lost_file = true;
        self.choose_written();
    }

    fn choose_written(&mut self) {
        for (name, position) in std::mem::take(&mut self.written) {
            self.choose(name, position);
        }
    }

    fn choose(&mut self, name: Name, position: usize) {
        self.chosen.push(position);
        // What an earlier pass has examined is a lead only if that pass says so.
        if !self.followed.positions.contains(&position) {
            self.unexamined.insert(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use Action::*;

    use super::*;

    fn events(list: &[(Action, &str)]) -> Vec<Event> {
        list.iter()
            .map(|(action, name)| Event { watch: 1, name: name.into(), action: *action })
            .collect()
    }

    fn follow_from(mut trail: Trail, own: &[(Action, &str)], later: &[(Action, &str)]) -> String {
        trail.note_examined(1, "a".as_ref(), Finding { is_empty: true, had_entry: false });
        let chosen = trail.follow(&events(later), &mut Followed::after(&events(own)));
        let names: Vec<_> = chosen.iter().map(|event| event.name.to_str().unwrap()).collect();
        names.join(" ")
    }

    /// The names to examine after a batch for `own` has found `a` empty.
    fn follow(own: &[(Action, &str)], later: &[(Action, &str)]) -> String {
        follow_from(Trail::default(), own, later)
    }

    #[test]
    fn renames_are_followed_and_other_writes_are_not() {
        let later = [
            (Changed, "large"),
            (MovedFrom(1), "a"),
            (MovedTo(1), "b"),
            (MovedFrom(2), "x"),
            (MovedTo(2), "y"),
            (MovedFrom(3), "b"),
            (MovedTo(3), "c"),
            (Deleted, "z"),
        ];
        assert_eq!(follow(&[(Changed, "a")], &later), "b c");
    }

    #[test]
    fn a_batch_that_ends_within_a_rename_gets_its_second_half() {
        assert_eq!(follow(&[(MovedFrom(1), "a")], &[(MovedTo(1), "b"), (Changed, "x")]), "b");
    }

    #[test]
    fn a_deleted_file_may_be_in_any_that_exists_then() {
        let later = [
            (Created, "gone"),
            (Deleted, "gone"),
            (Created, "copy"),
            (Deleted, "a"),
            (Created, "second copy"),
            (Deleted, "copy"),
            (Changed, "later"),
        ];
        assert_eq!(follow(&[(Changed, "a")], &later), "copy second copy");
    }

    #[test]
    fn a_name_that_is_used_again_and_again_does_not_extend_the_batch() {
        let later = [(Deleted, "a"), (Changed, "log"), (Created, "a"), (Deleted, "a")];
        assert_eq!(follow(&[(Created, "a")], &later), "");
        assert_eq!(follow(&[(Created, "a"), (Deleted, "a")], &later[1..]), "");
    }

    #[test]
    fn a_name_that_has_a_file_may_have_had_another_one() {
        let later = [(MovedFrom(1), "log"), (MovedTo(1), "log.1"), (Created, "log")];
        for (count, expected) in [(3, "log.1"), (2, "")] {
            let mut trail = Trail::default();
            trail.note_examined(1, "log".as_ref(), Finding::default());
            assert_eq!(follow_from(trail, &[(Changed, "log")], &later[..count]), expected);
        }
    }

    #[test]
    fn two_files_are_followed_through_one_name_in_either_order() {
        let moves = [("slow", "via"), ("via", "x"), ("a", "via"), ("via", "y"), ("x", "via")];
        let halves = (1..)
            .zip(moves)
            .flat_map(|(number, (from, to))| [(MovedFrom(number), from), (MovedTo(number), to)]);
        let later = events(&halves.collect::<Vec<_>>());
        let mut followed = Followed::default();
        let mut pass = |names: &[&str], count: usize| {
            let mut trail = Trail::default();
            for name in names {
                trail.note_examined(1, name.as_ref(), Finding { is_empty: true, had_entry: false });
            }
            trail.follow(&later[..count], &mut followed)
        };
        assert_eq!(pass(&["a"], 6), &later[5..6]);
        assert!(pass(&["via", "slow"], later.len()).iter().any(|event| event.name == "y"));
    }

    #[test]
    fn a_file_may_have_left_a_folder_that_is_missing() {
        let mut trail = Trail::default();
        trail.note_missing(1);
        assert_eq!(follow_from(trail, &[], &[(MovedFrom(1), "x"), (MovedTo(1), "y")]), "y");
    }

    #[test]
    fn a_file_may_have_left_a_new_folder_before_that_had_a_watch() {
        let mut trail = Trail::default();
        trail.note_listed(2, 2);
        let later = [(Created, "before the watch"), (Created, "after it")];
        assert_eq!(follow_from(trail, &[(Created, "folder")], &later), "before the watch");
    }

    #[test]
    fn a_series_of_new_folders_is_followed_only_if_a_file_is_gone() {
        let later = events(&[(Created, "second"), (Created, "third"), (Created, "fourth")]);
        for (is_gone, expected) in [(false, &later[..1]), (true, &later[..])] {
            let mut followed = Followed::after(&events(&[(Created, "first")]));
            let mut chosen = Vec::new();
            for watch in 2..5 {
                let mut trail = Trail { has_deletion: is_gone, ..Trail::default() };
                trail.note_listed(watch, watch as usize);
                chosen.extend(trail.follow(&later, &mut followed));
            }
            assert_eq!(chosen, expected);
        }
    }

    #[test]
    fn a_file_that_was_deleted_unseen_is_followed_through_new_folders() {
        let all = events(&[
            (Created, "first"),
            (Created, "upload"),
            (Deleted, "upload"),
            (Created, "second"),
            (Created, "third"),
        ]);
        // The deletion is one of the batch's own events, or a later one.
        for own_count in [3, 1] {
            let (own, later) = all.split_at(own_count);
            let mut followed = Followed::after(own);
            let mut chosen = Vec::new();
            for (watch, event_count) in [(2, 4), (3, 5)] {
                let mut trail = Trail::default();
                trail.note_listed(watch, event_count);
                chosen.extend(trail.follow(later, &mut followed));
            }
            assert_eq!(chosen, &all[3..]);
        }
    }

    #[test]
    fn a_missing_folder_may_have_left_the_one_that_moves_into_it() {
        let mut trail = Trail::default();
        trail.note_missing(2);
        trail.note_examined(1, "outer".as_ref(), Finding { is_empty: true, had_entry: false });
        let mut later =
            events(&[(MovedTo(1), "inner"), (MovedFrom(2), "outer"), (MovedTo(2), "x")]);
        later[2].watch = 2;
        let chosen = trail.follow(&later, &mut Followed::default());
        assert!(chosen.contains(&later[0]));
    }
}
