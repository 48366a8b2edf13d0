//! Decides whether a key's record from another region is accepted. The receiving leader does so before it
//! decrypts the materials. Apply does so again, and only that decision counts.
//!
//! A compromised region must not be able to push keys that it does not own, old epochs, or a weaker key under
//! a known id.

use super::incoming::{RecordView, refused, refused_as_unlinked};
use super::interim::interim_copy;
use super::protection::{believes_without_proof, may_have_copies};
use super::record_rules::{RecordRule, classify_record, is_from_successor};
use crate::State;
use crate::model::key::Key;
use crate::model::multi_region::AcceptOutcome;
use crate::model::protocol_text::replica_rejected;
use crate::vocabulary::Epoch;
use std::sync::Arc;

/// The change that an accepted record causes in this region.
pub(crate) enum RecordAction<'a> {
    /// The copy follows the record.
    Follow(&'a Arc<Key>),
    /// The copy follows the record, and takes or declines the primary role at this epoch.
    Handover(&'a Arc<Key>, &'a Epoch),
    /// The ordinary key becomes a restored copy of a protected key, and the record is refused for now.
    Convert(&'a Arc<Key>),
    /// The protected key was reported as deleted, but another copy is in use. This one sends its claim again.
    Reprieve(&'a Arc<Key>),
    /// The first copy gets the settings in the second, and the record is refused for now.
    TakeSettings(&'a Arc<Key>, Box<Key>),
    /// The replica is created.
    Create,
    /// The replica was never created, and gets a tombstone.
    NeverCreated,
    /// The replica is rejected for this reason, and gets a tombstone.
    Reject(String),
    /// The copy stores the materials of a lost primary's record, and nothing else.
    MergeMaterials(&'a Arc<Key>),
}

/// Applies the [`RecordRule`] of a record whose addresses and form have been checked. Returns the change to
/// make, or the response to a record that changes nothing.
pub(crate) fn examine<'a>(
    state: &'a State,
    view: &'a RecordView<'_>,
) -> Result<RecordAction<'a>, AcceptOutcome> {
    let rule = classify_record(state, view);
    rule.mark_reached();
    let epoch = &view.record.stamp.epoch;
    let account = view.key.account;
    let over_quota = || replica_rejected("the account has reached its key quota in this region");
    Err(match rule {
        RecordRule::Follow(key) => return Ok(RecordAction::Follow(key)),
        RecordRule::HandoverOffered(key, offered) => return Ok(RecordAction::Handover(key, offered)),
        RecordRule::Create => return Ok(RecordAction::Create),
        RecordRule::NeverCreated => return Ok(RecordAction::NeverCreated),
        RecordRule::QuotaReached => return Ok(RecordAction::Reject(over_quota())),
        RecordRule::MergeLostMaterials(key) | RecordRule::MergeSplitBrainMaterials(key) => {
            return Ok(RecordAction::MergeMaterials(key));
        }
        RecordRule::IncarnationDeleted => AcceptOutcome::Gone {
            incarnation: view.replica_incarnation,
        },
        RecordRule::Outdated(stamp) | RecordRule::OtherIncarnationOutdated(stamp) => {
            AcceptOutcome::Stale { stamp }
        }
        RecordRule::OfferOutdated(stamp) | RecordRule::OlderThanTombstone(stamp) => {
            AcceptOutcome::Stale { stamp: stamp.clone() }
        }
        RecordRule::Fenced => refused("the region is fenced and has not been readmitted"),
        RecordRule::OtherIncarnation | RecordRule::PrimaryLacksMaterials
            if view.has_copy
                && let Some(key) = state.key(&view.key)
                && key.owner().is_some()
                && key.was_destroyed() =>
        {
            return Ok(RecordAction::Reprieve(key));
        }
        RecordRule::OtherIncarnation | RecordRule::PrimaryLacksMaterials
            if let Some(key) = state.key(&view.key)
                && is_from_successor(state, view, key)
                && let Some(changed) = interim_copy(state, key, view.record) =>
        {
            return Ok(RecordAction::TakeSettings(key, Box::new(changed)));
        }
        RecordRule::NotMultiRegion
            if let Some(key) = state.key(&view.key)
                && (view.has_copy || believes_without_proof(state, key, view.from))
                && may_have_copies(state, key) =>
        {
            return Ok(RecordAction::Convert(key));
        }
        RecordRule::NotMultiRegion => refused("a single-Region key has the same id here"),
        RecordRule::OtherIncarnation => refused("this region has another incarnation of the replica"),
        RecordRule::UnknownResolution(number) => refused(format!(
            "council resolution {number} has not reached this region yet"
        )),
        RecordRule::NotFromPrimary => refused("only the primary's region may ship its record"),
        RecordRule::EpochEnded(number) => refused(format!(
            "council resolution {number} declared the primary's region lost"
        )),
        RecordRule::UnlinkedEpoch(known) => refused_as_unlinked(known, epoch),
        RecordRule::EpochPromised => refused(format!(
            "this replica has promised not to accept epoch {}",
            epoch.counter
        )),
        RecordRule::PrimaryLacksMaterials => {
            refused("this region has key material that the primary must receive first")
        }
        RecordRule::ImmutableFieldChanged => refused("a key's spec, usage and origin cannot change"),
        RecordRule::CreationMissing => {
            refused("the key does not exist here, and the record has no parameters to create it")
        }
        RecordRule::CreationOutdated => refused(format!(
            "the replica was requested before council resolution {} and must be requested again",
            state.generation()
        )),
        RecordRule::ForeignAccount(caller) => {
            refused(format!("{caller} cannot create keys in account {account}"))
        }
        RecordRule::AccountInactive => refused(format!("account {account} is not active here")),
        RecordRule::QuotaReachedRetry => refused(over_quota()),
    })
}
