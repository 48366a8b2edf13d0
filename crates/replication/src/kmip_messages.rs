//! The parts of KMIP searches and reservations that both the caller and the receiver compute.

use kms_domain::Row;
use kms_domain::model::key::Key;
use kms_domain::model::kmip_regions::{KmipCoverage, KmipRegion, KmipReservation};
use kms_domain::model::rows::Region;
use kms_domain::multi_region::MaterialBinding;
use kms_domain::vocabulary::{KeyId, KeyOrigin, KeySpec};
use kms_raft::{decode_row, encode_row};
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// Encodes this region's coverage or reservation.
pub(crate) fn encode_own(
    own: &Region,
    coverage: Option<KmipCoverage>,
    reservation: Option<KmipReservation>,
) -> Vec<u8> {
    encode_row(&Row::KmipRegion(Arc::new(KmipRegion {
        region: own.name.clone(),
        incarnation: own.incarnation,
        coverage,
        reservations: reservation.into_iter().collect(),
    })))
}

pub(crate) fn decode_region(bytes: &[u8]) -> Option<KmipRegion> {
    match decode_row(bytes).ok()? {
        Row::KmipRegion(row) => Some(Arc::unwrap_or_clone(row)),
        _ => None,
    }
}

pub(crate) fn digest_of(ids: impl Iterator<Item = KeyId>) -> Vec<u8> {
    ids.fold(Sha256::new(), |digest, id| digest.chain_update(id.to_string()))
        .finalize()
        .to_vec()
}

/// Returns the associated data of a fetched value. It never matches the material of a KMS key.
pub(crate) fn binding_of(key: &Key) -> Option<MaterialBinding> {
    let copy = key.multi_region.as_deref()?;
    Some(MaterialBinding {
        key: key.name,
        material_id: key.current_material?,
        spec: KeySpec::Kmip,
        origin: KeyOrigin::Kmip,
        epoch: copy.epoch.clone(),
        shared_revision: copy.shared_revision,
    })
}
