//! Each rule of the protocol between regions is needed: with the rule left out, a safety property breaks or
//! the regions never converge. All checks run at the newest feature level.

use super::every_order::every_pair;
use super::harness::levels::Levels;
use super::random_runs::run;
use super::recovery::lost_primary::move_to_formerly_lost_region;
use crate::injected_faults::{ALL_FAULTS, with_fault};
use kms_domain::fault_injection::Fault;
use std::panic::{UnwindSafe, catch_unwind};

/// Seeds that are tried before a fault counts as not found.
const SEEDS_MAX: u64 = 2_000;

/// The first line of the failure that `test` reports with the fault injected; `None` if it passes.
fn failure(fault: Fault, test: impl FnOnce() + UnwindSafe) -> Option<String> {
    let panic = with_fault(fault, || catch_unwind(test)).err()?;
    let message = panic
        .downcast::<String>()
        .map_or_else(|_| "a panic".to_owned(), |text| *text);
    Some(
        message
            .lines()
            .next()
            .unwrap_or_default()
            .chars()
            .take(160)
            .collect(),
    )
}

fn detect(fault: Fault) -> Option<String> {
    match fault {
        Fault::MovesKeepTheirGeneration => failure(fault, move_to_formerly_lost_region),
        // These rules matter only after more than two events.
        Fault::ExclusionsLeaveOneHolder | Fault::OldIncarnationsCount | Fault::TombstonesAreIgnored => {
            (0..SEEDS_MAX).find_map(|seed| {
                let test = move || drop(run(seed, Levels::newest()));
                let message = failure(fault, test)?;
                assert!(
                    catch_unwind(test).is_ok(),
                    "seed {seed} also fails without {fault:?}"
                );
                Some(message)
            })
        }
        // Some order of two events fails, although every message arrives in time.
        _ => failure(fault, || every_pair(0)),
    }
}

#[test]
fn every_injected_fault_is_detected_at_the_newest_level() {
    let mut missed = Vec::new();
    for fault in ALL_FAULTS {
        match detect(*fault) {
            Some(message) => eprintln!("{fault:?}: {message}"),
            None => missed.push(fault),
        }
    }
    assert!(missed.is_empty(), "no check detects {missed:?}");
}
