//! Examples of a KMIP object and its commands.

use super::*;
use kms_domain::model::kmip::{
    ChangeKmipObject, CreateKmipObject, DisableKmipCopy, KmipAttribute, KmipContent, KmipCopy, KmipObject,
    KmipRevocation, ReplicateKmipObject,
};
use kms_domain::model::kmip_regions::{
    AccountScope, KmipCoverage, KmipRegion, KmipReservation, RecordKmipCoverage, ReserveKmipChange,
};
use kms_domain::vocabulary::{KmipObjectType, KmipState};

fn object() -> KmipObject {
    KmipObject {
        scope: "orders".parse().unwrap(),
        content: KmipContent {
            object_type: KmipObjectType::SecretData,
            data_type: 2,
            key_format: 1,
            length_bytes: 96,
            is_generated: true,
        },
        regions: [region(), other_region()].into(),
        state: KmipState::Destroyed,
        last_change_date: Timestamp(6),
        activation_date: Some(Timestamp(1)),
        deactivation_date: Some(Timestamp(2)),
        compromise_date: Some(Timestamp(4)),
        destroy_date: Some(Timestamp(5)),
        revocation: Some(KmipRevocation {
            code: 2,
            message: Some("leaked".into()),
            occurrence_date: Some(Timestamp(3)),
        }),
        attributes: vec![KmipAttribute {
            name: "Name".into(),
            index: 1,
            value: bytes(7),
            object_name: Some("master".into()),
        }],
        identifier: None,
        replaces: None,
        is_disabled: false,
    }
}

pub(super) fn commands() -> [(&'static str, Command); 8] {
    let create = CreateKmipObject {
        name: key(),
        object: object(),
        incarnation: incarnation(),
        material: new_material(),
    };
    let change = ChangeKmipObject {
        key: key(),
        revision: 9,
        object: object(),
    };
    let replicate = ReplicateKmipObject {
        key: key(),
        region: other_region(),
        incarnation: incarnation(),
    };
    let import = CreateKmipObject {
        object: KmipObject {
            identifier: Some("150".into()),
            replaces: Some(key()),
            ..object()
        },
        ..create.clone()
    };
    let record = RecordKmipCoverage {
        region: other_region(),
        incarnation: incarnation(),
        coverage: coverage(),
        sent_at: Timestamp(8),
        has_shipped_all: true,
    };
    let reserve = ReserveKmipChange {
        region: other_region(),
        incarnation: incarnation(),
        reservation: reservation(),
    };
    let disable = DisableKmipCopy {
        key: key(),
        stamp: stamp(),
        state: KmipState::Destroyed,
    };
    [
        ("import-kmip-object", Command::CreateKmipObject(Box::new(import))),
        (
            "record-kmip-coverage",
            Command::RecordKmipCoverage(Box::new(record)),
        ),
        (
            "reserve-kmip-change",
            Command::ReserveKmipChange(Box::new(reserve)),
        ),
        ("create-kmip-object", Command::CreateKmipObject(Box::new(create))),
        ("change-kmip-object", Command::ChangeKmipObject(Box::new(change))),
        ("replicate-kmip-object", Command::ReplicateKmipObject(replicate)),
        ("recover-kmip-object", Command::RecoverKmipObject(key())),
        ("disable-kmip-copy", Command::DisableKmipCopy(Box::new(disable))),
    ]
}

pub(super) fn row() -> Row {
    Row::Key(Arc::new(Key {
        spec: KeySpec::Kmip,
        origin: KeyOrigin::Kmip,
        import: None,
        kmip: Some(Box::new(KmipCopy {
            object: object(),
            copies_needed: 1,
            reported: None,
        })),
        ..key_row()
    }))
}

fn coverage() -> KmipCoverage {
    KmipCoverage {
        log_index: 9,
        copies: 1,
        holders: vec![incarnation()],
        exceptions: [AccountScope {
            account: key().account,
            scope: object().scope,
        }]
        .into(),
    }
}

fn reservation() -> KmipReservation {
    KmipReservation {
        key: key(),
        scope: object().scope,
        revision: 1,
        labels: vec![[5; 32]],
        has_too_few_copies: true,
        at: Timestamp(7),
    }
}

pub(super) fn region_row() -> Row {
    Row::KmipRegion(Arc::new(KmipRegion {
        region: other_region(),
        incarnation: incarnation(),
        coverage: Some(coverage()),
        reservations: vec![reservation()],
    }))
}
