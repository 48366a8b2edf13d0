//! The driver, from a new outbox row to its acknowledgement.

use std::sync::Arc;
use std::time::Duration;

use kms_crypto::material::KeyMaterial;
use kms_domain::Command;
use kms_domain::messages::{AnyReceipt, AnyShipment, receipt, ship, ship_record};
use kms_domain::model::command::{EnableKeyRotation, Pulse, SetAccessKeyStatus};
use kms_domain::model::identity::AccessKeyStatus;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::multi_region::{
    AcceptOutcome, IdentityOutcome, IdentityReceipt, Receipt, ReplicaPhase,
};
use kms_domain::vocabulary::{KeySpec, MaterialId};
use tokio::net::TcpSocket;

use super::fixture::{
    NOW, TestDial, TestRegion, access_key_id, account_id, clock, eventually, key_name, material_id,
    region_name,
};
use crate::driver::{Shipped, build_batch};
use crate::reseal::HpkeReseal;
use crate::{DialRegion, Handle, Limits, LocalRegion, Options, start};

struct World {
    source: Arc<TestRegion>,
    destination: Arc<TestRegion>,
    dial: Arc<TestDial>,
    handle: Handle,
}

impl World {
    /// Creates two regions and starts the first one's driver. `https://live` works once `serve` is called.
    fn new(endpoints: &[&str]) -> Self {
        let limits = Limits {
            hpke_key_interval: Duration::from_millis(20),
            ..Limits::default()
        };
        Self::with_limits(endpoints, limits)
    }

    fn with_limits(endpoints: &[&str], limits: Limits) -> Self {
        let (source, destination) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
        source.pin(&destination, endpoints);
        destination.pin(&source, &["https://us"]);
        let dial = Arc::new(TestDial::default());
        let handle = start(Options {
            partners: Vec::new(),
            witness: None,
            region: Arc::clone(&source) as Arc<dyn LocalRegion>,
            key_ring: Arc::new(source.keys.clone()),
            dial: Arc::clone(&dial) as Arc<dyn DialRegion>,
            clock: clock(),
            limits,
        });
        Self {
            source,
            destination,
            dial,
            handle,
        }
    }

    /// Starts the second region's driver, which ships to the first.
    async fn start_back(&self) -> Handle {
        let address = self.source.serve(&self.destination).await;
        self.dial.set("https://us", address);
        start(Options {
            partners: Vec::new(),
            witness: None,
            region: Arc::clone(&self.destination) as Arc<dyn LocalRegion>,
            key_ring: Arc::new(self.destination.keys.clone()),
            dial: Arc::clone(&self.dial) as Arc<dyn DialRegion>,
            clock: clock(),
            limits: Limits::default(),
        })
    }

    async fn serve(&self) {
        let address = self.destination.serve(&self.source).await;
        self.dial.set("https://live", address);
    }

    fn replicate(&self, number: u32) {
        self.source.replicate(number, &self.destination);
        self.handle.wake(&region_name("eu-west-1"));
    }

    async fn until_settled(&self) {
        eventually("the outbox is empty", || self.source.state().outbox_len() == 0).await;
    }

    fn phase(&self, number: u32) -> ReplicaPhase {
        let state = self.source.state();
        let multi_region = state
            .key(&key_name(number))
            .unwrap()
            .multi_region
            .as_ref()
            .unwrap();
        multi_region
            .replicas
            .get(&region_name("eu-west-1"))
            .unwrap()
            .phase
    }
}

#[tokio::test]
async fn replica_receives_its_material_and_becomes_active() {
    let world = World::new(&["https://live"]);
    world.serve().await;
    world.replicate(1);
    world.until_settled().await;
    assert_eq!(world.phase(1), ReplicaPhase::Active);
    assert!(world.source.secret_of(1).is_some());
    assert_eq!(world.source.secret_of(1), world.destination.secret_of(1));
    let peer = region_name("eu-west-1");
    let shown = || world.handle.peer(&peer).is_some_and(|p| p.last_success.is_some());
    eventually("the success is shown", shown).await;
    world.handle.shutdown().await;
}

#[tokio::test]
async fn imported_key_ships_a_commitment_and_replica_reports_import() {
    let world = World::new(&["https://live"]);
    world.serve().await;
    let back = world.start_back().await;
    let material = KeyMaterial::generate(KeySpec::SymmetricDefault, &mut rand::rng()).unwrap();
    world.source.replicate_imported(1, &material, &world.destination);
    world.handle.wake(&region_name("eu-west-1"));
    world.until_settled().await;
    let (state, id) = (world.destination.state(), material_id(1));
    let row = state.material(&key_name(1), &id).unwrap();
    assert!(row.wrapped.is_none(), "imported bytes never travel");
    let (sent, arrived) = (world.source.commitment_of(1), world.destination.commitment_of(1));
    assert!(arrived.unwrap().ct_eq(&sent.unwrap()));
    world.destination.import(1, &material);
    let notified = || world.destination.state().outbox_len() == 0;
    eventually("the primary is notified", notified).await;
    let state = world.source.state();
    let imported = state.material(&key_name(1), &id).unwrap().imported.clone();
    assert!(imported.unwrap().imported_in.contains(&region_name("eu-west-1")));
    back.shutdown().await;
    world.handle.shutdown().await;
}

#[tokio::test]
async fn access_key_is_replicated_from_creation_to_deletion() {
    let world = World::new(&["https://live"]);
    world.serve().await;
    world.source.create_account(1);
    world.source.create_access_key(1, 1);
    world.handle.wake(&region_name("eu-west-1"));
    world.until_settled().await;
    let (created, arrived) = (
        world.source.access_key_secret(1),
        world.destination.access_key_secret(1),
    );
    assert!(arrived.unwrap().ct_eq(&created.unwrap()));
    let status = || {
        let state = world.destination.state();
        state.access_key(&access_key_id(1)).map(|row| row.status)
    };
    assert_eq!(status(), Some(AccessKeyStatus::Active));
    let disable = SetAccessKeyStatus {
        id: access_key_id(1),
        enabled: false,
    };
    world.source.apply(Command::SetAccessKeyStatus(disable)).unwrap();
    world.until_settled().await;
    assert_eq!(status(), Some(AccessKeyStatus::Inactive));
    let deletion = Command::DeleteAccessKey(access_key_id(1));
    world.source.apply(deletion).unwrap();
    world.until_settled().await;
    assert_eq!(status(), Some(AccessKeyStatus::Deleted));
    assert!(world.destination.access_key_secret(1).is_none());
    world.handle.shutdown().await;
}

#[tokio::test]
async fn region_paired_later_receives_all_accounts_and_access_keys() {
    let (source, destination) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    for number in 1..=3 {
        source.create_account(number);
        source.create_access_key(number, number);
    }
    assert_eq!(source.state().outbox_len(), 0);
    source.pin(&destination, &["https://live"]);
    destination.pin(&source, &["https://us"]);
    let dial = Arc::new(TestDial::default());
    dial.set("https://live", destination.serve(&source).await);
    let handle = start(Options {
        partners: Vec::new(),
        witness: None,
        region: Arc::clone(&source) as Arc<dyn LocalRegion>,
        key_ring: Arc::new(source.keys.clone()),
        dial,
        clock: clock(),
        limits: Limits::default(),
    });
    eventually("the outbox is empty", || source.state().outbox_len() == 0).await;
    for number in 1..=3 {
        let account = destination.state().account(account_id(number)).cloned();
        assert_eq!(account.unwrap().home, region_name("us-east-1"));
        let (created, arrived) = (
            source.access_key_secret(number),
            destination.access_key_secret(number),
        );
        assert!(arrived.unwrap().ct_eq(&created.unwrap()));
    }
    handle.shutdown().await;
}

/// On this single thread, the driver cannot run before all keys are pending.
#[tokio::test]
async fn many_pending_keys_converge_in_batches() {
    const KEYS: u32 = 300;
    // The destination then serves almost nothing but batches, and none of them twice.
    let hour = Duration::from_secs(3_600);
    let limits = Limits {
        call_timeout: Duration::from_secs(60),
        hpke_key_interval: hour,
        heartbeat_interval: (hour, hour),
        ..Limits::default()
    };
    let world = World::with_limits(&["https://live"], limits);
    world.serve().await;
    for number in 0..KEYS {
        world.replicate(number);
    }
    world.until_settled().await;
    for number in (0..KEYS).step_by(50) {
        assert_eq!(
            world.source.secret_of(number),
            world.destination.secret_of(number)
        );
    }
    assert_eq!(world.destination.state().key_count(), KEYS as usize);
    let requests = world.destination.requests_served();
    assert!(
        (1..=u64::from(KEYS) / 10).contains(&requests),
        "{requests} requests"
    );
    world.handle.shutdown().await;
}

#[tokio::test]
async fn endpoints_are_tried_in_turn() {
    let world = World::new(&["https://unknown", "https://dead", "https://live"]);
    // A socket that does not listen refuses connections, and keeps other listeners off its port.
    let dead = TcpSocket::new_v4().unwrap();
    dead.bind(([127, 0, 0, 1], 0).into()).unwrap();
    world.dial.set("https://dead", dead.local_addr().unwrap());
    world.serve().await;
    world.replicate(1);
    world.until_settled().await;
    let peer = region_name("eu-west-1");
    let shown = || {
        let status = world.handle.peer(&peer);
        status.is_some_and(|p| p.endpoint.as_deref() == Some("https://live") && p.last_success.is_some())
    };
    eventually("the live endpoint is shown", shown).await;
    world.handle.shutdown().await;
}

#[tokio::test]
async fn only_the_leader_ships() {
    let world = World::new(&["https://live"]);
    world.source.lead(false);
    eventually("the driver is idle", || world.handle.peers().is_empty()).await;
    world.serve().await;
    world.replicate(1);
    // Twice the interval at which a leader polls its outbox.
    tokio::time::sleep(2 * Limits::default().poll_interval).await;
    assert!(world.destination.state().key(&key_name(1)).is_none());
    world.source.lead(true);
    world.until_settled().await;
    assert_eq!(world.phase(1), ReplicaPhase::Active);
    world.handle.shutdown().await;
}

#[tokio::test]
async fn unreachable_peer_is_retried_and_its_failure_reported() {
    let world = World::new(&["https://live"]);
    world.replicate(1);
    let peer = region_name("eu-west-1");
    let shown = || {
        let status = world.handle.peer(&peer);
        status.is_some_and(|p| p.last_failure.is_some() && p.outbox_rows == 1)
    };
    eventually("the failure and the dirty key are shown", shown).await;
    world.serve().await;
    world.until_settled().await;
    let forgotten = || {
        let status = world.handle.peer(&peer);
        status.is_some_and(|p| p.last_failure.is_none() && p.last_success.is_some())
    };
    eventually("the success is shown, and no failure", forgotten).await;
    world.handle.shutdown().await;
}

#[tokio::test]
async fn records_in_flight_to_an_unresponsive_peer_are_bounded() {
    let world = World::new(&["https://silent"]);
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    world.dial.set("https://silent", silent.local_addr().unwrap());
    world.source.lead(false);
    eventually("the driver is idle", || world.handle.peers().is_empty()).await;
    for number in 0..1_000 {
        world.replicate(number);
    }
    world.source.lead(true);
    let limits = Limits::default();
    let most = (limits.batch_keys_max * limits.batches_in_flight_max) as u64;
    let peer = region_name("eu-west-1");
    let full = || {
        let sent = world.handle.peer(&peer).map_or(0, |p| p.in_flight_keys);
        assert!(sent <= most, "{sent}");
        sent == most
    };
    eventually("the in-flight limit is reached", full).await;
    world.handle.shutdown().await;
}

#[tokio::test]
async fn change_after_the_first_shipment_is_replicated() {
    let world = World::new(&["https://live"]);
    world.serve().await;
    world.replicate(1);
    world.until_settled().await;
    let pulse = Pulse {
        readings: vec![(1, NOW)],
    };
    world.source.apply(Command::Pulse(pulse)).unwrap();
    let rotation = EnableKeyRotation {
        key: key_name(1),
        period_days: 90,
    };
    world.source.apply(Command::EnableKeyRotation(rotation)).unwrap();
    assert_eq!(world.source.state().outbox_len(), 1);
    world.handle.wake(&region_name("eu-west-1"));
    world.until_settled().await;
    let state = world.destination.state();
    let rotation = &state.key(&key_name(1)).unwrap().rotation;
    assert!(rotation.automatic && rotation.period_days == 90);
    world.handle.shutdown().await;
}

#[test]
fn key_receipt_must_match_its_shipment() {
    let (source, destination) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    source.pin(&destination, &["https://live"]);
    source.replicate(1, &destination);
    let state = source.state();
    let peer = state.peer(&region_name("eu-west-1")).unwrap();
    let reseal = HpkeReseal::new(&state, &source.keys);
    let shipment = ship(&state, peer, &key_name(1), &reseal).unwrap().unwrap();
    let honest = receipt(&state, &shipment, AcceptOutcome::GoneRecorded);
    let shipped = Shipped::of(&AnyShipment::Key(shipment), peer);
    let answered = |receipt: &Receipt| shipped.matches_receipt(&AnyReceipt::Key(receipt.clone()), peer);
    assert!(answered(&honest));

    let mut forged: Vec<Receipt> = vec![honest; 5];
    forged[0].from = region_name("us-east-1");
    forged[1].key = key_name(2);
    forged[2].stamp = None;
    forged[3].incarnation.0[0] ^= 1;
    forged[4].materials_held.push(MaterialId([0; 32]));
    assert!(!forged.iter().any(answered));
}

#[test]
fn identity_receipt_must_match_its_shipment() {
    let (source, destination) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    source.pin(&destination, &["https://live"]);
    source.create_account(1);
    let state = source.state();
    let peer = state.peer(&region_name("eu-west-1")).unwrap();
    let reseal = HpkeReseal::new(&state, &source.keys);
    let id = IdentityId::Account(account_id(1));
    let shipment = ship_record(&state, peer, &id.into(), &reseal).unwrap().unwrap();
    let shipped = Shipped::of(&shipment, peer);
    let honest = IdentityReceipt {
        from: peer.name.clone(),
        from_incarnation: peer.incarnation,
        id,
        revision: 1,
        outcome: IdentityOutcome::Adopted { revision: 1 },
    };
    let answered =
        |receipt: &IdentityReceipt| shipped.matches_receipt(&AnyReceipt::Identity(receipt.clone()), peer);
    assert!(answered(&honest));
    let mut forged = vec![honest; 4];
    forged[0].from = region_name("us-east-1");
    forged[1].from_incarnation.0[0] ^= 1;
    forged[2].id = IdentityId::Account(account_id(2));
    forged[3].revision = 2;
    assert!(!forged.iter().any(answered));
}

#[test]
fn only_an_active_access_key_waits_for_its_user() {
    let (source, destination) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
    source.pin(&destination, &["https://eu"]);
    source.create_account(1);
    source.create_access_key(1, 1);
    let (id, peer) = (access_key_id(1), source.pinned(&destination));
    let shipped = || {
        let records = vec![IdentityId::AccessKey(id).into()];
        let batch = build_batch(&source.state(), &peer, records, &source.keys, 1 << 20, clock()());
        batch.unwrap().shipped.len()
    };
    assert_eq!(shipped(), 0);
    let disable = SetAccessKeyStatus { id, enabled: false };
    source.apply(Command::SetAccessKeyStatus(disable)).unwrap();
    assert_eq!(shipped(), 1);
}
