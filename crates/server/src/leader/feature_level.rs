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
pub(super) struct LevelRaiser {
    queried_at: Option<Instant>,
}

impl LevelRaiser {
    /// Raises the level if every member knows a newer one than the region has, and would take it.
    pub(super) async fn raise_if_ready(&mut self, leader: &Leader) {
        let view = leader.raft.view();
        let current = view.state.region().map(|region| region.feature_level);
        // This node's own word saves the question as long as it is new here.
        let Some(current) = current.filter(|current| *current < leader.raft.feature_level()) else {
            return;
        };
        if !leader.raft.raises_feature_level() || self.queried_at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return;
        }
        self.queried_at = Some(Instant::now());
        match leader.raft.feature_levels().await {
            Ok(members) => {
                if let Some(level) = level_to_raise_to(&members, current) {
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
fn level_to_raise_to(members: &BTreeMap<NodeId, MemberLevel>, current: u32) -> Option<u32> {
    let common_level = members.values().map(|member| member.feature_level).min()?;
    let wanted = members.values().all(|member| member.raises) && common_level > current;
    wanted.then_some(common_level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_is_raised_only_when_every_member_is_ready() {
        let members = |levels: &[(u32, bool)], current| {
            let members = levels.iter().map(|&(feature_level, raises)| MemberLevel {
                feature_level,
                raises,
            });
            level_to_raise_to(&(1..).zip(members).collect(), current)
        };
        assert_eq!(members(&[(2, true), (3, true)], 1), Some(2));
        assert_eq!(members(&[(2, true), (3, true)], 2), None);
        assert_eq!(members(&[(2, true), (2, false)], 1), None);
        assert_eq!(members(&[(2, true), (1, true)], 1), None);
        assert_eq!(members(&[], 1), None);
    }
}
