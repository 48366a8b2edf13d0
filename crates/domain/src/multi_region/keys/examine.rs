//! Decides whether a key's record from another region is accepted. The receiving leader does so before it
//! decrypts the materials. Apply does so again, and only that decision counts.
//!
//! A compromised region must not be able to push keys that it does not own, old epochs, or a weaker key under
//! a known id.

use super::incoming::{RecordView, refused, refused_as_unlinked};
use super::record_rules::{RecordRule, classify_record};
use crate::State;
use crate::model::key::Key;
use crate::model::multi_region::AcceptOutcome;
use crate::model::protocol_text::replica_rejected;
use crate::vocabulary::Epoch;
use std::sync::Arc;

/// The change that an accepted record causes in this region.
pub(crate) enum Acceptable<'a> {
    /// The copy follows the record.
    Continues(&'a Arc<Key>),
    /// The copy follows the record, and takes or declines the primary role at this epoch.
    OffersRole(&'a Arc<Key>, &'a Epoch),
    /// The replica is created.
    Creates,
    /// The replica was never created, and gets a tombstone.
    WasNeverMade,
    /// The replica is rejected for this reason, and gets a tombstone.
    Unwanted(String),
    /// The copy stores the materials of a lost primary's record, and nothing else.
    AddsMaterials(&'a Arc<Key>),
}

/// Applies the [`RecordRule`] of a record whose addresses and form have been checked. Returns the change to
/// make, or the response to a record that changes nothing.
pub(crate) fn examine<'a>(
    state: &'a State,
    view: &'a RecordView<'_>,
) -> Result<Acceptable<'a>, AcceptOutcome> {
    let rule = classify_record(state, view);
    rule.mark_reached();
    let (epoch, account) = (&view.record.stamp.epoch, view.key.account);
    let over_quota = || replica_rejected("the account has as many keys here as it may have");
    Err(match rule {
        RecordRule::Follow(key) => return Ok(Acceptable::Continues(key)),
        RecordRule::HandoverOffered(key, offered) => return Ok(Acceptable::OffersRole(key, offered)),
        RecordRule::Create => return Ok(Acceptable::Creates),
        RecordRule::NeverCreated => return Ok(Acceptable::WasNeverMade),
        RecordRule::QuotaReached => return Ok(Acceptable::Unwanted(over_quota())),
        RecordRule::MergeLostMaterials(key) | RecordRule::MergeSplitBrainMaterials(key) => {
            return Ok(Acceptable::AddsMaterials(key));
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
        RecordRule::Fenced => refused("the region is fenced, and has not been readmitted"),
        RecordRule::NotMultiRegion => refused("the key id is taken by a key that is not multi-Region"),
        RecordRule::OtherIncarnation => refused("another life of the replica is here"),
        RecordRule::UnknownResolution(number) => refused(format!(
            "resolution {number} of the council is not known here yet"
        )),
        RecordRule::NotFromPrimary => refused("only the primary's region may ship its record"),
        RecordRule::EpochEnded(number) => refused(format!(
            "resolution {number} of the council has named the primary's region lost"
        )),
        RecordRule::UnlinkedEpoch(known) => refused_as_unlinked(known, epoch),
        RecordRule::EpochPromised => refused(format!("epoch {} is promised", epoch.counter)),
        RecordRule::PrimaryLacksMaterials => {
            refused("this region has materials of the key that the primary is to get first")
        }
        RecordRule::ImmutableFieldChanged => refused("spec, usage and origin of a key never change"),
        RecordRule::CreationMissing => {
            refused("the key is not known here and the record does not say how to make it")
        }
        RecordRule::CreationOutdated => refused(format!(
            "the replica was asked for before resolution {} of the council, and has to be asked for anew",
            state.generation()
        )),
        RecordRule::ForeignAccount(caller) => {
            refused(format!("{caller} may not make keys in account {account}"))
        }
        RecordRule::AccountInactive => refused(format!("account {account} is not active here")),
        RecordRule::QuotaReachedRetry => refused(over_quota()),
    })
}
