//! Restore planning with overlapping leaders, gaps and several clusters.

use super::catalog::{Catalog, Goal, Object};
use super::name::{Kind, Name, Point};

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

/// Where each object of the plan ends.
fn plan(catalog: &Catalog, goal: Goal) -> Option<Vec<u64>> {
    Some(catalog.plan(goal).ok()?.iter().map(|object| object.name.to.index).collect())
}

#[test]
fn late_uploads_of_a_deposed_leader_are_ignored() {
    let old = [base(1, 5), log(1, 5, 10), log(1, 10, 15), base(1, 15)];
    let catalog = Catalog::new([&old[..], &[log(2, 10, 17), log(2, 17, 20)]].concat());
    assert_eq!(plan(&catalog, Goal::Latest), Some(vec![5, 10, 17, 20]));
    assert_eq!(plan(&catalog, Goal::Index(16)), Some(vec![5, 10, 17]));
    assert_eq!(plan(&catalog, Goal::Time(165)), Some(vec![5, 10, 17]));
    assert_eq!(catalog.next_epoch(), 3);
}

#[test]
fn nothing_is_restored_across_a_gap_or_within_it() {
    let catalog =
        Catalog::new(vec![base(1, 5), log(1, 5, 10), log(1, 12, 14), base(2, 20), log(2, 20, 22)]);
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
    let lost = Catalog::new(vec![base(1, 5), log(1, 5, 10), log(1, 12, 14)]);
    assert_eq!(plan(&lost, Goal::Latest), None);
    assert_eq!(plan(&lost, Goal::Time(130)), None);
    assert_eq!(plan(&lost, Goal::Index(10)), Some(vec![5, 10]));
    let early = object(ONE, 2, Kind::Segment { from: at(12), is_early: true }, at(14));
    let killed = Catalog::new(vec![base(1, 5), log(1, 5, 10), early]);
    assert_eq!(plan(&killed, Goal::Latest), Some(vec![5, 10]));
}

#[test]
fn a_rolled_back_history_takes_over_at_its_first_base() {
    let fork = Point { index: 7, mark: 99, time: 65 };
    let again = object(ONE, 2, Kind::Base { made: 500 }, fork);
    let catalog = Catalog::new(vec![base(1, 5), log(1, 5, 7), log(1, 7, 30), again]);
    assert_eq!(plan(&catalog, Goal::Latest), Some(vec![7]));
    assert_eq!(plan(&catalog, Goal::Time(200)), Some(vec![5, 7, 30]));
}

#[test]
fn retention_keeps_the_segments_of_retained_bases() {
    let all = vec![base(1, 5), log(1, 5, 10), base(1, 10), log(1, 10, 12), base(1, 12)];
    let catalog = Catalog::new(all.clone());
    assert_eq!(catalog.surplus(2), [all[0].key.clone(), all[1].key.clone()]);
    assert!(catalog.surplus(3).is_empty());
}

#[test]
fn only_successive_clusters_are_selected_automatically() {
    let chosen = |cluster, made, goal| {
        let second = object(cluster, 1, Kind::Base { made }, at(8));
        let catalog = Catalog::new(vec![base(1, 5), log(1, 5, 10), second]);
        Some(catalog.of_cluster(None, goal).ok()?.describe()[0].cluster_id.clone())
    };
    assert_eq!(chosen(RESTORED, 200, Goal::Latest).as_deref(), Some(RESTORED));
    assert_eq!(chosen(RESTORED, 200, Goal::Time(90)).as_deref(), Some(ONE));
    assert_eq!(chosen(RESTORED, 200, Goal::Index(8)), None);
    assert_eq!(chosen(RESTORED, 90, Goal::Latest), None, "both have written at once");
    assert_eq!(chosen(OTHER, 200, Goal::Latest), None);
}
