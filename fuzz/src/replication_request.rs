//! Fuzzes the replication listener, from the request's protobuf bytes to the receipts.

use crate::Seed;
use crate::applying::apply;
use crate::fixed_rng::FixedRng;
use crate::no_crypto::NoCrypto;
use crate::region_keys::{LOCAL_KEYS, PEER_KEYS};
use crate::world::{CLUSTER, NOW, World, multi_region_key, shipment};
use kms_crypto::region::{
    HpkeKeyPair, HpkePublicKey, RegionIncarnation, RegionSigningKey, ShipmentContext, encrypt_material,
};
use kms_crypto::wrap::WrappingKey;
use kms_crypto::{Fields, KeyMaterial, MaterialName, SecretBytes};
use kms_domain::model::key::{KeyName, Material, WrappedMaterial};
use kms_domain::model::multi_region::HandoverProof;
use kms_domain::model::rows::{HpkeKeyRow, PeerRegion, Region, WrappingKeyRow};
use kms_domain::multi_region::{MaterialBinding, PossessionContext, Reseal, ResealError, SecretBinding};
use kms_domain::vocabulary::RegionName;
use kms_domain::{Proposal, State};
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;
use kms_raft::{decode_receipt, encode_sealed_shipment};
use kms_replication::{
    CallingRegion, KeyRing, KeyRingError, Limits, LocalRegion, Outcome, ReceiverOptions, RegionFuture,
    ReplicationError, receiver,
};
use pb::shipment_response;
use prost::Message;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use tokio::runtime::Runtime;
use tokio::time::Instant;
use tonic::{Code, Request, Status};

/// The first byte of an input selects how the rest is interpreted.
const WHOLE_REQUEST: u8 = 0;
const BATCH: u8 = 1;
const SHIPMENT: u8 = 2;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .max_blocking_threads(1)
        .build()
        .expect("the runtime starts")
});

/// Sends the input as a whole request, or with the peer's valid signature as a batch or as one
/// shipment. Checks that a single shipment gets a response, that receipts decode, and that
/// neither the service nor the state machine panics.
pub fn replication_request(bytes: &[u8]) -> bool {
    let Some((kind, bytes)) = bytes.split_first() else {
        return false;
    };
    let (request, expected) = match *kind {
        WHOLE_REQUEST => match pb::ShipRequest::decode(bytes) {
            Ok(request) => (request, 0),
            Err(_) => return false,
        },
        BATCH => (request(bytes.to_vec()), 0),
        SHIPMENT => (request(batch_of(bytes)), 1),
        _ => return false,
    };
    match ship(request) {
        Ok(responses) => {
            assert!(expected == 0 || responses.len() == expected);
            responses.iter().any(is_receipt)
        }
        Err(status) => {
            assert_ne!(status.code(), Code::Internal, "a panic was caught: {status}");
            assert_eq!(expected, 0, "a well-formed batch was rejected: {status}");
            false
        }
    }
}

fn is_receipt(response: &pb::ShipmentResponse) -> bool {
    match response.outcome.as_ref().expect("a response is never empty") {
        shipment_response::Outcome::Receipt(receipt) => {
            assert!(decode_receipt(receipt).is_ok());
            true
        }
        shipment_response::Outcome::Failure(_) => false,
    }
}

/// Calls the service through tonic, with the caller identity that the TLS layer would have attached.
fn ship(request: pb::ShipRequest) -> Result<Vec<pb::ShipmentResponse>, Status> {
    let here = LocalStub(Mutex::new((
        World::get().here.state.clone(),
        World::get().here.index,
    )));
    let service = receiver(ReceiverOptions {
        status: None,
        witness: None,
        audit: None,
        forwarded_requests: None,
        unflushed_uses: None,
        forwarded_kmip: None,
        driver: None,
        region: Arc::new(here),
        key_ring: Arc::new(Keys),
        clock: Arc::new(|| NOW),
        limits: Limits::default(),
    });
    let mut request = Request::new(request);
    request.extensions_mut().insert(CallingRegion {
        region: PEER_KEYS.owner.region.clone(),
        node_id: 1,
        issuing_ca_spki_sha256: [0x6d; 32],
    });
    let result = RUNTIME.block_on(ReplicationInternalClient::new(service).ship(request));
    result.map(|response| response.into_inner().responses)
}

/// Builds the request for a batch, signed by the peer region.
fn request(shipments: Vec<u8>) -> pb::ShipRequest {
    let (from, to) = (&PEER_KEYS.owner, &LOCAL_KEYS.owner);
    let fields = Fields::new("concord.kms/shipments/v1")
        .text(CLUSTER)
        .region(&from.region)
        .incarnation(&from.incarnation)
        .region(&to.region)
        .incarnation(&to.incarnation)
        .bytes(&shipments);
    let signature = PEER_KEYS.signing.sign(&fields).expect("a region signs");

    let to_message = |owner: &RegionIncarnation| pb::RegionIncarnation {
        region: owner.region.to_string(),
        incarnation: owner.incarnation.0.to_vec(),
    };
    pb::ShipRequest {
        cluster: CLUSTER.to_owned(),
        from: Some(to_message(from)),
        to: Some(to_message(to)),
        shipments,
        signature: signature.0.to_vec(),
    }
}

fn batch_of(shipment: &[u8]) -> Vec<u8> {
    let length = u32::try_from(shipment.len()).expect("inputs are short");
    [&length.to_be_bytes(), shipment].concat()
}

/// The region under test, with a copy of its state that lasts for one request.
struct LocalStub(Mutex<(State, u64)>);

impl LocalRegion for LocalStub {
    fn state(&self) -> Arc<State> {
        Arc::new(self.0.lock().unwrap_or_else(PoisonError::into_inner).0.clone())
    }

    fn applied_index(&self) -> u64 {
        1
    }

    fn load_peer_position(&self, _: &RegionName) -> Result<Option<Vec<u8>>, ReplicationError> {
        Ok(None)
    }

    fn save_peer_position<'a>(&'a self, _: &'a RegionName, _: Vec<u8>) -> RegionFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    fn leads(&self) -> bool {
        true
    }

    fn read(&self, _: Instant) -> RegionFuture<'_, Arc<State>> {
        Box::pin(async { Ok(self.state()) })
    }

    fn state_at(&self, _: u64, _: Instant) -> RegionFuture<'_, Arc<State>> {
        Box::pin(async { Ok(self.state()) })
    }

    fn propose(&self, proposal: Proposal, _: Instant) -> RegionFuture<'_, Outcome> {
        Box::pin(async move {
            let mut log = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let log_index = log.1 + 1;
            let (state, applied) = apply(&log.0, log_index, &proposal);
            *log = (state, log_index);
            let reply = applied.result;
            Ok(Outcome { log_index, reply })
        })
    }
}

/// The keys of the region under test.
struct Keys;

impl KeyRing for Keys {
    fn wrapping_key(&self, _: &Region, _: &WrappingKeyRow) -> Result<Arc<WrappingKey>, KeyRingError> {
        Ok(Arc::clone(&LOCAL_KEYS.wrapping))
    }

    fn signing_key(&self, _: &Region) -> Result<Arc<RegionSigningKey>, KeyRingError> {
        Ok(Arc::clone(&LOCAL_KEYS.signing))
    }

    fn hpke_key(&self, _: &Region, _: &HpkeKeyRow) -> Result<Arc<HpkeKeyPair>, KeyRingError> {
        Ok(Arc::clone(&LOCAL_KEYS.hpke))
    }
}

/// Encrypts key material to the region under test as the peer would. The test rows hold no real material, so
/// the material's id is used as the plaintext.
struct PeerEncryption;

impl Reseal for PeerEncryption {
    type Sealed = Arc<[u8]>;

    fn seal(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        _: &Material,
    ) -> Result<Arc<[u8]>, ResealError> {
        let bytes = SecretBytes::copy_of(&binding.material_id.0);
        let material = KeyMaterial::from_bytes(binding.spec, &bytes).expect("32 bytes are material");
        let recipient =
            HpkePublicKey::pinned(peer.hpke_key, &peer.hpke_public).expect("the pinned key is valid");
        let place = ShipmentContext {
            cluster: &region.cluster,
            source: &PEER_KEYS.owner,
            destination: &LOCAL_KEYS.owner,
            name: MaterialName {
                account: binding.key.account,
                key_id: binding.key.key_id,
                material_id: binding.material_id,
            },
            spec: binding.spec,
            epoch: &binding.epoch,
            revision: binding.shared_revision,
        };
        let sealed = encrypt_material(
            &material,
            &place,
            &recipient,
            &PEER_KEYS.signing,
            &mut FixedRng(5),
        );
        Ok(sealed.expect("encryption succeeds").into())
    }

    fn open_and_wrap(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        sealed: &Arc<[u8]>,
    ) -> Result<WrappedMaterial, ResealError> {
        NoCrypto.open_and_wrap(region, peer, binding, sealed)
    }

    fn seal_imported(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        material: &Material,
    ) -> Result<Arc<[u8]>, ResealError> {
        self.seal(region, peer, binding, material)
    }

    fn open_and_wrap_imported(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        sealed: &Arc<[u8]>,
        _: &WrappedMaterial,
    ) -> Result<WrappedMaterial, ResealError> {
        self.open_and_wrap(region, peer, binding, sealed)
    }

    fn seal_secret(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &SecretBinding,
        secret: &WrappedMaterial,
    ) -> Result<Arc<[u8]>, ResealError> {
        NoCrypto.seal_secret(region, peer, binding, secret)
    }

    fn open_and_wrap_secret(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &SecretBinding,
        sealed: &Arc<[u8]>,
    ) -> Result<WrappedMaterial, ResealError> {
        NoCrypto.open_and_wrap_secret(region, peer, binding, sealed)
    }

    fn possession(
        &self,
        region: &Region,
        binding: &MaterialBinding,
        material: &Material,
        context: &PossessionContext<'_>,
    ) -> Result<[u8; 32], ResealError> {
        NoCrypto.possession(region, binding, material, context)
    }

    fn verify_handover(
        &self,
        region: &Region,
        signer: &[u8; 32],
        key: &KeyName,
        proof: &HandoverProof,
    ) -> bool {
        NoCrypto.verify_handover(region, signer, key, proof)
    }
}

/// A shipment that creates a replica, in each of the three input forms.
pub fn seeds() -> Vec<Seed> {
    let there = &World::get().there.state;
    let key = multi_region_key(0x15);
    let shipment = shipment(there, &LOCAL_KEYS.owner.region, &key.into(), &PeerEncryption);
    let shipment = encode_sealed_shipment(&shipment);
    let batch = batch_of(&shipment);
    let whole = request(batch.clone()).encode_to_vec();
    vec![
        Seed::new("signed-request", [&[WHOLE_REQUEST], whole.as_slice()].concat()),
        Seed::new("signed-batch", [&[BATCH], batch.as_slice()].concat()),
        Seed::new("shipment", [&[SHIPMENT], shipment.as_slice()].concat()),
    ]
}
