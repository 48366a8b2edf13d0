//! AbandonReplicas: permanently removes one region's replicas from multi-Region keys.

use crate::bulk_change::KeySelection;
use crate::call::AdminCall;
use crate::council::region_name;
use kms_domain::model::command::AbandonReplicas;
use kms_domain::model::key::Key;
use kms_domain::{Command, KmsError};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use std::sync::Arc;

impl AdminCall {
    /// Abandons the region's replicas of keys whose primary is here, and reports the keys that were skipped.
    pub(crate) async fn abandon_replicas(
        &self,
        request: v1::AbandonReplicasRequest,
    ) -> Result<v1::AbandonReplicasResponse, OperationError> {
        let region = region_name(&request.region)?;
        let view = self.view().await?;
        let state = &view.state;
        if state.peer(&region).is_none() {
            return Err(KmsError::RegionNotPaired(region).into());
        }
        if !request.although_it_answers {
            self.check_is_not_running(&region)?;
        }

        let has_replica = |key: &&Arc<Key>| {
            let copy = key.multi_region.as_ref();
            !key.is_replica() && copy.is_some_and(|copy| copy.replicas.contains_key(&region))
        };
        let others = || state.keys().filter(has_replica).collect();
        let keys = KeySelection::of(state, request.key.as_deref(), others)?;

        let check = |key: &Key| state.check_abandonment(key, &region);
        let command = |keys| {
            let region = region.clone();
            Command::AbandonReplicas(AbandonReplicas { region, keys })
        };
        let (abandoned, refused) = self.change_many(keys, check, command).await?;
        Ok(v1::AbandonReplicasResponse { abandoned, refused })
    }
}
