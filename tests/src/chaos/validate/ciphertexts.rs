//! Promise: every ciphertext ever answered decrypts, to what was encrypted, in every region that holds the key.

use crate::chaos::history::{Ciphertext, Finding, Outcome};

const GUARANTEE: &str = "every returned ciphertext decrypts";

/// How a Decrypt is judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum When {
    /// While keys are switched off and nodes die: a disabled key or a missing answer is no finding.
    Running,
    /// The same in a region that was named lost, and has not caught up: it may ask its caller to try again.
    Behind,
    /// At the end, with every node up and every key enabled: nothing but the plaintext will do.
    AtTheEnd,
}

/// Judges one Decrypt of a ciphertext in a region that holds its key.
pub fn check_decrypt(
    ciphertext: &Ciphertext,
    region: &str,
    outcome: &Outcome,
    decrypted: Option<&[u8]>,
    when: When,
) -> Option<Finding> {
    let (key, created_in) = (&ciphertext.key, &ciphertext.region);
    let finding = |what: String| {
        let what = format!("{key}: encrypted in {created_in}, {what} in {region}");
        Some(Finding::new(GUARANTEE, what))
    };
    match (outcome, decrypted) {
        (Outcome::Acknowledged, Some(decrypted)) if decrypted == ciphertext.plaintext => None,
        (Outcome::Acknowledged, _) => finding("decrypted to the wrong plaintext".to_owned()),
        (Outcome::Unknown, _) if when != When::AtTheEnd => None,
        (Outcome::Unknown, _) => finding("no response".to_owned()),
        (Outcome::Refused(exception), _) if when != When::AtTheEnd && excused(exception) => None,
        (Outcome::Refused(exception), _)
            if when == When::Behind && exception == "KeyUnavailableException" =>
        {
            None
        }
        (Outcome::Refused(exception), _) => finding(format!("rejected with {exception}")),
    }
}

/// Refusals that faults and switched-off keys explain.
fn excused(exception: &str) -> bool {
    [
        "DisabledException",
        "KMSInvalidStateException",
        "DependencyTimeoutException",
        "ThrottlingException",
        "KMSInternalException",
    ]
    .contains(&exception)
}
