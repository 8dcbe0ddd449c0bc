//! Compressed backups, streamed backups, and backups under load.

use std::fs::{self, File};
use std::io::{Cursor, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorumlite::{
    BackupFormat, BackupOptions, BackupStep, Config, LoadOptions, Node, WriteOptions, params,
};

use crate::support::files::{dump, has_scratch};
use crate::support::{Cluster, eventually};

const TABLE: &str = "CREATE TABLE t(a INTEGER PRIMARY KEY, b)";

async fn filled(config: Config) -> Node {
    let node = Node::open(config).await.expect("it opens");
    let rows = "INSERT INTO t(b) VALUES (zeroblob(1200000)), (randomblob(1000)), ('text')";
    node.execute_batch([TABLE, rows]).await.expect("rows");
    node
}

fn compressed(format: BackupFormat) -> BackupOptions {
    BackupOptions { format, compress: true, ..BackupOptions::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn compressed_backups_round_trip() {
    let dir = tempfile::tempdir().unwrap();
    let [data, file, text, cut] = ["node", "db.gz", "sql.gz", "cut.gz"].map(|n| dir.path().join(n));
    let node = filled(Config::new(&data)).await;
    let wanted = dump(&node).await;
    let made = node.backup(&file, compressed(BackupFormat::Sqlite)).await.unwrap();
    let streamed = node.backup_to(File::create(&text).unwrap(), compressed(BackupFormat::Sql));
    assert_eq!(streamed.await.unwrap().bytes, fs::metadata(&text).unwrap().len());
    let bytes = fs::read(&file).unwrap();
    assert!(made.bytes == bytes.len() as u64 && made.bytes < 100_000, "{made:?}");
    let mut plain = Vec::new();
    flate2::read::GzDecoder::new(&bytes[..]).read_to_end(&mut plain).unwrap();
    assert!(plain.starts_with(b"SQLite format 3"));

    let booted =
        Node::open(Config::new(dir.path().join("booted")).import_file(&file)).await.unwrap();
    assert!(dump(&booted).await == wanted);
    booted.close().await.unwrap();
    let memory = Node::open(Config::new(":memory:")).await.unwrap();
    memory.execute_script_file(&text, WriteOptions::default()).await.unwrap();
    assert!(dump(&memory).await == wanted);
    for (node, stream) in [(&node, None), (&node, Some(plain)), (&memory, Some(bytes.clone()))] {
        node.execute("DELETE FROM t", ()).await.unwrap();
        match stream {
            None => node.load(&file, LoadOptions::default()).await.unwrap(),
            Some(all) => node.load_from(Cursor::new(all), LoadOptions::default()).await.unwrap(),
        };
        assert!(dump(node).await == wanted);
    }

    fs::write(&cut, &bytes[..bytes.len() - 4]).unwrap();
    let refused = node.load(&cut, LoadOptions::default()).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "CONFIG_LOAD", "{refused}");
    for wrong in [&bytes[..bytes.len() / 2], &b"no database at all"[..], &[]] {
        let loaded = node.load_from(Cursor::new(wrong.to_vec()), LoadOptions::default());
        let refused = loaded.await.unwrap_err();
        assert!(
            refused.code().as_str() == "CONFIG_LOAD" && refused.message().contains("the stream"),
            "{refused}"
        );
    }
    assert!(dump(&node).await == wanted);
    assert!(!has_scratch(&data));
    memory.close().await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_reports_progress_and_waits_for_its_index() {
    let node = filled(Config::new(":memory:")).await;
    let after = node.status().unwrap().applied_index + 1;
    let options = BackupOptions { vacuum: true, after, ..compressed(BackupFormat::Sqlite) };
    let backup = node.begin_backup(None, options);
    let mut reports = Vec::new();
    let mut bytes = Vec::new();
    let steps = async {
        loop {
            match backup.next().await.unwrap() {
                BackupStep::Progress(now) => reports.push(now),
                BackupStep::Bytes(some) => bytes.extend(some),
                BackupStep::Done(done) => break done,
            }
        }
    };
    let (done, written) =
        tokio::join!(biased; steps, node.execute("DELETE FROM t WHERE a = 3", ()));
    assert_eq!((done.index, done.bytes), (written.unwrap().index, bytes.len() as u64));
    let place =
        |stage| ["copy", "vacuum", "check", "compress"].iter().position(|s| *s == stage).unwrap();
    assert!(reports.is_sorted_by_key(|now| (place(now.stage), now.done)), "{reports:?}");
    let last = reports.last().unwrap();
    assert!(
        last.stage == "compress" && last.done == last.total && last.total > 1 << 20,
        "{last:?}"
    );
    assert_eq!(backup.next().await.unwrap(), BackupStep::Done(done));
    backup.close();
    assert_eq!(backup.next().await.unwrap_err().code().as_str(), "CANCELLED");
    node.close().await.unwrap();
}

/// The expected content at an index is rebuilt from the writes acknowledged up to it.
#[tokio::test(flavor = "multi_thread")]
async fn backups_made_while_64_write_have_the_content_of_their_index() {
    const WRITE: &str = "INSERT INTO t VALUES (?, ?) ON CONFLICT DO UPDATE SET b = b + excluded.b";
    let cluster = Cluster::start().await;
    cluster.nodes[0].execute(TABLE, ()).await.unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let count = Arc::new(AtomicUsize::new(0));
    let writers = (0..64).map(|writer: i64| {
        let node = cluster.nodes[writer as usize % 3].clone();
        let stop = stop.clone();
        let count = count.clone();
        tokio::spawn(async move {
            let mut written = Vec::new();
            while !stop.load(Ordering::Relaxed) {
                let values = params![(writer * 31 + written.len() as i64 * 97) % 1000, writer + 1];
                let done = node.execute(WRITE, values.clone()).await.expect("it is written");
                written.push((done.index, values));
                count.fetch_add(1, Ordering::Relaxed);
            }
            written
        })
    });
    let writers: Vec<_> = writers.collect();
    let mut made = Vec::new();
    for (i, node) in cluster.nodes.iter().enumerate() {
        let before = count.load(Ordering::Relaxed);
        eventually("they write", async || {
            (count.load(Ordering::Relaxed) > before + 128).then_some(())
        })
        .await;
        let path = cluster.dir.path().join(format!("{i}.db"));
        made.push((node.backup(&path, BackupOptions::default()).await.unwrap().index, path));
    }
    stop.store(true, Ordering::Relaxed);
    let mut written = Vec::new();
    for writer in writers {
        written.extend(writer.await.expect("a writer"));
    }
    let replay = Node::open(Config::new(":memory:")).await.unwrap();
    replay.execute(TABLE, ()).await.unwrap();
    made.sort();
    for (index, path) in made {
        let part: Vec<_> = written.extract_if(.., |(at, _)| *at <= index).collect();
        for some in part.chunks(10_000) {
            replay
                .execute_batch(some.iter().map(|(_, values)| (WRITE, values.clone())))
                .await
                .unwrap();
        }
        let file = rusqlite::Connection::open(&path).unwrap();
        let sound: String = file.query_row("PRAGMA integrity_check", [], |row| row.get(0)).unwrap();
        assert_eq!(sound, "ok");
        let restored = Node::open(Config::new(":memory:").import_file(&path)).await.unwrap();
        assert_eq!(dump(&restored).await, dump(&replay).await, "at {index}");
        restored.close().await.unwrap();
    }
    replay.close().await.unwrap();
    cluster.close().await;
}
