//! Changing members, roles and the leader through the API.

use std::time::Duration;

use quorumlite::{Config, Consistency, ErrorKind, Node, Role, VoterPolicy, WriteOptions};

use crate::support::{
    Cluster, ENDLESS_TIMEOUT, equal_content, eventually, free_address, integer, member, query,
    without_waiting,
};

async fn role(node: &Node, id: &str) -> Option<Role> {
    let members = node.members().await.expect("the members");
    members.iter().find(|m| m.node_id == id).map(|m| m.role)
}

async fn until_role(node: &Node, id: &str, expected: Option<Role>) {
    eventually(&format!("{id} as {expected:?}"), || async {
        (role(node, id).await == expected).then_some(())
    })
    .await;
}

fn name(i: usize) -> String {
    format!("n{}", i + 1)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_reports_it_and_rejoins_with_its_data() {
    let mut cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    cluster.nodes[0].execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    cluster.nodes[0].remove_member("n3", false, None).await.unwrap();
    let removed = &cluster.nodes[2];
    let e = eventually("it knows", || async {
        let e = removed.execute("INSERT INTO t VALUES (2)", ()).await.err()?;
        (e.code().as_str() == "NOT_A_MEMBER").then_some(e)
    })
    .await;
    assert!(e.kind() == ErrorKind::Unavailable && !e.retryable(), "{e:?}");
    // It may have written more than it was sent.
    let newer = removed.query("SELECT a FROM t", ()).await.err();
    assert!(newer.is_none_or(|e| e.code().as_str() == "NOT_A_MEMBER"));
    let e = query(removed, "SELECT 1", Consistency::Linearizable).await.unwrap_err();
    assert_eq!(e.code().as_str(), "NOT_A_MEMBER");
    assert_eq!(removed.wait_for_leader(None).await.unwrap_err().code().as_str(), "NOT_A_MEMBER");
    query(removed, "SELECT a FROM t", Consistency::None).await.unwrap();
    removed.close().await.unwrap();
    // It rejoins with its data and catches up.
    cluster.nodes[0].execute("INSERT INTO t VALUES (3)", ()).await.unwrap();
    let address = cluster.addresses[2].clone();
    let e = Node::open(member(cluster.dir.path(), "n3", &address, &[])).await.unwrap_err();
    assert_eq!(e.code().as_str(), "NOT_A_MEMBER");
    let moved = member(cluster.dir.path(), "n3", &free_address(), &[]);
    assert_eq!(Node::open(moved).await.unwrap_err().code().as_str(), "NOT_A_MEMBER");
    assert_eq!(role(&cluster.nodes[0], "n3").await, None);
    cluster.nodes[2] = cluster.open(2).await.unwrap();
    assert_eq!(cluster.nodes[2].status().unwrap().snapshot, None, "it had its copy");
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    until_role(&cluster.nodes[0], "n3", Some(Role::Voter)).await;
    cluster.nodes[2].execute("INSERT INTO t VALUES (4)", ()).await.unwrap();
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_was_replaced_does_not_count_for_its_successor() {
    let mut cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    equal_content(&cluster.nodes.iter().collect::<Vec<_>>()).await;
    let dir = cluster.data_dir(2);
    let aside = |name| cluster.dir.path().join(name);
    let old = aside("old");
    let new = aside("new");
    cluster.nodes[2].close().await.unwrap();
    std::fs::rename(&dir, &old).unwrap();
    cluster.open(2).await.unwrap().close().await.unwrap();
    std::fs::rename(&dir, &new).unwrap();
    std::fs::rename(&old, &dir).unwrap();
    cluster.nodes[1].close().await.unwrap();

    // It answers the leader while it opens, whether or not it learns by then that it is no member.
    let timeout = Duration::from_secs(3);
    let options = WriteOptions { timeout: Some(timeout), key: None };
    let write = cluster.nodes[0].execute_with("INSERT INTO t VALUES (1)".into(), options);
    let (replaced, write) = tokio::join!(Node::open(cluster.config(2).timeout(timeout)), write);
    assert!(write.is_err(), "it was acknowledged with one copy among the members");
    if let Ok(replaced) = replaced {
        replaced.close().await.unwrap();
    }

    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::rename(&new, &dir).unwrap();
    cluster.nodes[2] = cluster.open(2).await.unwrap();
    cluster.nodes[2].execute("INSERT INTO t VALUES (2)", ()).await.unwrap();
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_member_error_lists_the_members() {
    let cluster = Cluster::start().await;
    let node = &cluster.nodes[1];
    for refused in [
        node.remove_member("n4", true, None).await,
        node.promote("n4", None).await,
        node.demote("n4", true, None).await,
        node.transfer_leadership("n4", None).await,
    ] {
        let e = refused.unwrap_err();
        assert_eq!((e.kind(), e.code().as_str()), (ErrorKind::Config, "CONFIG_MEMBER"));
        assert!(e.message().contains("n1, n2, n3"), "{e}");
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_would_lose_the_quorum_is_refused_without_force() {
    let mut cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    cluster.nodes[away].close().await.unwrap();
    let node = cluster.nodes[leader].clone();
    for refused in [
        node.remove_member(&name(other), false, None).await,
        node.demote(&name(other), false, None).await,
        cluster.nodes[other].leave(false, None).await,
        cluster.nodes[leader].leave(false, None).await,
    ] {
        let e = refused.unwrap_err();
        assert_eq!(e.code().as_str(), "CONFIG_QUORUM");
        assert!(e.message().contains(&name(away)), "{e}");
    }
    node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    // A forced change completes once a quorum is available.
    let removal = {
        let node = node.clone();
        let other = name(other);
        tokio::spawn(async move { node.remove_member(&other, true, None).await })
    };
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!removal.is_finished());
    cluster.nodes[away] = cluster.open(away).await.unwrap();
    removal.await.unwrap().unwrap();
    assert_eq!(role(&node, &name(other)).await, None);
    // An unreachable member can always be removed.
    cluster.nodes[other].close().await.unwrap();
    node.execute("INSERT INTO t VALUES (2)", ()).await.unwrap();
    equal_content(&[&node, &cluster.nodes[away]]).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_to_an_ineligible_member_fails_immediately() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    let node = &cluster.nodes[other];
    node.execute("CREATE TABLE t(a)", ()).await.unwrap();
    node.demote(&name(away), false, None).await.unwrap();
    let e = node.transfer_leadership(&name(away), None).await.unwrap_err();
    assert!(e.code().as_str() == "CONFIG_QUORUM" && e.message().contains("learner"), "{e:?}");
    node.promote(&name(away), None).await.unwrap();
    cluster.nodes[away].close().await.unwrap();
    let term = cluster.nodes[leader].status().unwrap().term;
    let e = without_waiting(node.transfer_leadership(&name(away), Some(ENDLESS_TIMEOUT)))
        .await
        .unwrap_err();
    assert!(
        e.code().as_str() == "CONFIG_QUORUM" && e.message().contains("is unreachable"),
        "{e:?}"
    );
    // The leader did not pause writes for the transfer.
    node.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    assert_eq!(cluster.nodes[leader].status().unwrap().term, term);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_demoted_voter_is_a_learner_until_it_is_promoted() {
    let mut cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    // The leader transfers leadership first.
    let leader = cluster.leader().await;
    let other = (leader + 1) % 3;
    for _ in 0..2 {
        cluster.nodes[leader].demote(&name(leader), false, None).await.unwrap();
        until_role(&cluster.nodes[other], &name(leader), Some(Role::Learner)).await;
    }
    cluster.nodes[leader].execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    // Reopened with its original option, as a voter.
    cluster.nodes[leader].close().await.unwrap();
    cluster.nodes[leader] = cluster.open(leader).await.unwrap();
    assert_eq!(role(&cluster.nodes[other], &name(leader)).await, Some(Role::Learner));
    for _ in 0..2 {
        cluster.nodes[leader].promote(&name(leader), None).await.unwrap();
        until_role(&cluster.nodes[other], &name(leader), Some(Role::Voter)).await;
    }
    // The option takes effect only when it changes.
    cluster.nodes[leader].close().await.unwrap();
    cluster.nodes[leader] = Node::open(cluster.config(leader).role(Role::Learner)).await.unwrap();
    until_role(&cluster.nodes[other], &name(leader), Some(Role::Learner)).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_but_the_last_voter_can_leave() {
    let cluster = Cluster::start().await;
    cluster.nodes[0].execute("CREATE TABLE t(a)", ()).await.unwrap();
    let leader = cluster.leader().await;
    let [second, last] = [(leader + 1) % 3, (leader + 2) % 3];
    for leaving in [leader, second] {
        let node = &cluster.nodes[leaving];
        for _ in 0..2 {
            node.leave(false, None).await.unwrap();
        }
        assert_eq!(
            node.execute("DELETE FROM t", ()).await.unwrap_err().code().as_str(),
            "NOT_A_MEMBER"
        );
        until_role(&cluster.nodes[last], &name(leaving), None).await;
    }
    cluster.nodes[last].execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    let e = cluster.nodes[last].leave(true, None).await.unwrap_err();
    assert_eq!(e.code().as_str(), "CONFIG_QUORUM");
    cluster.nodes[last].execute("INSERT INTO t VALUES (2)", ()).await.unwrap();
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn the_voter_policy_maintains_the_number_of_voters() {
    let mut cluster = Cluster::start_with(|config| config.voters(3)).await;
    let joins = [cluster.addresses[0].as_str()];
    let config = member(cluster.dir.path(), "n4", &free_address(), &joins);
    let fourth = Node::open(config.clone()).await.unwrap();
    assert_eq!(role(&fourth, "n4").await, Some(Role::Learner), "there are three voters");
    let e = fourth.promote("n4", None).await.unwrap_err();
    assert_eq!(e.code().as_str(), "CONFIG_QUORUM");
    let policy = VoterPolicy::new(3).replace_after(Duration::from_secs(1));
    fourth.keep_voters(Some(policy), None).await.unwrap();
    fourth.execute("CREATE TABLE t(a)", ()).await.unwrap();
    cluster.nodes[1].close().await.unwrap();
    until_role(&fourth, "n4", Some(Role::Voter)).await;
    assert_eq!(role(&fourth, "n2").await, Some(Role::Learner));
    fourth.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    // It becomes a voter again when it returns.
    cluster.nodes[1] = cluster.open(1).await.unwrap();
    until_role(&fourth, "n2", Some(Role::Voter)).await;
    until_role(&fourth, "n4", Some(Role::Learner)).await;
    assert_eq!(fourth.status().unwrap().voters, Some(3));
    // Without a policy, roles only change on request.
    fourth.keep_voters(None, None).await.unwrap();
    fourth.close().await.unwrap();
    let fourth = Node::open(config).await.unwrap();
    assert_eq!(role(&fourth, "n4").await, Some(Role::Learner));
    fourth.promote("n4", None).await.unwrap();
    until_role(&fourth, "n4", Some(Role::Voter)).await;
    assert_eq!(fourth.status().unwrap().voters, None);
    let rows = query(&fourth, "SELECT count(*) FROM t", Consistency::Linearizable).await.unwrap();
    assert_eq!(integer(&rows), 1);
    fourth.close().await.unwrap();
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn the_voter_policy_can_remove_long_unreachable_members() {
    let cluster = Cluster::start_with(|config| config.voters(3)).await;
    let joins = [cluster.addresses[0].as_str()];
    let fourth = member(cluster.dir.path(), "n4", &free_address(), &joins);
    let fourth = Node::open(fourth).await.unwrap();
    let second = Duration::from_secs(1);
    let policy = VoterPolicy::new(3).replace_after(second).remove_after(3 * second);
    fourth.keep_voters(Some(policy), None).await.unwrap();
    fourth.execute("CREATE TABLE t(a)", ()).await.unwrap();
    cluster.nodes[1].close().await.unwrap();
    until_role(&fourth, "n2", None).await;
    assert_eq!(role(&fourth, "n4").await, Some(Role::Voter), "it votes in its place");
    // The next voter has no replacement, so it is not removed.
    cluster.nodes[2].close().await.unwrap();
    tokio::time::sleep(5 * second).await;
    assert_eq!(role(&fourth, "n3").await, Some(Role::Voter));
    fourth.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    fourth.close().await.unwrap();
    cluster.nodes[0].close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_spreads_its_voters_over_failure_domains() {
    let mut cluster = Cluster::start().await;
    for (i, domain) in ["a", "a", "b"].into_iter().enumerate() {
        cluster.nodes[i].close().await.unwrap();
        let config = cluster.config(i).failure_domain(domain);
        cluster.nodes[i] = Node::open(config).await.unwrap();
        cluster.nodes[i].wait_for_leader(None).await.unwrap();
    }
    let policy = VoterPolicy::new(3).replace_after(Duration::from_secs(1));
    cluster.nodes[0].keep_voters(Some(policy), None).await.unwrap();
    let joins = [cluster.addresses[0].as_str()];
    let config = member(cluster.dir.path(), "n4", &free_address(), &joins).failure_domain("c");
    let fourth = Node::open(config).await.unwrap();
    eventually("a voter in each domain", || async {
        let members = fourth.members().await.unwrap();
        let voters = members.iter().filter(|m| m.role == Role::Voter);
        let voters: Vec<_> = voters.map(|m| m.node_id.as_str()).collect();
        (voters == ["n1", "n3", "n4"] || voters == ["n2", "n3", "n4"]).then_some(())
    })
    .await;
    fourth.close().await.unwrap();
    cluster.close().await;
}

#[tokio::test]
async fn settings_of_a_cluster_are_checked_before_anything_is_opened() {
    let dir = tempfile::tempdir().unwrap();
    let base = || Config::new(dir.path().join("n")).listen(free_address());
    for (config, code) in [
        (base().voters(4), "CONFIG_QUORUM"),
        (base().failure_domain("x".repeat(65)), "CONFIG_INVALID"),
        (Config::new(dir.path().join("n")).voters(3), "CONFIG_INVALID"),
        (Config::new(dir.path().join("n")).failure_domain("a"), "CONFIG_INVALID"),
    ] {
        assert_eq!(Node::open(config).await.unwrap_err().code().as_str(), code);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_avoids_leadership_leads_only_until_another_can() {
    let dir = tempfile::tempdir().unwrap();
    let addresses = [free_address(), free_address(), free_address()];
    let config = |i: usize, join: &[&str]| member(dir.path(), &name(i), &addresses[i], join);
    let small = Node::open(config(0, &[]).avoid_leadership(true)).await.unwrap();
    small.execute("CREATE TABLE t(a)", ()).await.unwrap();
    let mut large = Vec::new();
    for i in [1, 2] {
        large.push(Node::open(config(i, &[&addresses[0]])).await.unwrap());
    }
    let until_led_by_one_of = async |nodes: &[Node]| {
        let leads = |node: &Node| node.status().unwrap().state == "leader";
        eventually("another leader", || async { nodes.iter().position(leads) }).await
    };
    let leader = until_led_by_one_of(&large).await;
    until_role(&small, "n2", Some(Role::Voter)).await;
    until_role(&small, "n3", Some(Role::Voter)).await;
    let refused = small.transfer_leadership("n1", None).await.unwrap_err();
    assert!(refused.message().contains("avoid_leadership"), "{refused}");

    // Only the small voter has the last write, so only it can win the next election.
    let leader = large.remove(leader);
    let behind = large.remove(0);
    let behind_id = behind.status().unwrap().node_id;
    behind.close().await.unwrap();
    leader.execute("INSERT INTO t VALUES (1)", ()).await.unwrap();
    leader.close().await.unwrap();
    let returned = [Node::open(config(if behind_id == "n2" { 1 } else { 2 }, &[])).await.unwrap()];
    until_led_by_one_of(&returned).await;
    let rows = query(&returned[0], "SELECT count(*) FROM t", Consistency::Linearizable).await;
    assert_eq!(integer(&rows.unwrap()), 1);
    returned[0].close().await.unwrap();
    small.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closing_leader_passes_over_a_voter_that_avoids_leadership() {
    // Otherwise the order of the names would decide.
    for small in [1, 2] {
        let dir = tempfile::tempdir().unwrap();
        let first = free_address();
        let mut nodes = vec![Node::open(member(dir.path(), "n1", &first, &[])).await.unwrap()];
        for i in [1, 2] {
            let config = member(dir.path(), &name(i), &free_address(), &[&first]);
            nodes.push(Node::open(config.avoid_leadership(i == small)).await.unwrap());
        }
        until_role(&nodes[0], "n2", Some(Role::Voter)).await;
        until_role(&nodes[0], "n3", Some(Role::Voter)).await;
        // This tells the leader who has the option.
        nodes[0].members().await.unwrap();
        let term = nodes[0].status().unwrap().term;
        nodes[0].close().await.unwrap();

        let large = &nodes[3 - small];
        let leading = || async { large.status().ok().filter(|status| status.state == "leader") };
        assert_eq!(eventually("the other voter leads", leading).await.term, term + 1);
        for node in nodes {
            node.close().await.unwrap();
        }
    }
}

/// The first node hands over as soon as the third votes, which is before that has its answer.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_elected_while_it_joins_opens() {
    for round in 0..10 {
        let dir = tempfile::tempdir().unwrap();
        let first = free_address();
        let config = member(dir.path(), "n1", &first, &[]).avoid_leadership(true);
        let mut nodes = vec![Node::open(config).await.unwrap()];
        for id in ["n2", "n3"] {
            let opened = Node::open(member(dir.path(), id, &free_address(), &[&first])).await;
            nodes.push(opened.unwrap_or_else(|error| panic!("round {round}: {error}")));
        }
        for node in nodes {
            node.close().await.unwrap();
        }
    }
}
