//! A node that lost its disk is replaced under a new id and catches up from a snapshot. The old id can never
//! vote again. Peers reject a node that starts from a stale copy of its disk.

use anyhow::Context;
use kms_harness::calls::{CALL, SETTLED, any_kms, create_key, log_lines, same_state_hash, status};
use kms_harness::cluster::{Cluster, Plan};
use kms_harness::ledger::{Ledger, Writers, count, verify, within};
use kms_harness::names::NodeName;
use kms_harness::raft_client::{RaftCaller, store_id_of};
use kms_harness::replacement::{add_once, wait_for_leader, wipe_and_replace};
use kms_harness::scratch::copy_folder;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, rounds};
use kms_harness::wait::until;
use kms_proto::internal::raft::v1::{RaftVote, ReadIndexRequest, VoteRequest};
use std::time::{Duration, Instant};
use tonic::Code;

const REGION: &str = "us-east-1";

/// Returns the error that peers send to a removed node.
fn not_a_member(old: &NodeName) -> String {
    format!(
        "node {} is not a member any more: it was permanently removed",
        old.id
    )
}

/// Returns the message that a removed node writes to its log and gives to operators and callers.
fn was_removed(old: &NodeName) -> String {
    format!(
        "node {} was removed from the region, and its disk cannot be reused",
        old.id
    )
}

/// Seconds that the removed node must run, enough for several election attempts.
const TRIED_S: u64 = 5;

/// Starts the removed node on its old disk. It campaigns, but the peers reject it and the region is
/// unaffected.
async fn old_disk_stays_out(cluster: &Cluster, old: &NodeName) -> anyhow::Result<()> {
    let leader = wait_for_leader(cluster, REGION).await?;
    let before = status(cluster, &leader).await?;
    let refused_before = log_lines(cluster, old, &not_a_member(old))?.len();
    cluster.node(old).start(&cluster.binaries().kmsd, &[])?;
    until(&format!("the peers to refuse {old}"), SETTLED, || async {
        // A repeated error is logged only once per peer.
        let refused = log_lines(cluster, old, &not_a_member(old))?.len() - refused_before;
        let tried_s = status(cluster, old).await?.uptime_s;
        anyhow::ensure!(
            refused > 0 && tried_s >= TRIED_S,
            "{refused} refusals after {tried_s} s"
        );
        Ok(())
    })
    .await?;
    // New writes must not reach the removed node.
    create_key(&mut any_kms(cluster, REGION)?, false).await?;
    let after = status(cluster, &wait_for_leader(cluster, REGION).await?).await?;
    let old_status = status(cluster, old).await?;
    // A busy machine can cause an election, but the removed node could force one only with a higher term.
    assert!(
        old_status.term <= before.term,
        "{old} has raised its term to {}, above the region's {}",
        old_status.term,
        before.term
    );
    assert!(
        old_status.applied_index < after.applied_index,
        "{old} still receives log entries: it has applied {}",
        old_status.applied_index
    );
    let refused = cluster.answers(old).await;
    let refused = refused.expect_err("a removed node answers callers").to_string();
    assert!(refused.contains(&was_removed(old)), "{refused}");
    let reason = old_status.not_serving_reason.unwrap_or_default();
    assert!(reason.contains(&was_removed(old)), "{reason}");
    let logged = log_lines(cluster, old, &was_removed(old))?;
    assert!(logged.iter().any(|line| line.contains("ERROR")), "{logged:?}");
    let added = add_once(cluster, old).expect_err("a removed disk was added again");
    assert!(
        added.to_string().contains("was removed from the region"),
        "{added}"
    );
    assert_not_member_and_kill(cluster, old).await
}

/// Starts the removed node on an empty disk. Its certificate is still valid, but peers reject its votes and
/// reads, and an operator cannot add it again.
async fn emptied_disk_stays_out(cluster: &Cluster, old: &NodeName) -> anyhow::Result<()> {
    let leader = wait_for_leader(cluster, REGION).await?;
    let before = status(cluster, &leader).await?;
    std::fs::remove_dir_all(cluster.node(old).data())?;
    cluster.node(old).start(&cluster.binaries().kmsd, &[])?;
    let own = status(cluster, old).await?;
    let raft_caller = RaftCaller {
        cluster,
        node: old,
        store_id: store_id_of(&own)?,
        boot_count: own.boot_count,
    };
    let offered_term = before.term + 1_000;
    for peer in cluster.nodes_of(REGION) {
        let header = Some(raft_caller.header(&peer));
        let vote = VoteRequest {
            header: header.clone(),
            vote: Some(RaftVote {
                term: offered_term,
                node_id: old.id,
                committed: false,
            }),
            ..Default::default()
        };
        let mut raft = raft_caller.raft(&peer)?;
        let voted = raft.vote(within(vote.clone(), CALL)).await.map(drop);
        let pre_voted = raft.pre_vote(within(vote, CALL)).await.map(drop);
        let read = raft
            .read_index(within(
                ReadIndexRequest {
                    header,
                    ..Default::default()
                },
                CALL,
            ))
            .await
            .map(drop);
        for refused in [voted, pre_voted, read] {
            let refused = refused.expect_err("a removed id is answered");
            assert_eq!(
                (refused.code(), refused.message()),
                (Code::PermissionDenied, not_a_member(old).as_str())
            );
        }
    }
    let added = add_once(cluster, old).expect_err("a removed id was added again");
    assert!(
        added.to_string().contains("was removed from the region"),
        "{added}"
    );
    let after = status(cluster, &leader).await?;
    assert!(
        after.term < offered_term,
        "the leader adopted the removed node's term"
    );
    assert!(
        status(cluster, old).await?.incarnation.is_empty(),
        "{old} received log entries"
    );
    assert_not_member_and_kill(cluster, old).await
}

async fn assert_not_member_and_kill(cluster: &Cluster, old: &NodeName) -> anyhow::Result<()> {
    for node in cluster.nodes_of(REGION) {
        let members = status(cluster, &node).await?.members;
        assert!(
            members.iter().all(|member| member.node_id != old.id),
            "{node} lists {old} as a member"
        );
    }
    cluster.node(old).signal(nix::sys::signal::Signal::SIGKILL)?;
    cluster.node(old).wait_gone(SETTLED)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn node_without_disk_is_replaced_and_its_id_never_votes_again() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("replacement", &[REGION], 3).await?;
    for round in 0..rounds(1, 10) {
        let mut writers = Writers::start(&cluster, REGION, 3).await?;
        writers.complete_rounds(20).await?;
        let victim = cluster.nodes_of(REGION)[0].clone();
        // Keep a copy of the disk, to restore it after the node's id has been removed.
        cluster.kill(&victim)?;
        let old_disk = cluster.folder().join(format!("old-disk-{round}"));
        copy_folder(&cluster.node(&victim).data(), &old_disk)?;
        let newcomer = wipe_and_replace(&mut cluster, &victim).await?;
        let acknowledged = writers.stop().await?;
        verify(&cluster, &newcomer, &acknowledged).await?;
        figure(
            "disk gone",
            &format!(
                "{victim} replaced by {newcomer}, {} promises kept",
                count(&acknowledged)
            ),
        );
        assert!(
            status(&cluster, &newcomer).await?.snapshot_index > 0,
            "it did not get a snapshot"
        );
        std::fs::rename(&old_disk, cluster.node(&victim).data())?;
        old_disk_stays_out(&cluster, &victim).await?;
        emptied_disk_stays_out(&cluster, &victim).await?;
        same_state_hash(&cluster, REGION).await?;
    }
    cluster.passed();
    Ok(())
}

/// How far the real disk's boot count advances beyond that of the copy.
const BOOT_COUNT_LEAD: u32 = 10;

/// Interval at which the nodes increment their boot counts in this test.
const BOOT_COUNT_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the boot counts in a node's log, one for each start that opened its disk.
fn boot_counts(cluster: &Cluster, node: &NodeName) -> anyhow::Result<Vec<u64>> {
    let opened = log_lines(cluster, node, "data folder open")?;
    let count = |line: &String| {
        let (_, count) = line.split_once("boot=").context("the line has a boot count")?;
        let digits = count.chars().take_while(char::is_ascii_digit);
        Ok(digits.collect::<String>().parse()?)
    };
    opened.iter().map(count).collect()
}

/// Runs the node on its real disk under load, so that its peers record a higher boot count.
async fn advance_boot_count(cluster: &Cluster, victim: &NodeName) -> anyhow::Result<Vec<Ledger>> {
    cluster.start(victim)?;
    cluster.region_ready(REGION).await?;
    let mut writers = Writers::start(cluster, REGION, 2).await?;
    let wanted = status(cluster, victim).await?.boot_count + u64::from(BOOT_COUNT_LEAD) + 5;
    until("the boot count to advance", SETTLED, || async {
        let count = status(cluster, victim).await?.boot_count;
        anyhow::ensure!(count >= wanted, "it is {count}");
        Ok(())
    })
    .await?;
    writers.complete_rounds(10).await?;
    let acknowledged = writers.stop().await?;
    cluster.stop(victim)?;
    Ok(acknowledged)
}

/// Starts a node that must exit without serving. Returns the number of its log lines that contain `word`.
async fn start_and_expect_exit(cluster: &Cluster, node: &NodeName, word: &str) -> anyhow::Result<usize> {
    // The process may exit before `start` has seen it.
    let _ = cluster.start(node);
    let deadline = Instant::now() + SETTLED;
    while cluster.node(node).running().is_some() {
        anyhow::ensure!(
            cluster.answers(node).await.is_err(),
            "a node on an old disk must not serve"
        );
        anyhow::ensure!(
            Instant::now() < deadline,
            "the old copy of {node} is still running"
        );
    }
    Ok(log_lines(cluster, node, word)?.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn node_on_stale_disk_copy_is_rejected_by_its_peers() -> anyhow::Result<()> {
    let interval = u64::try_from(BOOT_COUNT_INTERVAL.as_millis())?;
    let fast = |plan: &mut Plan| plan.boot_count_interval_ms = Some(interval);
    let cluster = TestCluster::start_with("old-copy", &[REGION], 3, fast).await?;
    for round in 0..rounds(1, 10) {
        let victim = cluster.nodes_of(REGION)[round % 3].clone();
        let data = cluster.node(&victim).data();
        let copy = cluster.folder().join(format!("old-copy-{round}"));
        cluster.stop(&victim)?;
        copy_folder(&data, &copy)?;
        let acknowledged = advance_boot_count(&cluster, &victim).await?;
        let kept = cluster.folder().join(format!("true-disk-{round}"));
        std::fs::rename(&data, &kept)?;
        copy_folder(&copy, &data)?;
        // The copy's boot count must not catch up while a slow machine starts the node.
        let config_file = cluster.node(&victim).config();
        let config = std::fs::read_to_string(&config_file)?;
        let setting = format!("boot_count_interval_ms = {interval}\n");
        std::fs::write(&config_file, config.replace(&setting, ""))?;
        // The peers detect the stale copy, and the node exits.
        let logged = start_and_expect_exit(&cluster, &victim, "old copy").await?;
        assert!(logged > 0, "its log does not say why it exited");
        // Restarting it often enough to overtake the real disk's boot count does not help.
        let mut refusals = log_lines(&cluster, &victim, "run `kmsctl recover`")?.len();
        for _ in 0..BOOT_COUNT_LEAD + 3 {
            let now = start_and_expect_exit(&cluster, &victim, "run `kmsctl recover`").await?;
            assert!(now > refusals, "its log does not say how to recover");
            refusals = now;
        }
        for node in cluster.nodes_of(REGION).iter().filter(|node| **node != victim) {
            verify(&cluster, node, &acknowledged).await?;
        }
        // The peers accept the real disk again.
        std::fs::remove_dir_all(&data)?;
        std::fs::rename(&kept, &data)?;
        std::fs::write(&config_file, config)?;
        cluster.start(&victim)?;
        cluster.region_ready(REGION).await?;
        verify(&cluster, &victim, &acknowledged).await?;
        let counts = boot_counts(&cluster, &victim)?;
        let [.., copied, reached] = counts[..] else {
            anyhow::bail!("its log shows no boot counts: {counts:?}");
        };
        assert!(
            reached > copied + u64::from(BOOT_COUNT_LEAD),
            "the boot count did not advance enough: {counts:?}"
        );
        same_state_hash(&cluster, REGION).await?;
    }
    cluster.passed();
    Ok(())
}
