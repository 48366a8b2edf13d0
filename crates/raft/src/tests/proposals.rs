//! The commands that the tests propose.

use kms_domain::model::command::{Bootstrap, CreateKey, NewMaterial, Pulse};
use kms_domain::model::key::{KeyName, WrappedMaterial};
use kms_domain::model::rows::{HpkeKeyRow, WrappingKeyRow};
use kms_domain::vocabulary::{Incarnation, KeyId, KeyOrigin, KeySpec, KeyUsage, MaterialId, Timestamp};
use kms_domain::{Command, Guard, Proposal};

use super::region::REGION;
use super::timing::{long_deadline, retry};
use crate::{Applied, Node, ProposeError};

pub(super) fn proposal(command: Command) -> Proposal {
    Proposal {
        time: Timestamp(1),
        principal: None,
        request: None,
        guard: Guard::default(),
        command,
    }
}

pub(super) fn bootstrap_proposal() -> Proposal {
    proposal(Command::Bootstrap(Bootstrap {
        cluster: "test".to_owned(),
        region: REGION.parse().unwrap(),
        incarnation: Incarnation([1; 16]),
        wrapping_key: WrappingKeyRow {
            id: 1,
            root_key_id: [2; 16],
            wrapped: [3; 40].as_slice().into(),
            retired: false,
        },
        hpke_key: HpkeKeyRow {
            id: 1,
            public: [4; 32].as_slice().into(),
            private_wrapped: [5; 40].as_slice().into(),
            valid_until: Timestamp(u64::MAX),
            signature: [6; 64].as_slice().into(),
        },
        signing_public: [7; 32],
        signing_private_wrapped: [8; 40].as_slice().into(),
        feature_level: kms_proto::floor::OLDEST_SERVED_LEVEL,
        is_witness: false,
    }))
}

/// A command that advances log time to `time`. It is a write whose effect is easy to check.
pub(super) fn pulse(time: u64) -> Proposal {
    proposal(Command::Pulse(Pulse {
        readings: vec![(1, Timestamp(time))],
    }))
}

pub(super) fn key_name(number: u64) -> KeyName {
    let mut id = [0; 16];
    id[8..].copy_from_slice(&number.to_be_bytes());
    KeyName {
        account: "123456789012".parse().unwrap(),
        key_id: KeyId::uuid(id),
    }
}

pub(super) fn create_key(number: u64) -> Proposal {
    let mut material_id = [0; 32];
    material_id[..8].copy_from_slice(&number.to_be_bytes());
    proposal(Command::CreateKey(Box::new(CreateKey {
        name: key_name(number),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsage::EncryptDecrypt,
        origin: KeyOrigin::AwsKms,
        description: format!("key {number}"),
        policy: String::new(),
        tags: Default::default(),
        multi_region: None,
        material: Some(NewMaterial {
            material_id: MaterialId(material_id),
            wrapped: WrappedMaterial {
                wrapping_key: 1,
                bytes: [9; 80].as_slice().into(),
            },
        }),
    })))
}

/// Proposes a command and asserts that the state machine accepts it.
pub(super) async fn write(node: &Node, proposal: &Proposal) -> Applied {
    let applied = node.propose(proposal, long_deadline()).await.unwrap();
    applied.reply.clone().unwrap();
    applied
}

/// Like [`write`], but repeats the proposal if a change of leader leaves its outcome unknown. The state
/// machine may reject the repetition, because the first attempt may have been applied.
pub(super) async fn write_despite_elections(node: &Node, proposal: &Proposal) -> Applied {
    let mut is_repeated = false;
    retry("a proposal has a known outcome", async || {
        let outcome = node.propose(proposal, long_deadline()).await;
        if matches!(outcome, Err(ProposeError::Unknown(_))) {
            is_repeated = true;
            return None;
        }
        let applied = outcome.unwrap();
        assert!(applied.reply.is_ok() || is_repeated, "{applied:?}");
        Some(applied)
    })
    .await
}
