//! The encoding of parcels, and of what a stand-in knows of its partners' keys.

use kms_domain::model::command::EndGrant;
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::parcels::{ChangeKind, Exchange, HeldParcel, KeyImportTerms, QueuedChange, Unblocked};
use kms_domain::model::peer_keys::{KeyChange, PeerGrant, PeerKey};
use kms_proto::internal::state::v1 as pb;
use pb::record_id::Record;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages, numbers, scalar_in_message};

messages! {
    Exchange => ExchangeRow {
        peer, incarnation, own_incarnation, has_all_keys, newest, newest_index, delivered, left, left_under,
        received, has_received_all, delivered_request, is_partner,
    };
    QueuedChange => QueuedChangeRow { peer, kind, record, number, lifted, requested };
    HeldParcel => HeldParcelRow { to, from, through, after, to_incarnation, from_incarnation, resolution, bytes };
    PeerKey => PeerKeyRow {
        region, key, enabled, deletion, usable_until, policy, tags, aliases, is_linked, is_disabled_by_link, change,
        requested, as_of, disputed_policy,
    };
    PeerGrant => PeerGrantRow { region, key, id, grant, incarnation, own_incarnation };
    KeyChange => KeyChange { enabled, cancels_deletion, policy, replaced_policies, known };
    Unblocked => Unblocked { of, lifted };
    KeyImportTerms => KeyImportTerms { key, terms };
}

numbers! {
    ChangeKind { Shipped, Regional, ForLostRegion }
}

impl Wire for RecordId {
    type Message = pb::RecordId;
    message_in_message!();

    fn to_message(&self) -> pb::RecordId {
        let record = match *self {
            Self::Key(key) => Record::Key(key.to_message()),
            Self::Identity(id) => Record::Identity(id.to_message()),
            Self::EndedGrants(key, id) => Record::EndedGrants(EndGrant { key, id }.to_message()),
            Self::Grant(key, id) => Record::Grant(EndGrant { key, id }.to_message()),
            Self::RemainingGrants(key, id) => Record::RemainingGrants(EndGrant { key, id }.to_message()),
        };
        pb::RecordId { record: Some(record) }
    }

    fn from_message(message: pb::RecordId, name: &'static str) -> Result<Self, DecodeError> {
        let of_grant = |variant: fn(_, _) -> Self, grant| {
            EndGrant::from_message(grant, name).map(|grant| variant(grant.key, grant.id))
        };
        match message.record.ok_or(DecodeError::Missing(name))? {
            Record::Key(key) => Wire::from_message(key, name).map(Self::Key),
            Record::Identity(id) => Wire::from_message(id, name).map(Self::Identity),
            Record::EndedGrants(grant) => of_grant(Self::EndedGrants, grant),
            Record::Grant(grant) => of_grant(Self::Grant, grant),
            Record::RemainingGrants(grant) => of_grant(Self::RemainingGrants, grant),
        }
    }
}
