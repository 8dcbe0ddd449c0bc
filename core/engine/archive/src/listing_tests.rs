//! The requests that routine work sends to a store with a segment a second and a base an hour.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use url::Url;

use crate::keys::Keys;
use crate::name::{Kind, Name, Point};
use crate::upload::Archive;

const ID: &str = "aaaaaaaaaaaaaaaa1111111111111111";
const HOUR: u64 = 3600;
const HOURS_A_MONTH: usize = 30 * 24;
/// The names in a page of S3's listings.
const PAGE: usize = 1000;

fn at(index: u64) -> Point {
    Point { index, mark: index, time: 10 + index }
}

fn key(kind: Kind, to: Point) -> String {
    Name { cluster: ID.to_owned(), epoch: 1, kind, to }.to_string()
}

fn base(index: u64) -> String {
    key(Kind::Base { made: 1_000_000 + index }, at(index))
}

fn segment(from: Point, to: Point) -> String {
    key(Kind::Segment { from, is_early: false }, to)
}

/// The keys up to the index `end`, with a base every `interval`.
fn history(end: u64, interval: u64) -> Vec<String> {
    let bases = (0..=end / interval).map(|n| base(n * interval));
    bases.chain((0..end).map(|index| segment(at(index), at(index + 1)))).collect()
}

/// The answer of ListObjectsV2 to the request for `target`.
fn page(keys: &[String], target: &str) -> String {
    let url = Url::parse(&format!("http://store{target}")).unwrap();
    let value = |name| url.query_pairs().find(|(key, _)| key == name).map(|(_, v)| v.into_owned());
    if value("prefix").is_none() {
        return format!("<CommonPrefixes><Prefix>{ID}/</Prefix></CommonPrefixes>");
    }
    let after = value("continuation-token").or(value("start-after")).unwrap_or_default();
    let rest = &keys[keys.partition_point(|key| *key <= after)..];
    let details = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
    let item = |key| format!("<Contents><Key>{key}</Key>{details}</Contents>");
    let items: String = rest.iter().take(PAGE).map(item).collect();
    if rest.len() <= PAGE {
        return items;
    }
    format!("{items}<NextContinuationToken>{}</NextContinuationToken>", rest[PAGE - 1])
}

/// An archive of `keys`, and a function that gives the number of requests since its last call.
async fn serve(mut keys: Vec<String>) -> (Archive, impl Fn() -> usize) {
    keys.sort();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = requests.clone();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            counted.fetch_add(1, Ordering::SeqCst);
            let page = page(&keys, head[0].split(' ').nth(1).unwrap());
            let answer = format!(
                "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n<ListBucketResult>{page}</ListBucketResult>"
            );
            stream.write_all(answer.as_bytes()).unwrap();
        }
    });
    let options = [("endpoint", &*endpoint), ("access_key_id", "a"), ("secret_access_key", "b")];
    let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let archive = Archive::open("s3://bucket", &options, Keys::default()).await.unwrap();
    (archive, move || requests.swap(0, Ordering::SeqCst))
}

fn assert_guide_has(row: &str) {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/limits.md");
    assert!(std::fs::read_to_string(path).unwrap().replace(',', "").contains(row), "{row}");
}

#[tokio::test]
async fn a_ten_times_longer_history_takes_no_more_requests() {
    for hours in [3, 30] {
        let (archive, requests) = serve(history(hours * HOUR, HOUR)).await;
        let tail = archive.tail(ID).await.unwrap();
        assert_eq!((requests(), tail.objects.len() as u64), (5, hours + 1 + HOUR));
        let end = tail.end_point();
        assert_eq!(tail.indexes_of(end.time), Some(hours * HOUR..=hours * HOUR));

        let keep = hours as usize;
        let expiring = archive.expiring(ID, keep).await.unwrap();
        let listings = requests();
        assert_eq!((listings, expiring.objects.len() as u64), (9, hours + 1 + 2 * HOUR));
        let mut first_hour = history(HOUR, HOUR);
        first_hour.retain(|key| *key != base(HOUR));
        assert_eq!(expiring.surplus(keep, end.index), first_hour);
        let deletions = first_hour.len().div_ceil(PAGE) * HOURS_A_MONTH;
        assert_guide_has(&format!("{} LIST and {deletions} bulk", listings * HOURS_A_MONTH));

        archive.recent_family(ID, Some(end)).await.unwrap();
        assert_guide_has(&format!("| {} LIST |", requests() * 60 * HOURS_A_MONTH));
    }
}

#[tokio::test]
async fn the_checks_of_a_busy_month_take_the_requests_in_the_guide() {
    let mut hourly = 0;
    // Each of these numbers of minutes begins a new page.
    for (minute, minutes) in [(0, 17), (17, 17), (34, 17), (51, 9)] {
        let end = HOUR + 60 * minute;
        let (archive, requests) = serve(history(end, HOUR)).await;
        archive.recent_family(ID, Some(at(end))).await.unwrap();
        hourly += minutes * requests();
    }
    assert_guide_has(&format!("| {} LIST |", hourly * HOURS_A_MONTH));
}

#[tokio::test]
async fn a_check_that_a_base_has_overtaken_lists_only_from_the_base_before() {
    let (archive, _) = serve(history(50, 10)).await;
    let recent = archive.recent(ID, Some(at(45))).await.unwrap();
    assert_eq!(recent.chain_to(at(45)).len(), 1 + 5);
    assert_eq!(recent.objects.len(), 6 + 10);
}

#[tokio::test]
async fn a_second_history_that_leaves_the_expired_log_is_not_pruned() {
    let other = |index, time| Point { index, mark: 0, time };
    let mut keys = history(50, 10);
    // Its last write is the latest of all, and is neither expired nor in the tail.
    let kind = Kind::Segment { from: other(15, 30), is_early: false };
    let last = Name { cluster: ID.to_owned(), epoch: 2, kind, to: other(16, 99) };
    keys.extend([segment(at(5), other(15, 30)), last.to_string()]);
    let (archive, _) = serve(keys).await;
    assert_eq!(archive.expiring(ID, 5).await.unwrap().surplus(5, 50), Vec::<String>::new());
}

#[tokio::test]
async fn a_log_that_only_an_earlier_base_reaches_is_not_pruned() {
    // A closing member has uploaded past the base at 100, and the next leader has continued there.
    let steps = [(0, 90), (90, 100), (90, 120), (120, 200)];
    let mut keys = Vec::from([0, 100, 200].map(base));
    keys.extend(steps.map(|(from, to)| segment(at(from), at(to))));
    let (archive, _) = serve(keys).await;
    assert_eq!(archive.expiring(ID, 3).await.unwrap().surplus(3, 200), Vec::<String>::new());
}
