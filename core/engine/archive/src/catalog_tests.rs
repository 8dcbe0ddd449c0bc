//! Restore planning with overlapping leaders, gaps and several clusters.

use crate::catalog::{Catalog, Goal, Object};
use crate::marker::{Marker, Reason};
use crate::name::{Kind, Name, Point};

const ONE: &str = "aaaaaaaaaaaaaaaa1111111111111111";
const RESTORED: &str = "aaaaaaaaaaaaaaaa2222222222222222";
const OTHER: &str = "bbbbbbbbbbbbbbbb1111111111111111";

/// Entry `index` has the timestamp `10 * index`.
fn at(index: u64) -> Point {
    Point { index, mark: index, time: 10 * index }
}

fn object(cluster: &str, epoch: u64, kind: Kind, to: Point) -> Object {
    let name = Name { cluster: cluster.to_owned(), epoch, kind, to };
    let key = name.to_string();
    assert_eq!(Name::parse(&key).as_ref(), Some(&name), "{key}");
    Object { name, key, bytes: 1 }
}

fn base(epoch: u64, index: u64) -> Object {
    object(ONE, epoch, Kind::Base { made: 10 * index + 1 }, at(index))
}

fn log(epoch: u64, from: u64, to: u64) -> Object {
    object(ONE, epoch, Kind::Segment { from: at(from), is_early: false }, at(to))
}

fn unmarked(objects: Vec<Object>) -> Catalog {
    Catalog::new(objects, Vec::new())
}

/// `RESTORED` forks from `ONE` after entry 10, and begins at time 150.
fn forked(reason: Reason, more: &[Object]) -> Catalog {
    let marker = Marker {
        timeline: RESTORED.into(),
        reason,
        other: ONE.into(),
        index: 10,
        supersedes: 105,
        time: 150,
    };
    assert_eq!(Marker::parse(&marker.to_string()).as_ref(), Some(&marker));
    Catalog::new([&[base(1, 5), log(1, 5, 10)][..], more].concat(), vec![marker])
}

fn selected(catalog: &Catalog, named: Option<&str>, goal: Goal) -> Option<String> {
    let (catalog, goal) = catalog.select(named, goal).ok()?;
    Some(catalog.plan(goal).ok()?[0].name.cluster.clone())
}

/// Where each object of the plan ends.
fn plan(catalog: &Catalog, goal: Goal) -> Option<Vec<u64>> {
    Some(catalog.plan(goal).ok()?.iter().map(|object| object.name.to.index).collect())
}

#[test]
fn late_uploads_of_a_deposed_leader_are_ignored() {
    let old = [base(1, 5), log(1, 5, 10), log(1, 10, 15), base(1, 15)];
    let catalog = unmarked([&old[..], &[log(2, 10, 17), log(2, 17, 20)]].concat());
    assert_eq!(plan(&catalog, Goal::Latest), Some(vec![5, 10, 17, 20]));
    assert_eq!(plan(&catalog, Goal::Index(16)), Some(vec![5, 10, 17]));
    assert_eq!(plan(&catalog, Goal::Time(165)), Some(vec![5, 10, 17]));
    assert_eq!(catalog.next_epoch(), 3);
}

#[test]
fn nothing_is_restored_across_a_gap_or_within_it() {
    let catalog =
        unmarked(vec![base(1, 5), log(1, 5, 10), log(1, 12, 14), base(2, 20), log(2, 20, 22)]);
    assert_eq!(plan(&catalog, Goal::Latest), Some(vec![20, 22]));
    assert_eq!(plan(&catalog, Goal::Time(95)), Some(vec![5, 10]));
    assert_eq!(plan(&catalog, Goal::Time(9000)), Some(vec![20, 22]));
    for goal in [Goal::Index(4), Goal::Index(13), Goal::Index(23), Goal::Time(40), Goal::Time(130)]
    {
        assert_eq!(plan(&catalog, goal), None, "{goal:?}");
    }
}

#[test]
fn a_deleted_segment_is_a_gap_but_an_unfinished_base_is_not() {
    let lost = unmarked(vec![base(1, 5), log(1, 5, 10), log(1, 12, 14)]);
    assert_eq!(plan(&lost, Goal::Latest), None);
    assert_eq!(plan(&lost, Goal::Time(130)), None);
    assert_eq!(plan(&lost, Goal::Index(10)), Some(vec![5, 10]));
    let early = object(ONE, 2, Kind::Segment { from: at(12), is_early: true }, at(14));
    let killed = unmarked(vec![base(1, 5), log(1, 5, 10), early]);
    assert_eq!(plan(&killed, Goal::Latest), Some(vec![5, 10]));
}

#[test]
fn two_histories_in_one_folder_are_refused_and_kept() {
    let fork = Point { index: 7, mark: 99, time: 490 };
    let again = object(ONE, 2, Kind::Base { made: 500 }, fork);
    let catalog = unmarked(vec![base(1, 5), log(1, 5, 7), log(1, 7, 30), again]);
    assert_eq!(plan(&catalog, Goal::Latest), None);
    assert_eq!(plan(&catalog, Goal::Index(7)), Some(vec![7]));
    assert_eq!(plan(&catalog, Goal::Index(20)), Some(vec![5, 7, 30]));
    assert!(catalog.surplus(1, u64::MAX).is_empty() && catalog.clash(ONE).is_some());
}

#[test]
fn entries_without_writes_never_outrank_a_write() {
    let idle = Point { index: 9, mark: 99, ..at(5) };
    let elections = object(ONE, 2, Kind::Segment { from: at(5), is_early: false }, idle);
    let later_base = object(ONE, 2, Kind::Base { made: 500 }, idle);
    let catalog = unmarked(vec![base(1, 5), elections, later_base, base(1, 6), log(1, 6, 7)]);
    assert_eq!(plan(&catalog, Goal::Latest), Some(vec![6, 7]));
    assert!(!catalog.surplus(1, u64::MAX).contains(&base(1, 6).key));
}

#[test]
fn the_longest_upload_of_closing_members_wins() {
    let catalog = unmarked(vec![base(1, 5), log(1, 5, 9), log(3, 5, 7), log(4, 5, 8)]);
    assert_eq!(plan(&catalog, Goal::Latest), Some(vec![5, 9]));
}

#[test]
fn a_time_after_a_marker_is_never_served_by_the_parent() {
    let catalog = forked(Reason::Restore, &[]);
    assert_eq!(selected(&catalog, None, Goal::Time(149)).as_deref(), Some(ONE));
    assert_eq!(selected(&catalog, None, Goal::Time(150)), None);
    assert_eq!(catalog.select(None, Goal::Latest).unwrap().1, Goal::Index(10));
}

#[test]
fn an_idle_drill_is_refused_even_after_its_first_base_has_expired() {
    let idle = Point { index: 12, mark: 7, time: 200 };
    let mut objects =
        [200, 300].map(|made| object(RESTORED, 1, Kind::Base { made }, idle)).to_vec();
    let surplus = unmarked(objects.clone()).surplus(1, u64::MAX);
    objects.retain(|object| !surplus.contains(&object.key));
    let chosen =
        |objects: &[Object]| selected(&forked(Reason::Restore, objects), None, Goal::Latest);
    assert_eq!(chosen(&objects).as_deref(), Some(RESTORED), "it left out nothing");
    let left_out = Point { index: 11, mark: 11, time: 105 };
    objects.push(object(ONE, 1, Kind::Segment { from: at(10), is_early: false }, left_out));
    assert_eq!(chosen(&objects), None);
    objects.push(object(RESTORED, 1, Kind::Segment { from: idle, is_early: false }, at(40)));
    assert_eq!(chosen(&objects).as_deref(), Some(RESTORED));
}

#[test]
fn a_copy_is_selected_only_by_name() {
    let copy = || object(RESTORED, 1, Kind::Base { made: 200 }, at(15));
    for more in [&[copy()][..], &[copy(), log(1, 10, 11)]] {
        let catalog = forked(Reason::Copy, more);
        for goal in [Goal::Latest, Goal::Time(9000), Goal::Index(15)] {
            assert_eq!(selected(&catalog, None, goal), None, "{goal:?}");
        }
        for goal in [Goal::Time(80), Goal::Index(8)] {
            assert_eq!(selected(&catalog, None, goal).as_deref(), Some(ONE), "{goal:?}");
        }
        for id in [ONE, RESTORED] {
            assert_eq!(selected(&catalog, Some(id), Goal::Latest).as_deref(), Some(id));
            assert!(catalog.clash(id).is_some());
        }
    }
}

#[test]
fn a_restored_timeline_is_selected_only_if_its_parent_is_inactive() {
    let restored = || object(RESTORED, 1, Kind::Base { made: 200 }, at(15));
    let mut claimed = forked(Reason::Restore, &[restored()]);
    assert_eq!(selected(&claimed, None, Goal::Latest).as_deref(), Some(RESTORED));
    assert_eq!(claimed.clash(RESTORED), None);
    assert_eq!(claimed.missing_claims(RESTORED), []);
    let claims = claimed.missing_claims(ONE);
    claimed.markers.extend(claims);
    for catalog in [claimed, forked(Reason::Restore, &[restored(), log(1, 10, 11)])] {
        assert_eq!(selected(&catalog, None, Goal::Latest), None);
        assert!(catalog.clash(ONE).is_some() && catalog.clash(RESTORED).is_some());
    }
}

#[test]
fn an_unshared_store_serves_the_past_and_otherwise_must_be_named() {
    let marker = Marker::unshared(ONE.into());
    assert_eq!(Marker::parse(&marker.to_string()).as_ref(), Some(&marker));
    let catalog = Catalog::new(vec![base(1, 5), log(1, 5, 10)], vec![marker]);
    for goal in [Goal::Latest, Goal::Time(9000)] {
        assert_eq!(selected(&catalog, None, goal), None);
        assert_eq!(selected(&catalog, Some(ONE), goal).as_deref(), Some(ONE));
    }
    for goal in [Goal::Time(80), Goal::Index(10)] {
        assert_eq!(selected(&catalog, None, goal).as_deref(), Some(ONE));
    }
    assert_eq!(catalog.missing_after(ONE, at(10)), Some(100));
}

#[test]
fn retention_keeps_the_segments_of_retained_bases() {
    let all = vec![base(1, 5), log(1, 5, 10), base(1, 10), log(1, 10, 12), base(1, 12)];
    let catalog = unmarked(all.clone());
    assert_eq!(catalog.surplus(2, u64::MAX), [all[0].key.clone(), all[1].key.clone()]);
    assert!(catalog.surplus(3, u64::MAX).is_empty());
}

#[test]
fn only_successive_clusters_are_selected_automatically() {
    let chosen = |cluster, made, goal| {
        let second = object(cluster, 1, Kind::Base { made }, at(8));
        let catalog = unmarked(vec![base(1, 5), log(1, 5, 10), second]);
        selected(&catalog, None, goal)
    };
    assert_eq!(chosen(RESTORED, 200, Goal::Latest).as_deref(), Some(RESTORED));
    assert_eq!(chosen(RESTORED, 200, Goal::Time(90)).as_deref(), Some(ONE));
    assert_eq!(chosen(RESTORED, 200, Goal::Index(8)), None);
    assert_eq!(chosen(RESTORED, 90, Goal::Latest), None, "both have written at once");
    assert_eq!(chosen(OTHER, 200, Goal::Latest), None);
}

#[test]
fn retention_keeps_the_segments_of_a_base_that_is_still_uploading() {
    let early = object(ONE, 1, Kind::Segment { from: at(12), is_early: true }, at(14));
    let all = vec![base(1, 5), log(1, 5, 10), base(1, 10), early];
    assert_eq!(unmarked(all.clone()).surplus(1, 10), [all[0].key.clone(), all[1].key.clone()]);
}
