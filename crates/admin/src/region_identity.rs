//! GetRegionIdentity: the public identity that other regions pin when they pair with this one.

use crate::call::AdminCall;
use crate::convert::time;
use kms_crypto::region::SignedHpkeKey;
use kms_domain::vocabulary::{HpkeKeyId, Timestamp};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_platform::tls::ReloadingTls;
use kms_proto::admin::v1;

/// X-Wing (0x647A), HKDF-SHA256 (1), AES-256-GCM (2), by the IANA registry of RFC 9180.
const HPKE_SUITE: u64 = 0x647A << 32 | 0x0001 << 16 | 0x0002;

/// The fields of an HPKE public key ("sealing key" in the API), from either this region's row or a peer's.
pub(crate) struct SealingKeyParts<'a> {
    pub(crate) id: HpkeKeyId,
    pub(crate) public: &'a [u8],
    pub(crate) valid_until: Timestamp,
    pub(crate) signature: &'a [u8],
    pub(crate) is_witness: bool,
}

impl AdminCall {
    /// Returns this region's identity and the replication endpoints to pin: the configured ones, or else those
    /// that its members advertise.
    pub(crate) async fn get_region_identity(
        &self,
        _: v1::GetRegionIdentityRequest,
    ) -> Result<v1::GetRegionIdentityResponse, OperationError> {
        let view = self.view().await?;
        let mut endpoints = self.config.replication.region_endpoints.clone();
        if endpoints.is_empty() {
            endpoints = self.replication.member_endpoints().await;
        }
        Ok(v1::GetRegionIdentityResponse {
            identity: Some(identity(&self.tls.replication, &view.state)?),
            endpoints: without_scheme(&endpoints),
        })
    }
}

/// Converts endpoints to the `host:port` form of the API.
pub(crate) fn without_scheme(endpoints: &[String]) -> Vec<String> {
    let authority = |endpoint: &String| endpoint.strip_prefix("https://").unwrap_or(endpoint).to_owned();
    endpoints.iter().map(authority).collect()
}

fn identity(tls: &ReloadingTls, state: &State) -> Result<v1::RegionIdentity, OperationError> {
    let region = state
        .region()
        .ok_or_else(|| KmsError::Bootstrap("the region has not been bootstrapped".to_owned()))?;
    let row = state
        .hpke_key(region.hpke_key)
        .ok_or_else(|| KmsError::Internal("the region has no HPKE key".to_owned()))?;
    let issuer = tls.own_issuer_spki_sha256().ok_or_else(|| {
        KmsError::Validation(
            "the CA that issued the replication certificate is not in replication.ca".to_owned(),
        )
    })?;
    let known_members = state.known_members().map(|member| v1::CouncilMember {
        region: member.region.to_string(),
        incarnation: member.incarnation.to_string(),
        ..Default::default()
    });

    Ok(v1::RegionIdentity {
        name: region.name.to_string(),
        incarnation: region.incarnation.to_string(),
        cluster: region.cluster.clone(),
        sealing_key: Some(sealing_key(&SealingKeyParts {
            id: row.id,
            public: &row.public,
            valid_until: row.valid_until,
            signature: &row.signature,
            is_witness: region.is_witness,
        })),
        signing_public_key: region.signing_public.to_vec(),
        issuing_ca_spki_sha256: issuer.to_vec(),
        witness: region.is_witness.then_some(true),
        known_members: known_members.collect(),
    })
}

/// Converts an HPKE public key to protobuf.
pub(crate) fn sealing_key(parts: &SealingKeyParts<'_>) -> v1::SealingKey {
    let (not_before, not_after) = SignedHpkeKey::validity_until(parts.valid_until);
    v1::SealingKey {
        id: parts.id.to_string(),
        suite: suite(parts.is_witness),
        public_key: parts.public.to_vec(),
        counter: parts.id,
        not_before: Some(time(not_before)),
        not_after: Some(time(not_after)),
        signature: parts.signature.to_vec(),
    }
}

/// The HPKE cipher suite in an identity. A witness accepts no secrets, so it names none.
pub(crate) const fn suite(is_witness: bool) -> u64 {
    if is_witness { 0 } else { HPKE_SUITE }
}
