//! What a receiver accepts, and from which callers, including unknown and compromised regions.

use std::sync::Arc;

use kms_domain::messages::{AnyReceipt, AnyShipment, ship};
use kms_domain::model::multi_region::{AcceptOutcome, Receipt, ShipmentBody};
use kms_domain::vocabulary::Incarnation;
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;
use kms_proto::internal::replication::v1::replication_internal_server::ReplicationInternal;
use kms_raft::{decode_receipt, encode_sealed_shipment};
use pb::shipment_response::Outcome;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};

use super::fixture::{TestRegion, identity_of, key_name, region_name};
use crate::frame::{Route, append_unsigned};
use crate::reseal::HpkeReseal;
use crate::{CallingRegion, LocalRegion, REQUEST_BYTES_MAX, REQUEST_SHIPMENTS_MAX, Receiver};

type SealedShipment = kms_domain::model::multi_region::Shipment<Arc<[u8]>>;

/// Two paired regions. The source has three keys waiting to be replicated to the destination.
struct Pair {
    source: Arc<TestRegion>,
    destination: Arc<TestRegion>,
}

impl Pair {
    fn new() -> Self {
        let (source, destination) = (TestRegion::new("us-east-1"), TestRegion::new("eu-west-1"));
        source.pin(&destination, &["https://eu"]);
        destination.pin(&source, &["https://us"]);
        for number in [1, 2, 3] {
            source.replicate(number, &destination);
        }
        Self { source, destination }
    }

    fn route(&self) -> Route {
        self.source.route_to(&self.destination)
    }

    fn shipment(&self, number: u32) -> SealedShipment {
        let state = self.source.state();
        let peer = state.peer(&region_name("eu-west-1")).unwrap();
        let reseal = HpkeReseal::new(&state, &self.source.keys);
        ship(&state, peer, &key_name(number), &reseal).unwrap().unwrap()
    }

    fn batch(&self, numbers: &[u32]) -> Vec<u8> {
        let one =
            |number: &u32| framed(&[&encode_sealed_shipment(&AnyShipment::Key(self.shipment(*number)))]);
        numbers.iter().flat_map(one).collect()
    }

    /// Builds a request that the source region has signed.
    fn request(&self, route: &Route, batch: Vec<u8>) -> pb::ShipRequest {
        route.signed_request(batch, &self.source.keys.signing).unwrap()
    }

    async fn offer(
        &self,
        identity: Option<CallingRegion>,
        request: pb::ShipRequest,
    ) -> Result<Vec<pb::ShipmentResponse>, Status> {
        let receiver = Receiver::new(self.destination.receiver_options());
        let mut request = Request::new(request);
        if let Some(identity) = identity {
            request.extensions_mut().insert(identity);
        }
        Ok(receiver.ship(request).await?.into_inner().responses)
    }

    async fn offer_batch(&self, batch: Vec<u8>) -> Result<Vec<pb::ShipmentResponse>, Status> {
        let identity = identity_of(&self.source);
        self.offer(Some(identity), self.request(&self.route(), batch))
            .await
    }

    fn has(&self, number: u32) -> bool {
        self.destination.state().key(&key_name(number)).is_some()
    }
}

/// Builds a batch of arbitrary bytes.
fn framed(shipments: &[&[u8]]) -> Vec<u8> {
    let mut batch = Vec::new();
    for shipment in shipments {
        append_unsigned(&mut batch, shipment).unwrap();
    }
    batch
}

fn receipt(response: &pb::ShipmentResponse) -> Receipt {
    match &response.outcome {
        Some(Outcome::Receipt(bytes)) => match decode_receipt(bytes).unwrap() {
            AnyReceipt::Key(receipt) => receipt,
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

fn is_failure(response: &pb::ShipmentResponse) -> bool {
    matches!(&response.outcome, Some(Outcome::Failure(_)))
}

#[tokio::test]
async fn batch_is_adopted_and_acknowledged_in_order() {
    let pair = Pair::new();
    let responses = pair.offer_batch(pair.batch(&[3, 1, 2])).await.unwrap();
    let receipts: Vec<Receipt> = responses.iter().map(receipt).collect();
    let keys: Vec<_> = receipts.iter().map(|receipt| receipt.key).collect();
    assert_eq!(keys, [key_name(3), key_name(1), key_name(2)]);
    for (receipt, number) in receipts.iter().zip([3, 1, 2]) {
        assert!(
            matches!(receipt.outcome, AcceptOutcome::Adopted { .. }),
            "{receipt:?}"
        );
        assert!(receipt.complete && receipt.materials_held.len() == 1);
        assert_eq!(pair.destination.secret_of(number), pair.source.secret_of(number));
    }
}

#[tokio::test]
async fn repeated_shipment_gets_the_same_receipt() {
    let pair = Pair::new();
    let batch = pair.batch(&[1]);
    let first = pair.offer_batch(batch.clone()).await.unwrap();
    let again = pair.offer_batch(batch).await.unwrap();
    assert_eq!(receipt(&first[0]), receipt(&again[0]));
}

#[tokio::test]
async fn caller_without_a_pinned_identity_is_rejected() {
    let pair = Pair::new();
    let stranger = TestRegion::new("ap-southeast-1");
    let mut other_ca = identity_of(&pair.source);
    other_ca.issuing_ca_spki_sha256[0] ^= 1;
    let refused = [
        (None, Code::Unauthenticated),
        (Some(identity_of(&stranger)), Code::PermissionDenied),
        (Some(identity_of(&pair.destination)), Code::PermissionDenied),
        (Some(other_ca), Code::PermissionDenied),
    ];
    for (identity, code) in refused {
        let request = pair.request(&pair.route(), pair.batch(&[1]));
        assert_eq!(pair.offer(identity, request).await.unwrap_err().code(), code);
    }
    assert!(!pair.has(1));
}

#[tokio::test]
async fn request_for_another_incarnation_or_region_is_rejected() {
    let pair = Pair::new();
    let mut routes = vec![pair.route(); 4];
    routes[0].from.incarnation = Incarnation([1; 16]);
    routes[1].to.incarnation = Incarnation([1; 16]);
    routes[2].cluster = "another".to_owned();
    routes[3].to.region = region_name("ap-southeast-1");
    for route in routes {
        let request = pair.request(&route, pair.batch(&[1]));
        let refused = pair.offer(Some(identity_of(&pair.source)), request).await;
        assert_eq!(refused.unwrap_err().code(), Code::FailedPrecondition);
    }
    assert!(!pair.has(1));
}

#[tokio::test]
async fn corrupt_request_is_rejected() {
    let pair = Pair::new();
    let request = pair.request(&pair.route(), pair.batch(&[1, 2]));
    for byte in (4..request.shipments.len()).step_by(97) {
        let mut changed = request.clone();
        changed.shipments[byte] ^= 0x20;
        let refused = pair.offer(Some(identity_of(&pair.source)), changed).await;
        assert_eq!(refused.unwrap_err().code(), Code::InvalidArgument, "{byte}");
    }
    assert!(!pair.has(1) && !pair.has(2));
}

#[tokio::test]
async fn request_signed_by_another_region_or_by_none_is_rejected() {
    let pair = Pair::new();
    let foreign = pair
        .route()
        .signed_request(pair.batch(&[1]), &pair.destination.keys.signing)
        .unwrap();
    let unsigned = pb::ShipRequest {
        signature: Vec::new(),
        ..foreign.clone()
    };
    for request in [foreign, unsigned] {
        let refused = pair.offer(Some(identity_of(&pair.source)), request).await;
        assert_eq!(refused.unwrap_err().code(), Code::InvalidArgument);
    }
    assert!(!pair.has(1));
}

#[tokio::test]
async fn undecodable_shipment_is_rejected_without_affecting_others() {
    let pair = Pair::new();
    let batch = [framed(&[b"", b"\xff\xff\xff", &[0; 1000]]), pair.batch(&[2])].concat();
    let responses = pair.offer_batch(batch).await.unwrap();
    assert!(responses.len() == 4 && responses[..3].iter().all(is_failure));
    assert_eq!(receipt(&responses[3]).key, key_name(2));
    assert!(pair.has(2));
}

#[tokio::test]
async fn material_encrypted_for_another_revision_is_refused() {
    let pair = Pair::new();
    let mut shipment = pair.shipment(1);
    if let ShipmentBody::Record { record, .. } = &mut shipment.body {
        record.stamp.shared_revision += 1;
    }
    let batch = framed(&[&encode_sealed_shipment(&AnyShipment::Key(shipment))]);
    let responses = pair.offer_batch(batch).await.unwrap();
    let outcome = receipt(&responses[0]).outcome;
    assert!(matches!(outcome, AcceptOutcome::Refused { .. }), "{outcome:?}");
    assert!(!pair.has(1));
}

#[tokio::test]
async fn malformed_or_overfull_batch_is_rejected_as_a_whole() {
    let pair = Pair::new();
    let overfull = framed(&vec![b"".as_slice(); REQUEST_SHIPMENTS_MAX + 1]);
    for batch in [vec![1, 2, 3], overfull] {
        let refused = pair.offer_batch(batch).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
    }
}

#[tokio::test]
async fn oversized_message_is_rejected_by_its_declared_length() {
    let pair = Pair::new();
    let address = pair.destination.serve(&pair.source).await;
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let mut client = ReplicationInternalClient::new(endpoint.connect_lazy());
    let request = pair.request(&pair.route(), vec![0; REQUEST_BYTES_MAX + 1]);
    let refused = client.ship(request).await.unwrap_err();
    assert_eq!(refused.code(), Code::OutOfRange);
    let responses = client
        .ship(pair.request(&pair.route(), pair.batch(&[1])))
        .await
        .unwrap();
    assert_eq!(receipt(&responses.into_inner().responses[0]).key, key_name(1));
}
