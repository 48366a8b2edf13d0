//! The commands that a region with full disks still accepts, and writes to its reserved space.

use kms_domain::model::command::{SetAccessKeyStatus, SetAccountStatus};
use kms_domain::model::council::Motion;
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::{AccessKeyStatus, AccountStatus};
use kms_domain::model::key_hierarchy::HierarchyChange;
use kms_domain::model::multi_region::{IdentityRecord, ShipmentBody};
use kms_domain::{Command, State};
use kms_storage::Writable;

/// The largest proposal that counts as a small change.
const SMALL_BYTES_MAX: usize = 4 << 10;

/// The least space with which a command is accepted. `bytes` is the size of its proposal.
pub(super) fn space_needed(state: &State, command: &Command, bytes: usize) -> Writable {
    if !may_use_reserve(state, command) {
        return Writable::Everything;
    }
    let is_small = bytes <= SMALL_BYTES_MAX;
    // Rows and records are written whole, so a removal from one can be large. It cannot be repeated, though.
    let is_removal = match command {
        Command::PutKeyPolicy(_) => false,
        Command::UntagResource(_) | Command::PutProviderKeys(_) => is_small,
        Command::PutIamResource(row) => removes_from_row(state, row),
        Command::AcceptIdentity(shipment) => match &shipment.record {
            IdentityRecord::IamResource(row) => removes_from_row(state, row),
            IdentityRecord::Account(_) | IdentityRecord::AccessKey(_) => true,
        },
        Command::AcceptShipment(shipment) => match (&shipment.body, state.key(&shipment.key)) {
            // Only the record of a linked key has a policy.
            (ShipmentBody::Record { record, .. }, Some(key)) => record
                .linked
                .as_ref()
                .is_none_or(|linked| key.enabled && !linked.enabled),
            _ => true,
        },
        _ => true,
    };
    if is_removal {
        Writable::Removals
    } else if is_small {
        Writable::SmallRevocations
    } else {
        Writable::Revocations
    }
}

/// Whether `new` deletes the stored row, or has fewer policies, groups, tags, devices and client ids.
fn removes_from_row(state: &State, new: &IamResource) -> bool {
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
    new.deleted
        || state
            .iam_resource(&new.id)
            .is_some_and(|old| items(new) < items(old))
}

/// Whether the command deletes, removes or disables something, changes a policy, or completes such a change.
///
/// Policies are not compared: any change to one may revoke a permission.
fn may_use_reserve(state: &State, command: &Command) -> bool {
    let dismisses = |motion: &Motion| motion.members.len() < state.council().len();
    match command {
        // Log time ends waiting periods and expires key material.
        Command::Pulse(_)
        | Command::DisableKey(_)
        | Command::DisableLinkedKey(_)
        | Command::DisableKeyRotation(_)
        | Command::ScheduleKeyDeletion(_)
        | Command::DeleteImportedKeyMaterial(_)
        | Command::PutKeyPolicy(_)
        | Command::DeleteAlias(_)
        | Command::UntagResource(_)
        | Command::EndGrant(_)
        | Command::DeleteAccount(_)
        | Command::DeleteAccessKey(_)
        | Command::SetAccountStatus(SetAccountStatus { enabled: false, .. })
        | Command::SetAccessKeyStatus(SetAccessKeyStatus { enabled: false, .. })
        | Command::BlockIdentity(_)
        | Command::UnblockIdentity(_)
        | Command::LiftBlocks(_)
        | Command::UpdatePeerBlocks(_)
        | Command::RestoreBlocks(_)
        | Command::UnpairRegion(_)
        | Command::AbandonReplicas(_)
        | Command::ExcludeReplicas(_)
        | Command::DisconnectKeyStore(_)
        | Command::DeleteKeyStore(_)
        | Command::ReportKeyStoreConnection(_)
        | Command::RecordRejectedPassword(_)
        | Command::CountEncryptions(_)
        | Command::DeleteProxyStore(_)
        | Command::WithdrawKey(_)
        | Command::PutRevocationList(_)
        | Command::RemoveProxyCredential(_)
        // Key material that is already stored may wait for these.
        | Command::RecordBackupProgress(_)
        | Command::RequireBackup(_)
        | Command::AdoptBackupStore(_)
        // Revocations reach a peer region only while its endpoints are known.
        | Command::PutEndpoints(_)
        // An outdated coverage could hide a peer's KMIP objects.
        | Command::RecordKmipCoverage(_)
        // The provider may have withdrawn a signing key.
        | Command::PutProviderKeys(_)
        // This command fences a region that was rolled back.
        | Command::NoteDoubt(_)
        // Until its receipt is recorded, a revocation stays unconfirmed and is shipped repeatedly.
        | Command::NoteReceipt(_)
        | Command::NoteIdentityReceipt(_)
        // A Paxos promise does not show yet whether the resolution dismisses a region.
        | Command::PledgeBallot(_) => true,
        Command::VoteForMotion(vote) => dismisses(&vote.motion),
        Command::AdoptResolution(resolution) => dismisses(&resolution.motion),
        // A report is how a node's full disk is shown as the reason why a rotation waits.
        Command::ChangeKeyHierarchy(change) => matches!(
            **change,
            HierarchyChange::EndSessions(_) | HierarchyChange::CancelRootKey(_) | HierarchyChange::ReportRootKey(_)
        ),
        Command::OfferKey(offer) => !offer.grants_access(state),
        Command::ChangeKmipObject(change) => state
            .kmip_object(&change.key)
            .is_some_and(|(_, before)| change.object.revokes(before)),
        Command::CopyPeerAliases(copy) => copy.removes,
        Command::LinkKey(link) => !link.links,
        Command::SettleAside(settle) => !settle.adopts,
        Command::PutIamResource(row) => state.iam_resource(&row.id).is_some_and(|held| {
            // A stale revision is refused when it is applied, and the caller's node then decides again.
            row.deleted || row.revision != held.revision || adds_only_policies(held, row)
        }),
        // A shipped record is the sum of all changes since the last one, so any update may contain a
        // revocation.
        Command::AcceptIdentity(shipment) => match &shipment.record {
            IdentityRecord::Account(account) => account.status != AccountStatus::Active,
            IdentityRecord::AccessKey(key) => key.status != AccessKeyStatus::Active,
            IdentityRecord::IamResource(row) => row.deleted || state.iam_resource(&row.id).is_some(),
        },
        Command::AcceptShipment(shipment) => {
            state.key(&shipment.key).is_some() || !matches!(shipment.body, ShipmentBody::Record { .. })
        }
        _ => false,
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
