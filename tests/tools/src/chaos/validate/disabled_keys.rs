//! Guarantee: after DisableKey is acknowledged, no later Encrypt or item of a batch succeeds with the key in
//! that region until an EnableKey has started.

use crate::chaos::history::{Event, Finding, Name, Operation, Outcome};
use std::collections::BTreeMap;

const GUARANTEE: &str = "no use of a key succeeds after DisableKey";

#[derive(Default)]
struct OfOneKey<'a> {
    disables: Vec<&'a Event>,
    enables: Vec<&'a Event>,
    uses: Vec<&'a Event>,
}

/// The uses of definitely disabled keys that got a definite response.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DisabledUses {
    /// Encrypt calls.
    pub encrypts: u64,
    /// Items of batches.
    pub batch_items: u64,
}

/// Finds uses that succeeded on a definitely disabled key, and counts all uses of such keys.
pub fn late_uses(events: &[Event]) -> (Vec<Finding>, DisabledUses) {
    let mut keys: BTreeMap<(&Name, &Name), OfOneKey<'_>> = BTreeMap::new();
    for event in events {
        let of_key = keys.entry((&event.region, &event.key)).or_default();
        match &event.operation {
            Operation::DisableKey if event.acknowledged() => of_key.disables.push(event),
            Operation::EnableKey if event.effect_until().is_some() => of_key.enables.push(event),
            Operation::BatchReEncrypt { from } if *from != event.key => {
                of_key.uses.push(event);
                keys.entry((&event.region, from)).or_default().uses.push(event);
            }
            Operation::Encrypt
            | Operation::BatchEncrypt
            | Operation::BatchDecrypt
            | Operation::BatchReEncrypt { .. }
            | Operation::BatchGenerateDataKey => of_key.uses.push(event),
            _ => {}
        }
    }
    let mut findings = Vec::new();
    let mut tested = DisabledUses::default();
    for ((region, key), of_key) in keys {
        for used in &of_key.uses {
            let Some(disable) = surely_disabled_by(&of_key, used) else {
                continue;
            };
            if used.acknowledged() {
                findings.push(Finding::new(
                    GUARANTEE,
                    format!(
                        "{key} in {region}: {} from {} to {} us succeeded, but DisableKey was acknowledged at {} us",
                        used.operation.kind(),
                        used.began,
                        used.ended,
                        disable.ended
                    ),
                ));
            }
            match (&used.outcome, &used.operation) {
                (Outcome::Unknown, _) => {}
                (_, Operation::Encrypt) => tested.encrypts += 1,
                _ => tested.batch_items += 1,
            }
        }
    }
    (findings, tested)
}

/// Returns a DisableKey that was in force for the whole of `used`, if there is one.
///
/// It must have been acknowledged before `used` started. No EnableKey that started before `used` ended may
/// have been able to take effect after it.
fn surely_disabled_by<'a>(of_key: &OfOneKey<'a>, used: &Event) -> Option<&'a Event> {
    of_key
        .disables
        .iter()
        .filter(|disable| disable.ended < used.began)
        .find(|disable| {
            !of_key.enables.iter().any(|enable| {
                enable.began <= used.ended
                    && enable.effect_until().is_some_and(|until| until >= disable.began)
            })
        })
        .copied()
}
