//! ExcludeReplicas: lets rotations proceed without the acknowledgement of an unreachable region.

use crate::bulk_change::KeySelection;
use crate::call::AdminCall;
use crate::council::region_name;
use kms_domain::Command;
use kms_domain::model::command::ExcludeReplicas;
use kms_domain::model::key::Key;
use kms_domain::multi_region::rotation_blocked_by;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use std::sync::Arc;

impl AdminCall {
    /// Excludes the region's replicas from pending rotations in which another copy takes part, and reports
    /// the keys that were skipped.
    pub(crate) async fn exclude_replicas(
        &self,
        request: v1::ExcludeReplicasRequest,
    ) -> Result<v1::ExcludeReplicasResponse, OperationError> {
        let region = region_name(&request.region)?;
        let view = self.view().await?;
        let state = &view.state;

        let waits = |key: &&Arc<Key>| rotation_blocked_by(state, &key.name).contains(&region);
        let others = || state.keys().filter(waits).collect();
        let keys = KeySelection::of(state, request.key.as_deref(), others)?;

        let check = |key: &Key| state.check_exclusion(key, &region);
        let command = |keys| {
            let region = region.clone();
            Command::ExcludeReplicas(ExcludeReplicas { region, keys })
        };
        let (excluded, refused) = self.change_many(keys, check, command).await?;
        Ok(v1::ExcludeReplicasResponse { excluded, refused })
    }
}
