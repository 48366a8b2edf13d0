//! RemakeReplicas: recreates the replicas that were lost with a region, after that region was rebuilt.

use crate::bulk_change::KeySelection;
use crate::call::AdminCall;
use crate::council::region_name;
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
        let view = self.view_after_first_heartbeats().await?;
        let state = &view.state;
        if state.peer(&region).is_none() {
            return Err(KmsError::RegionNotPaired(region).into());
        }

        // Being paired does not show that the rebuilt region runs and can receive the replicas.
        if !self.replication.has_responded(&region) {
            let text =
                format!("{region} has not responded yet: try again in a few seconds, or see `kmsctl status`");
            return Err(KmsError::Validation(text).into());
        }

        let keys = KeySelection::of(state, None, || state.lost_copies_in(&region).collect())?;
        let check = |key: &Key| state.check_remake(key, &region);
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
