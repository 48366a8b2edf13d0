//! Taking the feature level of a new version once nobody is expected to go back: when every node has run it for a while.

use super::{Leader, propose};
use kms_domain::command::RaiseFeatureLevel;
use kms_domain::{Command, Guard};
use kms_raft::{MemberLevel, NodeId};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How often the members are asked.
const INTERVAL: Duration = Duration::from_secs(10);

/// When this leader last asked.
#[derive(Default)]
pub(super) struct Raising {
    asked_at: Option<Instant>,
}

impl Raising {
    /// Raises the level if every member knows a newer one than the region has, and would take it.
    pub(super) async fn raise_if_wanted(&mut self, leader: &Leader) {
        let view = leader.raft.view();
        let present = view.state.region().map(|region| region.feature_level);
        // This node's own word saves the question as long as it is new here.
        let Some(present) = present.filter(|present| *present < leader.raft.feature_level()) else {
            return;
        };
        if !leader.raft.raises_feature_level()
            || self.asked_at.is_some_and(|asked| asked.elapsed() < INTERVAL)
        {
            return;
        }
        self.asked_at = Some(Instant::now());
        match leader.raft.feature_levels().await {
            Ok(members) => {
                if let Some(level) = wanted_by_all(&members, present) {
                    tracing::info!(
                        level,
                        "raising the region's feature level: every node has run a version that supports it"
                    );
                    let command = Command::RaiseFeatureLevel(RaiseFeatureLevel { level });
                    propose(leader, Guard::default(), command).await;
                }
            }
            Err(problem) => tracing::debug!(%problem, "not raising the feature level"),
        }
    }
}

/// The newest level that all members know, if it is new to the region and all would take it.
fn wanted_by_all(members: &BTreeMap<NodeId, MemberLevel>, present: u32) -> Option<u32> {
    let known_by_all = members.values().map(|member| member.feature_level).min()?;
    let wanted = members.values().all(|member| member.raises) && known_by_all > present;
    wanted.then_some(known_by_all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_takes_a_new_level_when_every_member_knows_it_and_wants_it() {
        let members = |levels: &[(u32, bool)], present| {
            let members = levels.iter().map(|&(feature_level, raises)| MemberLevel {
                feature_level,
                raises,
            });
            wanted_by_all(&(1..).zip(members).collect(), present)
        };
        assert_eq!(members(&[(2, true), (3, true)], 1), Some(2));
        assert_eq!(members(&[(2, true), (3, true)], 2), None);
        assert_eq!(members(&[(2, true), (2, false)], 1), None);
        assert_eq!(members(&[(2, true), (1, true)], 1), None);
        assert_eq!(members(&[], 1), None);
    }
}
