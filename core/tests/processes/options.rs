//! Options that come from a URL, or from the node that is already open.

use std::path::Path;
use std::time::Duration;

use quorumlite::{Backups, Config, Consistency, Node, Restore, driver};

use crate::common::{SECRET, eventually, free_address, integer};
use crate::support::{Child, config};

fn url(dir: &Path, query: &str) -> Config {
    config(Path::new(&format!("quorumlite:{}?{query}", dir.display())))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_url_names_the_directory_and_the_database() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(url(dir.path(), "node_id=n7")).await.unwrap();
    assert_eq!(node.status().unwrap().node_id, "n7");
    node.create_database("ann", None).await.unwrap();

    let ann = Node::open(url(dir.path(), "database=ann&consistency=none")).await.unwrap();
    ann.execute("CREATE TABLE note(text)", ()).await.unwrap();
    node.database("ann").await.unwrap().query("SELECT * FROM note", ()).await.unwrap();
    node.query("SELECT * FROM note", ()).await.unwrap_err();
    let pragma = |node: &Node| driver::file(node, None, None).unwrap().pragma;
    assert!(pragma(&ann).contains(Consistency::None.as_str()));
    assert!(pragma(&node).contains(Consistency::Acknowledged.as_str()));
    ann.close().await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_url_creates_nothing_and_does_not_show_its_secret() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("data");
    for (config, message) in [
        (url(&dir, "secret=hunter2&lisen=a:1"), "no option lisen"),
        (url(&dir, "secret=hunter2&exclusive=ture"), "true or false"),
        (url(&dir, "transaction_mode=immediate"), "no option transaction_mode"),
        (url(&dir, "database=ann").database("bob"), "database has one value in the URL"),
        (url(&dir, "read_leases=true").read_leases(false), "read_leases has one value"),
        (url(&dir, "secret=hunter2").secret("other"), "secret has one value in the URL"),
        (Config::new("sqlite:///x.db"), "cannot be a sqlite: URL"),
        (Config::new("127.0.0.1:7001"), "cannot be a network address"),
        (Config::new("localhost:7001"), "cannot be a network address"),
        (Config::new("quorumlite:file:x.db"), "cannot be a file: URL"),
        (Config::new("postgresql://ann:hunter2@db/app"), "cannot be a postgresql: URL"),
    ] {
        assert!(!format!("{config:?}").contains("hunter2"));
        let error = Node::open(config).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CONFIG_INVALID");
        assert!(error.message().contains(message), "{error}");
        assert!(!error.message().contains("hunter2"), "{error}");
    }
    assert!(!dir.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_handle_in_the_owner_may_omit_the_options_of_the_node() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let first = Node::open(config(dir.path()).listen(&address).secret(SECRET)).await.unwrap();
    let second = Node::open(config(dir.path())).await.unwrap();
    let other = Node::open(config(dir.path()).listen(free_address())).await;
    assert_eq!(other.unwrap_err().code().as_str(), "CONFIG_IN_USE");
    first.close().await.unwrap();
    assert_eq!(second.status().unwrap().address, Some(address));
    second.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_without_options_keep_the_node_in_its_cluster() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("n1");
    let address = free_address();
    let server = Child::open_with(&dir, &[("listen", &address)]);
    let joining = config(&parent.path().join("n2")).listen(free_address()).secret(SECRET);
    let other = Node::open(joining.join([&address])).await.unwrap();

    let mut first_script = Child::open(&dir);
    server.kill();
    first_script.execute("CREATE TABLE t(a)");
    assert!(first_script.is_owner());

    // This one has never been a client of the server.
    let second_script = Node::open(config(&dir)).await.unwrap();
    first_script.kill();
    second_script.execute("INSERT INTO t VALUES (7)", ()).await.unwrap();
    assert_eq!(second_script.status().unwrap().address, Some(address));

    let rows = eventually("the row on the other node", || async {
        other.query("SELECT a FROM t", ()).await.ok().filter(|rows| !rows.is_empty())
    });
    assert_eq!(integer(&rows.await), 7);
    other.close().await.unwrap();
    second_script.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_inherited_from_an_exclusive_owner() {
    let dir = tempfile::tempdir().unwrap();
    let server = Child::open_with(dir.path(), &[("listen", "127.0.0.1:0"), ("exclusive", "true")]);
    let script = Node::open(config(dir.path())).await.unwrap();
    server.kill();
    script.execute("CREATE TABLE t(a)", ()).await.unwrap();
    assert_eq!(script.status().unwrap().address, None);
    script.close().await.unwrap();
}

/// Each of these asks a standalone node in `parent/data` for more, by the named option.
fn demanding_configs(parent: &Path) -> Vec<(Config, &'static str)> {
    let config = || config(&parent.join("data")).timeout(Duration::from_secs(2));
    let peers = [(); 3].map(|()| free_address());
    let store = parent.join("store").display().to_string();
    vec![
        (config().listen(&peers[0]).peers(peers), "peers"),
        (config().backups(Backups::new(&store)), "backups"),
        (config().max_database_bytes(1 << 20), "max_database_bytes"),
        (config().read_leases(false), "read_leases"),
        (config().restore(Restore::new(&store)), "restore"),
    ]
}

async fn assert_refused(config: Config, option: &str) {
    let error = Node::open(config).await.unwrap_err();
    assert_eq!(error.code().as_str(), "CONFIG_IN_USE", "{error}");
    assert!(error.message().contains(option), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_with_options_that_the_owner_lacks_is_refused() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("data");
    let _worker = Child::open(&dir);
    for (config, option) in demanding_configs(parent.path()) {
        assert_refused(config, option).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_handle_with_options_that_the_first_lacks_is_refused() {
    let parent = tempfile::tempdir().unwrap();
    let first = Node::open(config(&parent.path().join("data"))).await.unwrap();
    for (config, option) in demanding_configs(parent.path()) {
        assert_refused(config, option).await;
    }
    first.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_may_name_other_members_only_of_the_cluster_that_its_node_is_in() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("n1");
    let [first, second] = [(); 2].map(|()| free_address());
    let _worker = Child::open_with(&dir, &[("listen", &first)]);
    let application = config(&dir).listen(&first).secret(SECRET).peers([&first, &second]);
    assert_refused(application.clone().timeout(Duration::from_secs(2)), "peers").await;
    let _other =
        Child::open_with(&parent.path().join("n2"), &[("listen", &second), ("join", &first)]);
    Node::open(application).await.unwrap().close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_does_not_use_a_later_owner_that_lacks_its_options() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let member = config(dir.path()).listen(&address).secret(SECRET);
    let owner = Child::open_with(dir.path(), &[("listen", &address)]);
    let tool = member.client_only(true).timeout(Duration::from_secs(2));
    let tool = Node::open(tool).await.unwrap();
    owner.kill();
    let standalone = Child::open(dir.path());
    eventually("the refusal", || async {
        let error = tool.execute("CREATE TABLE t(a)", ()).await.unwrap_err();
        error.message().contains("different options").then_some(())
    })
    .await;
    standalone.kill();
    let _member = Child::open_with(dir.path(), &[("listen", &address)]);
    eventually("a new link", || async { tool.query("SELECT 1", ()).await.ok() }).await;
    tool.close().await.unwrap();
}
