//! A region that was dismissed while it was lost fences itself, but never on the word of one peer.

use std::sync::Arc;

use kms_crypto::region::{motion_digest, vote_fields};
use kms_domain::Command;
use kms_domain::model::command::LiftFence;
use kms_domain::model::council::{BallotId, CouncilMember, Motion, Resolution, Vote};
use kms_proto::floor::OLDEST_SERVED_LEVEL;

use super::fixture::{CLUSTER, NOW, TestDial, TestRegion, eventually, region_name};
use super::heartbeats::start_driver;
use crate::LocalRegion;

const NAMES: [&str; 3] = ["ap-southeast-1", "eu-west-1", "us-east-1"];

/// The position of the region that is dismissed.
const SITE: usize = 2;

/// A council of three. The site is paired with the others, but they are not paired with it.
pub(super) struct Council([Arc<TestRegion>; 3]);

impl Council {
    pub(super) fn new() -> Self {
        let council = Self(NAMES.map(TestRegion::new));
        for peer in &council.0[..SITE] {
            council.site().pin(peer, &[&endpoint(peer)]);
        }

        council.decide(&[0, 1, 2], &[0, 1, 2], |_| ());
        council
    }

    pub(super) fn site(&self) -> &Arc<TestRegion> {
        &self.0[SITE]
    }

    pub(super) fn first(&self) -> &Arc<TestRegion> {
        &self.0[0]
    }

    /// Has the `adopters` adopt the next resolution. Its nth vote names region n, and has the signature of
    /// the nth of the `signers`.
    pub(super) fn decide(&self, signers: &[usize], adopters: &[usize], edit: fn(&mut Motion)) {
        let state = self.0[0].state();
        let newest = state.newest_resolution();
        let members = self.0.iter().map(|region| region.row()).map(|row| CouncilMember {
            region: row.name.clone(),
            incarnation: row.incarnation,
            signing_public: row.signing_public,
        });
        let mut motion = Motion {
            previous: newest.map_or([0; 32], |newest| newest.digest),
            members: members.collect(),
            reason: String::new(),
            operator: String::new(),
            time: NOW,
            lost: Vec::new(),
            order: Vec::new(),
            consents: Vec::new(),
            second_operator: None,
            founders: Vec::new(),
            failback: None,
        };
        edit(&mut motion);

        let number = newest.map_or(1, |newest| newest.number + 1);
        let digest = motion_digest(CLUSTER, number, &motion);
        let ballot = BallotId {
            round: 1,
            region: region_name(NAMES[0]),
        };
        let fields = vote_fields(CLUSTER, &digest, &ballot);
        let votes = signers.iter().zip(NAMES).map(|(signer, name)| Vote {
            region: region_name(name),
            signature: self.0[*signer].keys.signing.sign(&fields).ok().unwrap().0,
        });
        let resolution = Resolution {
            number,
            digest,
            ballot,
            motion,
            votes: votes.collect(),
        };

        for adopter in adopters {
            self.0[*adopter]
                .apply(Command::AdoptResolution(Box::new(resolution.clone())))
                .unwrap();
        }
    }

    /// Starts the site with this many reachable peers, and returns whether it has fenced itself.
    async fn is_fenced_by(&self, reachable: usize) -> bool {
        let peers = &self.0[..reachable];
        let dial = Arc::new(TestDial::default());
        for peer in peers {
            dial.set(&endpoint(peer), peer.serve(self.site()).await);
        }

        let handle = start_driver(self.site(), &dial);
        eventually("every peer has had a heartbeat", || {
            peers
                .iter()
                .all(|peer| handle.heartbeat(&peer.row().name).is_some())
        })
        .await;
        handle.shutdown().await;
        self.site().row().fenced
    }
}

pub(super) fn endpoint(region: &TestRegion) -> String {
    format!("https://{}", region.row().name)
}

pub(super) fn lose(motion: &mut Motion) {
    motion.lost = vec![region_name(NAMES[SITE])];
    motion.order = NAMES.map(region_name).into();
}

pub(super) fn dismiss(motion: &mut Motion) {
    motion.members.remove(SITE);
}

#[tokio::test]
async fn signed_resolutions_fence_a_dismissed_site_for_good() {
    for is_paired in [false, true] {
        let council = Council::new();
        let site = council.site();
        council.decide(&[0, 1], &[0, 1], lose);
        council.decide(&[0, 1], &[0, 1], dismiss);
        if is_paired {
            council.0[0].pin(site, &[&endpoint(site)]);
        }

        assert!(council.is_fenced_by(1).await);
        assert_eq!(site.state().dismissed_by(), Some(3));
        assert!(site.apply(Command::LiftFence(LiftFence { alone: true })).is_err());
    }
}

#[tokio::test]
async fn one_peer_cannot_fence_with_a_forged_vote() {
    for (loss_signers, dismissal_signers) in [([0, 0], [0, 1]), ([0, 1], [0, 0])] {
        let council = Council::new();
        council.decide(&loss_signers, &[0], lose);
        council.decide(&dismissal_signers, &[0], dismiss);

        assert!(!council.is_fenced_by(2).await);
    }
}

#[tokio::test]
async fn site_that_may_have_returned_believes_only_most_peers() {
    let council = Council::new();
    council.decide(&[0, 1], &[0, 1, 2], lose);
    council.decide(&[0, 1], &[0, 1], dismiss);

    assert!(!council.is_fenced_by(1).await);
    assert!(council.is_fenced_by(2).await);
}

#[tokio::test]
async fn site_that_left_without_being_lost_keeps_serving() {
    let council = Council::new();
    council.decide(&[0, 1], &[0, 1, 2], lose);
    for peer in &council.0[..SITE] {
        peer.apply(Command::NoteReturn(region_name(NAMES[SITE]))).unwrap();
    }
    council.decide(&[0, 1], &[0, 1], dismiss);

    assert!(!council.is_fenced_by(2).await);
}

#[tokio::test]
async fn peer_that_is_too_old_still_fences_a_dismissed_site() {
    let council = Council::new();
    council.decide(&[0, 1], &[0, 1], lose);
    council.decide(&[0, 1], &[0, 1], dismiss);
    council.first().pin(council.site(), &[&endpoint(council.site())]);
    council
        .first()
        .edit_region(|region| region.feature_level = OLDEST_SERVED_LEVEL - 1);

    assert!(council.is_fenced_by(1).await);
}
