//! Authentication through the public API: which nodes are refused, the errors on both sides, and
//! that the cluster is unaffected.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use quorumlite::{Config, Consistency, Error, ErrorKind, Node, ProblemCode, Role, params};

use crate::support::authority::Authority;
use crate::support::{
    Cluster, ENDLESS_TIMEOUT, SECRET, equal_content, eventually, free_address, integer, member,
    query, without_waiting,
};

/// A node that uses plain TCP.
fn unprotected(dir: &Path, id: &str, listen: &str, join: &[&str]) -> Config {
    Config::new(dir.join(id))
        .node_id(id)
        .listen(listen)
        .join(join.iter().copied())
        .timeout(Duration::from_secs(30))
}

async fn refused(config: Config, code: &str) -> Error {
    let opening = Node::open(config.timeout(ENDLESS_TIMEOUT));
    let e = without_waiting(opening).await.expect_err("the node must be refused");
    assert_eq!((e.kind(), e.code().as_str()), (ErrorKind::Forbidden, code), "{e:?}");
    assert!(!e.retryable(), "{e:?}");
    e
}

/// Waits until the member's last reported refusal contains `reason`, and returns it.
async fn last_refusal(member: &Node, reason: &str) -> String {
    eventually("the refusal in the member's status", || async {
        member.status().unwrap().problem(ProblemCode::PeerRefused).filter(|r| r.contains(reason))
    })
    .await
}

/// Asserts that all nodes are members and can read each other's writes.
async fn assert_progress(nodes: &[Node]) {
    for node in nodes {
        node.execute("CREATE TABLE IF NOT EXISTS goes_on(a)", ()).await.unwrap();
        node.execute("INSERT INTO goes_on VALUES (1)", ()).await.unwrap();
        assert_eq!(node.status().unwrap().members.len(), nodes.len());
    }
    equal_content(&nodes.iter().collect::<Vec<_>>()).await;
}

async fn close(nodes: &[Node]) {
    for node in nodes {
        node.close().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_secret_is_refused_and_reported_on_both_sides() {
    let cluster = Cluster::start().await;
    let dir = tempfile::tempdir().unwrap();
    let join = [cluster.addresses[1].as_str()];
    let config = member(dir.path(), "n4", &free_address(), &join);
    let e = refused(config.clone().secret("another test secret"), "FORBIDDEN_CREDENTIALS").await;
    assert!(e.message().contains(join[0]), "{e}");
    assert!(e.message().contains("give every node of the cluster the same secret"), "{e}");
    let reported = last_refusal(&cluster.nodes[1], "another secret").await;
    assert!(reported.starts_with("127.0.0.1:"), "{reported}");
    for text in [e.message(), &reported, &format!("{config:?}")] {
        assert!(!text.contains("another test") && !text.contains(SECRET), "{text}");
    }
    assert_progress(&cluster.nodes).await;

    // The same directory can join with the correct secret.
    let fourth = Node::open(config).await.unwrap();
    let mut all = cluster.nodes.clone();
    all.push(fourth.clone());
    assert_progress(&all).await;
    fourth.close().await.unwrap();
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_comes_back_with_a_wrong_secret_is_refused() {
    let cluster = Cluster::start().await;
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.nodes[2].close().await.unwrap();
    let e = refused(cluster.config(2).secret("another test secret"), "FORBIDDEN_CREDENTIALS").await;
    assert!(e.message().contains("give every node of the cluster the same secret"), "{e}");
    for member in &cluster.nodes[..2] {
        last_refusal(member, "another secret").await;
        member.execute("CREATE TABLE IF NOT EXISTS t(a)", ()).await.unwrap();
    }
    let back = cluster.open(2).await.unwrap();
    assert_progress(&[cluster.nodes[0].clone(), cluster.nodes[1].clone(), back.clone()]).await;
    back.close().await.unwrap();
    close(&cluster.nodes[..2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_secret_is_refused_by_a_cluster_that_has_one() {
    let cluster = Cluster::start().await;
    let dir = tempfile::tempdir().unwrap();
    let join = [cluster.addresses[0].as_str()];
    let config = unprotected(dir.path(), "n4", &free_address(), &join);
    let e = refused(config, "FORBIDDEN_CREDENTIALS").await;
    assert!(e.message().contains("this node has no secret or certificates"), "{e}");
    let reported = last_refusal(&cluster.nodes[0], "does not use TLS").await;
    assert!(reported.starts_with("127.0.0.1:"), "{reported}");
    assert_progress(&cluster.nodes).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_secret_is_refused_by_a_cluster_that_has_none() {
    let dir = tempfile::tempdir().unwrap();
    let first = free_address();
    let mut nodes = Vec::new();
    for (id, listen) in [("n1", first.clone()), ("n2", free_address()), ("n3", free_address())] {
        let join: &[&str] = if id == "n1" { &[] } else { &[&first] };
        nodes.push(Node::open(unprotected(dir.path(), id, &listen, join)).await.unwrap());
    }
    let config = member(dir.path(), "n4", &free_address(), &[&first]);
    let e = refused(config, "FORBIDDEN_CREDENTIALS").await;
    assert!(e.message().contains("does not use TLS but this node does"), "{e}");
    let reported = last_refusal(&nodes[0], "uses TLS").await;
    assert!(reported.starts_with("127.0.0.1:"), "{reported}");
    assert_progress(&nodes).await;
    close(&nodes).await;
}

/// A directory with a cluster, and data, of its own.
async fn own_cluster(config: Config) -> (String, String) {
    let node = Node::open(config).await.unwrap();
    node.execute("CREATE TABLE mine(a)", ()).await.unwrap();
    node.execute("INSERT INTO mine VALUES (42)", ()).await.unwrap();
    let hash = node.content_hash().await.unwrap().hash;
    let cluster_id = node.status().unwrap().cluster_id;
    node.close().await.unwrap();
    (cluster_id, hash)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_another_cluster_is_refused_and_keeps_its_data() {
    let cluster = Cluster::start().await;
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let alone = member(dir.path(), "n4", &address, &[]);
    let standalone = Config::new(dir.path().join("standalone"));
    for (without_join, config) in [
        (alone, member(dir.path(), "n4", &address, &[&cluster.addresses[0]])),
        (standalone, member(dir.path(), "standalone", &address, &[&cluster.addresses[0]])),
    ] {
        let (cluster_id, hash) = own_cluster(without_join.clone()).await;
        // A standalone directory has a generated node ID.
        let config = match Node::open(without_join.clone()).await.unwrap() {
            node if without_join.dir().ends_with("standalone") => {
                let id = node.status().unwrap().node_id;
                node.close().await.unwrap();
                config.node_id(id)
            }
            node => {
                node.close().await.unwrap();
                config
            }
        };
        let e = refused(config, "FORBIDDEN_CLUSTER").await;
        assert!(e.message().contains("check the addresses in join"), "{e}");
        assert!(e.message().contains(&cluster_id), "{e}");
        let reported = last_refusal(&cluster.nodes[0], &cluster_id).await;
        assert!(reported.starts_with("127.0.0.1:"), "{reported}");

        let node = Node::open(without_join).await.unwrap();
        assert_eq!(node.status().unwrap().cluster_id, cluster_id);
        assert_eq!(node.content_hash().await.unwrap().hash, hash);
        node.execute("INSERT INTO mine VALUES (43)", ()).await.unwrap();
        node.close().await.unwrap();
    }
    assert_progress(&cluster.nodes).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_member_restarts_with_unreachable_join_addresses() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    own_cluster(member(dir.path(), "n1", &address, &[])).await;
    // A closed port, a different protocol, and the node's own address.
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let other_address = other.local_addr().unwrap().to_string();
    let join = [free_address(), other_address, address.clone()];
    let join: Vec<&str> = join.iter().map(String::as_str).collect();
    let node = Node::open(member(dir.path(), "n1", &address, &join)).await.unwrap();
    node.execute("INSERT INTO mine VALUES (43)", ()).await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_service_at_the_join_address_is_reported_in_time() {
    let dir = tempfile::tempdir().unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent_address = silent.local_addr().unwrap().to_string();
    let config = member(dir.path(), "n1", &free_address(), &[&silent_address])
        .start_timeout(Duration::from_secs(3));
    let e = Node::open(config).await.unwrap_err();
    assert_eq!((e.kind(), e.code().as_str()), (ErrorKind::Unavailable, "JOIN_FAILED"), "{e:?}");
    assert!(e.message().contains(&silent_address), "{e}");

    let chatty = TcpListener::bind("127.0.0.1:0").unwrap();
    let chatty_address = chatty.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in chatty.incoming() {
            let Ok(mut stream) = stream else { return };
            let answer = b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n";
            let _ = std::io::Write::write_all(&mut stream, answer);
        }
    });
    let join = [chatty_address.as_str()];
    let e =
        refused(member(dir.path(), "n1", &free_address(), &join), "FORBIDDEN_CREDENTIALS").await;
    assert!(e.message().contains(&chatty_address), "{e}");
    let config = unprotected(dir.path(), "n1", &free_address(), &join);
    let e = refused(config, "FORBIDDEN_PEER").await;
    assert!(e.message().contains("is not a quorumlite node"), "{e}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_weak_secret_is_refused_but_may_be_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path().join("n1")).listen(free_address());
    let weak = [
        "x",
        "None",
        "correct horse",
        "fifteen bytes..",
        "x                   ",
        "the same long random text",
        "'The same long random text'\n",
        "a long random string",
        "$(openssl rand -hex 32)",
        "${QUORUMLITE_SECRET}",
        "$QUORUMLITE_SECRET",
        "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
    ];
    for secret in weak {
        let e = Node::open(config.clone().secret(secret)).await.unwrap_err();
        assert_eq!(e.code().as_str(), "CONFIG_INVALID", "{e}");
        assert!(e.message().contains("openssl rand -hex 32"), "{e}");
    }
    assert!(!config.dir().exists());
    let node = Node::open(config.secret("sixteen bytes...").accepted_secrets(weak)).await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_tcp_beyond_loopback_requires_opt_in() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address();
    let port = address.rsplit_once(':').unwrap().1;
    let config = unprotected(dir.path(), "n1", &format!("0.0.0.0:{port}"), &[]).advertise(&address);
    let e = Node::open(config.clone()).await.unwrap_err();
    assert_eq!((e.kind(), e.code().as_str()), (ErrorKind::Config, "CONFIG_INVALID"), "{e:?}");
    for advice in ["secret=", "ca, cert and", "insecure=True"] {
        assert!(e.message().contains(advice), "{e}");
    }
    assert!(!config.dir().exists(), "a refused configuration must not leave a directory");

    // A secret or the `insecure` option fixes it.
    let protected = Node::open(config.clone().secret(SECRET)).await.unwrap();
    protected.close().await.unwrap();
    let first = Node::open(config.insecure(true)).await.unwrap();
    let second = unprotected(dir.path(), "n2", &free_address(), &[&address]);
    let second = Node::open(second).await.unwrap();
    assert_progress(&[first.clone(), second.clone()]).await;
    close(&[second, first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn own_certificates_make_a_cluster_and_a_foreign_authority_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let ours = Authority::new("ours");
    let certified = |authority: &Authority, id: &str, listen: &str, join: &[&str]| {
        let [cert, key] = authority.sign(id);
        unprotected(dir.path(), id, listen, join).certificates(authority.ca(), cert, key)
    };
    let first = free_address();
    let mut nodes = vec![Node::open(certified(&ours, "n1", &first, &[])).await.unwrap()];
    for id in ["n2", "n3"] {
        let config = certified(&ours, id, &free_address(), &[&first]);
        nodes.push(Node::open(config).await.unwrap());
    }
    assert_progress(&nodes).await;

    // By the joiner: the members' certificates are not from its own authority.
    let foreign = Authority::new("theirs");
    let config = certified(&foreign, "n4", &free_address(), &[&first]);
    let e = refused(config, "FORBIDDEN_CREDENTIALS").await;
    assert!(e.message().contains("must be signed by ca"), "{e}");
    assert!(e.message().contains(&first), "{e}");
    last_refusal(&nodes[0], "certificate").await;
    // By the member: the joiner trusts the cluster's authority, which does not vouch for it.
    let [cert, key] = foreign.sign("n4");
    let config = unprotected(dir.path(), "n4", &free_address(), &[&first]).certificates(
        ours.ca(),
        cert,
        key,
    );
    let e = refused(config, "FORBIDDEN_CREDENTIALS").await;
    assert!(e.message().contains("sign every node's certificate with the same ca"), "{e}");
    let reported = last_refusal(&nodes[0], "must be signed by ca").await;
    assert!(reported.starts_with("127.0.0.1:"), "{reported}");
    // By secret.
    let config = member(dir.path(), "n4", &free_address(), &[&first]);
    refused(config, "FORBIDDEN_CREDENTIALS").await;
    assert_progress(&nodes).await;
    close(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_in_use_or_of_another_machine_is_a_clear_error() {
    let dir = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let config = member(dir.path(), "n1", &address, &[]);
    let e = Node::open(config.clone()).await.unwrap_err();
    assert_eq!(
        (e.kind(), e.code().as_str()),
        (ErrorKind::Config, "CONFIG_ADDRESS_IN_USE"),
        "{e:?}"
    );
    assert!(e.message().contains(&address), "{e}");
    assert!(e.message().contains("choose another port in listen"), "{e}");
    // Reserved for documentation (RFC 5737): no machine has it.
    let e = Node::open(member(dir.path(), "n1", "192.0.2.1:7001", &[])).await.unwrap_err();
    assert_eq!((e.kind(), e.code().as_str()), (ErrorKind::Config, "CONFIG_INVALID"), "{e:?}");
    // Nothing is left behind that keeps the node from opening once the address is free.
    drop(taken);
    let node = Node::open(config).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_opened_without_its_cluster_says_what_is_missing() {
    let cluster = Cluster::start().await;
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.nodes[2].close().await.unwrap();
    let e = Node::open(Config::new(cluster.data_dir(2))).await.unwrap_err();
    assert_eq!((e.kind(), e.code().as_str()), (ErrorKind::Config, "CONFIG_INVALID"), "{e:?}");
    let e = Node::open(cluster.config(2).node_id("n7")).await.unwrap_err();
    assert_eq!((e.kind(), e.code().as_str()), (ErrorKind::Config, "CONFIG_INVALID"), "{e:?}");
    let back = cluster.open(2).await.unwrap();
    back.execute("CREATE TABLE t(a)", ()).await.unwrap();
    back.execute("INSERT INTO t VALUES (?)", params![7]).await.unwrap();
    let rows = query(&cluster.nodes[0], "SELECT a FROM t", Consistency::Linearizable).await;
    assert_eq!(integer(&rows.unwrap()), 7);
    back.close().await.unwrap();
    close(&cluster.nodes[..2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_invalid_option_is_refused_with_advice() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    let base = || Config::new(&path);
    let node = || base().listen("127.0.0.1:7001");
    let file = dir.path().join("file.pem");
    fs::write(&file, "no certificate").unwrap();
    let missing = dir.path().join("missing.pem");
    let own = Authority::new("ours");
    let [cert, key] = own.sign("n1");
    let [_, other_key] = own.sign("n2");
    let long = "x".repeat(65);
    let listen = free_address();
    let alias = listen.replace("127.0.0.1", "localhost");
    #[rustfmt::skip]
    let table: Vec<(Config, &str, &str)> = vec![
        (Config::new(""), "CONFIG_INVALID", "pass a path"),
        (Config::new(&file), "CONFIG_INVALID", "the path of a directory"),
        (Config::new(file.join("below")), "CONFIG_INVALID", "the path of a directory"),
        (base().node_id(""), "CONFIG_INVALID", "1 to 64 characters"),
        (base().node_id(&long), "CONFIG_INVALID", "1 to 64 characters"),
        (base().node_id("a b"), "CONFIG_INVALID", "1 to 64 characters"),
        (base().node_id("n\n1"), "CONFIG_INVALID", "1 to 64 characters"),
        (base().node_id("knoten-ä"), "CONFIG_INVALID", "1 to 64 characters"),
        (base().timeout(Duration::ZERO), "CONFIG_INVALID", "more than 0 and at most 86400"),
        (base().timeout(Duration::from_secs(86_401)), "CONFIG_INVALID", "at most 86400 seconds"),
        (base().timeout(Duration::MAX), "CONFIG_INVALID", "at most 86400 seconds"),
        (base().failure_timeout(Duration::from_millis(999)), "CONFIG_INVALID", "1 to 10 seconds"),
        (base().failure_timeout(Duration::MAX), "CONFIG_INVALID", "1 to 10 seconds"),
        (base().max_log_bytes(0), "CONFIG_INVALID", "at least 1048576"),
        (base().max_log_bytes(1_048_575), "CONFIG_INVALID", "at least 1048576"),
        (base().secret(""), "CONFIG_INVALID", "long random string"),
        (node().secret(""), "CONFIG_INVALID", "long random string"),
        (node().secret("a secret for tests").accepted_secrets([""]), "CONFIG_INVALID", "long random string"),
        (base().accepted_secrets(["s"]), "CONFIG_INVALID", "requires secret"),
        // Options of a cluster without a port.
        (base().advertise("127.0.0.1:1"), "CONFIG_INVALID", "advertise requires listen; add listen="),
        (base().join(["127.0.0.1:1"]), "CONFIG_INVALID", "join requires listen; add listen="),
        (base().secret("a secret for tests"), "CONFIG_INVALID", "secret or certificates requires listen"),
        (base().certificates(own.ca(), &cert, &key), "CONFIG_INVALID", "add listen="),
        (base().insecure(true), "CONFIG_INVALID", "insecure requires listen"),
        (base().role(Role::Learner), "CONFIG_INVALID", "role=\"learner\" requires listen"),
        // Addresses.
        (base().listen(""), "CONFIG_INVALID", "listen=\"\" is not a valid address"),
        (base().listen("127.0.0.1"), "CONFIG_INVALID", "use host:port, such as"),
        (base().listen(":7001"), "CONFIG_INVALID", "use host:port, such as"),
        (base().listen("127.0.0.1:"), "CONFIG_INVALID", "use host:port, such as"),
        (base().listen("127.0.0.1:65536"), "CONFIG_INVALID", "use host:port, such as"),
        (base().listen("127.0.0.1:-1"), "CONFIG_INVALID", "use host:port, such as"),
        (base().listen("::1:7001"), "CONFIG_INVALID", "use host:port, such as"),
        (base().listen("[::1:7001"), "CONFIG_INVALID", "use host:port, such as"),
        (node().advertise("127.0.0.1:0"), "CONFIG_INVALID", "advertise=\"127.0.0.1:0\" is not a valid address"),
        (node().advertise("n1"), "CONFIG_INVALID", "advertise=\"n1\" is not a valid address"),
        (node().join(["127.0.0.1:7002", "n2"]), "CONFIG_INVALID", "join=\"n2\" is not a valid address"),
        (node().join(["127.0.0.1:0"]), "CONFIG_INVALID", "join=\"127.0.0.1:0\" is not a valid address"),
        (base().listen("0.0.0.0:7001").secret("a secret for tests"), "CONFIG_INVALID", "add advertise=\"host:port\""),
        (base().listen("[::]:7001").secret("a secret for tests"), "CONFIG_INVALID", "add advertise=\"host:port\""),
        (node().advertise("0.0.0.0:7001"), "CONFIG_INVALID", "is a wildcard address"),
        (node().advertise("0:7001"), "CONFIG_INVALID", "is a wildcard address"),
        (node().advertise("[::ffff:0.0.0.0]:7001"), "CONFIG_INVALID", "is a wildcard address"),
        (node().advertise("[::]:7001"), "CONFIG_INVALID", "is a wildcard address"),
        // Security options.
        (base().listen("192.0.2.1:7001"), "CONFIG_INVALID", "add secret="),
        (base().listen("[2001:db8::1]:7001"), "CONFIG_INVALID", "add secret="),
        (base().listen("db1.example:7001"), "CONFIG_INVALID", "insecure=True"),
        (base().listen("0.0.0.0:7001").advertise("127.0.0.1:7001"), "CONFIG_INVALID", "ca, cert and key"),
        (node().certificates(&missing, &cert, &key), "CONFIG_INVALID", "missing.pem"),
        (node().certificates(own.ca(), &missing, &key), "CONFIG_INVALID", "missing.pem"),
        (node().certificates(own.ca(), &cert, &missing), "CONFIG_INVALID", "missing.pem"),
        (node().certificates(&file, &cert, &key), "CONFIG_INVALID", "no certificate in PEM form"),
        (node().certificates(own.ca(), &file, &key), "CONFIG_INVALID", "no certificate in PEM form"),
        (node().certificates(own.ca(), &cert, &file), "CONFIG_INVALID", "no unencrypted private key"),
        (node().certificates(own.ca(), &cert, other_key), "CONFIG_INVALID", "does not belong to the certificate"),
        (member(dir.path(), "alone", &listen, &[&listen]), "CONFIG_INVALID", "lists only this node itself"),
        (member(dir.path(), "alone", &listen, &[&alias, &listen]), "CONFIG_INVALID", "omit join"),
        // A first node that could never serve.
        (node().listen(free_address()).role(Role::Learner), "CONFIG_INVALID", "set join, or omit role"),
    ];
    for (config, code, advice) in table {
        let e = Node::open(config.clone()).await.expect_err(advice);
        assert_eq!((e.kind(), e.code().as_str()), (ErrorKind::Config, code), "{config:?}: {e:?}");
        assert!(e.message().contains(advice), "{config:?}: {e}");
        assert!(!e.retryable(), "{e:?}");
    }
    for (name, code) in [("eventual", "CONFIG_INVALID"), ("", "CONFIG_INVALID")] {
        let e = name.parse::<Consistency>().unwrap_err();
        assert_eq!((e.kind(), e.code().as_str()), (ErrorKind::Config, code));
        assert!(e.message().contains("use one of \"none\""), "{e}");
    }
    let e = "observer".parse::<Role>().unwrap_err();
    assert_eq!((e.kind(), e.code().as_str()), (ErrorKind::Config, "CONFIG_INVALID"));
    assert!(e.message().contains("use \"voter\" or \"learner\""), "{e}");

    // The directory still opens with a valid configuration.
    let node = Node::open(base()).await.unwrap();
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    node.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn the_secret_is_rotated_by_rolling_restarts() {
    const NEW: &str = "the new test secret";
    let mut cluster = Cluster::start().await;
    for (secret, accepted) in [(SECRET, Some(NEW)), (NEW, Some(SECRET)), (NEW, None)] {
        for i in 0..3 {
            let config = cluster.config(i).accepted_secrets(accepted).secret(secret);
            assert!(!format!("{config:?}").contains(SECRET));
            cluster.nodes[i].close().await.unwrap();
            cluster.nodes[i] = Node::open(config).await.unwrap();
            cluster.nodes[i].execute("CREATE TABLE IF NOT EXISTS t(v)", ()).await.unwrap();
        }
    }
    cluster.nodes.pop().unwrap().close().await.unwrap();
    refused(cluster.config(2), "FORBIDDEN_CREDENTIALS").await;
    cluster.close().await;
}
