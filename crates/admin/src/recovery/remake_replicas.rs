//! RemakeReplicas: recreates the replicas that were lost with a region, after that region was rebuilt.

use crate::bulk_change::KeySelection;
use crate::call::AdminCall;
use crate::council::region_name;
use kms_domain::feature_level::{IAM_LEVEL, REMAKE_LEVEL};
use kms_domain::model::command::RemakeReplicas;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::Incarnation;
use kms_domain::{Command, KmsError};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;

impl AdminCall {
    /// Requests the new replicas, and reports the keys that were skipped.
    pub(crate) async fn remake_replicas(
        &self,
        request: v1::RemakeReplicasRequest,
    ) -> Result<v1::RemakeReplicasResponse, OperationError> {
        let region = region_name(&request.region)?;
        let view = self.view().await?;
        let state = &view.state;
        if state.peer(&region).is_none() {
            return Err(KmsError::RegionNotPaired(region).into());
        }

        // Below this level, a region does not support replicas that start out disabled.
        let level = self.replication.feature_level(&region);
        if level.is_none_or(|level| level < REMAKE_LEVEL) {
            return Err(KmsError::Validation(match level {
                None => format!("{region} has not responded yet: try again in a few seconds"),
                Some(level) => {
                    format!("{region} needs feature level {REMAKE_LEVEL}, but is at level {level}")
                }
            })
            .into());
        }

        let keys = KeySelection::of(state, None, || state.lost_copies_in(&region).collect())?;
        let check = |key: &Key| {
            if key.policy.is_empty() || level >= Some(IAM_LEVEL) {
                state.check_remake(key, &region)
            } else {
                Err(KmsError::Validation(format!(
                    "{region} does not enforce the key's policy: it needs feature level {IAM_LEVEL}"
                )))
            }
        };
        let command = |keys| {
            Command::RemakeReplicas(RemakeReplicas {
                region: region.clone(),
                keys,
                incarnation: Incarnation(self.keyring.random_bytes()),
                as_primary: request.as_primary,
            })
        };
        let (asked_for, refused) = self.change_many(keys, check, command).await?;
        Ok(v1::RemakeReplicasResponse { asked_for, refused })
    }
}
