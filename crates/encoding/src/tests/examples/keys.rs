//! Examples of the commands and rows of keys.

use super::*;
use kms_domain::model::command::{AdoptKey, BeginHandovers, CreateKeyFor, RecoverKey};

pub(super) fn key_commands() -> Vec<(&'static str, Command)> {
    let key = key();
    let create = CreateKey {
        name: key,
        spec: KeySpec::MlKem1024,
        usage: KeyUsage::EncapsulateDecapsulate,
        origin: KeyOrigin::ExternalKeyStore,
        description: "payroll".to_owned(),
        policy: "{}".to_owned(),
        tags: tags(),
        multi_region: Some(incarnation()),
        material: Some(new_material()),
    };
    let create_for = CreateKeyFor {
        owner: "us-east-1".parse().unwrap(),
        key: create.clone(),
    };
    let description = UpdateKeyDescription {
        key,
        description: "new".to_owned(),
    };
    let policy = PutKeyPolicy {
        key,
        policy: "{}".to_owned(),
    };
    let deletion = ScheduleKeyDeletion {
        key,
        pending_window_days: 7,
    };
    let set_alias = SetAlias { alias: alias(), key };
    let delete_alias = DeleteAlias {
        account: account(),
        alias: alias(),
    };
    let tag = TagResource {
        key,
        tags: vec![("b".to_owned(), "1".to_owned()), ("a".to_owned(), "2".to_owned())],
    };
    let untag = UntagResource {
        key,
        tag_keys: vec!["b".to_owned(), "a".to_owned()],
    };
    let enable_rotation = EnableKeyRotation { key, period_days: 90 };
    let rotate = RotateKey {
        key,
        material: new_material(),
    };
    vec![
        (
            "create-service-key",
            Command::CreateServiceKey(Box::new(CreateServiceKey {
                key: create.clone(),
                alias: "alias/aws/s3".parse().unwrap(),
            })),
        ),
        (
            "adopt-key",
            Command::AdoptKey(Box::new(AdoptKey {
                key: create.clone(),
                aliases: ["alias/app".parse().unwrap()].into(),
                enabled: true,
                rotation_period_days: Some(90),
                replicas: ["eu-west-1".parse().unwrap()].into(),
                is_replica: true,
                public_key_sha256: None,
            })),
        ),
        (
            "recover-key",
            Command::RecoverKey(Box::new(RecoverKey {
                key: key_row(),
                materials: vec![material_row()],
                incarnation: incarnation(),
                survived_destruction: Some(Timestamp(1_767_225_600_000)),
            })),
        ),
        ("create-key", Command::CreateKey(Box::new(create))),
        ("link-key", Command::LinkKey(LinkKey { key, links: true })),
        ("reprieve-key", Command::ReprieveKey(key)),
        ("enable-key", Command::EnableKey(key)),
        ("disable-key", Command::DisableKey(key)),
        (
            "update-key-description",
            Command::UpdateKeyDescription(description),
        ),
        ("put-key-policy", Command::PutKeyPolicy(policy)),
        ("schedule-key-deletion", Command::ScheduleKeyDeletion(deletion)),
        ("cancel-key-deletion", Command::CancelKeyDeletion(key)),
        ("create-alias", Command::CreateAlias(set_alias.clone())),
        ("create-key-for", Command::CreateKeyFor(Box::new(create_for))),
        ("delete-alias-of", Command::DeleteAliasOf(set_alias.clone())),
        ("update-alias", Command::UpdateAlias(set_alias)),
        ("delete-alias", Command::DeleteAlias(delete_alias)),
        ("tag-resource", Command::TagResource(tag)),
        ("untag-resource", Command::UntagResource(untag)),
        ("enable-key-rotation", Command::EnableKeyRotation(enable_rotation)),
        ("disable-key-rotation", Command::DisableKeyRotation(key)),
        ("rotate-key-on-demand", Command::RotateKeyOnDemand(rotate.clone())),
        (
            "rotate-key-automatically",
            Command::RotateKeyAutomatically(rotate),
        ),
    ]
}

pub(super) fn multi_region_commands() -> Vec<(&'static str, Command)> {
    let replicate = ReplicateKey {
        key: key(),
        region: other_region(),
        incarnation: incarnation(),
        description: "a replica".to_owned(),
        policy: "{}".to_owned(),
        tags: tags(),
    };
    let update_primary = UpdatePrimaryRegion {
        key: key(),
        target: other_region(),
        proof: proof(),
    };
    vec![
        ("replicate-key", Command::ReplicateKey(Box::new(replicate))),
        (
            "update-primary-region",
            Command::UpdatePrimaryRegion(update_primary.clone()),
        ),
        (
            "begin-handovers",
            Command::BeginHandovers(BeginHandovers {
                handovers: vec![update_primary],
            }),
        ),
        ("accept-shipment", Command::AcceptShipment(Box::new(shipment()))),
        ("note-receipt", Command::NoteReceipt(Box::new(receipt()))),
        ("pair-region", Command::PairRegion(Box::new(peer_region()))),
        ("unpair-region", Command::UnpairRegion(other_region())),
        ("mark-all-dirty", Command::MarkAllDirty(other_region())),
        ("add-hpke-key", Command::AddHpkeKey(Box::new(hpke_key_row()))),
        (
            "renew-peer-hpke-key",
            Command::RenewPeerHpkeKey(Box::new(renewal())),
        ),
    ]
}

/// A copy that claims the primary role of its key.
pub(super) fn orphan() -> Key {
    let mut key = key_row();
    let yielded = Yield {
        incarnation: incarnation(),
        signature: bytes(0x56),
    };
    if let Some(copy) = &mut key.multi_region {
        copy.failover = Some(Box::new(FailoverProgress {
            resolution: 7,
            claims: true,
            abstains: true,
            yielded_to: BTreeSet::from([region()]),
            yielded_by: BTreeMap::from([(other_region(), yielded)]),
            behind: BTreeMap::from([(region(), incarnation())]),
            yielded_before: 0,
        }));
    }
    key
}

pub(super) fn key_row() -> Key {
    let replica = Replica {
        incarnation: incarnation(),
        phase: ReplicaPhase::Active,
        acknowledged: Some(stamp()),
        creation: Some(Box::new(creation())),
        imports_revision: 0,
        declined: None,
        excluded: false,
    };
    let handover = Handover {
        target: other_region(),
        epoch: epoch(5),
        since: NOW,
    };
    let multi_region = MultiRegion {
        role: Role::Replica,
        epoch: epoch(4),
        shared_revision: 300,
        epoch_promised: 6,
        incarnation: incarnation(),
        replicas: [(other_region(), replica)].into_iter().collect(),
        creating: true,
        handover: Some(Box::new(handover)),
        proofs: vec![proof()],
        failover: None,
        takeovers: Vec::new(),
        lost_home: None,
        break_glass_digest: None,
        history: None,
        lost_copies: BTreeSet::new(),
        link: None,
        abandoned: BTreeMap::new(),
        unconfirmed: false,
    };
    let deletion = Deletion {
        pending_window_days: 30,
        shown_date: Some(NOW),
        deadline: DeletionDeadline::At(NOW),
        is_final: false,
    };
    let rotation = Rotation {
        automatic: true,
        period_days: 365,
        next_date: Some(NOW),
        on_demand_count: 3,
        pending: Some(Box::new(pending())),
    };
    Key {
        name: key(),
        spec: KeySpec::EccSecgP256k1,
        usage: KeyUsage::SignVerify,
        origin: KeyOrigin::External,
        creation_date: NOW,
        description: "payroll".to_owned(),
        policy: "{}".into(),
        tags: tags(),
        enabled: true,
        deletion: Some(deletion),
        rotation,
        current_material: Some(material_id()),
        import: Some(Box::<Import>::default()),
        next_material_sequence: 4,
        kmip: None,
        store: None,
        multi_region: Some(Box::new(multi_region)),
        revisions: Revisions {
            authz: 1,
            tags: 2,
            description: 3,
            material: 4,
        },
    }
}

pub(super) fn material_row() -> Material {
    Material {
        key: key(),
        material_id: material_id(),
        sequence: 3,
        wrapped: Some(wrapped()),
        revision: 2,
        rotation_date: Some(NOW),
        rotation_kind: Some(RotationKind::Automatic),
        held_by: [other_region()].into_iter().collect(),
        imported: None,
    }
}
