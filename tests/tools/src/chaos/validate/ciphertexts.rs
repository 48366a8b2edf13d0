//! Guarantee: every ciphertext that a call returned decrypts to its plaintext in every region that holds the
//! key.

use crate::chaos::history::{Ciphertext, Finding, Outcome};

const GUARANTEE: &str = "every returned ciphertext decrypts";

/// The phase in which a Decrypt was sent, which determines the errors that are acceptable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum When {
    /// During the run. Keys get disabled and nodes fail, so the resulting errors are acceptable.
    Running,
    /// During the run, in a region that was declared lost and has not caught up. KeyUnavailableException is
    /// also acceptable.
    Behind,
    /// After the run, with every node up and every key enabled. Only the correct plaintext is acceptable.
    AtTheEnd,
}

/// Checks the result of one Decrypt in a region that holds the ciphertext's key.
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

/// Returns whether an injected fault or a disabled key explains the exception.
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
