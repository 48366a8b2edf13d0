//! Arbitrary rows and commands about parcels.

use kms_domain::model::parcels::{
    AcceptParcel, ChangeKind, Exchange, HeldParcel, KeyImportTerms, QueueKeys, QueuedChange, RecordParcels,
    ReleaseParcels, SetRecipients, Unblocked,
};
use kms_domain::model::peer_keys::{ChangePeerKey, KeyChange, PeerGrant, PeerKey};

use super::sample::{Sample, Source, sampled};

sampled! {
    Exchange {
        peer, incarnation, own_incarnation, has_all_keys, newest, newest_index, delivered, left,
        left_under, received, has_received_all, delivered_request, is_partner
    }
    QueuedChange { peer, kind, record, number, lifted, requested }
    HeldParcel { to, from, through, after, to_incarnation, from_incarnation, resolution, bytes }
    PeerKey {
        region, key, enabled, deletion, usable_until, policy, tags, aliases, is_linked, is_disabled_by_link,
        change, requested, as_of, disputed_policy
    }
    PeerGrant { region, key, id, grant, incarnation, own_incarnation }
    KeyChange { enabled, cancels_deletion, policy, replaced_policies, known }
    Unblocked { of, lifted }
    KeyImportTerms { key, terms }
    SetRecipients { sites, partners }
    QueueKeys { peer, incarnation, records, is_last }
    RecordParcels { peer, incarnation, through, left_under }
    ReleaseParcels { to, from, parcels }
    AcceptParcel {
        from, incarnation, after, through, is_complete, keys, deleted_keys, grants, ended_grants, blocks,
        unblocked, disables, key_changes, received, import_terms
    }
    ChangePeerKey { region, key, change }
}

impl Sample for ChangeKind {
    fn sample(source: &mut Source) -> Self {
        source.one_of(&[Self::Shipped, Self::Regional, Self::ForLostRegion])
    }
}
