//! A peer stores a copy of a region's blocks. It cannot forge blocks, unless the region may just have been
//! recreated. A rollback of the region does not delete them.

use std::sync::Arc;
use std::time::Duration;

use kms_domain::model::command::UpdatePeerBlocks;
use kms_domain::model::identity::{Block, IdentityId};
use kms_domain::model::peer_blocks::PeerBlock;
use kms_domain::model::recovery::Loss;
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Command, Row, State};
use kms_proto::internal::replication::v1 as pb;
use prost::Message;

use super::dismissal::Council;
use super::fixture::{TestDial, TestRegion, account_id, clock};
use crate::{Handle, Limits, LocalRegion, Options, start};

const LIVE: &str = "https://live";
const TIMEOUT: Duration = Duration::from_secs(30);

fn block(account: u32) -> Block {
    Block {
        of: IdentityId::Account(account_id(account)),
        reason: "INC-4211".to_owned(),
        operator: "carol".to_owned(),
        since: Timestamp(1),
        all_regions: false,
    }
}

/// Pairs the regions, and starts a driver for `source` that copies only on request.
async fn connect(source: &Arc<TestRegion>, peer: &Arc<TestRegion>) -> Handle {
    source.pin(peer, &[LIVE]);
    peer.pin(source, &["https://us"]);
    source.lead(false);
    let dial = Arc::new(TestDial::default());
    dial.set(LIVE, peer.serve(source).await);
    start(Options {
        partners: Vec::new(),
        witness: None,
        region: Arc::clone(source) as Arc<dyn LocalRegion>,
        key_ring: Arc::new(source.keys.clone()),
        dial,
        clock: clock(),
        limits: Limits::default(),
    })
}

fn copies(peer: &TestRegion, of: &TestRegion) -> usize {
    peer.state().peer_blocks(&of.row().name).count()
}

#[tokio::test]
async fn forged_copy_is_discarded_and_not_enforced() {
    let restored = TestRegion::new("us-east-1");
    let row = Row::Region(Arc::new(Region {
        as_of: Some(Timestamp(1)),
        ..Region::clone(&restored.row())
    }));
    let (state, index) = restored.disks();
    let others = state.rows().filter(|row| !matches!(row, Row::Region(_)));
    restored.run_on((State::from_rows(others.chain([row])), index));
    assert_discards_forgery(&restored, &TestRegion::new("eu-west-1"), false).await;

    assert_discards_forgery(&TestRegion::new("us-east-1"), &TestRegion::new("eu-west-1"), true).await;

    // A member that was never lost has no predecessor.
    let council = Council::new();
    assert_discards_forgery(council.site(), &TestRegion::new("sa-east-1"), false).await;
}

async fn assert_discards_forgery(owner: &Arc<TestRegion>, peer: &Arc<TestRegion>, has_key: bool) {
    let former = TestRegion::new("us-east-1");
    peer.pin(&former, &["https://us"]);
    let forged = PeerBlock {
        is_lifted: false,
        region: former.row().name.clone(),
        tag: [7; 32],
        incarnation: former.row().incarnation,
        block: block(1),
    };
    peer.apply(Command::UpdatePeerBlocks(UpdatePeerBlocks {
        region: forged.region.clone(),
        store: vec![forged],
        discard: Vec::new(),
    }))
    .unwrap();

    let handle = connect(owner, peer).await;
    if has_key {
        owner.replicate(1, peer);
    }
    let failed = handle.copy_blocks_to_peers(TIMEOUT).await;
    assert!(!failed.contains(&peer.row().name));
    assert_eq!((owner.state().blocks().len(), copies(peer, owner)), (0, 0));
    handle.shutdown().await;
}

#[tokio::test]
async fn long_list_is_copied_and_a_rollback_discards_none_of_it() {
    let (source, peer) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    let handle = connect(&source, &peer).await;
    let old_disks = source.disks();
    for account in 1..=300 {
        source.create_account(account);
        source
            .apply(Command::BlockIdentity(Box::new(block(account))))
            .unwrap();
    }
    assert!(handle.copy_blocks_to_peers(TIMEOUT).await.is_empty());
    assert_eq!((peer.state().blocks().len(), copies(&peer, &source)), (0, 300));

    let seen = pb::SavedLogPosition {
        superseded_digest: Vec::new(),
        incarnation: source.row().incarnation.0.to_vec(),
        position: Some(pb::LogPosition {
            log_index: source.applied_index(),
            ..Default::default()
        }),
    };
    peer.save_peer_position(&source.row().name, seen.encode_to_vec())
        .await
        .unwrap();
    source.apply(Command::UnblockIdentity(block(1).of)).unwrap();
    assert!(handle.copy_blocks_to_peers(TIMEOUT).await.is_empty());
    assert_eq!(copies(&peer, &source), 299);

    source.run_on(old_disks);
    assert_eq!(
        handle.copy_blocks_to_peers(TIMEOUT).await,
        [peer.row().name.clone()]
    );
    assert_eq!(copies(&peer, &source), 299);
    handle.shutdown().await;
}

#[tokio::test]
async fn blocks_of_a_lost_region_outlive_unpairing_and_return() {
    for (is_lost, is_kept) in [(true, true), (false, false)] {
        let former = TestRegion::new("us-east-1");
        let name = former.row().name.clone();
        let peer = TestRegion::new("eu-west-1");

        let handle = connect(&former, &peer).await;
        for account in 1..=2 {
            former.create_account(account);
            former
                .apply(Command::BlockIdentity(Box::new(block(account))))
                .unwrap();
        }
        assert!(handle.copy_blocks_to_peers(TIMEOUT).await.is_empty());
        handle.shutdown().await;

        let loss = Loss {
            region: name.clone(),
            resolutions: vec![2],
            is_lost,
            was_restored: false,
            merged: Vec::new(),
            merged_count: 0,
        };
        let (state, index) = peer.disks();
        peer.run_on((
            State::from_rows(state.rows().chain([Row::Loss(Arc::new(loss))])),
            index,
        ));
        peer.apply(Command::UnpairRegion(name.clone())).unwrap();
        assert_eq!(peer.state().is_blocked(block(1).of, Some(&name)), is_kept);

        peer.apply(Command::LiftBlocks(block(2).of)).unwrap();
        assert_eq!(
            peer.state().blocks_of_unpaired_regions().count(),
            usize::from(is_kept)
        );

        let recreated = TestRegion::new("us-east-1");
        let handle = connect(&recreated, &peer).await;
        assert!(handle.copy_blocks_to_peers(TIMEOUT).await.is_empty());
        assert_eq!(recreated.state().block(&block(1).of).is_some(), is_kept);
        assert!(recreated.state().block(&block(2).of).is_none());
        handle.shutdown().await;
    }
}
