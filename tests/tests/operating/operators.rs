//! Status output and errors give operators the real cause of a problem.

use kms_harness::calls::{CALL, SETTLED, any_kms, create_key, replicate};
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::replacement::{add_once, lead, remove_once, start_new_node, wait_for_leader};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::admin::v1::RemoveNodeRequest;
use nix::sys::signal::Signal;

const REGION: &str = "us-east-1";
const OTHER: &str = "eu-west-1";

/// Only the leader replicates to peer regions, so only it knows why one is unreachable. `kmsctl` must find
/// the leader wherever it is in the list of endpoints.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn replication_status_shows_a_dead_peer_region_whichever_node_leads() -> anyhow::Result<()> {
    let cluster = TestCluster::start_with("operators", &[REGION, OTHER], 3, |plan| {
        plan.regions.insert(OTHER.to_owned(), [1].into());
    })
    .await?;
    let leader = wait_for_leader(&cluster, REGION).await?;
    let key = create_key(&mut cluster.kms(&leader)?, true).await?;
    replicate(&cluster, REGION, OTHER, &key).await?;
    cluster.kill_all(&cluster.nodes_of(OTHER))?;
    for to in cluster.nodes_of(REGION) {
        lead(&cluster, &to).await?;
        // A change that cannot be shipped.
        let description = format!("led by {to}");
        cluster.kmsctl(&[
            "--context",
            REGION,
            "keys",
            "update-description",
            &key,
            &description,
        ])?;
        cluster.kmsctl(&["--context", REGION, "rotation", "enable", &key])?;
        until(&format!("{to} to report the failure"), SETTLED, || async {
            let shown =
                cluster.kmsctl(&["--context", REGION, "--output", "json", "replication", "status"])?;
            let shown: serde_json::Value = serde_json::from_str(&shown)?;
            anyhow::ensure!(shown["FromLeader"] == true, "not from the leader: {shown}");
            let failure = shown["Peers"][0]["LastFailure"].as_str();
            anyhow::ensure!(failure.is_some(), "no failure is shown: {shown}");
            Ok(())
        })
        .await?;
        cluster.kmsctl(&["--context", REGION, "rotation", "disable", &key])?;
    }
    cluster.passed();
    Ok(())
}

fn member(cluster: &Cluster, node: &NodeName, endpoint: Endpoint) -> String {
    format!("{}=127.0.0.1:{}", node.id, cluster.port(node, endpoint))
}

/// Runs a `kmsctl region` command that must fail, and returns its error.
fn refused(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<String> {
    let outcome = cluster.kmsctl(&[&["--context", REGION, "region"], arguments].concat());
    match outcome {
        Ok(done) => anyhow::bail!("{arguments:?} succeeded: {done}"),
        Err(error) => Ok(error.to_string()),
    }
}

/// Giving the client port instead of the Raft port is a common mistake. If the node that receives the command
/// did not check its own address too, the mistake would stay hidden until the first leader change.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn wrong_raft_address_is_refused_and_moved_member_is_reached() -> anyhow::Result<()> {
    let mut cluster = TestCluster::make("addresses", &[REGION], 2, |_| ()).await?;
    cluster.start_all()?;
    let nodes = cluster.nodes_of(REGION);
    for node in &nodes {
        until(&format!("{node} to answer operators"), SETTLED, || {
            cluster.status(node)
        })
        .await?;
    }
    for wrong in &nodes {
        let members: Vec<String> = nodes
            .iter()
            .map(|node| {
                let endpoint = if node == wrong {
                    Endpoint::Client
                } else {
                    Endpoint::Raft
                };
                format!("--member={}", member(&cluster, node, endpoint))
            })
            .collect();
        let message = refused(&cluster, &["bootstrap", &members[0], &members[1]])?;
        let port = cluster.port(wrong, Endpoint::Client).to_string();
        assert!(
            message.contains(&port) && message.contains("raft listener"),
            "{message}"
        );
    }
    cluster.bring_up_region(REGION).await?;
    let newcomer = start_new_node(&mut cluster, REGION).await?;
    let wrong = member(&cluster, &newcomer, Endpoint::Client);
    let message = refused(&cluster, &["add-node", &wrong])?;
    assert!(message.contains("raft listener"), "{message}");
    add_once(&cluster, &newcomer)?;
    // Simulate a move by giving the same machine another host name.
    let port = cluster.port(&newcomer, Endpoint::Raft);
    let elsewhere = format!("{}=localhost:{port}", newcomer.id);
    for _ in 0..2 {
        let outcome = cluster.kmsctl(&["--context", REGION, "region", "set-address", &elsewhere])?;
        assert!(outcome.contains(&format!("localhost:{port}")), "{outcome}");
    }
    let message = refused(&cluster, &["set-address", &wrong])?;
    assert!(message.contains("raft listener"), "{message}");
    // The node can lead from its new address.
    let id = newcomer.id.to_string();
    cluster.kmsctl(&["--context", REGION, "region", "transfer-leader", "--to", &id])?;
    create_key(&mut any_kms(&cluster, REGION)?, false).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn stale_leader_does_not_advise_removing_healthy_nodes() -> anyhow::Result<()> {
    let cluster = TestCluster::start("overtaken", &[REGION], 3).await?;
    let old = wait_for_leader(&cluster, REGION).await?;
    cluster.node(&old).signal(Signal::SIGSTOP)?;
    let others: Vec<NodeName> = cluster
        .nodes_of(REGION)
        .into_iter()
        .filter(|node| *node != old)
        .collect();
    for node in &others {
        until(&format!("{node} to follow another leader"), SETTLED, || async {
            let leader = cluster.status(node).await?.leader_id;
            anyhow::ensure!(leader.is_some_and(|leader| leader != old.id), "{leader:?}");
            Ok(())
        })
        .await?;
    }
    // Pause both other nodes before the old leader resumes, so that its requests get no response.
    for node in &others {
        cluster.node(node).signal(Signal::SIGSTOP)?;
    }
    cluster.node(&old).signal(Signal::SIGCONT)?;
    let request = RemoveNodeRequest {
        node_id: others[0].id,
        store_id: None,
    };
    let refused = cluster.admin(&old)?.remove_node(within(request, CALL)).await;
    for node in &others {
        cluster.node(node).signal(Signal::SIGCONT)?;
    }
    let refused = refused.expect_err("the node was removed without a quorum");
    let message = refused.message();
    // The node may already have learned that it is no longer the leader.
    let is_honest = [
        "nothing was changed",
        "no leader is known",
        "only the leader can do this",
    ]
    .iter()
    .any(|words| message.contains(words));
    assert!(
        is_honest && !message.contains("remove an unresponsive node"),
        "{refused:?}"
    );
    // The removal succeeds once a quorum confirms the leader.
    cluster.region_ready(REGION).await?;
    remove_once(&cluster, &others[0])?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_emptied_disk_reports_the_cause() -> anyhow::Result<()> {
    let cluster = TestCluster::start("emptied", &[REGION], 3).await?;
    let emptied = cluster.nodes_of(REGION)[1].clone();
    let expected = cluster.status(&emptied).await?.store_id;
    cluster.kill(&emptied)?;
    std::fs::remove_dir_all(cluster.node(&emptied).data())?;
    cluster.start(&emptied)?;
    until("the node to report its emptied disk", SETTLED, || async {
        let reason = cluster
            .status(&emptied)
            .await?
            .not_serving_reason
            .unwrap_or_default();
        let is_complete =
            reason.contains(&expected) && reason.contains("emptied") && reason.contains("kmsctl recover");
        anyhow::ensure!(is_complete, "it reports: {reason}");
        Ok(())
    })
    .await?;
    let outcome = cluster.answers(&emptied).await;
    let outcome = outcome
        .expect_err("a node with an empty disk served a request")
        .to_string();
    assert!(outcome.contains("emptied"), "{outcome}");
    let shown = cluster.kmsctl(&["--context", REGION, "region", "status"])?;
    assert!(shown.contains("not a member"), "{shown}");
    for line in shown.lines() {
        assert!(line.chars().count() <= 80, "{line}");
    }
    cluster.passed();
    Ok(())
}
