//! All nodes of a region are replaced under load, at new addresses: remove, start, add. No other node is
//! restarted or reconfigured, and the regions are not paired again.

use kms_harness::aws_sdk::client_for;
use kms_harness::calls::{SETTLED, any_kms, create_key, kmsctl_json, replicate, rotation_reaches};
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::ledger::{Ledger, Writers, count, verify};
use kms_harness::names::NodeName;
use kms_harness::replacement::{add_node, remove_node, start_new_node};
use kms_harness::summary::figure;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Instant;

/// The region whose nodes are replaced.
const MOVED: &str = "us-east-1";
/// A peer that runs throughout.
const PEER: &str = "eu-west-1";
/// A peer that is down during all replacements, and then knows no working endpoint.
const ABSENT: &str = "ap-southeast-1";

fn endpoints(cluster: &Cluster) -> Value {
    let nodes = cluster.nodes_of(MOVED).into_iter();
    nodes
        .map(|node| format!("127.0.0.1:{}", cluster.port(&node, Endpoint::Replication)))
        .collect()
}

/// Waits until `region` has the current endpoints of `MOVED` and reaches it. Returns the pinned endpoints.
async fn knows_the_members(cluster: &Cluster, region: &str) -> anyhow::Result<Value> {
    until(&format!("{region} to know the members"), SETTLED, || async {
        let peers = kmsctl_json(cluster, region, &["region", "peers"])?;
        let mut pairs = peers["Pairs"].as_array().into_iter().flatten();
        let pair = pairs
            .find(|pair| pair["Identity"]["Name"] == MOVED)
            .unwrap_or(&Value::Null);
        let is_heard = !pair["Greeting"]["LastHeardAt"].is_null() && pair["Greeting"]["Problem"].is_null();
        anyhow::ensure!(
            is_heard && pair["PublishedEndpoints"] == endpoints(cluster),
            "{pair}"
        );
        Ok(pair["Endpoints"].clone())
    })
    .await
}

/// A key of `MOVED` with a replica in a peer, and a key of that peer with a replica in `MOVED`.
struct SharedKeys {
    peer: NodeName,
    outgoing: String,
    incoming: String,
}

impl SharedKeys {
    async fn create(cluster: &Cluster, peer: &str) -> anyhow::Result<Self> {
        let outgoing = create_key(&mut any_kms(cluster, MOVED)?, true).await?;
        replicate(cluster, MOVED, peer, &outgoing).await?;
        let incoming = create_key(&mut any_kms(cluster, peer)?, true).await?;
        replicate(cluster, peer, MOVED, &incoming).await?;
        Ok(Self {
            peer: NodeName::new(peer, 1),
            outgoing,
            incoming,
        })
    }

    /// Sets the rotation period of both keys, and waits until each replica has it.
    async fn replicate_both_ways(&self, cluster: &Cluster, days: i32) -> anyhow::Result<()> {
        rotation_reaches(cluster, MOVED, &self.peer, &self.outgoing, days).await?;
        let node = &cluster.nodes_of(MOVED)[0];
        rotation_reaches(cluster, &self.peer.region, node, &self.incoming, days).await
    }
}

/// Checks that searches find a successful record for every acknowledged call of the writers.
fn audit_has_every_call(cluster: &Cluster, ledgers: &[Ledger]) -> anyhow::Result<()> {
    let successful = |event: &str| -> anyhow::Result<Vec<Value>> {
        let found = cluster.kmsctl(&[
            "audit", "search", "--event", event, "--limit", "1000000", "--lines",
        ])?;
        let records: Vec<Value> = found
            .lines()
            .map(serde_json::from_str)
            .collect::<Result<_, _>>()?;
        Ok(records
            .into_iter()
            .filter(|record| record["errorCode"].is_null())
            .collect())
    };
    let is_on = |record: &Value, key: &str| record["resources"].to_string().contains(key);
    let (creations, encryptions) = (successful("CreateKey")?, successful("Encrypt")?);
    let updates = successful("UpdateKeyDescription")?;
    for ledger in ledgers {
        for key in ledger.created.iter().chain([&ledger.key_id]) {
            assert!(
                creations.iter().any(|record| is_on(record, key)),
                "CreateKey of {key}"
            );
        }
        // A call whose response was lost has a record too, so there can be more records than responses.
        let recorded = |records: &[Value]| {
            records
                .iter()
                .filter(|record| is_on(record, &ledger.key_id))
                .count()
        };
        let (encrypted, updated) = (recorded(&encryptions), recorded(&updates));
        let responses = ledger.ciphertexts.len();
        assert!(
            responses > 0 && encrypted >= responses && updated >= responses,
            "{encrypted} Encrypt and {updated} UpdateKeyDescription records for {responses} responses of each"
        );
    }
    cluster.kmsctl(&["audit", "verify"]).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn all_nodes_are_replaced_without_restarts_or_pairing() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start_with("moved-region", &[MOVED, PEER, ABSENT], 1, |plan| {
        plan.regions.insert(MOVED.to_owned(), BTreeSet::from([1, 2, 3]));
    })
    .await?;
    let signer = cluster.create_administrator(ACCOUNT).await?;
    let (with_peer, with_absent) = (
        SharedKeys::create(&cluster, PEER).await?,
        SharedKeys::create(&cluster, ABSENT).await?,
    );
    let pinned = knows_the_members(&cluster, PEER).await?;
    assert_eq!(pinned, endpoints(&cluster));
    cluster.stop(&with_absent.peer)?;

    let (began, mut ledgers) = (Instant::now(), Vec::new());
    for (old, days) in cluster.nodes_of(MOVED).into_iter().zip(100..) {
        let writers = Writers::start(&cluster, MOVED, 3).await?;
        remove_node(&cluster, &old).await?;
        cluster.kill(&old)?;
        std::fs::remove_dir_all(cluster.node(&old).data())?;
        let new = start_new_node(&mut cluster, MOVED).await?;
        cluster.forget_node(&old)?;
        add_node(&cluster, &new).await?;
        knows_the_members(&cluster, PEER).await?;
        with_peer.replicate_both_ways(&cluster, days).await?;
        ledgers.extend(writers.stop().await?);
    }
    let took_s = began.elapsed().as_secs();
    let current = endpoints(&cluster);
    assert!(
        pinned
            .as_array()
            .unwrap()
            .iter()
            .all(|old| !current.as_array().unwrap().contains(old))
    );
    verify(&cluster, &cluster.nodes_of(MOVED)[0], &ledgers).await?;
    audit_has_every_call(&cluster, &ledgers)?;

    cluster.start(&with_absent.peer)?;
    cluster.region_ready(ABSENT).await?;
    for keys in [&with_peer, &with_absent] {
        let region = &keys.peer.region;
        assert_eq!(knows_the_members(&cluster, region).await?, pinned);
        keys.replicate_both_ways(&cluster, 200).await?;
        let forwarded = client_for(&cluster, MOVED, region, &signer)?;
        until("a forwarded call to succeed", SETTLED, || async {
            Ok(forwarded.describe_key().key_id(&ledgers[0].key_id).send().await?)
        })
        .await?;
    }

    // The peer proposes, so it must collect the vote of the moved region.
    until("the council to form", SETTLED, || async {
        cluster.kmsctl(&["--context", PEER, "council", "form"])
    })
    .await?;
    until("every peer to be healthy in the status", SETTLED, || async {
        for node in cluster.nodes() {
            let peers = cluster.status(&node).await?.health.unwrap_or_default().peers;
            let is_healthy = peers
                .iter()
                .all(|peer| peer.problem.is_none() && peer.council_member);
            anyhow::ensure!(peers.len() == 2 && is_healthy, "{node}: {peers:?}");
        }
        Ok(())
    })
    .await?;

    // The peer keeps the endpoints on its disk: it has them while no node can send them again.
    cluster.kill_all(&cluster.nodes())?;
    cluster.start(&with_peer.peer)?;
    cluster.region_ready(PEER).await?;
    let peers = kmsctl_json(&cluster, PEER, &["region", "peers"])?;
    assert_eq!(peers["Pairs"][1]["PublishedEndpoints"], current, "{peers}");
    let calls = count(&ledgers);
    figure(
        "moved region",
        &format!("3 nodes replaced in {took_s} s, {calls} acknowledged calls kept"),
    );
    cluster.passed();
    Ok(())
}
