//! Examples of a KMIP object and its commands.

use super::*;
use kms_domain::model::kmip::{
    ChangeKmipObject, CreateKmipObject, KmipAttribute, KmipContent, KmipCopy, KmipObject, KmipRevocation,
    ReplicateKmipObject,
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
    }
}

pub(super) fn commands() -> [(&'static str, Command); 4] {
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
    [
        ("create-kmip-object", Command::CreateKmipObject(Box::new(create))),
        ("change-kmip-object", Command::ChangeKmipObject(Box::new(change))),
        ("replicate-kmip-object", Command::ReplicateKmipObject(replicate)),
        ("recover-kmip-object", Command::RecoverKmipObject(key())),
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
        })),
        ..key_row()
    }))
}
