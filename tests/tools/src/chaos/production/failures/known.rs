//! The failures that are known, and that do not fail an episode. `docs/internals/testing.md` lists them too.

use super::callers::{KEPT_ACCESS, KEPT_REVOCATIONS, KEPT_SESSIONS};
use super::claims::AUDIT_HISTORY;
use super::episode::{Episode, Member, Phase};
use crate::chaos::history::Finding;

/// Returns the name of the known failure that explains a finding.
pub(super) fn name_of(episode: &Episode, finding: &Finding) -> Option<&'static str> {
    let restores_site =
        episode.phase == Phase::Recovered || Member::SITES.iter().any(|site| episode.loses_disks(*site));
    let _ = (KEPT_ACCESS, KEPT_REVOCATIONS, AUDIT_HISTORY);
    match finding.guarantee {
        KEPT_SESSIONS if restores_site => Some("a restore ends sessions"),
        _ => None,
    }
}
