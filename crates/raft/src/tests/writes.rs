//! Proposals are forwarded at most once and return when applied. An unknown outcome is reported as such.

use kms_domain::{KmsError, Reply};

use super::proposals::{bootstrap_proposal, create_key, key_name, pulse, write};
use super::region::TestRegion;
use super::timing::{finishes, in_an_hour, long_deadline, long_timeouts, retry, short_deadline};
use crate::{ProposeError, RaftSettings, ReadError};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposal_on_any_node_is_applied_on_every_node() {
    let region = TestRegion::of(3).await;
    let mut last = 0;
    for node_id in 1..=3 {
        let applied = region
            .node(node_id)
            .propose(&create_key(node_id), long_deadline())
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
        .propose(&bootstrap_proposal(), long_deadline())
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
    let refused = follower.propose_as_leader(&pulse(5), long_deadline()).await;
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(leader) }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_quorum_reports_unknown_during_its_lease() {
    let mut region = TestRegion::of(3).await;
    region.kill(2).await;
    region.kill(3).await;
    let node = region.node(1);
    let outcome = finishes("the proposal fails", node.propose(&pulse(7), short_deadline())).await;
    assert!(matches!(outcome, Err(ProposeError::Unknown(_))), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_quorum_reports_unavailable_after_its_lease() {
    let mut region = TestRegion::with_expiring_lease(3).await;
    region.kill(2).await;
    region.kill(3).await;
    let node = region.node(1);
    tokio::time::sleep(node.lease()).await;
    // Nothing is appended and the error is definite, unless the node responds too slowly.
    retry("the error is definite", async || {
        let appended = node.status().last_log_index;
        match node.propose(&pulse(8), short_deadline()).await {
            Err(ProposeError::Unavailable(_)) => {
                assert_eq!(node.status().last_log_index, appended);
                Some(())
            }
            Err(ProposeError::Unknown(_)) => None,
            other => panic!("{other:?} {:?}", node.status()),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_proposal_or_full_queue_is_rejected() {
    let settings = RaftSettings {
        proposals_waiting_bytes_max: 50,
        ..long_timeouts()
    };
    let region = TestRegion::of_with(
        1,
        RaftSettings {
            proposal_bytes_max: 500,
            ..long_timeouts()
        },
    )
    .await;
    let mut long = create_key(1);
    if let kms_domain::Command::CreateKey(command) = &mut long.command {
        command.description = "x".repeat(600);
    }
    let refused = region.node(1).propose(&long, long_deadline()).await;
    assert!(
        matches!(refused, Err(ProposeError::Unavailable(_))),
        "{refused:?}"
    );
    write(&region.node(1), &pulse(3)).await;

    let mut crowded = TestRegion::with(settings);
    crowded.start(1).await;
    let refused = crowded.node(1).propose(&create_key(1), long_deadline()).await;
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
        let waiting = finishes("the effect is emitted", async {
            loop {
                let effect = running.effects.recv().await.unwrap();
                if effect.log_index == applied.log_index {
                    return effect.effect;
                }
            }
        });
        let effect = waiting.await;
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
    for node in [&follower, &leading] {
        let refused = finishes("the proposal fails", node.propose(&create_key(2), in_an_hour())).await;
        assert!(matches!(refused, Err(ProposeError::Overloaded(_))), "{refused:?}");
        let refused = finishes("the read fails", node.read(in_an_hour())).await;
        assert!(matches!(refused, Err(ReadError::Overloaded(_))), "{refused:?}");
    }
    leading.inner_for_test().admit_reads_for_test();
    follower.read(long_deadline()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_proposals_each_receive_their_own_reply() {
    let region = TestRegion::of(3).await;
    region.leader().await;
    // Every tenth proposal is rejected, which must not affect the others in its batch.
    let is_rejected = |number: u64| number.is_multiple_of(10);
    let proposing = (1..=200).map(|number| {
        let node = region.node(1 + number % 3);
        let proposal = if is_rejected(number) {
            bootstrap_proposal()
        } else {
            create_key(number)
        };
        async move { (number, node.propose(&proposal, long_deadline()).await.unwrap()) }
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
