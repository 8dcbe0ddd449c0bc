//! Backups to real S3 servers, which the tests start from the PATH.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use quorumlite::{Backups, Node, Restore};
use quorumlite_base::testing::report_skipped;

use crate::stores::{backed_up, open, patient, quick, restored, run};
use crate::stores_failing::LARGE;
use crate::support::{eventually_sync, free_address};

/// Killed on drop.
struct Program(Child);

impl Program {
    fn start(dir: &Path, name: &str, arguments: &str) -> Option<Program> {
        let mut command = Command::new(name);
        command.args(arguments.split(' ')).current_dir(dir).stdin(Stdio::piped());
        command.env("AWS_ACCESS_KEY_ID", "key").env("AWS_SECRET_ACCESS_KEY", "secret");
        let child =
            command.spawn().inspect_err(|e| report_skipped(&format!("backups to {name} ({e})")));
        child.ok().map(Program)
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Restores a base of several parts and its log, and then a base with a single name.
async fn round_trips(dir: &Path, address: &str) {
    let endpoint = format!("http://{address}");
    let options =
        [("endpoint", &*endpoint), ("access_key_id", "key"), ("secret_access_key", "secret")];
    let options = BTreeMap::from(options.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let node = Node::open(patient(dir.join("node"))).await.unwrap();
    run(&node, LARGE).await;
    node.close().await.unwrap();
    for (url, timestamped) in [("s3://bucket/app", true), ("s3://bucket/one", false)] {
        let backups = Backups {
            url: url.into(),
            options: options.clone(),
            timestamped,
            compress: false,
            ..quick(dir)
        };
        let node = open(dir, backups).await;
        backed_up(&node).await;
        if timestamped {
            run(&node, "CREATE TABLE t AS SELECT random()").await;
        }
        let content = backed_up(&node).await;
        node.close().await.unwrap();
        let restore = Restore { options: options.clone(), ..Restore::new(url) };
        assert_eq!(restore.list().await.unwrap().len(), 1);
        assert_eq!(restored(restore).await.unwrap(), content);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn backups_to_rclone_are_restored() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    std::fs::create_dir_all(dir.path().join("root/bucket/app/photos")).unwrap();
    let arguments = format!("serve s3 root --addr {address} --auth-key key,secret");
    let Some(_server) = Program::start(dir.path(), "rclone", &arguments) else { return };
    eventually_sync("rclone", || TcpStream::connect(&address).ok());
    round_trips(dir.path(), &address).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn backups_to_seaweedfs_are_restored() {
    let dir = tempfile::tempdir().unwrap();
    let mut arguments = "server -dir=. -ip=127.0.0.1 -s3 -s3.port.iceberg=0 -master.peers=none \
        -master.volumeSizeLimitMB=64 -volume.max=32 -volume.minFreeSpace=0"
        .to_owned();
    let [master, _, filer, s3] = ["master", "volume", "filer", "s3"].map(|service| {
        let [port, grpc] = [(); 2].map(|()| free_address().replace("127.0.0.1:", ""));
        arguments += &format!(" -{service}.port={port} -{service}.port.grpc={grpc}");
        format!("127.0.0.1:{port}.{grpc}")
    });
    let address = s3.rsplit_once('.').unwrap().0;
    let Some(_server) = Program::start(dir.path(), "weed", &arguments) else { return };
    eventually_sync("SeaweedFS", || TcpStream::connect(address).ok());
    let mut shell =
        Program::start(dir.path(), "weed", &format!("shell -master={master} -filer={filer}"))
            .unwrap();
    shell.0.stdin.take().unwrap().write_all(b"s3.bucket.create -name bucket\n").unwrap();
    eventually_sync("a bucket", || shell.0.try_wait().unwrap());
    round_trips(dir.path(), address).await;
}
