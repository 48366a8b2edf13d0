//! Proposals are forwarded at most once and return when applied. An unknown outcome is reported as such.

use std::time::Duration;

use kms_domain::{KmsError, Reply};
use tokio::time::Instant;

use super::region::{TestRegion, bootstrap_proposal, create_key, in_seconds, key_name, pulse, write};
use crate::{ProposeError, RaftSettings, ReadError};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposal_on_any_node_is_applied_on_every_node() {
    let region = TestRegion::of(3).await;
    let mut last = 0;
    for node_id in 1..=3 {
        let applied = region
            .node(node_id)
            .propose(&create_key(node_id), in_seconds(10))
            .await
            .unwrap();
        let key_id = key_name(node_id).key_id;
        assert_eq!(applied.reply, Ok(Reply::KeyCreated { key_id }));
        assert!(applied.log_index > last);
        last = applied.log_index;
    }
    region.converge(last).await;
    for node_id in 1..=3 {
        assert_eq!(region.node(node_id).view().state.key_count(), 3);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_machine_error_is_a_reply_when_forwarded() {
    let region = TestRegion::of(3).await;
    let follower = region.node(region.follower().await);
    let applied = follower
        .propose(&bootstrap_proposal(), in_seconds(10))
        .await
        .unwrap();
    assert!(
        matches!(applied.reply, Err(KmsError::Bootstrap(_))),
        "{:?}",
        applied.reply
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn propose_as_leader_fails_on_a_follower() {
    let region = TestRegion::of(3).await;
    let leader = region.leader().await;
    let follower = region.node(region.follower().await);
    let refused = follower.propose_as_leader(&pulse(5), in_seconds(5)).await;
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(leader) }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_quorum_reports_unknown_then_unavailable() {
    let mut region = TestRegion::of(3).await;
    let leader = region.leader().await;
    for other in (1..=3).filter(|id| *id != leader) {
        // The proposal below must be made before the leader's lease expires.
        region.kill_without_waiting(other).await;
    }
    let node = region.node(leader);
    let begun = Instant::now();
    let outcome = node.propose(&pulse(7), begun + Duration::from_millis(300)).await;
    assert!(matches!(outcome, Err(ProposeError::Unknown(_))), "{outcome:?}");
    assert!(begun.elapsed() < Duration::from_secs(2));
    // After the lease expires, nothing is appended and the error is definite, unless the node responds too
    // slowly.
    let give_up = in_seconds(60);
    loop {
        let appended = node.status().last_log_index;
        let outcome = node.propose(&pulse(8), in_seconds(1)).await;
        match outcome {
            Err(ProposeError::Unavailable(_)) => {
                assert_eq!(node.status().last_log_index, appended);
                return;
            }
            Err(ProposeError::Unknown(_)) if Instant::now() < give_up => {}
            other => panic!("{other:?} {:?}", node.status()),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_proposal_or_full_queue_is_rejected() {
    let settings = RaftSettings {
        proposals_waiting_bytes_max: 50,
        ..RaftSettings::default()
    };
    let region = TestRegion::of_with(
        1,
        RaftSettings {
            proposal_bytes_max: 500,
            ..RaftSettings::default()
        },
    )
    .await;
    let mut long = create_key(1);
    if let kms_domain::Command::CreateKey(command) = &mut long.command {
        command.description = "x".repeat(600);
    }
    let refused = region.node(1).propose(&long, in_seconds(5)).await;
    assert!(
        matches!(refused, Err(ProposeError::Unavailable(_))),
        "{refused:?}"
    );
    write(&region.node(1), &pulse(3)).await;

    let mut crowded = TestRegion::with(settings);
    crowded.start(1).await;
    let refused = crowded.node(1).propose(&create_key(1), in_seconds(5)).await;
    assert!(matches!(refused, Err(ProposeError::Overloaded(_))), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evict_effect_is_emitted_on_every_node() {
    let mut region = TestRegion::of(3).await;
    write(&region.node(1), &create_key(1)).await;
    let mut disable = pulse(1);
    disable.command = kms_domain::Command::DisableKey(key_name(1));
    let applied = write(&region.node(1), &disable).await;
    for running in region.running.values_mut() {
        let waiting = tokio::time::timeout(Duration::from_secs(10), async {
            loop {
                let effect = running.effects.recv().await.unwrap();
                if effect.log_index == applied.log_index {
                    return effect.effect;
                }
            }
        });
        let effect = waiting.await.unwrap();
        assert!(matches!(effect, kms_domain::Effect::Evict { .. }), "{effect:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_queue_on_the_leader_fails_fast_without_retries() {
    // Use five nodes: in a group of three, a follower's read bypasses the leader's queue.
    let region = TestRegion::of(5).await;
    let leader = region.leader().await;
    let follower = region.node(region.follower().await);
    write(&follower, &create_key(1)).await;
    let leading = region.node(leader);
    leading.inner_for_test().fill_queues_for_test();
    let patience = Duration::from_secs(20);
    for node in [&follower, &leading] {
        let begun = Instant::now();
        let refused = node.propose(&create_key(2), begun + patience).await;
        assert!(matches!(refused, Err(ProposeError::Overloaded(_))), "{refused:?}");
        let refused = node.read(begun + patience).await;
        assert!(matches!(refused, Err(ReadError::Overloaded(_))), "{refused:?}");
        assert!(begun.elapsed() < patience / 4, "the rejected call was retried");
    }
    leading.inner_for_test().admit_reads_for_test();
    follower.read(in_seconds(10)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_proposals_each_receive_their_own_reply() {
    let region = TestRegion::of(3).await;
    region.leader().await;
    // Every tenth proposal is rejected, which must not affect the others in its batch.
    let is_rejected = |number: u64| number.is_multiple_of(10);
    let proposing = (1..=200).map(|number| {
        let node = region.node(1 + number % 3);
        let proposal = match is_rejected(number) {
            true => bootstrap_proposal(),
            false => create_key(number),
        };
        async move { (number, node.propose(&proposal, in_seconds(20)).await.unwrap()) }
    });
    let mut indexes = std::collections::BTreeSet::new();
    for (number, applied) in futures_util::future::join_all(proposing).await {
        assert!(indexes.insert(applied.log_index));
        if is_rejected(number) {
            assert!(matches!(applied.reply, Err(KmsError::Bootstrap(_))));
        } else {
            let key_id = key_name(number).key_id;
            assert_eq!(applied.reply, Ok(Reply::KeyCreated { key_id }));
        }
    }
    region.converge(*indexes.last().unwrap()).await;
    for node_id in 1..=3 {
        assert_eq!(region.node(node_id).view().state.key_count(), 180);
    }
}
