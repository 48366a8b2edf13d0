//! RaiseFeatureLevel: lets the region write data that earlier versions cannot read.

use crate::call::AdminCall;
use kms_domain::model::command::RaiseFeatureLevel;
use kms_domain::{Command, KmsError};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_raft::{MemberLevel, NodeId};
use std::collections::BTreeMap;

impl AdminCall {
    /// Raises the region's feature level to one that every member supports.
    pub(crate) async fn raise_feature_level(
        &self,
        request: v1::RaiseFeatureLevelRequest,
    ) -> Result<v1::RaiseFeatureLevelResponse, OperationError> {
        let members = self.raft.feature_levels().await;
        let members = members.map_err(KmsError::Validation)?;
        let level = common_level(&members, request.feature_level).map_err(KmsError::Validation)?;
        let command = Command::RaiseFeatureLevel(RaiseFeatureLevel { level });
        self.command(&request, command).await?;
        let view = self.view().await?;
        Ok(v1::RaiseFeatureLevelResponse {
            feature_level: view.state.region().map_or(0, |region| region.feature_level),
        })
    }
}

/// Returns the `requested` level, or by default the highest that every member supports. Fails if a member
/// does not support the requested level.
fn common_level(members: &BTreeMap<NodeId, MemberLevel>, requested: Option<u32>) -> Result<u32, String> {
    let oldest = members.iter().min_by_key(|(_, member)| member.feature_level);
    let (node_id, oldest) = oldest.ok_or("the region has not been bootstrapped")?;
    match requested {
        Some(requested) if requested > oldest.feature_level => Err(format!(
            "node {node_id} supports feature level {} but not {requested}: upgrade every node first",
            oldest.feature_level
        )),
        _ => Ok(requested.unwrap_or(oldest.feature_level)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_never_exceeds_what_every_member_supports() {
        let member = |feature_level| MemberLevel {
            feature_level,
            raises: false,
        };
        let members = BTreeMap::from([(1, member(3)), (2, member(2)), (3, member(4))]);
        assert_eq!(common_level(&members, None), Ok(2));
        assert_eq!(common_level(&members, Some(1)), Ok(1));
        let refused = common_level(&members, Some(3)).unwrap_err();
        assert!(
            refused.starts_with("node 2 supports feature level 2 but not 3"),
            "{refused}"
        );
        assert!(common_level(&BTreeMap::new(), None).is_err());
    }
}
