//! The test state that decoded commands, rows and shipments are applied to: two paired regions with replicas
//! of each other's keys. `here` is the region under test and `there` is its peer.
//!
//! The names match `crates/encoding/tests/golden`, so golden entries refer to keys that exist. The signing
//! and HPKE keys are real. The key material is not, because nothing here unwraps it.

use crate::no_crypto::NoCrypto;
use crate::region_keys::{LOCAL_KEYS, PEER_KEYS, RegionKeys, WRAPPING_KEY};
use kms_domain::messages::{AnyReceipt, AnyShipment, any_outcome, any_receipt, receive_record, ship_record};
use kms_domain::model::command::{
    CreateAccessKey, CreateAccount, CreateKey, EnableKeyRotation, ImportKeyMaterial, NewMaterial, Pulse,
    ReplicateKey, ScheduleKeyDeletion, SetAlias, UpdatePrimaryRegion,
};
use kms_domain::model::identity::IdentityId;
use kms_domain::model::key::{KeyName, WrappedMaterial};
use kms_domain::model::multi_region::{HandoverProof, RecordId};
use kms_domain::model::rows::{ImportParameters, Region};
use kms_domain::multi_region::Reseal;
use kms_domain::vocabulary::{
    AccessKeyId, AccountId, Epoch, ImportTokenId, ImportType, Incarnation, KeyId, KeyOrigin, KeySpec,
    KeyUsage, MaterialId, Principal, RegionName, Timestamp, WrappingAlgorithm, WrappingKeySpec,
};
use kms_domain::{Command, Guard, Proposal, Reply, State};
use std::sync::{Arc, LazyLock};

pub(crate) const CLUSTER: &str = "concord-test";

/// The time on every clock.
pub(crate) const NOW: Timestamp = Timestamp(1_795_000_000_123);

const DAY_MS: u64 = 86_400_000;

/// A region's state and its last applied log index.
#[derive(Clone)]
pub(crate) struct Log {
    pub(crate) state: State,
    pub(crate) index: u64,
}

impl Log {
    fn bootstrapped(own: &RegionKeys, peer: &RegionKeys) -> Self {
        let (state, index) = (State::default(), 0);
        let mut log = Self { state, index };
        log.run(own.bootstrap());
        log.run(peer.as_pinned());
        log
    }

    fn region(&self) -> &Region {
        self.state.region().expect("the region is bootstrapped")
    }

    /// Applies a command as the test user. Panics if the command fails.
    pub(crate) fn run(&mut self, command: Command) -> Reply {
        self.index += 1;
        self.state
            .apply(self.index, &proposal(command))
            .result
            .expect("setup commands succeed")
    }

    fn pulse_at(&mut self, now: Timestamp) {
        let readings = vec![(1, now), (2, now), (3, now)];
        self.run(Command::Pulse(Pulse { readings }));
    }

    fn create(&mut self, key: KeyName, material: u8) {
        self.run(Command::CreateKey(Box::new(create_key(key, material))));
    }

    /// Creates a key with origin EXTERNAL and no material.
    fn create_external(&mut self, key: KeyName) {
        self.run(Command::CreateKey(Box::new(CreateKey {
            origin: KeyOrigin::External,
            material: None,
            ..create_key(key, 0)
        })));
    }

    fn import(&mut self, key: KeyName, material: u8, import_type: ImportType) {
        let parameters = import_parameters(key, material);
        let token = parameters.id;
        self.run(Command::PutImportParameters(Box::new(parameters)));
        let material = new_material(material);
        self.run(Command::ImportKeyMaterial(Box::new(ImportKeyMaterial {
            key,
            token,
            request_sha256: [0x77; 32],
            import_type,
            matched: (import_type == ImportType::Existing).then_some(material.material_id),
            commitment: material.wrapped.clone(),
            material,
            expires: Some(NOW.plus_days(1)),
            description: Some("from the safe".to_owned()),
        })));
    }

    fn replicate(&mut self, key: KeyName, to: &RegionKeys) {
        self.run(Command::ReplicateKey(Box::new(ReplicateKey {
            key,
            region: to.owner.region.clone(),
            incarnation: Incarnation([0x33; 16]),
            description: "a replica".to_owned(),
            policy: String::new(),
            tags: [("owner".to_owned(), "Zoë".to_owned())].into(),
        })));
    }
}

/// Both regions, and the shipments and receipts that they produced during setup.
pub(crate) struct World {
    pub(crate) here: Log,
    pub(crate) there: Log,
    pub(crate) shipments: Vec<AnyShipment<Arc<[u8]>>>,
    pub(crate) receipts: Vec<AnyReceipt>,
}

static WORLD: LazyLock<World> = LazyLock::new(World::new);

impl World {
    /// Returns the shared instance, which is built on first use.
    pub(crate) fn get() -> &'static Self {
        &WORLD
    }

    fn new() -> Self {
        let mut world = Self {
            here: Log::bootstrapped(&LOCAL_KEYS, &PEER_KEYS),
            there: Log::bootstrapped(&PEER_KEYS, &LOCAL_KEYS),
            shipments: Vec::new(),
            receipts: Vec::new(),
        };
        world.leave_a_tombstone();
        world.add_local_keys();
        world.add_multi_region_keys();
        world.imported_keys();
        world.identities();
        world
    }

    /// Creates a local replica and deletes it.
    fn leave_a_tombstone(&mut self) {
        let (key, scheduled_at) = (multi_region_key(0x14), Timestamp(NOW.0 - 9 * DAY_MS));
        self.there.create(key, 0x14);
        self.there.replicate(key, &LOCAL_KEYS);
        self.deliver_to_local(key);
        self.here.run(Command::ScheduleKeyDeletion(ScheduleKeyDeletion {
            key,
            pending_window_days: 7,
        }));
        self.here.pulse_at(scheduled_at);
        self.here.pulse_at(NOW);
        assert!(self.here.state.tombstone(&key).is_some());
    }

    fn add_local_keys(&mut self) {
        let (plain, ending) = (plain_key(0x7c), plain_key(0x7d));
        self.here.create(plain, 1);
        self.here.run(Command::EnableKeyRotation(EnableKeyRotation {
            key: plain,
            period_days: 90,
        }));
        self.here.create(ending, 2);
        self.here.run(Command::ScheduleKeyDeletion(ScheduleKeyDeletion {
            key: ending,
            pending_window_days: 7,
        }));
    }

    /// Adds five keys: two local primaries (one replicated, one not yet shipped), a local replica, a replica
    /// whose shipment has not arrived, and a key whose primary role is being handed over to this region.
    fn add_multi_region_keys(&mut self) {
        let (held, in_flight) = (multi_region_key(0x11), multi_region_key(0x13));
        self.here.create(held, 0x22);
        self.here.run(Command::CreateAlias(SetAlias {
            alias: "alias/payroll".parse().expect("an alias"),
            key: held,
        }));
        self.here.replicate(held, &PEER_KEYS);
        self.deliver_to_peer(held);
        self.here.create(in_flight, 0x13);
        self.here.replicate(in_flight, &PEER_KEYS);

        let (replica, requested, moving) = (
            multi_region_key(0x12),
            multi_region_key(0x15),
            multi_region_key(0x16),
        );
        for (key, material) in [(replica, 0x12), (requested, 0x15), (moving, 0x16)] {
            self.there.create(key, material);
            self.there.replicate(key, &LOCAL_KEYS);
        }
        self.deliver_to_local(replica);
        self.record_undelivered(&requested.into());
        self.deliver_to_local(moving);
        self.hand_over_to_here(moving);
    }

    /// Adds three keys with origin EXTERNAL: one that awaits an import, one with material and an unused
    /// import token, and a replica whose material both regions have imported, as its primary knows.
    fn imported_keys(&mut self) {
        let (waiting, imported, shared) = (plain_key(0x7e), plain_key(0x7f), multi_region_key(0x17));
        self.here.create_external(waiting);
        self.here.create_external(imported);
        self.here.import(imported, 0x7f, ImportType::New);
        let further = import_parameters(imported, 0x70);
        self.here.run(Command::PutImportParameters(Box::new(further)));

        self.there.create_external(shared);
        self.there.import(shared, 0x17, ImportType::New);
        self.there.replicate(shared, &LOCAL_KEYS);
        self.deliver_to_local(shared);
        self.here.import(shared, 0x17, ImportType::Existing);
        self.deliver_to_peer(shared);
    }

    /// Adds an account with an access key to each region. Everything is replicated except the peer's access
    /// key, whose shipment has not arrived.
    fn identities(&mut self) {
        for (log, account, number) in [
            (&mut self.there, account_there(), 0x18),
            (&mut self.here, account_here(), 0x19),
        ] {
            log.run(Command::CreateAccount(CreateAccount {
                id: account,
                name: "Payroll".to_owned(),
            }));
            log.run(Command::CreateAccessKey(Box::new(CreateAccessKey {
                id: AccessKeyId::from_random([number; 10]),
                principal: format!("arn:aws:iam::{account}:user/app")
                    .parse()
                    .expect("a principal"),
                secret: wrapped(number),
                user: None,
                creator: None,
            })));
        }
        self.deliver_to_local(IdentityId::Account(account_there()));
        let in_flight = IdentityId::AccessKey(AccessKeyId::from_random([0x18; 10]));
        self.record_undelivered(&in_flight.into());
        self.deliver_to_peer(IdentityId::Account(account_here()));
        self.deliver_to_peer(IdentityId::AccessKey(AccessKeyId::from_random([0x19; 10])));
    }

    fn hand_over_to_here(&mut self, key: KeyName) {
        let copy = self
            .there
            .state
            .key(&key)
            .and_then(|key| key.multi_region.clone());
        let from = copy.expect("a multi-Region key").epoch;
        let to = Epoch {
            counter: from.counter + 1,
            region: LOCAL_KEYS.owner.region.clone(),
            incarnation: LOCAL_KEYS.owner.incarnation,
        };
        let signature = Arc::from([0x55; 64]);
        self.there.run(Command::UpdatePrimaryRegion(UpdatePrimaryRegion {
            key,
            target: LOCAL_KEYS.owner.region.clone(),
            proof: HandoverProof { from, to, signature },
        }));
        self.record_undelivered(&key.into());
    }

    /// Records a shipment from the peer without delivering it.
    fn record_undelivered(&mut self, record: &RecordId) {
        let pending = shipment(&self.there.state, &LOCAL_KEYS.owner.region, record, &NoCrypto);
        self.shipments.push(pending);
    }

    fn deliver_to_local(&mut self, record: impl Into<RecordId>) {
        let (shipment, receipt) = deliver(&mut self.there, &mut self.here, record.into());
        self.shipments.push(shipment);
        self.receipts.push(receipt);
    }

    fn deliver_to_peer(&mut self, record: impl Into<RecordId>) {
        let (shipment, receipt) = deliver(&mut self.here, &mut self.there, record.into());
        self.shipments.push(shipment);
        self.receipts.push(receipt);
    }
}

/// Ships a record from one region to the other, and applies the receipt at the sender.
fn deliver(from: &mut Log, to: &mut Log, record: RecordId) -> (AnyShipment<Arc<[u8]>>, AnyReceipt) {
    let shipment = shipment(&from.state, &to.region().name, &record, &NoCrypto);
    let sender = to
        .state
        .peer(&from.region().name)
        .expect("the regions are paired");
    let command =
        receive_record(&to.state, sender, &shipment, &NoCrypto).expect("setup shipments are accepted");
    let outcome = any_outcome(to.run(command)).expect("the reply is a shipment outcome");
    let receipt =
        any_receipt(&to.state, &shipment, outcome).expect("the outcome matches the shipment's type");
    from.run(receipt.clone().into_command());
    (shipment, receipt)
}

/// Builds the shipment of a record from `state`'s region to `to`.
pub(crate) fn shipment(
    state: &State,
    to: &RegionName,
    record: &RecordId,
    reseal: &impl Reseal<Sealed = Arc<[u8]>>,
) -> AnyShipment<Arc<[u8]>> {
    let peer = state.peer(to).expect("the regions are paired");
    ship_record(state, peer, record, reseal)
        .expect("encryption succeeds")
        .expect("the record needs shipping")
}

/// Wraps `command` in a proposal from the test user.
pub(crate) fn proposal(command: Command) -> Proposal {
    Proposal {
        time: NOW,
        principal: Some(principal()),
        request: None,
        guard: Guard::default(),
        command,
    }
}

/// A command that creates a symmetric key with this material.
pub(crate) fn create_key(name: KeyName, material: u8) -> CreateKey {
    CreateKey {
        name,
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsage::EncryptDecrypt,
        origin: KeyOrigin::AwsKms,
        description: "payroll".to_owned(),
        policy: "{}".to_owned(),
        tags: [("owner".to_owned(), "Zoë".to_owned())].into(),
        multi_region: name.key_id.is_multi_region().then_some(Incarnation([0x33; 16])),
        material: Some(new_material(material)),
    }
}

fn new_material(number: u8) -> NewMaterial {
    NewMaterial {
        material_id: MaterialId([number; 32]),
        wrapped: wrapped(number),
    }
}

fn wrapped(number: u8) -> WrappedMaterial {
    WrappedMaterial {
        wrapping_key: WRAPPING_KEY,
        bytes: Arc::from([number; 48]),
    }
}

fn import_parameters(key: KeyName, number: u8) -> ImportParameters {
    ImportParameters {
        id: ImportTokenId([number; 32]),
        key,
        algorithm: WrappingAlgorithm::RsaesOaepSha256,
        wrapping_key_spec: WrappingKeySpec::Rsa2048,
        public_sha256: [0x78; 32],
        private_wrapped: wrapped(number),
        expires: NOW.plus_days(1),
        used: None,
    }
}

pub(crate) fn principal() -> Principal {
    "arn:aws:iam::123456789012:user/alice"
        .parse()
        .expect("a principal")
}

/// An account whose home is the region under test.
pub(crate) fn account_here() -> AccountId {
    principal().account()
}

/// An account whose home is the peer region.
pub(crate) fn account_there() -> AccountId {
    "210987654321".parse().expect("an account")
}

pub(crate) fn multi_region_key(number: u8) -> KeyName {
    KeyName {
        account: principal().account(),
        key_id: KeyId::multi_region([number; 16]),
    }
}

pub(crate) fn plain_key(number: u8) -> KeyName {
    KeyName {
        key_id: KeyId::uuid([number; 16]),
        ..multi_region_key(number)
    }
}
