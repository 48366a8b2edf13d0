//! Fuzzes the parser of pagination markers.

use crate::Seed;
use crate::inputs::{mutate, text};
use kms_domain::KmsError;
use kms_domain::vocabulary::AccountId;
use kms_service::marker::Markers;
use std::sync::LazyLock;

static MARKERS: LazyLock<Markers> = LazyLock::new(|| Markers::new(&[7; 32]));

const LISTINGS: [&str; 3] = ["ListKeys", "ListAliases", "ListKeyRotations"];

/// Uses the input as a marker, as a mutation of an issued marker, and as a position to encode. Checks that an
/// accepted marker equals the one issued for its position, and is valid for only one operation.
pub fn marker(bytes: &[u8]) -> bool {
    let Some(text) = text(bytes) else {
        return false;
    };
    for listing in LISTINGS {
        if let Ok(position) = verify(listing, &MARKERS.sign(listing, account(), text)) {
            assert_eq!(position, text);
        }
    }
    let issued = MARKERS.sign(LISTINGS[0], account(), "position");
    if let Ok(changed) = String::from_utf8(mutate(issued.as_bytes(), bytes)) {
        is_accepted(&changed);
    }
    is_accepted(text)
}

fn is_accepted(marker: &str) -> bool {
    let mut opened_in = 0;
    for listing in LISTINGS {
        if let Ok(position) = verify(listing, marker) {
            assert_eq!(MARKERS.sign(listing, account(), &position), marker);
            opened_in += 1;
        }
    }
    assert!(opened_in <= 1, "a marker is valid for two operations");
    opened_in > 0
}

fn verify(listing: &str, marker: &str) -> Result<String, KmsError> {
    MARKERS.verify(listing, account(), marker)
}

fn account() -> AccountId {
    "123456789012".parse().expect("an account")
}

/// One marker per list operation.
pub fn seeds() -> Vec<Seed> {
    let positions = ["mrk-00112233445566778899aabbccddeeff", "alias/payroll", "3"];
    let pairs = LISTINGS.iter().zip(positions);
    pairs
        .map(|(listing, position)| Seed::new(*listing, MARKERS.sign(listing, account(), position)))
        .collect()
}
