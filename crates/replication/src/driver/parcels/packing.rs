//! Builds and encrypts parcels, and opens them again.

use kms_crypto::region::{ParcelContext, RegionVerifyingKey};
use kms_domain::State;
use kms_domain::messages::{add_to_parcel, ship_record};
use kms_domain::model::parcels::{AcceptParcel, ChangeKind, HeldParcel};
use kms_domain::model::rows::{PeerRegion, Region};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::{decode_parcel, encode_parcel, encode_sealed_shipment};
use prost::Message;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;

use crate::ReplicationError;
use crate::block_copy::encode_block;
use crate::driver::Shared;
use crate::driver::block_copies::own_key;
use crate::frame::Route;
use crate::limits::REQUEST_SHIPMENTS_MAX;
use crate::reseal::HpkeReseal;

/// The size at which a parcel is full, in bytes. With one more change it still fits in a log entry.
const PARCEL_BYTES: usize = 256 << 10;

/// The content of a parcel.
pub(crate) struct Opened {
    /// Signed shipments, framed as in a request.
    pub(crate) shipments: Vec<u8>,
    pub(crate) rest: AcceptParcel,
}

/// Packs the queued changes that follow `after`, as many as fit. `None` if there are none. Blocks for the encryption.
pub(super) fn pack(
    shared: &Shared,
    state: &State,
    peer: &PeerRegion,
    after: u64,
) -> Result<Option<HeldParcel>, ReplicationError> {
    let mut changes = state.queued_changes(&peer.name, after).peekable();
    if changes.peek().is_none() {
        return Ok(None);
    }

    let (own, block_key) = own_key(shared)?;
    let signing_key = shared.key_ring.signing_key(&own).map_err(key_error)?;
    let route = Route::between(&own, peer);
    let reseal = HpkeReseal::new(state, shared.key_ring.as_ref()).at((shared.clock)());

    let empty = AcceptParcel::new(own.name.clone(), own.incarnation, after);
    let tag_of = |block: &_| block_key.tag(&route.from, &encode_block(block));
    let (mut parcel, mut shipments, mut parcel_bytes) = (empty.clone(), Vec::new(), 0);
    for change in changes.take(REQUEST_SHIPMENTS_MAX) {
        if change.kind == ChangeKind::Shipped
            && let Some(shipment) = ship_record(state, peer, &change.record, &reseal).map_err(key_error)?
        {
            route
                .append_signed(&mut shipments, &encode_sealed_shipment(&shipment), &signing_key)
                .map_err(key_error)?;
        }

        // Measuring each change alone avoids encoding the whole parcel again and again.
        let mut alone = empty.clone();
        add_to_parcel(state, &mut alone, change, tag_of);
        add_to_parcel(state, &mut parcel, change, tag_of);
        parcel_bytes += encode_parcel(&alone).len();
        if parcel_bytes + shipments.len() >= PARCEL_BYTES {
            break;
        }
    }

    let content = pb::ParcelContent {
        shipments,
        rest: encode_parcel(&parcel),
    };
    let resolution = state.newest_resolution_number();
    let recipient = reseal.recipient(peer).map_err(key_error)?;
    let bytes = context(&route, resolution)
        .encrypt(
            &content.encode_to_vec(),
            &recipient,
            &signing_key,
            &mut UnwrapErr(SysRng),
        )
        .map_err(key_error)?;

    Ok(Some(HeldParcel {
        to: peer.name.clone(),
        from: own.name.clone(),
        through: parcel.through,
        after,
        to_incarnation: peer.incarnation,
        from_incarnation: own.incarnation,
        resolution,
        bytes: bytes.into(),
    }))
}

/// Verifies and decrypts a parcel from `peer`. `Ok(None)` means that it can never be opened here.
pub(super) fn open(
    shared: &Shared,
    state: &State,
    (own, peer): (&Region, &PeerRegion),
    parcel: &HeldParcel,
) -> Result<Option<Opened>, ReplicationError> {
    let key_id = ParcelContext::key_of(&parcel.bytes).ok();
    let Some(row) = key_id.and_then(|id| state.hpke_key(id)) else {
        return Ok(None);
    };
    let key_pair = shared.key_ring.hpke_key(own, row).map_err(key_error)?;

    let route = Route::between(own, peer).reversed();
    let signer = RegionVerifyingKey::from_bytes(peer.signing_public);
    let content = context(&route, parcel.resolution).decrypt(&parcel.bytes, &key_pair, &signer);

    Ok(content.ok().and_then(|content| {
        let pb::ParcelContent { shipments, rest } = Message::decode(content.as_slice()).ok()?;
        let rest = decode_parcel(&rest).ok().filter(|rest| rest.from == peer.name)?;
        Some(Opened { shipments, rest })
    }))
}

fn context(route: &Route, resolution: u64) -> ParcelContext<'_> {
    ParcelContext {
        cluster: &route.cluster,
        source: &route.from,
        destination: &route.to,
        resolution,
    }
}

fn key_error(error: impl ToString) -> ReplicationError {
    ReplicationError::KeyRing(error.to_string())
}
