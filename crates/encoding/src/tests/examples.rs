//! Fixed example values of every kind. Their bytes are committed in tests/golden, so the values must not
//! change. When you add a field, set it here to the value that decoding gives it when it is absent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kms_domain::model::adoption::{Adoption, PauseReadingThrough, ReadThrough, Reader, RecordReaders};
use kms_domain::model::backup::{
    AdoptBackupStore, AdoptedStore, RecordBackupProgress, RequireBackup, SettledHistory, WaitingMaterial,
};
use kms_domain::model::command::{
    Bootstrap, CreateKey, CreateServiceKey, DeleteAlias, EnableKeyRotation, LinkKey, NewMaterial, Pulse,
    PutKeyPolicy, RaiseFeatureLevel, RenewPeerHpkeKey, ReplicateKey, RotateKey, ScheduleKeyDeletion,
    SetAlias, TagResource, UntagResource, UpdateKeyDescription, UpdatePrimaryRegion,
};
use kms_domain::model::endpoints::PublishedEndpoints;
use kms_domain::model::key::{
    Alias, Deletion, DeletionDeadline, Import, Key, KeyName, Material, PendingRotation, Revisions, Rotation,
    RotationKind, WrappedMaterial,
};
use kms_domain::model::lost_revocations::{LostRevocation, Revocation, SettleLostRevocation};
use kms_domain::model::multi_region::{
    AcceptOutcome, Handover, HandoverProof, Link, Linked, MaterialInRecord, MultiRegion, Receipt,
    RecordStamp, Replica, ReplicaCreation, ReplicaPhase, Role, SharedRecord, Shipment, ShipmentBody,
    Tombstone,
};
use kms_domain::model::peer_aliases::{CopyPeerAliases, PeerAlias};
use kms_domain::model::protection::{ProtectByDefault, ProtectKeys, ProtectedAccount};
use kms_domain::model::protocol_text::StoredReason;
use kms_domain::model::recovery::{FailoverProgress, Yield};
use kms_domain::model::revocation_lists::{PutRevocationList, RevocationList};
use kms_domain::model::rows::{Answer, HpkeKeyRow, OutboxRow, PeerRegion, Refusal, Region, WrappingKeyRow};
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{
    AccountId, AliasName, Epoch, Incarnation, KeyId, KeyOrigin, KeySpec, KeyUsage, MaterialId, Principal,
    RegionName, Timestamp,
};
use kms_domain::{Command, Guard, Proposal, Reply, RequestKey, Row};

mod council;
mod grants;
mod iam;
mod identities;
mod imports;
mod key_hierarchy;
mod key_stores;
mod keys;
mod kmip;
mod parcels;
mod proxy_stores;

use council::{council_commands, council_rows};
use iam::{guarded_by_policies, iam_commands, iam_rows};
use identities::{guarded_by_identities, identity_commands, identity_rows};
use imports::{import_commands, import_rows};
use key_stores::{key_store_commands, key_store_rows};
use keys::{key_commands, key_row, material_row, multi_region_commands, orphan};
use proxy_stores::{proxy_store_commands, proxy_store_row};

const NOW: Timestamp = Timestamp(1_795_000_000_123);

fn account() -> AccountId {
    "123456789012".parse().unwrap()
}

fn principal() -> Principal {
    "arn:aws:iam::123456789012:user/alice".parse().unwrap()
}

fn region() -> RegionName {
    "us-east-1".parse().unwrap()
}

fn revocation_list() -> RevocationList {
    RevocationList {
        id: [7; 32],
        der: [0x30, 0].into(),
    }
}

fn protected_account() -> ProtectedAccount {
    ProtectedAccount {
        account: KeyName::FIRST.account,
        partners: [other_region()].into(),
    }
}

fn adopted_key() -> Adoption {
    let principal = "arn:aws:iam::123456789012:role/app".parse().unwrap();
    Adoption {
        readers: vec![Reader {
            principal,
            at: Timestamp(7),
        }],
        ..KeyName::FIRST.into()
    }
}

fn paused_account() -> ReadThrough {
    ReadThrough {
        region: "eu-west-1".parse().unwrap(),
        account: KeyName::FIRST.account,
        paused_at: Some(Timestamp(5)),
        failures: adopted_key().readers,
    }
}

fn peer_alias() -> PeerAlias {
    let KeyName { account, key_id } = KeyName::FIRST;
    PeerAlias {
        region: other_region(),
        account,
        alias: "alias/app".parse().unwrap(),
        key_id,
    }
}

fn other_region() -> RegionName {
    "eu-west-1".parse().unwrap()
}

fn alias() -> AliasName {
    "alias/payroll".parse().unwrap()
}

fn key() -> KeyName {
    KeyName {
        account: account(),
        key_id: KeyId::multi_region([0x11; 16]),
    }
}

fn material_id() -> MaterialId {
    MaterialId([0x22; 32])
}

fn incarnation() -> Incarnation {
    Incarnation([0x33; 16])
}

fn bytes(of: u8) -> Arc<[u8]> {
    Arc::from([of; 5])
}

fn tags() -> Tags {
    Tags::from([
        ("owner".to_owned(), "Zoë".to_owned()),
        ("stage".to_owned(), String::new()),
    ])
}

fn epoch(counter: u64) -> Epoch {
    Epoch {
        counter,
        region: region(),
        incarnation: incarnation(),
    }
}

fn stamp() -> RecordStamp {
    RecordStamp {
        epoch: epoch(4),
        shared_revision: 300,
    }
}

fn wrapped() -> WrappedMaterial {
    WrappedMaterial {
        wrapping_key: 2,
        bytes: bytes(0x44),
    }
}

fn new_material() -> NewMaterial {
    NewMaterial {
        material_id: material_id(),
        wrapped: wrapped(),
    }
}

fn proof() -> HandoverProof {
    HandoverProof {
        from: epoch(3),
        to: epoch(4),
        signature: bytes(0x55),
    }
}

fn pending() -> PendingRotation {
    PendingRotation {
        material_id: material_id(),
        kind: RotationKind::OnDemand,
        started: NOW,
    }
}

fn creation() -> ReplicaCreation {
    ReplicaCreation {
        principal: principal(),
        description: "a replica".to_owned(),
        policy: "{}".to_owned(),
        tags: tags(),
        disabled: false,
    }
}

fn wrapping_key_row() -> WrappingKeyRow {
    WrappingKeyRow {
        id: 2,
        root_key_id: [0x66; 16],
        wrapped: bytes(0x67),
        retired: true,
    }
}

fn hpke_key_row() -> HpkeKeyRow {
    HpkeKeyRow {
        id: 7,
        public: bytes(0x68),
        private_wrapped: bytes(0x69),
        valid_until: NOW,
        signature: bytes(0x6a),
    }
}

fn peer_region() -> PeerRegion {
    PeerRegion {
        name: other_region(),
        incarnation: incarnation(),
        signing_public: [0x6b; 32],
        hpke_key: 8,
        hpke_public: bytes(0x6c),
        hpke_valid_until: NOW,
        issuing_ca_spki_sha256: [0x6d; 32],
        endpoints: vec![
            "https://127.0.0.1:7000".to_owned(),
            "https://[::1]:7001".to_owned(),
        ],
        pinned_only: false,
        is_witness: false,
    }
}

fn published_endpoints() -> PublishedEndpoints {
    PublishedEndpoints {
        region: other_region(),
        incarnation: Incarnation([0x33; 16]),
        version: 7,
        members: [(4, "https://eu-4:7104".to_owned())].into(),
    }
}

fn renewal() -> RenewPeerHpkeKey {
    RenewPeerHpkeKey {
        peer: other_region(),
        incarnation: incarnation(),
        hpke_key: 9,
        hpke_public: bytes(0x6e),
        hpke_valid_until: NOW,
    }
}

fn shipment() -> Shipment<WrappedMaterial> {
    let record = SharedRecord {
        stamp: stamp(),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsage::EncryptDecrypt,
        origin: KeyOrigin::AwsKms,
        creation_date: NOW,
        current_material: Some(material_id()),
        current_rotation_date: Some(NOW),
        current_rotation_kind: Some(RotationKind::Automatic),
        rotation_automatic: true,
        rotation_period_days: 365,
        rotation_next_date: Some(NOW),
        on_demand_count: 3,
        pending: Some(pending()),
        replicas: BTreeMap::from([(other_region(), incarnation())]),
        primary_incarnation: Incarnation([0x34; 16]),
        kmip: None,
        handover: Some(epoch(5)),
        import: None,
        excluded: BTreeSet::new(),
        takeovers: Vec::new(),
        lost_home: None,
        lost_copies: BTreeSet::new(),
        linked: None,
        abandoned: BTreeMap::new(),
        is_adopted: false,
        history: None,
    };
    let material = MaterialInRecord {
        material_id: material_id(),
        rotation_date: Some(NOW),
        rotation_kind: Some(RotationKind::OnDemand),
        material: wrapped(),
        imported: None,
    };
    Shipment {
        from: region(),
        from_incarnation: incarnation(),
        to: other_region(),
        key: key(),
        body: ShipmentBody::Record {
            record: Box::new(record),
            replica_incarnation: incarnation(),
            materials: vec![material],
            complete: true,
            known_materials: Vec::new(),
            possession: None,
            creation: Some(creation()),
            proofs: vec![proof()],
        },
    }
}

fn receipt() -> Receipt {
    Receipt {
        from: other_region(),
        key: key(),
        stamp: Some(stamp()),
        incarnation: incarnation(),
        returned: None,
        cancelled: Vec::new(),
        rejoined: None,
        materials_held: vec![material_id(), MaterialId([0x23; 32])],
        complete: true,
        outcome: AcceptOutcome::HandoverDeclined {
            epoch_counter: 5,
            reason: "pending deletion".to_owned(),
        },
    }
}

fn proposal(command: Command) -> Proposal {
    Proposal {
        time: NOW,
        principal: Some(principal()),
        request: Some(RequestKey {
            operation: "CreateKey".to_owned(),
            id: "2f1c".to_owned(),
            parameters_hash: [0x77; 32],
        }),
        guard: Guard {
            keys: vec![(key(), Some(9)), (key(), None)],
            aliases: vec![(account(), alias(), Some(10)), (account(), alias(), None)],
            access_keys: Vec::new(),
            accounts: Vec::new(),
            iam: Vec::new(),
            wrapping_key: Some(2),
            decided_at: NOW,
        },
        command,
    }
}

/// An example log entry for every command, with the name of its line in the golden file.
pub(super) fn proposals() -> Vec<(&'static str, Proposal)> {
    let mut commands = region_commands();
    commands.extend(key_commands());
    commands.extend(multi_region_commands());
    commands.extend(import_commands());
    commands.extend(identity_commands());
    commands.extend(council_commands());
    commands.extend(iam_commands());
    commands.extend(key_hierarchy::hierarchy_commands());
    commands.extend(key_store_commands());
    commands.extend(proxy_store_commands());
    commands.push((
        "put-endpoints",
        Command::PutEndpoints(Box::new(published_endpoints())),
    ));
    commands.push((
        "linked-record",
        Command::AcceptShipment(Box::new(linked_shipment())),
    ));
    let progress = RecordBackupProgress {
        covered_index: 4_211,
        covered_at: Timestamp(1_767_225_600_000),
    };
    commands.push(("record-backup-progress", Command::RecordBackupProgress(progress)));
    commands.push((
        "require-backup",
        Command::RequireBackup(RequireBackup { required: true }),
    ));
    let adoption = AdoptBackupStore {
        store: AdoptedStore {
            id: [0x44; 16],
            location: "/mnt/backups".to_owned(),
        },
        settled_histories: vec![SettledHistory {
            incarnation: incarnation(),
            last_index: 42,
            is_ancestor: true,
        }],
    };
    commands.push(("adopt-backup-store", Command::AdoptBackupStore(adoption)));
    commands.extend(kmip::commands());
    commands.extend(grants::commands());
    commands.extend(parcels::commands());
    commands.push((
        "copy-peer-aliases",
        Command::CopyPeerAliases(CopyPeerAliases {
            aliases: vec![peer_alias()],
            removes: true,
        }),
    ));
    commands.push((
        "record-readers",
        Command::RecordReaders(RecordReaders {
            keys: vec![adopted_key()],
            accounts: Vec::new(),
        }),
    ));
    commands.push((
        "pause-reading-through",
        Command::PauseReadingThrough(PauseReadingThrough {
            region: paused_account().region,
            account: KeyName::FIRST.account,
            key_id: Some(KeyName::FIRST.key_id),
            paused: true,
        }),
    ));
    commands.push(("protect-account", Command::ProtectAccount(protected_account())));
    let partners = protected_account().partners;
    commands.push((
        "protect-by-default",
        Command::ProtectByDefault(ProtectByDefault { partners }),
    ));
    commands.push((
        "protect-keys",
        Command::ProtectKeys(ProtectKeys {
            keys: vec![KeyName::FIRST],
        }),
    ));
    let put = PutRevocationList {
        list: revocation_list(),
        replaces: vec![[8; 32]],
    };
    commands.push(("put-revocation-list", Command::PutRevocationList(Box::new(put))));
    let settle = SettleLostRevocation { id: 3, applies: true };
    commands.push(("settle-lost-revocation", Command::SettleLostRevocation(settle)));
    let mut proposals: Vec<_> = commands
        .into_iter()
        .map(|(name, command)| (name, proposal(command)))
        .collect();
    proposals.push(guarded_by_identities());
    proposals.push(guarded_by_policies());
    proposals
}

fn region_commands() -> Vec<(&'static str, Command)> {
    let bootstrap = Bootstrap {
        cluster: "concord-test".to_owned(),
        region: region(),
        incarnation: incarnation(),
        wrapping_key: wrapping_key_row(),
        hpke_key: hpke_key_row(),
        signing_public: [0x78; 32],
        signing_private_wrapped: bytes(0x79),
        feature_level: 1,
        is_witness: false,
    };
    let pulse = Pulse {
        readings: vec![(1, NOW), (3, Timestamp(0))],
    };
    vec![
        ("bootstrap", Command::Bootstrap(bootstrap)),
        ("pulse", Command::Pulse(pulse)),
        (
            "raise-feature-level",
            Command::RaiseFeatureLevel(RaiseFeatureLevel { level: 2 }),
        ),
    ]
}

fn region_row() -> Region {
    Region {
        cluster: "concord-test".to_owned(),
        name: region(),
        incarnation: incarnation(),
        feature_level: 1,
        log_time: NOW,
        wrapping_key: 2,
        hpke_key: 7,
        signing_public: [0x7a; 32],
        signing_private_wrapped: bytes(0x7b),
        alias_revision: 12,
        fenced: true,
        rollback_reporters: BTreeSet::new(),
        dismissed_by: None,
        default_partners: BTreeSet::new(),
        restored_copy: None,
        failover_suspended_until: None,
        applies_removals: false,
        as_of: None,
        restored_at: None,
        backup_required: false,
        covered_index: 0,
        covered_at: None,
        backup_store: None,
        settled_histories: Vec::new(),
        is_witness: false,
    }
}

fn bookkeeping_rows() -> [(&'static str, Row); 3] {
    let tombstone = Tombstone {
        key: key(),
        incarnation: incarnation(),
        stamp: stamp(),
        report_to: Some(other_region()),
        deleted_at: NOW,
        abandoned: BTreeMap::new(),
        proofs: Vec::new(),
        earlier: Vec::new(),
        deleted_by: Vec::new(),
    };
    let outbox = OutboxRow {
        peer: other_region(),
        record: key().into(),
        since: NOW,
        refusal: Some(Box::new(Refusal {
            reason: StoredReason::from_decoded("the key id is taken".to_owned()),
            count: 2,
            retry_after: NOW,
        })),
    };
    let answer = Answer {
        principal: principal(),
        operation: "CreateKey".into(),
        request_id: "2f1c".into(),
        parameters_hash: [0x77; 32],
        reply: Reply::KeyCreated {
            key_id: KeyId::uuid([0x7c; 16]),
        },
        remembered_at: NOW,
        sequence: 77,
    };
    [
        ("tombstone", Row::Tombstone(Arc::new(tombstone))),
        ("outbox", Row::Outbox(Arc::new(outbox))),
        ("answer", Row::Answer(Arc::new(answer))),
    ]
}

/// An example row of every kind, with the name of its line in the golden file.
pub(super) fn rows() -> Vec<(&'static str, Row)> {
    let alias = Alias {
        account: account(),
        alias: alias(),
        key_id: key().key_id,
        creation_date: NOW,
        last_updated_date: NOW,
        revision: 12,
    };
    let mut rows = vec![
        ("region", Row::Region(Arc::new(region_row()))),
        ("wrapping-key", Row::WrappingKey(Arc::new(wrapping_key_row()))),
        ("hpke-key", Row::HpkeKey(Arc::new(hpke_key_row()))),
        ("peer", Row::Peer(Arc::new(peer_region()))),
        ("key", Row::Key(Arc::new(key_row()))),
        ("orphan", Row::Key(Arc::new(orphan()))),
        ("linked-key", Row::Key(Arc::new(linked_key()))),
        ("destroyed-key", Row::Key(Arc::new(destroyed_key()))),
        ("material", Row::Material(Arc::new(material_row()))),
        ("alias", Row::Alias(Arc::new(alias))),
    ];
    rows.extend(bookkeeping_rows());
    rows.extend(import_rows());
    rows.extend(identity_rows());
    rows.extend(iam_rows());
    rows.extend(council_rows());
    rows.push(key_hierarchy::hierarchy_row());
    rows.extend(key_store_rows());
    rows.push(proxy_store_row());
    rows.push(("kmip-object", kmip::row()));
    rows.push(("adoption", Row::Adoption(Arc::new(adopted_key()))));
    let paused_key = Adoption {
        failures: adopted_key().readers,
        paused_at: Some(Timestamp(5)),
        public_key_sha256: Some([0x55; 32]),
        ..KeyName::FIRST.into()
    };
    rows.push(("paused-adoption", Row::Adoption(Arc::new(paused_key))));
    rows.push(("read-through", Row::ReadThrough(Arc::new(paused_account()))));
    rows.push(("peer-alias", Row::PeerAlias(Arc::new(peer_alias()))));
    rows.push((
        "protected-account",
        Row::ProtectedAccount(Arc::new(protected_account())),
    ));
    rows.push((
        "revocation-list",
        Row::RevocationList(Arc::new(revocation_list())),
    ));
    let lost = LostRevocation {
        id: 3,
        revocation: Revocation::Key(key()),
        decision: None,
    };
    rows.push(("lost-revocation", Row::LostRevocation(Arc::new(lost))));
    rows.extend(grants::rows());
    rows.extend(parcels::rows());
    rows.push(("kmip-region", kmip::region_row()));
    rows.push(("endpoints", Row::Endpoints(Arc::new(published_endpoints()))));
    let waiting = WaitingMaterial {
        key: key(),
        material_id: material_id(),
        log_index: 4_212,
        is_reimport: false,
    };
    rows.push(("waiting-material", Row::WaitingMaterial(Arc::new(waiting))));
    rows
}

fn destroyed_key() -> Key {
    let mut key = key_row();
    key.deletion.as_mut().unwrap().is_final = true;
    key
}

fn linked_key() -> Key {
    let mut key = key_row();
    key.multi_region.as_mut().unwrap().link = Some(Box::new(Link {
        in_force: true,
        aliases: [alias()].into(),
        enabled: true,
        has_disabled: true,
        ..Link::default()
    }));
    key
}

fn linked_shipment() -> Shipment<WrappedMaterial> {
    let mut shipment = shipment();
    if let ShipmentBody::Record { record, .. } = &mut shipment.body {
        record.linked = Some(Box::new(Linked {
            policy: "{}".into(),
            tags: tags(),
            aliases: [alias()].into(),
            enabled: true,
            disables: Vec::new(),
            protected: None,
        }));
    }
    shipment
}
