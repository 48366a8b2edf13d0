//! Arbitrary rows and messages about the grants of protected keys.

use kms_domain::model::grant::{EndedGrants, PauseGrants, PausedGrants};
use kms_domain::model::multi_region::{GrantOutcome, GrantReceipt, GrantRecord, GrantShipment};

use super::sample::{Sample, Source, sampled};

sampled! {
    EndedGrants { key, first, last }
    PausedGrants { peer }
    PauseGrants { peer, pauses }
    GrantShipment { from, from_incarnation, to, generation, record }
    GrantReceipt { from, from_incarnation, key, first, last, outcome }
}

impl Sample for GrantRecord {
    fn sample(source: &mut Source) -> Self {
        if source.draw() {
            Self::Live(source.draw())
        } else {
            Self::Ended(source.draw())
        }
    }
}

impl Sample for GrantOutcome {
    fn sample(source: &mut Source) -> Self {
        if source.draw() {
            Self::Adopted { copy: source.draw() }
        } else {
            Self::Refused {
                reason: source.draw(),
            }
        }
    }
}
