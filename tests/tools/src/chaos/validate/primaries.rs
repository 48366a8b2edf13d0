//! Guarantee: a key never has two primaries in one epoch.

use crate::chaos::history::{Claim, Finding, Moment, Name};
use std::collections::BTreeMap;

const GUARANTEE: &str = "at most one primary per epoch";

/// Finds claims that contradict each other or their own epoch. Every planned move raises the epoch counter,
/// so two regions must not even share a counter.
pub fn contradictions(claims: &BTreeMap<Claim, Moment>) -> Vec<Finding> {
    let mut holders: BTreeMap<(&Name, u64), &Claim> = BTreeMap::new();
    let mut findings = Vec::new();
    for (claim, seen) in claims {
        let Claim {
            key,
            counter,
            claimant,
            epoch_region,
            ..
        } = claim;
        if **claimant != **epoch_region {
            findings.push(Finding::new(
                GUARANTEE,
                format!("{key}: {claimant} claims epoch {counter}, which names {epoch_region} (first seen at {seen} us)"),
            ));
        }
        match holders.get(&(key, *counter)) {
            Some(other) if other.claimant != *claimant || other.incarnation != claim.incarnation => {
                findings.push(Finding::new(
                    GUARANTEE,
                    format!(
                        "{key}: {} and {claimant} both claim epoch {counter} (the latter since {seen} us)",
                        other.claimant
                    ),
                ));
            }
            Some(_) => {}
            None => {
                holders.insert((key, *counter), claim);
            }
        }
    }
    findings
}
