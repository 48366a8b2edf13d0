//! The failures that are known, and that do not fail an episode. `docs/internals/testing.md` lists them too.

use super::callers::{KEPT_ACCESS, KEPT_SESSIONS};
use super::claims::AUDIT_HISTORY;
use super::episode::{Condition, Episode, Member, Phase};
use super::operator::NO_ITEM_BY_HAND;
use crate::chaos::history::Finding;

/// Returns the name of the known failure that explains a finding.
pub(super) fn name_of(episode: &Episode, finding: &Finding) -> Option<&'static str> {
    let restores_site =
        episode.phase == Phase::Recovered || Member::SITES.iter().any(|site| episode.loses_disks(*site));
    let may_lose_successor = match episode.phase {
        Phase::FailedOver | Phase::FailingBack => episode.condition(Member::B).is_some(),
        Phase::Normal | Phase::Recovered => Member::SITES
            .iter()
            .all(|site| episode.condition(*site).is_some()),
    };

    match finding.guarantee {
        NO_ITEM_BY_HAND if restores_site => Some("a restore lists a revocation that it cannot apply"),
        KEPT_ACCESS if may_lose_successor && finding.what.contains("UnrecognizedClientException") => {
            Some("an access key that only a lost site had stays inactive")
        }
        KEPT_SESSIONS if restores_site => Some("a restore ends sessions"),
        AUDIT_HISTORY if episode.has(Condition::Old) && finding.what.contains("trail was rolled back") => {
            Some("a start on old disks forks the audit trail")
        }
        _ => None,
    }
}
