//! Raises the region's feature level automatically, once every node has run the new version for so long that
//! a downgrade is unlikely.

use super::{Leader, propose};
use kms_domain::model::command::RaiseFeatureLevel;
use kms_domain::{Command, Guard};
use kms_raft::{MemberLevel, NodeId};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The minimum time between two queries of the members' levels.
const INTERVAL: Duration = Duration::from_secs(10);

/// Raises the feature level, and limits how often the members are queried.
#[derive(Default)]
pub(super) struct LevelRaiser {
    queried_at: Option<Instant>,
}

impl LevelRaiser {
    /// Raises the level if every member supports a newer one and is ready to raise it.
    pub(super) async fn raise_if_ready(&mut self, leader: &Leader) {
        let view = leader.raft.view();
        let current = view.state.region().map(|region| region.feature_level);
        // Check this node first: the members need not be queried unless it supports a newer level and is
        // ready.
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

/// Returns the highest level that all members support, if it is above `current` and all are ready to raise
/// it.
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
