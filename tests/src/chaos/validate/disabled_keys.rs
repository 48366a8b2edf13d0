//! Guarantee: after DisableKey is acknowledged, no later Encrypt in that region succeeds until an EnableKey
//! has started.

use crate::chaos::history::{Event, Finding, Name, Operation, Outcome};
use std::collections::BTreeMap;

const GUARANTEE: &str = "no Encrypt succeeds after DisableKey";

#[derive(Default)]
struct OfOneKey<'a> {
    disables: Vec<&'a Event>,
    enables: Vec<&'a Event>,
    encrypts: Vec<&'a Event>,
}

/// Finds Encrypt calls that succeeded on a definitely disabled key. Also returns how many Encrypt calls on
/// such keys got a definite response.
pub fn late_encrypts(events: &[Event]) -> (Vec<Finding>, u64) {
    let mut keys: BTreeMap<(&Name, &Name), OfOneKey<'_>> = BTreeMap::new();
    for event in events {
        let of_key = keys.entry((&event.region, &event.key)).or_default();
        match event.operation {
            Operation::DisableKey if event.acknowledged() => of_key.disables.push(event),
            Operation::EnableKey if event.effect_until().is_some() => of_key.enables.push(event),
            Operation::Encrypt => of_key.encrypts.push(event),
            _ => {}
        }
    }
    let mut findings = Vec::new();
    let mut tested = 0;
    for ((region, key), of_key) in keys {
        for encrypt in &of_key.encrypts {
            let Some(disable) = surely_disabled_by(&of_key, encrypt) else {
                continue;
            };
            if encrypt.acknowledged() {
                findings.push(Finding::new(
                    GUARANTEE,
                    format!(
                        "{key} in {region}: Encrypt from {} to {} us succeeded, but DisableKey was acknowledged at {} us",
                        encrypt.began, encrypt.ended, disable.ended
                    ),
                ));
            }
            if !matches!(encrypt.outcome, Outcome::Unknown) {
                tested += 1;
            }
        }
    }
    (findings, tested)
}

/// Returns a DisableKey that was in force for the whole of `encrypt`, if there is one.
///
/// It must have been acknowledged before `encrypt` started. No EnableKey that started before `encrypt` ended
/// may have been able to take effect after it.
fn surely_disabled_by<'a>(of_key: &OfOneKey<'a>, encrypt: &Event) -> Option<&'a Event> {
    of_key
        .disables
        .iter()
        .filter(|disable| disable.ended < encrypt.began)
        .find(|disable| {
            !of_key.enables.iter().any(|enable| {
                enable.began <= encrypt.ended
                    && enable.effect_until().is_some_and(|until| until >= disable.began)
            })
        })
        .copied()
}
