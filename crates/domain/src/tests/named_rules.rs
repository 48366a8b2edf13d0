//! One directed case for each named rule. The simulation checks that the rules work together.

mod scene;

use crate::RULE_TABLES;
use crate::feature_level::DECLINES_LEVEL;
use crate::model::key::{Deletion, Key};
use crate::model::multi_region::{AcceptOutcome, Link};
use crate::model::recovery::{Abandonment, Claim, Yield};
use crate::state::copies::current_failover;
use crate::vocabulary::{Incarnation, KeySpec, first_counter};
use scene::{
    AFTER_LOSS, HERE, LOST, NEW_MATERIAL, OTHER_COPY, OWN_COPY, Observation, PEER, PEER_COPY, REVISION,
    Scene, ShippedRecord, handover_proof, name, possession, stamp,
};

/// A rule, the variant of the response that it gives (empty if it gives none), and a command that must reach
/// it.
type Case = (&'static str, &'static str, Observation);

#[test]
fn every_named_rule_is_reached_and_gives_its_response() {
    let mut failures = Vec::new();
    for table in RULE_TABLES {
        let cases = match table.decision {
            "RecordRule" => record_cases(),
            "HandoverRule" => handover_cases(),
            "ReceiptRule" => receipt_cases(),
            "FailoverRule" => failover_cases(),
            "ClaimRule" => claim_cases(),
            "ClaimReceiptRule" => claim_receipt_cases(),
            "ClaimantRule" => claimant_cases(),
            "NoticeRule" => notice_cases(),
            "NoticeReceiptRule" => notice_receipt_cases(),
            other => panic!("{other} has no cases"),
        };
        let covered: Vec<&str> = cases.iter().map(|(rule, ..)| *rule).collect();
        assert_eq!(covered, table.rules, "the cases of {}", table.decision);
        for (rule, expected, Observation { rules, response, .. }) in cases {
            let response = response
                .map(|response| format!("{response:?}"))
                .unwrap_or_default();
            if !rules.contains(&(table.decision, rule)) || response.split(' ').next() != Some(expected) {
                failures.push(format!(
                    "{}::{rule} reached {rules:?}, response {response:?}",
                    table.decision
                ));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn discard_protected(key: &mut Key) {
    key.set_link(Some(Link {
        owner: Some(name(HERE)),
        ..Link::default()
    }));
    key.deletion = Some(Deletion {
        is_final: true,
        ..Deletion::after_days(30, key.creation_date)
    });
}

#[test]
fn time_of_a_tombstone_matters_only_after_a_split_brain() {
    for (second_operator, expected) in [(None, "AlreadyTakenOver"), (Some("bob"), "NoCopy")] {
        let resolved_later = taken_over().with_loss(|motion| {
            motion.time = motion.time.plus_days(1);
            motion.second_operator = second_operator.map(Into::into);
        });

        let rules = resolved_later.claim(unchanged).rules;
        assert!(rules.contains(&("ClaimRule", expected)), "{rules:?}");
    }
}

#[test]
fn claim_is_sent_to_the_member_that_holds_the_role() {
    let has_yielded = || {
        let yielded = Yield {
            incarnation: OTHER_COPY,
            signature: [0; 64].into(),
        };
        Scene::orphan().with_claim(|own| own.yielded_by = [(name(LOST), yielded)].into())
    };

    // The holder was declared lost, so it is a member but not an elector.
    for scene in [
        Scene::orphan().claiming(),
        has_yielded(),
        has_yielded().with_outbox_row(LOST),
    ] {
        let stamp = stamp(AFTER_LOSS + 1, LOST, REVISION);
        let state = scene.receipt(OWN_COPY, AcceptOutcome::Stale { stamp }).state;

        let key = state.keys().next().expect("the orphan");
        let failover = current_failover(&state, key).expect("its claim");
        assert!(state.outbox_row(&name(LOST), &key.name.into()).is_some());
        assert!(failover.yielded_by.is_empty());
    }
}

#[test]
fn restored_copy_is_not_discarded_for_a_record_that_it_has_replaced() {
    for (revision, is_discarded) in [(REVISION - 1, false), (REVISION, true)] {
        let claimed = Some(stamp(1, LOST, revision));
        let restored = Scene::orphan().claiming().restored();
        let state = restored.receipt_for(claimed, OWN_COPY, gone(OWN_COPY)).state;

        assert_eq!(state.keys().any(|key| key.was_destroyed()), is_discarded);
    }
}

fn unchanged<T>(_: &mut T) {}

fn querying(claim: &mut Claim) {
    claim.takes_role = false;
}

/// A region that has taken the role after the loss, passed it on, and deleted its copy.
fn taken_over() -> Scene {
    Scene::empty().with_tombstone(OWN_COPY, stamp(AFTER_LOSS + 1, LOST, REVISION))
}

fn refusal() -> AcceptOutcome {
    AcceptOutcome::Refused { reason: "no".into() }
}

fn gone(incarnation: Incarnation) -> AcceptOutcome {
    AcceptOutcome::Gone { incarnation }
}

fn adopted() -> AcceptOutcome {
    AcceptOutcome::Adopted {
        stamp: stamp(AFTER_LOSS, HERE, REVISION),
    }
}

fn stale() -> AcceptOutcome {
    AcceptOutcome::Stale {
        stamp: stamp(AFTER_LOSS + 1, PEER, REVISION),
    }
}

#[rustfmt::skip]
fn record_cases() -> Vec<Case> {
    let (replica, orphan, empty) = (Scene::replica, Scene::orphan, Scene::empty);
    let (offer, request) = (ShippedRecord::offer_role, ShippedRecord::request_replica);
    let at = |counter, region, revision| {
        move |shipped: &mut ShippedRecord| shipped.record.stamp = stamp(counter, region, revision)
    };
    let deleted = |incarnation| empty().with_tombstone(incarnation, stamp(AFTER_LOSS + 2, PEER, 9));
    let other_copy = || replica().with_copy(|copy| copy.incarnation = OTHER_COPY);
    let split_brain = orphan().with_epoch(1, PEER).restored().after_split_brain().claiming();
    let promised = replica().with_epoch(AFTER_LOSS, LOST).with_copy(|copy| copy.epoch_promised += 1);
    let old_level = empty().with_region(|region| region.feature_level = DECLINES_LEVEL - 1);
    vec![
        ("Fenced", "Refused", replica().fenced().record(unchanged)),
        ("OfferOutdated", "Stale", deleted(OWN_COPY).record(offer)),
        ("NotMultiRegion", "Refused", replica().with_key(|key| key.multi_region = None).record(unchanged)),
        ("IncarnationDeleted", "Gone", deleted(OWN_COPY).record(unchanged)),
        ("OtherIncarnationOutdated", "Stale", other_copy().record(at(AFTER_LOSS, PEER, REVISION))),
        ("OtherIncarnation", "Refused", other_copy().record(unchanged)),
        ("MergeLostMaterials", "Stale", Scene::primary().record(at(1, LOST, REVISION))),
        ("Outdated", "Stale", replica().record(at(AFTER_LOSS, PEER, REVISION - 1))),
        ("OlderThanTombstone", "Stale", deleted(OTHER_COPY).record(request)),
        ("UnknownResolution", "Refused", replica().record(at(first_counter(3), PEER, REVISION))),
        ("NotFromPrimary", "Refused", replica().record(at(AFTER_LOSS + 1, LOST, REVISION))),
        ("EpochEnded", "Refused", orphan().record(at(1, LOST, REVISION + 1))),
        ("MergeSplitBrainMaterials", "Stale", split_brain.record(at(3, LOST, REVISION))),
        ("UnlinkedEpoch", "Refused", orphan().record(unchanged)),
        ("EpochPromised", "Refused", promised.record(|shipped| {
            shipped.record.stamp = stamp(AFTER_LOSS + 1, PEER, REVISION);
            shipped.proofs.push(handover_proof(LOST, PEER));
        })),
        ("PrimaryLacksMaterials", "Refused", orphan().restored().record(|shipped| {
            shipped.possession = possession();
            shipped.known_materials.clear();
        })),
        ("ImmutableFieldChanged", "Refused", replica().record(|new| new.record.spec = KeySpec::Hmac256)),
        ("HandoverOffered", "Adopted", replica().record(offer)),
        ("Follow", "Adopted", replica().record(unchanged)),
        ("NeverCreated", "Gone", empty().record(unchanged)),
        ("CreationMissing", "Refused", empty().record(at(1, PEER, REVISION))),
        ("CreationOutdated", "Refused", empty().record(|shipped| {
            shipped.record.stamp = stamp(1, PEER, REVISION);
            shipped.request_replica();
        })),
        ("ForeignAccount", "Refused", empty().record(|shipped| shipped.request_replica_as("444455556666"))),
        ("AccountInactive", "Refused", empty().with_disabled_account().record(request)),
        ("QuotaReached", "Refused", empty().with_full_account().record(request)),
        ("QuotaReachedRetry", "Refused", old_level.with_full_account().record(request)),
        ("Create", "Adopted", empty().record(request)),
    ]
}

#[rustfmt::skip]
fn handover_cases() -> Vec<Case> {
    let (replica, offer) = (Scene::replica, ShippedRecord::offer_role);
    vec![
        ("Incomplete", "Refused", replica().record(|shipped| {
            shipped.offer_role();
            shipped.complete = false;
        })),
        ("MaterialMissing", "Refused", replica().record(|shipped| {
            shipped.offer_role();
            shipped.record.current_material = Some(NEW_MATERIAL);
        })),
        ("Decline", "HandoverDeclined", replica().with_key(|key| key.enabled = false).record(offer)),
        ("Accept", "Adopted", replica().record(offer)),
    ]
}

#[rustfmt::skip]
fn receipt_cases() -> Vec<Case> {
    let primary = Scene::primary;
    let declined = AcceptOutcome::HandoverDeclined { epoch_counter: AFTER_LOSS + 1, reason: "no".into() };
    vec![
        ("UnknownReplica", "", primary().receipt(OTHER_COPY, adopted())),
        ("ReplicaGone", "", primary().receipt(PEER_COPY, gone(PEER_COPY))),
        ("HandoverDeclined", "", primary().handing_over().receipt(PEER_COPY, declined.clone())),
        ("Refused", "", primary().receipt(PEER_COPY, refusal())),
        ("Adopted", "", primary().receipt(PEER_COPY, adopted())),
        ("Stale", "", primary().receipt(PEER_COPY, stale())),
        ("Ignored", "", primary().receipt(PEER_COPY, declined)),
    ]
}

#[rustfmt::skip]
fn failover_cases() -> Vec<Case> {
    let dismissed = Scene::primary().with_replicas(&[(LOST, OTHER_COPY)]).without_member(LOST);
    vec![
        ("Claim", "", Scene::orphan().settle_loss()),
        ("RemoveDismissedReplica", "", dismissed.settle_loss()),
        ("ResumePrimary", "", Scene::primary().with_epoch(1, HERE).after_split_brain().settle_loss()),
        ("Unaffected", "", Scene::replica().settle_loss()),
    ]
}

#[rustfmt::skip]
fn claim_cases() -> Vec<Case> {
    let (replica, orphan, primary) = (Scene::replica, Scene::orphan, Scene::primary);
    let restored = |claim: &mut Claim| claim.unconfirmed = true;
    let unproven = |claim: &mut Claim| claim.possession = None;
    let deleted = Scene::empty().with_tombstone(Incarnation::ALL, stamp(1, LOST, REVISION));
    let acknowledged = primary().with_copy(|copy| {
        let stamp = copy.stamp();
        copy.replicas.values_mut().for_each(|replica| replica.acknowledged = Some(stamp.clone()));
    });
    let first_in_order = orphan().with_loss(|motion| motion.order.swap(0, 1));
    vec![
        ("WrongResolution", "Refused", orphan().claim(|claim| claim.resolution += 1)),
        ("NotMember", "Refused", orphan().without_member(PEER).claim(unchanged)),
        ("Fenced", "Refused", orphan().fenced().claim(unchanged)),
        ("KeyDeleted", "Gone", deleted.claim(restored)),
        ("AlreadyTakenOver", "Stale", taken_over().claim(querying)),
        ("NoCopy", "Yielded", Scene::empty().claim(unchanged)),
        ("Discarded", "Yielded", orphan().with_key(discard_protected).claim(unchanged)),
        ("NotMultiRegion", "Refused", orphan().with_key(|key| key.multi_region = None).claim(unchanged)),
        ("RestoredNotPrimary", "Stale", primary().handing_over().claim(restored)),
        ("RestoredNotWanted", "Gone", primary().with_replicas(&[]).claim(restored)),
        ("RestoredHasMaterials", "MaterialsWanted", primary().claim(|claim| {
            claim.unconfirmed = true;
            claim.materials.push(NEW_MATERIAL);
        })),
        ("RestoredConfirmed", "Stale", primary().claim(restored)),
        ("RestoredClaimOutdated", "Stale", acknowledged.claim(restored)),
        ("RestoredReplacesReplica", "Stale", primary().with_replicas(&[(PEER, OTHER_COPY)]).claim(restored)),
        ("ReturnedNotPrimary", "Stale", replica().claim(unchanged)),
        ("ReturnedUnknown", "Stale", primary().with_replicas(&[]).claim(unproven)),
        ("ReturnedHasMaterials", "MaterialsWanted", primary().claim(|new| new.materials.push(NEW_MATERIAL))),
        ("ReturnedRejoins", "Stale", primary().with_replicas(&[]).claim(unchanged)),
        ("NoPrimaryYet", "Refused", replica().claim(|claim| {
            claim.takes_role = false;
            claim.stamp = stamp(AFTER_LOSS, PEER, REVISION);
        })),
        ("CopyNotProven", "Gone", orphan().with_replicas(&[(HERE, OWN_COPY)]).claim(unproven)),
        ("NewerHere", "Refused", orphan().claim(|claim| {
            claim.takes_role = false;
            claim.stamp.shared_revision -= 1;
        })),
        ("SendNewerRecord", "Refused", orphan().claim(|claim| claim.stamp.shared_revision -= 1)),
        ("UnlinkedEpoch", "Refused", orphan().claim(|claim| claim.stamp = stamp(3, PEER, REVISION))),
        ("PrimaryNotLost", "Refused", primary().claim(|new| new.stamp = stamp(AFTER_LOSS, HERE, REVISION))),
        ("ResponderWillClaim", "Refused", orphan().claim(querying)),
        ("ResponderGoesFirst", "Refused", first_in_order.claim(unchanged)),
        ("Yield", "Yielded", orphan().claim(unchanged)),
    ]
}

#[rustfmt::skip]
fn claim_receipt_cases() -> Vec<Case> {
    let claiming = || Scene::orphan().claiming();
    let peer_behind = || Scene::orphan().with_claim(|own| own.behind = [(name(PEER), PEER_COPY)].into());
    let wanted = AcceptOutcome::MaterialsWanted { incarnation: PEER_COPY };
    vec![
        ("Yielded", "", claiming().peer_yields()),
        ("RestoredCopyUnwanted", "", claiming().restored().receipt(OWN_COPY, gone(OWN_COPY))),
        ("ClaimantUnknown", "", claiming().receipt(OWN_COPY, gone(OWN_COPY))),
        ("MaterialsWanted", "", claiming().receipt(OWN_COPY, wanted)),
        ("RecordDelivered", "", peer_behind().receipt(PEER_COPY, adopted())),
        ("RecordPending", "", peer_behind().receipt(OWN_COPY, refusal())),
        ("RecordRefused", "", peer_behind().receipt(PEER_COPY, refusal())),
        ("Refused", "", claiming().receipt(OWN_COPY, refusal())),
        ("RoleAlreadyHeld", "", claiming().receipt(OWN_COPY, stale())),
        ("Ignored", "", claiming().receipt(OTHER_COPY, gone(OTHER_COPY))),
    ]
}

#[rustfmt::skip]
fn claimant_cases() -> Vec<Case> {
    let ineligible = |scene: Scene| scene.with_claim(|own| own.abstains = true);
    vec![
        ("AwaitYields", "", Scene::orphan().settle_loss()),
        ("TakeRole", "", Scene::orphan().claiming().peer_yields()),
        ("TakeRoleAsLast", "", ineligible(Scene::orphan().without_member(LOST)).peer_yields()),
        ("DiscardRestored", "", ineligible(Scene::replica().restored()).peer_yields()),
        ("AwaitPrimary", "", ineligible(Scene::orphan()).peer_yields()),
    ]
}

#[rustfmt::skip]
fn notice_cases() -> Vec<Case> {
    let replica = Scene::replica;
    let after_handover = |notice: &mut Abandonment| {
        notice.stamp = stamp(AFTER_LOSS + 1, PEER, REVISION);
        notice.proofs.push(handover_proof(HERE, PEER));
    };
    vec![
        ("NoCopy", "Gone", Scene::empty().notice(unchanged)),
        ("OtherIncarnation", "Gone", replica().notice(|notice| notice.incarnation = OTHER_COPY)),
        ("Outdated", "Stale", replica().notice(|notice| notice.stamp.shared_revision = REVISION - 1)),
        ("SenderNotPrimary", "Refused", Scene::orphan().notice(unchanged)),
        ("HandoverWasTaken", "Gone", Scene::primary().handing_over().notice(after_handover)),
        ("PrimaryHere", "Refused", Scene::primary().notice(after_handover)),
        ("ScheduleDeletion", "Gone", replica().notice(unchanged)),
    ]
}

#[rustfmt::skip]
fn notice_receipt_cases() -> Vec<Case> {
    let receipt = |incarnation, outcome| {
        let scene = Scene::primary().with_replicas(&[]);
        let scene = scene.with_copy(|copy| copy.abandoned = [(name(PEER), incarnation)].into());
        scene.receipt(incarnation, outcome)
    };
    vec![
        ("Acknowledged", "", receipt(PEER_COPY, gone(PEER_COPY))),
        ("DeletionNoticeRefused", "", receipt(Incarnation::ALL, refusal())),
        ("Refused", "", receipt(PEER_COPY, refusal())),
        ("NotAccepted", "", receipt(PEER_COPY, stale())),
    ]
}
