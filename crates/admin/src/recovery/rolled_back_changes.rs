//! Lists, reapplies or discards the changes that were rolled back when this region was declared lost. The list
//! also has the changes that this region has merged from others that returned.

use super::disputes::arn_of;
use super::lift_fence::restored_access;
use crate::call::AdminCall;
use crate::convert::time;
use crate::identities::{Page, parse_field};
use kms_domain::model::command::SettleAside;
use kms_domain::model::identity::{AccessKeyStatus, IdentityId};
use kms_domain::model::key::KeyName;
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::recovery::{MergedChange, MergedKind, RolledBackChanges};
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
            let first_page = match request.marker {
                None => first_page(state),
                Some(_) => v1::ListUndoneChangesResponse::default(),
            };
            Ok(v1::ListUndoneChangesResponse {
                keys: page.entries,
                truncated: page.next_marker.is_some(),
                next_marker: page.next_marker,
                as_of: state.region().and_then(|region| region.as_of).map(time),
                ..first_page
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

/// The parts of the list that are not paged.
fn first_page(state: &State) -> v1::ListUndoneChangesResponse {
    let merged = state.losses().flat_map(|loss| {
        let changes = loss.merged.iter();
        changes.map(|change| describe_merged(state, &loss.region, change))
    });

    // Only a loss leads to a merge, and a site that is lost now cannot be asked.
    let others = state
        .sites()
        .map(|site| &site.name)
        .filter(|site| state.generation() > 0 && state.is_member(site) && !state.is_lost(site));

    v1::ListUndoneChangesResponse {
        restored_access: restored_access(state),
        merged_changes: merged.collect(),
        merged_change_count: state.losses().map(|loss| loss.merged_count).sum(),
        unasked_sites: others.map(ToString::to_string).collect(),
        ..Default::default()
    }
}

fn describe_merged(state: &State, region: &RegionName, merged: &MergedChange) -> v1::MergedChange {
    let setting = merged
        .setting
        .as_ref()
        .map(ToString::to_string)
        .unwrap_or_default();
    let change = match merged.kind {
        MergedKind::Disabled => "disabled".to_owned(),
        MergedKind::Deleted => "deleted".to_owned(),
        MergedKind::SettingRemoved => format!("{setting} removed"),
        MergedKind::SettingChanged => format!("{setting} changed"),
        MergedKind::GrantRevoked => "a grant revoked".to_owned(),
        MergedKind::MaterialDeleted => "imported material deleted".to_owned(),
        MergedKind::ArrivedInactive => "created, and arrived inactive".to_owned(),
    };

    let inactive = match merged.record {
        RecordId::Identity(IdentityId::AccessKey(id)) if merged.kind == MergedKind::ArrivedInactive => state
            .access_key(&id)
            .filter(|row| row.status == AccessKeyStatus::Inactive),
        _ => None,
    };

    // An identity keeps its row, but a key may have been erased since.
    let erased = || match merged.record {
        RecordId::Key(name) => name.to_string(),
        _ => String::new(),
    };
    v1::MergedChange {
        arn: arn_of(state, merged.record).unwrap_or_else(erased),
        change,
        returning_region: region.to_string(),
        since: Some(time(merged.since)),
        missing_seconds: merged.arrived.since_ms(merged.since) / 1_000,
        inactive_access_key_id: inactive.map(|row| row.id.to_string()),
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
