//! A bootstrapped region to run commands in.

use crate::model::command::{
    Bootstrap, CreateKey, DeleteImportedKeyMaterial, ImportKeyMaterial, NewMaterial, Pulse, RotateKey,
    SetAlias,
};
use crate::model::key::{Key, KeyName, Material, WrappedMaterial};
use crate::model::multi_region::{Replica, ReplicaPhase};
use crate::model::rows::{HpkeKeyRow, ImportParameters, Row, WrappingKeyRow};
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{
    AccountId, ImportTokenId, ImportType, Incarnation, KeyArn, KeyId, KeyOrigin, KeySpec, KeyUsage,
    MaterialId, Timestamp, WrappingAlgorithm, WrappingKeySpec,
};
use crate::{Applied, Command, Guard, KmsError, Proposal, Reply, State};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The time on every clock when a test begins: 2026-01-01.
pub(crate) const START: Timestamp = Timestamp(1_767_225_600_000);
pub(crate) const DAY_MS: u64 = crate::vocabulary::time::DAY_MS;

pub(crate) struct TestRegion {
    pub(crate) state: State,
    pub(crate) now: Timestamp,
    pub(crate) log_index: u64,
}

impl TestRegion {
    /// Creates a bootstrapped region that has applied its first pulse.
    pub(crate) fn new() -> Self {
        let mut region = Self {
            state: State::default(),
            now: START,
            log_index: 0,
        };
        region.run(bootstrap()).expect("bootstrap");
        region.pulse();
        region
    }

    pub(crate) fn apply(&mut self, proposal: &Proposal) -> Applied {
        self.log_index += 1;
        self.state.apply(self.log_index, proposal)
    }

    pub(crate) fn proposal(&self, command: Command) -> Proposal {
        Proposal {
            time: self.now,
            principal: None,
            request: None,
            guard: Guard::default(),
            command,
        }
    }

    pub(crate) fn run_applied(&mut self, command: Command) -> Applied {
        let proposal = self.proposal(command);
        self.apply(&proposal)
    }

    pub(crate) fn run(&mut self, command: Command) -> Result<Reply, KmsError> {
        self.run_applied(command).result
    }

    /// Asserts that the command is refused and changes nothing. Returns the AWS exception name and the
    /// message.
    pub(crate) fn refusal(&mut self, command: Command) -> (&'static str, String) {
        let before = self.state.clone();
        let refusal = self.run(command).expect_err("refused");
        assert_eq!(self.state, before, "a refused command changes nothing");
        (refusal.exception(), refusal.to_string())
    }

    /// Applies a pulse in which all three nodes read `self.now`.
    pub(crate) fn pulse(&mut self) -> Applied {
        let now = self.now;
        self.run_applied(Command::Pulse(Pulse {
            readings: vec![(1, now), (2, now), (3, now)],
        }))
    }

    pub(crate) fn after_days(&mut self, days: u64) -> Applied {
        self.now = self.now.plus_ms(days * DAY_MS);
        self.pulse()
    }

    pub(crate) fn create(&mut self, number: u8) -> KeyName {
        let command = create_key(number);
        let name = command.name;
        self.run(Command::CreateKey(Box::new(command))).expect("created");
        name
    }

    pub(crate) fn create_with(&mut self, number: u8, change: impl FnOnce(&mut CreateKey)) -> KeyName {
        let mut command = create_key(number);
        change(&mut command);
        let name = command.name;
        self.run(Command::CreateKey(Box::new(command))).expect("created");
        name
    }

    /// Creates a multi-Region primary with active replicas in these regions.
    pub(crate) fn create_primary(&mut self, number: u8, replicas: &[&str]) -> KeyName {
        let name = self.create_with(number, make_multi_region);
        self.edit(name, |key| {
            let multi_region = key.multi_region.as_mut().expect("multi-Region");
            for region in replicas {
                let replica = Replica {
                    incarnation: Incarnation([9; 16]),
                    phase: ReplicaPhase::Active,
                    acknowledged: None,
                    creation: None,
                    imports_revision: 0,
                    declined: None,
                    excluded: false,
                };
                multi_region
                    .replicas
                    .insert(region.parse().expect("region"), replica);
            }
        });
        name
    }

    /// Edits a key's row directly, to reach a state that would otherwise need other regions' messages.
    pub(crate) fn edit(&mut self, name: KeyName, change: impl FnOnce(&mut Key)) {
        let mut key = self.key(name);
        change(&mut key);
        let row = Row::Key(Arc::new(key));
        let changed = row.key();
        let rows: Vec<Row> = self
            .state
            .rows()
            .map(|old| if old.key() == changed { row.clone() } else { old })
            .collect();
        self.state = State::from_rows(rows);
    }

    pub(crate) fn key(&self, name: KeyName) -> Key {
        self.state.key(&name).expect("the key exists").as_ref().clone()
    }

    pub(crate) fn arn(&self, name: KeyName) -> KeyArn {
        self.state.key_arn(&name).expect("bootstrapped")
    }

    pub(crate) fn alias(&mut self, alias: &str, key: KeyName) {
        self.run(Command::CreateAlias(set_alias(alias, key)))
            .expect("alias created");
    }
}

/// Imported keys.
impl TestRegion {
    /// Creates a symmetric key of origin EXTERNAL, without material.
    pub(crate) fn create_imported(&mut self, number: u8) -> KeyName {
        self.create_with(number, make_imported)
    }

    /// Stores an import token.
    pub(crate) fn put_token(&mut self, key: KeyName, number: u8) {
        let parameters = import_parameters(key, number, self.now);
        self.run(Command::PutImportParameters(Box::new(parameters)))
            .expect("a token");
    }

    /// Imports material `number` with a new token. Like a node, it makes this a reimport if the key already
    /// has the material.
    pub(crate) fn import(&mut self, key: KeyName, number: u8) -> Result<Reply, KmsError> {
        self.import_with(key, number, |_| {})
    }

    pub(crate) fn import_with(
        &mut self,
        key: KeyName,
        number: u8,
        change: impl FnOnce(&mut ImportKeyMaterial),
    ) -> Result<Reply, KmsError> {
        let mut token = number;
        while self
            .state
            .import_parameters(&key, &ImportTokenId([token; 32]))
            .is_some()
        {
            token = token.wrapping_add(50);
        }
        self.put_token(key, token);
        let mut command = import_of(key, number);
        command.token = ImportTokenId([token; 32]);
        if self.state.material(&key, &MaterialId([number; 32])).is_some() {
            command.import_type = ImportType::Existing;
            command.matched = Some(MaterialId([number; 32]));
        }
        change(&mut command);
        self.run(Command::ImportKeyMaterial(Box::new(command)))
    }

    pub(crate) fn delete_import(&mut self, key: KeyName, number: u8) -> Applied {
        self.run_applied(Command::DeleteImportedKeyMaterial(DeleteImportedKeyMaterial {
            key,
            material_id: Some(MaterialId([number; 32])),
        }))
    }

    pub(crate) fn material_row(&self, key: KeyName, number: u8) -> Material {
        let row = self.state.material(&key, &MaterialId([number; 32]));
        row.expect("the material is known").as_ref().clone()
    }
}

pub(crate) fn make_imported(command: &mut CreateKey) {
    command.origin = KeyOrigin::External;
    command.material = None;
}

pub(crate) fn import_parameters(key: KeyName, number: u8, now: Timestamp) -> ImportParameters {
    ImportParameters {
        id: ImportTokenId([number; 32]),
        key,
        algorithm: WrappingAlgorithm::RsaesOaepSha256,
        wrapping_key_spec: WrappingKeySpec::Rsa3072,
        public_sha256: [number; 32],
        private_wrapped: material(number).wrapped,
        expires: now.plus_days(1),
        used: None,
    }
}

/// Returns the command for the first import of material `number`.
pub(crate) fn import_of(key: KeyName, number: u8) -> ImportKeyMaterial {
    ImportKeyMaterial {
        key,
        token: ImportTokenId([number; 32]),
        request_sha256: [number; 32],
        import_type: ImportType::New,
        matched: None,
        material: material(number),
        commitment: material(number).wrapped,
        expires: None,
        description: None,
    }
}

pub(crate) fn account() -> AccountId {
    "111122223333".parse().expect("account")
}

pub(crate) fn key_name(number: u8) -> KeyName {
    KeyName {
        account: account(),
        key_id: KeyId::uuid([number; 16]),
    }
}

pub(crate) fn make_multi_region(command: &mut CreateKey) {
    command.name.key_id = KeyId::multi_region(command.name.key_id.bytes);
    command.multi_region = Some(Incarnation([5; 16]));
}

pub(crate) fn set_alias(alias: &str, key: KeyName) -> SetAlias {
    let alias = alias.parse().expect("alias");
    SetAlias { alias, key }
}

pub(crate) fn material(number: u8) -> NewMaterial {
    NewMaterial {
        material_id: MaterialId([number; 32]),
        wrapped: WrappedMaterial {
            wrapping_key: 1,
            bytes: Arc::from([number; 48]),
        },
    }
}

pub(crate) fn rotate(key: KeyName, number: u8) -> RotateKey {
    let material = material(number);
    RotateKey { key, material }
}

pub(crate) fn create_key(number: u8) -> CreateKey {
    CreateKey {
        name: key_name(number),
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsage::EncryptDecrypt,
        origin: KeyOrigin::AwsKms,
        description: String::new(),
        policy: String::new(),
        tags: Tags::new(),
        multi_region: None,
        material: Some(material(number)),
    }
}

pub(crate) fn bootstrap() -> Command {
    Command::Bootstrap(Bootstrap {
        cluster: "test".into(),
        region: "us-east-1".parse().expect("region"),
        incarnation: Incarnation([1; 16]),
        wrapping_key: WrappingKeyRow {
            id: 1,
            root_key_id: [1; 16],
            wrapped: Arc::from([1; 60]),
            retired: false,
        },
        hpke_key: HpkeKeyRow {
            id: 1,
            public: Arc::from([2; 32]),
            private_wrapped: Arc::from([3; 60]),
            valid_until: START.plus_days(90),
            signature: Arc::from([4; 64]),
        },
        signing_public: [5; 32],
        signing_private_wrapped: Arc::from([6; 60]),
        feature_level: 1,
        is_witness: false,
    })
}

pub(crate) fn tags(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    let owned = pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
    owned.collect()
}

/// Returns every row except the stored replies, which callers cannot see.
pub(crate) fn visible_rows(state: &State) -> BTreeMap<crate::RowKey, Row> {
    let rows = state.rows().filter(|row| !matches!(row, Row::Answer(_)));
    rows.map(|row| (row.key(), row)).collect()
}
