//! Pins the text that is stored in hashed state or parsed by other releases. Each line of
//! tests/golden/protocol_text.txt has a name, a space and the text. Lines may be added, but never changed.

use std::collections::BTreeMap;

use kms_domain::model::multi_region::{AcceptOutcome, IdentityOutcome, IdentityReceipt, Receipt};
use kms_domain::model::protocol_text::{
    DeclineReason, RetryReason, StoredReason, replica_rejected, report_pending,
};
use kms_domain::vocabulary::RegionName;
use kms_proto::protocol_text::{CAUSE_KEY, CAUSE_UNCONFIRMED_CHANGE};

use super::sample::Source;

fn golden() -> BTreeMap<&'static str, &'static str> {
    let lines = include_str!("../../tests/golden/protocol_text.txt").lines();
    lines.map(|line| line.split_once(' ').unwrap()).collect()
}

/// The match is exhaustive, so a new variant does not compile until it has a name in the golden file.
fn name_of(reason: RetryReason<'_>) -> &'static str {
    match reason {
        RetryReason::OtherRevision(_) => "stored.other_revision",
        RetryReason::OtherPrimary(_) => "stored.other_primary",
        RetryReason::ReplicaNotCurrent => "stored.replica_not_current",
        RetryReason::AbandonmentNotAccepted => "stored.abandonment_not_accepted",
        RetryReason::ClaimantUnknown => "stored.claimant_unknown",
        RetryReason::RoleAlreadyHeld(_) => "stored.role_already_held",
    }
}

/// The reason that a region stores when a peer refuses a key with this text.
fn stored_refusal(text: &str) -> StoredReason {
    StoredReason::from_receipt(&Receipt {
        outcome: AcceptOutcome::Refused { reason: text.into() },
        ..Source(0).draw()
    })
}

/// The reason that a region stores when a peer refuses an identity with this text.
fn stored_identity_refusal(text: &str) -> StoredReason {
    StoredReason::from_identity_receipt(&IdentityReceipt {
        outcome: IdentityOutcome::Refused { reason: text.into() },
        ..Source(0).draw()
    })
}

/// The reason that a region stores when a peer declines a handover with this text.
fn stored_decline(text: &str) -> StoredReason {
    StoredReason::from_receipt(&Receipt {
        outcome: AcceptOutcome::HandoverDeclined {
            epoch_counter: 2,
            reason: text.into(),
        },
        ..Source(0).draw()
    })
}

#[test]
fn protocol_text_matches_golden_file() {
    let peer: RegionName = "eu-west-1".parse().unwrap();
    let retries = [
        RetryReason::OtherRevision((1 << 32) + 1),
        RetryReason::OtherPrimary(&peer),
        RetryReason::ReplicaNotCurrent,
        RetryReason::AbandonmentNotAccepted,
        RetryReason::ClaimantUnknown,
        RetryReason::RoleAlreadyHeld(&peer),
    ]
    .map(|reason| format!("{} {}", name_of(reason), StoredReason::from(reason).as_str()));
    let declines = DeclineReason::ALL.map(|reason| format!("receipt.decline.{reason:?} {}", reason.as_str()));
    let others = [
        format!("receipt.replica_rejected {}", replica_rejected("CAUSE")),
        format!("receipt.report_pending {}", report_pending(&peer)),
        format!("grpc.unconfirmed_change.metadata {CAUSE_KEY}={CAUSE_UNCONFIRMED_CHANGE}"),
    ];
    let lines = [&retries[..], &declines, &others].concat();
    let actual: BTreeMap<&str, &str> = lines.iter().map(|line| line.split_once(' ').unwrap()).collect();
    assert_eq!(
        actual,
        golden(),
        "released versions store or parse this text: restore the wording instead of changing the golden file"
    );
}

#[test]
fn each_parser_recognizes_only_its_own_released_text() {
    for (name, text) in golden() {
        let decline = stored_decline(text).decline_reason();
        assert_eq!(
            decline.map(|reason| format!("{reason:?}")).as_deref(),
            name.strip_prefix("receipt.decline.")
        );
        assert_eq!(
            stored_refusal(text).is_replica_rejected(),
            name == "receipt.replica_rejected",
            "{name}"
        );
    }
}

#[test]
fn stored_reason_is_truncated_to_256_characters() {
    for store in [stored_refusal, stored_identity_refusal, stored_decline] {
        assert_eq!(store(&"é".repeat(256)).as_str(), "é".repeat(256));
        assert_eq!(store(&"é".repeat(257)).as_str(), "é".repeat(256));
    }
}
