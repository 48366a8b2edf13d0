//! Merges the reported copy of an IAM resource at its new home.

use super::{Merge, was_present_at};
use crate::model::history::{Dispute, DisputeKind};
use crate::model::iam::IamResource;
use crate::model::setting::{Setting, differences};
use crate::multi_region::identities::home_row::change_home_row;
use crate::rules::iam::check_resource;
use crate::rules::region::current_region;
use crate::rules::restrictions::restricts;
use crate::vocabulary::{IamKind, Incarnation, RegionName, first_counter};
use crate::{Changes, KmsError, State};

/// Merges the copy that `region` has reported. `reported` still names the lost home.
///
/// # Errors
/// If the merged row would exceed a limit.
pub(crate) fn merge_reported_resource(
    state: &State,
    changes: &mut Changes,
    region: &RegionName,
    mut reported: IamResource,
) -> Result<(), KmsError> {
    let own = current_region(state)?.incarnation;
    let mut losses = state
        .loss(&reported.home)
        .into_iter()
        .flat_map(|loss| &loss.resolutions);
    let loss = losses.find(|number| reported.revision < first_counter(**number));
    let was_present = loss.is_some_and(|number| was_present_at(state, region, *number));

    let Some(held) = state.iam_resource(&reported.id) else {
        if !was_present && !reported.deleted {
            withhold_access(&mut reported, region, own);
        }
        check_resource(&reported)?;
        changes.put(reported.into());
        return Ok(());
    };
    if held.deleted {
        return Ok(());
    }

    let mut merged = merged_resource(state, held, &reported, region, was_present);
    check_resource(&merged)?;
    if merged.deleted {
        remove_references(state, changes, held, region, own);
    }
    if merged != **held {
        merged.revision = held.revision.saturating_add(1);
        change_home_row(state, changes, merged);
    }
    Ok(())
}

/// Returns the home's `row` with the edits of the copy that `region` has.
pub(crate) fn merged_resource(
    state: &State,
    row: &IamResource,
    reported: &IamResource,
    region: &RegionName,
    was_present: bool,
) -> IamResource {
    if reported.deleted {
        return row.ended();
    }
    let held = row.version();
    let mut returned = reported.version();
    if !returned.history.is_ahead_of(&held.history) {
        return row.clone();
    }

    if was_present && !held.history.is_ahead_of(&returned.history) {
        return IamResource {
            account: row.account,
            creation_date: row.creation_date,
            home: row.home.clone(),
            history: Some(returned.history.shared()),
            ..reported.clone()
        };
    }

    // The two regions can spell the key of one tag differently.
    for (setting, value) in std::mem::take(&mut returned.settings) {
        let own = held
            .settings
            .keys()
            .find(|own| own.is_same_on(row.kind(), &setting));
        returned.settings.insert(own.cloned().unwrap_or(setting), value);
    }

    let merge = Merge {
        state,
        held: &held,
        returned: &returned,
        region,
        is_alias_contested: &|_| true,
    };
    let version = merge.run();
    let mut merged = row.clone();
    for setting in differences(&held.settings, &version.settings) {
        merged.set(setting, version.settings.get(setting).cloned());
    }
    merged.history = Some(version.history.shared());
    merged
}

/// Makes a resource that only a returning region knew wait for review. Only the settings that would let
/// someone in are withheld. An unknown access key arrives inactive, and a policy or a group has no effect
/// until something refers to it.
fn withhold_access(row: &mut IamResource, region: &RegionName, own: Incarnation) {
    let mut version = row.version();
    let edit = version.history.begin_edit(own, row.revision.saturating_add(1));

    for (setting, value) in version.settings {
        let kind = match setting {
            Setting::Device(..) | Setting::ClientId(_) => DisputeKind::Waiting,
            Setting::InlinePolicy(_) | Setting::AttachedPolicy(_) if row.kind() == IamKind::Role => {
                DisputeKind::Enforced
            }
            _ => continue,
        };
        row.set(&setting, None);
        version.history.disputes.push(Dispute {
            setting,
            value: Some(value),
            region: region.clone(),
            edit,
            kind,
        });
    }
    row.history = Some(version.history.shared());
}

/// Removes the references to a policy or group that the returning region has deleted, because they would deny
/// every call. A restriction that only this region relied on keeps doing so, and becomes a dispute.
fn remove_references(
    state: &State,
    changes: &mut Changes,
    deleted: &IamResource,
    region: &RegionName,
    own: Incarnation,
) {
    let referring = state.iam_referring_to(deleted.id, deleted.account, None);
    for held in referring.filter(|row| row.home == deleted.home && !state.awaits_home(&***row)) {
        let mut row = IamResource::clone(held);
        row.revision = row.revision.saturating_add(1);
        let mut version = row.version();
        let edit = version.history.begin_edit(own, row.revision);

        for (setting, value) in version.settings {
            if setting.reference(Some(&value)) != Some(deleted.id) {
                continue;
            }

            // The returning region may have removed or replaced the reference itself.
            let returned = held.disputes().iter().find(|dispute| dispute.setting == setting);
            if returned.is_some() || !restricts(state, &setting, &value) {
                row.set(&setting, returned.and_then(|dispute| dispute.value.clone()));
                version.history.record(&setting, edit, false);
            } else {
                let kind = DisputeKind::Enforced;
                version.history.disputes.push(Dispute {
                    setting,
                    value: None,
                    region: region.clone(),
                    edit,
                    kind,
                });
            }
        }

        row.history = Some(version.history.shared());
        change_home_row(state, changes, row);
    }
}
