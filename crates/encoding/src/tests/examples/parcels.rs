//! Example values for parcels, and for what a stand-in knows of its partners' keys.

use std::sync::Arc;

use kms_domain::model::command::EndGrant;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::lost_revocations::{Decision, ListLostRevocations, LostRevocation, Revocation};
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::parcels::{
    AcceptParcel, ChangeKind, Exchange, HeldParcel, QueueKeys, QueuedChange, RecordParcels, ReleaseParcels,
    SetRecipients, Unblocked,
};
use kms_domain::model::peer_keys::{ChangePeerKey, KeyChange, PeerGrant, PeerKey};
use kms_domain::vocabulary::Incarnation;
use kms_domain::{Command, Row};

use super::iam::grant;
use super::{NOW, key, other_region, region};

const OWN: Incarnation = Incarnation([0xa1; 16]);
const OTHER: Incarnation = Incarnation([0xa2; 16]);

fn account() -> IdentityId {
    IdentityId::Account(key().account)
}

fn change() -> KeyChange {
    KeyChange {
        enabled: Some(false),
        cancels_deletion: true,
        policy: Some("{}".into()),
        replaced_policies: vec![7, 8],
        known: 3,
    }
}

fn peer_key() -> PeerKey {
    PeerKey {
        region: other_region(),
        key: key(),
        enabled: true,
        deletion: None,
        usable_until: Some(NOW),
        policy: "{ }".into(),
        tags: Default::default(),
        aliases: ["alias/a".parse().unwrap()].into(),
        is_linked: true,
        is_disabled_by_link: true,
        change: Some(change()),
        requested: 7,
        as_of: 9,
        disputed_policy: None,
    }
}

fn held_parcel() -> HeldParcel {
    HeldParcel {
        to: region(),
        from: other_region(),
        through: 9,
        after: 4,
        to_incarnation: OWN,
        from_incarnation: OTHER,
        resolution: 2,
        bytes: [0xa3; 8].into(),
    }
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let (peer, incarnation, id) = (other_region(), OTHER, grant().id);
    let key_change = ChangePeerKey {
        region: region(),
        key: key(),
        change: change(),
    };
    let parcel = AcceptParcel {
        through: 9,
        is_complete: true,
        received: 3,
        keys: vec![peer_key()],
        deleted_keys: vec![key()],
        grants: vec![grant()],
        ended_grants: vec![EndGrant { key: key(), id }],
        unblocked: vec![Unblocked {
            of: account(),
            lifted: vec![NOW],
        }],
        key_changes: vec![key_change.clone()],
        ..AcceptParcel::new(peer.clone(), incarnation, 4)
    };
    let queue = QueueKeys {
        peer: peer.clone(),
        incarnation,
        records: vec![RecordId::Grant(key(), id), RecordId::Key(key())],
        is_last: true,
    };
    let record = RecordParcels {
        peer: peer.clone(),
        incarnation,
        through: 9,
        left_under: Some(2),
    };
    let release = ReleaseParcels {
        to: region(),
        from: peer.clone(),
        parcels: vec![4, 9],
    };
    let recipients = SetRecipients {
        sites: vec![region(), peer.clone()],
        partners: vec![peer.clone()],
    };
    let list = ListLostRevocations {
        found: vec![LostRevocation {
            id: 0,
            revocation: Revocation::Key(key()),
            decision: Some(Decision::Accepted),
        }],
        compared: Some(peer),
    };

    vec![
        ("unblock-everywhere", Command::UnblockEverywhere(account())),
        ("set-recipients", Command::SetRecipients(recipients)),
        ("list-lost-revocations", Command::ListLostRevocations(list)),
        ("queue-keys", Command::QueueKeys(queue)),
        ("record-parcels", Command::RecordParcels(record)),
        ("hold-parcel", Command::HoldParcel(Box::new(held_parcel()))),
        ("release-parcels", Command::ReleaseParcels(release)),
        ("accept-parcel", Command::AcceptParcel(Box::new(parcel))),
        ("change-peer-key", Command::ChangePeerKey(Box::new(key_change))),
    ]
}

pub(super) fn rows() -> Vec<(&'static str, Row)> {
    let exchange = Exchange {
        peer: other_region(),
        incarnation: OTHER,
        own_incarnation: OWN,
        is_partner: true,
        has_all_keys: true,
        newest: 9,
        newest_index: 4_212,
        delivered: 4,
        delivered_request: 3,
        left: 8,
        left_under: 2,
        received: 3,
        has_received_all: true,
    };
    let queued = QueuedChange {
        peer: other_region(),
        kind: ChangeKind::Regional,
        record: RecordId::Identity(account()),
        number: 9,
        requested: 7,
        lifted: vec![NOW],
    };
    let peer_grant = PeerGrant {
        region: other_region(),
        key: key(),
        id: grant().id,
        grant: grant(),
        incarnation: OTHER,
        own_incarnation: OWN,
    };

    vec![
        ("exchange", Row::Exchange(Arc::new(exchange))),
        ("queued-change", Row::QueuedChange(Arc::new(queued))),
        ("held-parcel", Row::HeldParcel(Arc::new(held_parcel()))),
        ("peer-key", Row::PeerKey(Arc::new(peer_key()))),
        ("peer-grant", Row::PeerGrant(Arc::new(peer_grant))),
    ]
}
