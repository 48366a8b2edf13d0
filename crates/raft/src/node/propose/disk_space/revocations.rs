//! The commands that a region with full disks still accepts, and writes to its reserved space.
//!
//! The command table decides. This module only examines the commands whose effect depends on their content.

use kms_domain::model::command::CommandAccess;
use kms_domain::model::council::Motion;
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::{AccessKeyStatus, AccountStatus};
use kms_domain::model::key_hierarchy::HierarchyChange;
use kms_domain::model::multi_region::{GrantRecord, IdentityRecord, ShipmentBody};
use kms_domain::{Command, State};
use kms_proto::floor::OLDEST_SERVED_LEVEL;
use kms_storage::Writable;

/// The largest proposal that counts as a small change.
const SMALL_BYTES_MAX: usize = 4 << 10;

/// The least space with which a command is accepted. `bytes` is the size of its proposal.
pub(super) fn space_needed(state: &State, command: &Command, bytes: usize) -> Writable {
    // A region below the floor serves nothing, not even a revocation, until this entry is written.
    if matches!(command, Command::RaiseFeatureLevel(raise) if raise.level == OLDEST_SERVED_LEVEL) {
        return Writable::Removals;
    }

    // Edits can be repeated without end, so they must leave space for removals.
    let for_edit = if bytes <= SMALL_BYTES_MAX {
        Writable::SmallRevocations
    } else {
        Writable::Revocations
    };

    let declared = match command.access() {
        CommandAccess::Keeps => return Writable::Everything,
        CommandAccess::Edits => for_edit,
        CommandAccess::Assists | CommandAccess::Removes => Writable::Removals,
    };

    match content_of(state, command, bytes) {
        Some(Content::Addition) => Writable::Everything,
        Some(Content::Edit) => for_edit,
        Some(Content::Removal) => Writable::Removals,
        None => declared,
    }
}

/// The effect of one command, judging by its content.
enum Content {
    /// It takes no access away, or it makes the state grow.
    Addition,
    /// It may take access away. Policies are not compared, so every change to one is an edit.
    Edit,
    /// Rows and records are written whole, so a removal from one can be large. It cannot be repeated, though.
    Removal,
}

/// Returns `None` if the content says no more than the command's declaration.
fn content_of(state: &State, command: &Command, bytes: usize) -> Option<Content> {
    let dismisses = |motion: &Motion| motion.members.len() < state.council().len();
    Some(match command {
        Command::SetAccountStatus(status) => removal_if(!status.enabled),
        Command::SetAccessKeyStatus(status) => removal_if(!status.enabled),
        Command::VoteForMotion(vote) => removal_if(dismisses(&vote.motion)),
        Command::AdoptResolution(resolution) => removal_if(dismisses(&resolution.motion)),
        // A report is how a node's full disk is shown as the reason why a rotation waits.
        Command::ChangeKeyHierarchy(change) => removal_if(matches!(
            **change,
            HierarchyChange::EndSessions(_)
                | HierarchyChange::CancelRootKey(_)
                | HierarchyChange::ReportRootKey(_)
        )),
        Command::OfferKey(offer) => removal_if(!offer.grants_access(state)),
        Command::ChangeKmipObject(change) => {
            let held = state.kmip_object(&change.key);
            removal_if(held.is_some_and(|(_, before)| change.object.revokes(before)))
        }
        Command::CopyPeerAliases(copy) => removal_if(copy.removes),
        Command::LinkKey(link) => removal_if(!link.links),
        Command::SettleAside(settle) => removal_if(!settle.adopts),
        Command::UntagResource(_) | Command::PutProviderKeys(_) if bytes > SMALL_BYTES_MAX => Content::Edit,
        // The provider may have withdrawn a signing key, and the peer may have added a block.
        Command::PutProviderKeys(_) | Command::UpdatePeerBlocks(_) => Content::Removal,
        Command::PutIamResource(row) => match state.iam_resource(&row.id) {
            // A stale revision is refused when it is applied, and the caller's node then decides again.
            Some(held) if row.deleted || row.revision != held.revision || adds_only_policies(held, row) => {
                content_of_row(state, row)
            }
            _ => Content::Addition,
        },
        // A shipped record is the sum of all changes since the last one, so any update may contain a
        // revocation.
        Command::AcceptIdentity(shipment) => match &shipment.record {
            IdentityRecord::Account(account) => removal_if(account.status != AccountStatus::Active),
            IdentityRecord::AccessKey(key) => removal_if(key.status != AccessKeyStatus::Active),
            IdentityRecord::IamResource(row) => content_of_row(state, row),
        },
        Command::AcceptGrant(shipment) => removal_if(matches!(shipment.record, GrantRecord::Ended(_))),
        Command::AcceptShipment(shipment) => match (&shipment.body, state.key(&shipment.key)) {
            (ShipmentBody::Record { .. }, None) => Content::Addition,
            // Only the record of a linked key has a policy.
            (ShipmentBody::Record { record, .. }, Some(key)) => match &record.linked {
                Some(linked) if linked.enabled || !key.enabled => Content::Edit,
                _ => Content::Removal,
            },
            _ => Content::Removal,
        },
        // These rarely revoke, and add tags, copies of keys or resolutions that would use up the reserve.
        Command::TagResource(_)
        | Command::ProtectAccount(_)
        | Command::ProtectKeys(_)
        | Command::JoinCouncil(_) => Content::Addition,
        _ => return None,
    })
}

const fn removal_if(removes: bool) -> Content {
    if removes {
        Content::Removal
    } else {
        Content::Addition
    }
}

/// A row is a removal if it is deleted, or has fewer policies, groups, tags, devices and client ids than
/// before.
fn content_of_row(state: &State, new: &IamResource) -> Content {
    let items = |row: &IamResource| {
        let policies = row.inline_policies.len() + row.attached_policies.len() + row.versions.len();
        let client_ids = row
            .provider
            .as_ref()
            .map_or(0, |provider| provider.client_ids.len());
        policies
            + usize::from(row.boundary.is_some())
            + row.groups.len()
            + row.tags.len()
            + row.kmip_devices.len()
            + client_ids
    };

    match state.iam_resource(&new.id) {
        None => removal_if(new.deleted),
        Some(old) if new.deleted || items(new) < items(old) => Content::Removal,
        Some(_) => Content::Edit,
    }
}

/// Whether `new` only removes from `old`, apart from its policies, its session limit and a provider's keys.
fn adds_only_policies(old: &IamResource, new: &IamResource) -> bool {
    let providers = new.provider.as_ref().zip(old.provider.as_ref());
    (&new.name, &new.path) == (&old.name, &old.path)
        && (new.description.is_empty() || new.description == old.description)
        && new
            .tags
            .iter()
            .all(|(key, value)| old.tags.get(key) == Some(value))
        && new.groups.is_subset(&old.groups)
        && providers.is_none_or(|(new, old)| new.client_ids.is_subset(&old.client_ids))
}
