//! Ed25519. Wycheproof has no Ed25519ph vectors, and this suite has no "acceptable" ones.

use super::tally::Tally;
use crate::ecc::Ed25519VerifyingKey;
use kms_domain::vocabulary::{MessageType, SigningAlgorithm};
use wycheproof::eddsa::{TestName, TestSet};

#[test]
fn ed25519_passes_all_vectors() {
    let mut tally = Tally::new(TestName::Ed25519);
    for group in TestSet::load(TestName::Ed25519).expect("a suite").test_groups {
        let key = Ed25519VerifyingKey::from_bytes(&group.key.pk).expect("an acceptable public key");
        for test in group.tests {
            let verified = key.verify(
                SigningAlgorithm::Ed25519Sha512,
                MessageType::Raw,
                &test.msg,
                &test.sig,
            );
            tally.record(test.tc_id, test.result, verified.is_ok());
            // Ed25519ph is domain-separated, so no signature is valid for both schemes.
            let prehashed = key.verify(
                SigningAlgorithm::Ed25519PhSha512,
                MessageType::Raw,
                &test.msg,
                &test.sig,
            );
            assert!(prehashed.is_err(), "{}", test.tc_id);
        }
    }
    tally.finish(88, 63);
}

#[test]
fn vectors_of_ed448_are_refused() {
    let mut tally = Tally::new(TestName::Ed448);
    for group in TestSet::load(TestName::Ed448).expect("a suite").test_groups {
        let accepted = Ed25519VerifyingKey::from_bytes(&group.key.pk).is_ok();
        for test in group.tests {
            tally.record_unsupported(test.tc_id, accepted);
        }
    }
    tally.finish_unsupported(80);
}
