//! Serves this region's signed HPKE public key, to which peers encrypt key material.

use kms_crypto::region::SignedHpkeKey;
use kms_domain::State;
use tonic::Status;

/// Returns the current key with its stored signature.
pub(super) fn signed_hpke_key(state: &State) -> Result<SignedHpkeKey, Status> {
    let row = state
        .region()
        .and_then(|region| state.hpke_key(region.hpke_key))
        .ok_or_else(|| Status::failed_precondition("this region has no HPKE key"))?;
    let validity = SignedHpkeKey::validity_until(row.valid_until);
    SignedHpkeKey::from_parts(row.id, &row.public, validity, &row.signature)
        .map_err(|error| Status::internal(format!("cannot decode the stored HPKE key: {error}")))
}
