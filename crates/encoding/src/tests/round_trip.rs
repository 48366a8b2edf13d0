//! Checks that every value decodes to itself and encodes to the same bytes again.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;

use kms_domain::messages::{AnyReceipt, AnyShipment};
use kms_domain::model::multi_region::{AcceptOutcome, IdentityRecord, ShipmentBody};
use kms_domain::{KmsError, Proposal, Reply, Row};

use super::sample::{Sample, Source};
use super::sample_commands::{COMMAND_KINDS, command_kind};
use super::sample_rows::{
    ERROR_KINDS, OUTCOME_KINDS, REPLY_KINDS, ROW_KINDS, error_kind, outcome_kind, reply_kind, row_kind,
};
use crate::{
    DecodeError, decode_error, decode_proposal, decode_receipt, decode_reply, decode_row,
    decode_sealed_shipment, encode_error, encode_proposal, encode_receipt, encode_reply, encode_row,
    encode_row_key, encode_sealed_shipment,
};

/// Enough that every kind of command is drawn, whatever their number.
const SAMPLES: u64 = 3_000;

/// Round-trips many random values, and returns the number of distinct kinds among them.
fn count_round_tripped_kinds<T: Sample + PartialEq + Debug>(
    encode: impl Fn(&T) -> Vec<u8>,
    decode: impl Fn(&[u8]) -> Result<T, DecodeError>,
    kind: impl Fn(&T) -> usize,
) -> usize {
    let mut kinds = BTreeSet::new();
    for seed in 0..SAMPLES {
        let value: T = Source(seed).draw();
        let bytes = encode(&value);
        let decoded = decode(&bytes).unwrap_or_else(|error| panic!("seed {seed}: {error}: {value:?}"));
        assert_eq!(decoded, value, "seed {seed}");
        assert_eq!(encode(&decoded), bytes, "seed {seed}");
        kinds.insert(kind(&value));
    }
    kinds.len()
}

#[test]
fn every_log_entry_decodes_to_itself() {
    let kinds = count_round_tripped_kinds(encode_proposal, decode_proposal, |proposal: &Proposal| {
        command_kind(&proposal.command)
    });
    assert_eq!(kinds, COMMAND_KINDS);
}

#[test]
fn every_row_decodes_to_itself() {
    assert_eq!(
        count_round_tripped_kinds(encode_row, decode_row, row_kind),
        ROW_KINDS
    );
}

#[test]
fn every_reply_decodes_to_itself() {
    assert_eq!(
        count_round_tripped_kinds(encode_reply, decode_reply, reply_kind),
        REPLY_KINDS
    );
}

#[test]
fn every_error_decodes_to_itself() {
    assert_eq!(
        count_round_tripped_kinds(encode_error, decode_error, error_kind),
        ERROR_KINDS
    );
}

#[test]
fn every_outcome_of_a_shipment_decodes_to_itself() {
    // Receipts for identities and for grants count as two more kinds.
    let kinds = count_round_tripped_kinds(
        encode_receipt,
        decode_receipt,
        |receipt: &AnyReceipt| match receipt {
            AnyReceipt::Key(receipt) => outcome_kind(&receipt.outcome),
            AnyReceipt::Identity(_) => OUTCOME_KINDS,
            AnyReceipt::Grant(_) => OUTCOME_KINDS + 1,
        },
    );
    assert_eq!(kinds, OUTCOME_KINDS + 2);
    let as_reply = |outcome: &AcceptOutcome| encode_reply(&Reply::RecordAccepted(outcome.clone()));
    let from_reply = |bytes: &[u8]| match decode_reply(bytes)? {
        Reply::RecordAccepted(outcome) => Ok(outcome),
        other => panic!("{other:?}"),
    };
    assert_eq!(
        count_round_tripped_kinds(as_reply, from_reply, outcome_kind),
        OUTCOME_KINDS
    );
}

#[test]
fn encrypted_shipment_decodes_to_itself() {
    let kind = |shipment: &AnyShipment<Arc<[u8]>>| usize::from(matches!(shipment, AnyShipment::Key(_)));
    let kinds = count_round_tripped_kinds(encode_sealed_shipment, decode_sealed_shipment, kind);
    assert_eq!(kinds, 2);
}

#[test]
fn peer_shipment_with_wrapped_material_is_rejected() {
    let mut carried = 0;
    for seed in 0..SAMPLES {
        let shipment: AnyShipment<kms_domain::model::key::WrappedMaterial> = Source(seed).draw();
        if !carries_material(&shipment) {
            continue;
        }
        carried += 1;
        use crate::wire::Wire;
        use prost::Message;
        let bytes = shipment.to_message().encode_to_vec();
        assert_eq!(
            decode_sealed_shipment(&bytes).err(),
            Some(DecodeError::Missing("sealed material"))
        );
    }
    assert!(carried > 100);
}

fn carries_material<M>(shipment: &AnyShipment<M>) -> bool {
    match shipment {
        AnyShipment::Key(shipment) => match &shipment.body {
            ShipmentBody::Record { materials, .. } => !materials.is_empty(),
            _ => false,
        },
        AnyShipment::Identity(shipment) => match &shipment.record {
            IdentityRecord::AccessKey(record) => record.secret.is_some(),
            IdentityRecord::Account(_) | IdentityRecord::IamResource(_) => false,
        },
        AnyShipment::Grant(_) => false,
    }
}

/// Merges a valid message about a key with a valid message about an identity. The result must not decode.
#[test]
fn message_with_both_key_and_identity_is_rejected() {
    use crate::wire::Wire;
    use prost::Message;
    let receipts = (0..SAMPLES).map(|seed| Source(seed).draw::<AnyReceipt>());
    let receipts = receipts.filter(|receipt| !matches!(receipt, AnyReceipt::Grant(_)));
    let (keys, identities): (Vec<_>, Vec<_>) =
        receipts.partition(|receipt| matches!(receipt, AnyReceipt::Key(_)));
    for (key, identity) in keys.iter().zip(&identities) {
        let mut both = key.to_message();
        both.identity = identity.to_message().identity;
        assert!(decode_receipt(&both.encode_to_vec()).is_err());
    }
    let shipments = (0..SAMPLES).map(|seed| Source(seed).draw::<AnyShipment<Arc<[u8]>>>());
    let (keys, identities): (Vec<_>, Vec<_>) =
        shipments.partition(|shipment| matches!(shipment, AnyShipment::Key(_)));
    for (key, identity) in keys.iter().zip(&identities) {
        let mut both = identity.to_message();
        both.key = key.to_message().key;
        assert!(decode_sealed_shipment(&both.encode_to_vec()).is_err());
    }
}

#[test]
fn row_keys_sort_as_their_bytes_do() {
    let mut keys: Vec<_> = (0..SAMPLES)
        .map(|seed| Source(seed).draw::<Row>().key())
        .collect();
    // Add keys that differ only in their last bytes, where a naive encoding would break the order.
    let principal: kms_domain::vocabulary::Principal = Source(1).draw();
    for id in [
        "", "\0", "\0\0", "\0a", "a", "a\0", "a\0b", "ab", "a\u{1}", "\u{1}",
    ] {
        for operation in ["", "\0", "a"] {
            keys.push(kms_domain::RowKey::Answer(
                principal.clone(),
                operation.into(),
                id.into(),
            ));
        }
    }
    keys.sort();
    keys.dedup();
    for pair in keys.windows(2) {
        assert!(encode_row_key(&pair[0]) < encode_row_key(&pair[1]), "{pair:?}");
    }
}

#[test]
fn encoded_error_does_not_decode_as_a_reply() {
    let refusal = encode_error(&KmsError::Validation("x".to_owned()));
    assert!(decode_reply(&refusal).is_err());
}
