//! Lists, reapplies or discards the changes that were rolled back when this region was declared lost.

use super::lift_fence::restored_access;
use crate::call::AdminCall;
use crate::convert::time;
use crate::identities::{Page, parse_field};
use kms_domain::model::command::SettleAside;
use kms_domain::model::key::KeyName;
use kms_domain::model::recovery::RolledBackChanges;
use kms_domain::vocabulary::{Incarnation, RegionName};
use kms_domain::{Command, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;

impl AdminCall {
    /// Lists the rolled-back changes by key.
    pub(crate) async fn list_undone_changes(
        &self,
        request: v1::ListUndoneChangesRequest,
    ) -> Result<v1::ListUndoneChangesResponse, OperationError> {
        self.scan(|state| {
            let page = Page::of(
                |after| state.rolled_back_changes_after(after),
                |changes| changes.key,
                |changes| describe_changes(state, &changes),
                request.limit,
                request.marker.as_deref(),
            )?;
            Ok(v1::ListUndoneChangesResponse {
                keys: page.entries,
                truncated: page.next_marker.is_some(),
                next_marker: page.next_marker,
                as_of: state.region().and_then(|region| region.as_of).map(time),
                restored_access: match request.marker {
                    None => restored_access(state),
                    Some(_) => Vec::new(),
                },
            })
        })
        .await
    }

    /// Reapplies or discards the rolled-back changes of one key.
    pub(crate) async fn settle_undone_changes(
        &self,
        request: v1::SettleUndoneChangesRequest,
    ) -> Result<v1::SettleUndoneChangesResponse, OperationError> {
        let key: KeyName = parse_field("key", &request.key)?;
        let view = self.view().await?;
        let changes = view.state.rolled_back_changes_of(&key);
        let regions = changes
            .into_iter()
            .flat_map(|changes| changes.replicas.into_keys());
        let new_incarnation = |region: RegionName| (region, Incarnation(self.keyring.random_bytes()));
        let command = SettleAside {
            key,
            adopts: request.adopt,
            incarnations: regions.map(new_incarnation).collect(),
        };
        let changed = self.command(&request, Command::SettleAside(command)).await?;
        let left = changed.state().rolled_back_changes_of(&key);
        Ok(v1::SettleUndoneChangesResponse {
            left: left.map(|changes| describe_changes(changed.state(), &changes)),
        })
    }
}

fn describe_changes(state: &State, changes: &RolledBackChanges) -> v1::UndoneChanges {
    let copy = state.key(&changes.key).and_then(|key| key.multi_region.as_ref());
    let set = changes.rotation.map(|rotation| {
        if rotation.automatic {
            rotation.period_days
        } else {
            0
        }
    });
    let mut settings = state.rolled_back_settings(changes);
    settings.extend(changes.has_late_grants.then_some("new grants"));
    v1::UndoneChanges {
        policy: match &changes.settings {
            Some(own) if settings.contains(&"policy") => Some(own.policy.clone()),
            _ => None,
        },
        settings: settings.into_iter().map(str::to_owned).collect(),
        key: changes.key.to_string(),
        primary_region: copy.map(|copy| copy.epoch.region.to_string()).unwrap_or_default(),
        since: Some(time(changes.since)),
        rotation_period_days: set,
        on_demand_rotations: changes.on_demand_rotations,
        replica_regions: changes.replicas.keys().map(ToString::to_string).collect(),
        moved_to: changes.moved_to.as_ref().map(ToString::to_string),
        imported_material_id: changes.imported.map(|id| id.to_string()),
    }
}
