//! Refreshes a peer region's HPKE key, to which key material is encrypted. Regions renew their key well
//! before it expires. Without the refresh, replication would stop at expiry.
//!
//! A key is accepted only if it is newer than the pinned one and signed by the pinned signing key. A
//! malicious responder can therefore only withhold a key.

use std::sync::Arc;
use std::time::Duration;

use kms_crypto::CryptoError;
use kms_crypto::region::{RegionIdentity, RegionVerifyingKey, SignedHpkeKey};
use kms_domain::model::command::RenewPeerHpkeKey;
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::{RegionName, Timestamp};
use kms_domain::{Command, Proposal, State};
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;
use kms_proto::internal::replication::v1::{SealingKeyRequest, SealingKeyResponse};
use tokio::time::Instant;
use tonic::Request;
use tonic::transport::Channel;

use super::Shared;
use super::connection::{call_any, call_with_timeout};
use crate::ReplicationError;
use crate::frame::Route;
use crate::limits::HPKE_KEY_RESPONSE_BYTES_MAX;
use crate::reseal::incarnation_of_peer;

/// Delay after a failure. It is long because the refresh is not urgent.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Refreshes the key periodically. Never returns.
pub(super) async fn keep_fresh(shared: Arc<Shared>, region: RegionName) {
    let interval = shared.limits.hpke_key_interval;
    loop {
        let wait = match refresh(&shared, &region).await {
            Ok(()) => interval,
            Err(error) => {
                tracing::debug!(peer = %region, %error, "failed to refresh the peer's HPKE key");
                RETRY_INTERVAL.min(interval)
            }
        };
        tokio::time::sleep(wait).await;
    }
}

/// Tries the peer's endpoints in turn until one responds, and pins its key if it is newer.
async fn refresh(shared: &Shared, region: &RegionName) -> Result<(), ReplicationError> {
    let state = shared.region.state();
    let Some(peer) = state.peer(region) else {
        return Ok(());
    };
    let response = call_any(shared, peer, |client| fetch(shared, &state, peer, client)).await?;
    pin_if_newer(shared, &state, peer, &response).await
}

async fn fetch(
    shared: &Shared,
    state: &State,
    peer: &PeerRegion,
    client: ReplicationInternalClient<Channel>,
) -> Result<SealingKeyResponse, ReplicationError> {
    let region = state
        .region()
        .ok_or_else(|| ReplicationError::Region("it is not bootstrapped".to_owned()))?;
    let mut client = client.max_decoding_message_size(HPKE_KEY_RESPONSE_BYTES_MAX);
    let route = Route::between(region, peer);
    let timeout = shared.limits.call_timeout;
    let mut request = Request::new(route.address(SealingKeyRequest::default()));
    request.set_timeout(timeout);
    call_with_timeout(timeout, client.sealing_key(request)).await
}

/// Pins the key if it is newer than the pinned one and signed by the peer's signing key.
async fn pin_if_newer(
    shared: &Shared,
    state: &State,
    peer: &PeerRegion,
    response: &SealingKeyResponse,
) -> Result<(), ReplicationError> {
    let Some(renewal) = renewal(state, peer, &response.signed_hpke_key, (shared.clock)())
        .map_err(|error| ReplicationError::HpkeKey(error.to_string()))?
    else {
        return Ok(());
    };
    tracing::info!(peer = %peer.name, id = renewal.hpke_key, "the peer has a new HPKE key");
    let proposal = Proposal::internal((shared.clock)(), Command::RenewPeerHpkeKey(Box::new(renewal)));
    let deadline = Instant::now() + shared.limits.region_timeout;
    let outcome = shared.region.propose(proposal, deadline).await?;
    outcome
        .reply
        .map(|_| ())
        .map_err(|refusal| ReplicationError::Region(refusal.to_string()))
}

fn renewal(
    state: &State,
    peer: &PeerRegion,
    signed: &[u8],
    now: Timestamp,
) -> Result<Option<RenewPeerHpkeKey>, CryptoError> {
    let signed = SignedHpkeKey::from_bytes(signed)?;
    if signed.claimed_id() == peer.hpke_key {
        return Ok(None);
    }
    let cluster = state
        .region()
        .map(|region| region.cluster.as_str())
        .unwrap_or_default();
    let owner = RegionIdentity {
        incarnation: incarnation_of_peer(peer),
        issuer_spki: Vec::new(),
        signing_key: RegionVerifyingKey::from_bytes(peer.signing_public),
    };
    let public = signed.verify(cluster, &owner, state.hpke_expiry_time(now), peer.hpke_key)?;
    Ok(Some(RenewPeerHpkeKey {
        peer: peer.name.clone(),
        incarnation: peer.incarnation,
        hpke_key: public.id(),
        hpke_public: public.to_bytes().into(),
        hpke_valid_until: signed.claimed_not_after(),
    }))
}
