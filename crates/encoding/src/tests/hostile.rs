//! Checks that malformed input never causes a panic and is never silently accepted.

use kms_domain::{Proposal, Row};

use super::sample::Source;
use crate::{
    DecodeError, OUTCOME_BYTES_MAX, PROPOSAL_BYTES_MAX, ROW_BYTES_MAX, decode_error, decode_proposal,
    decode_receipt, decode_reply, decode_row, decode_sealed_shipment, encode_proposal, encode_row,
};

/// Runs every decoder on `bytes`. A log entry or row that decodes must encode back to the same bytes.
fn decode_as_everything(bytes: &[u8]) {
    if let Ok(proposal) = decode_proposal(bytes) {
        assert_eq!(encode_proposal(&proposal), bytes);
    }
    if let Ok(row) = decode_row(bytes) {
        assert_eq!(encode_row(&row), bytes);
    }
    let _ = decode_reply(bytes);
    let _ = decode_error(bytes);
    let _ = decode_receipt(bytes);
    let _ = decode_sealed_shipment(bytes);
}

#[test]
fn random_bytes_never_cause_a_panic() {
    let mut source = Source(7);
    for _ in 0..20_000 {
        let length = source.below(64);
        let bytes: Vec<u8> = (0..length).map(|_| source.next() as u8).collect();
        decode_as_everything(&bytes);
    }
}

#[test]
fn truncated_entry_never_decodes_to_the_original() {
    for seed in 0..200 {
        let proposal: Proposal = Source(seed).draw();
        let bytes = encode_proposal(&proposal);
        for length in 0..bytes.len() {
            decode_as_everything(&bytes[..length]);
            assert_ne!(decode_proposal(&bytes[..length]).as_ref(), Ok(&proposal));
        }
    }
}

#[test]
fn flipped_bit_never_decodes_to_the_original() {
    for seed in 0..60 {
        let row: Row = Source(seed).draw();
        let bytes = encode_row(&row);
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            decode_as_everything(&flipped);
            assert_ne!(decode_row(&flipped).as_ref(), Ok(&row));
        }
    }
}

#[test]
fn newer_command_is_reported_as_unknown() {
    // Ends with an empty length-delimited field 2000, which no command uses.
    let later = [0x22, 0x00, 0x82, 0x7d, 0x00];
    assert_eq!(decode_proposal(&later), Err(DecodeError::UnknownCommand));
    assert_eq!(decode_proposal(&[]), Err(DecodeError::UnknownCommand));
}

#[test]
fn unknown_field_is_rejected_not_dropped() {
    for seed in 0..50 {
        let mut entry = encode_proposal(&Source(seed).draw());
        entry.extend_from_slice(&[0x82, 0x7d, 0x00]);
        assert_eq!(decode_proposal(&entry), Err(DecodeError::NotCanonical));
        let mut row = encode_row(&Source(seed).draw());
        row.extend_from_slice(&[0x82, 0x7d, 0x00]);
        assert_eq!(decode_row(&row), Err(DecodeError::NotCanonical));
    }
}

#[test]
fn oversized_input_is_rejected_before_parsing() {
    let refusals = [
        (
            PROPOSAL_BYTES_MAX,
            decode_proposal(&vec![0; PROPOSAL_BYTES_MAX + 1]).err(),
        ),
        (ROW_BYTES_MAX, decode_row(&vec![0; ROW_BYTES_MAX + 1]).err()),
        (
            OUTCOME_BYTES_MAX,
            decode_error(&vec![0; OUTCOME_BYTES_MAX + 1]).err(),
        ),
    ];
    for (bytes_max, refusal) in refusals {
        let expected = DecodeError::TooLong {
            bytes: bytes_max + 1,
            bytes_max,
        };
        assert_eq!(refusal, Some(expected));
    }
}
