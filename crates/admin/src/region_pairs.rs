//! PairRegion, UnpairRegion, ListRegionPairs: the regions that this region trusts.
//!
//! An operator supplies each pinned identity. Only a new HPKE key and further endpoints arrive over the
//! network, and only with a signature by the pinned signing key.

use crate::call::AdminCall;
use crate::convert::{time, timestamp};
use crate::recovery::retirement::explain_unpairing;
use crate::region_identity::{SealingKeyParts, sealing_key, suite, without_scheme};
use kms_crypto::region::{RegionIdentity, RegionIncarnation, RegionVerifyingKey, SignedHpkeKey};
use kms_domain::Command;
use kms_domain::model::command::RecordPredecessor;
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::{Incarnation, RegionName, Timestamp};
use kms_platform::errors::{OperationError, invalid};
use kms_proto::admin::v1;
use kms_replication::{Handle, PeerHeartbeat};
use kms_service::change::AuthorizedChange;

/// The maximum number of replication endpoints in a request.
const ENDPOINTS_MAX: usize = 16;

impl AdminCall {
    /// Pins another region's identity, or replaces the pinned one.
    pub(crate) async fn pair_region(
        &self,
        request: v1::PairRegionRequest,
    ) -> Result<v1::PairRegionResponse, OperationError> {
        let peer = peer_region(&self.config.cluster, self.clock.now(), &request)?;
        self.fence_if_recreated(&peer, &request).await?;

        self.command(&request, Command::PairRegion(Box::new(peer.clone())))
            .await?;
        Ok(v1::PairRegionResponse {
            pair: Some(pair(&self.config.cluster, &self.replication, &peer)),
        })
    }

    /// Fences this site if it is new, and the peer's council has had another site of its name. This precedes the
    /// pairing, which brings the access keys of that site's callers.
    async fn fence_if_recreated(
        &self,
        peer: &PeerRegion,
        request: &v1::PairRegionRequest,
    ) -> Result<(), OperationError> {
        let Some(identity) = &request.identity else {
            return Ok(());
        };
        let own = self.config.region.as_str();
        let Some(namesake) = identity.known_members.iter().find(|member| member.region == own) else {
            return Ok(());
        };

        // Updating a pinned identity must not undo an operator's decision to lift the fence.
        let view = self.view().await?;
        let state = &view.state;
        if !state.is_new_site() || state.peer(&peer.name).is_some() {
            return Ok(());
        }

        let incarnation: Incarnation = namesake
            .incarnation
            .parse()
            .map_err(|e| invalid(format!("identity.known_members: {e}")))?;
        let fenced = self.step(move |allowed| {
            let command = Command::RecordPredecessor(RecordPredecessor { incarnation });
            Ok(AuthorizedChange::new(allowed, command))
        });
        fenced.await.map(drop)
    }

    /// Removes a pinned identity.
    pub(crate) async fn unpair_region(
        &self,
        request: v1::UnpairRegionRequest,
    ) -> Result<v1::UnpairRegionResponse, OperationError> {
        let region: RegionName = request
            .region
            .parse()
            .map_err(|e| invalid(format!("region: {e}")))?;
        self.command(&request, Command::UnpairRegion(region.clone()))
            .await
            .map_err(|error| explain_unpairing(&self.raft.view().state, &region, error))?;
        Ok(v1::UnpairRegionResponse {})
    }

    /// Lists the pinned regions.
    pub(crate) async fn list_region_pairs(
        &self,
        _: v1::ListRegionPairsRequest,
    ) -> Result<v1::ListRegionPairsResponse, OperationError> {
        let view = self.view().await?;
        let pairs = view
            .state
            .peers()
            .map(|peer| {
                let published = view.state.published_endpoints(&peer.name);
                v1::RegionPair {
                    published_endpoints: published
                        .map_or_else(Vec::new, |list| without_scheme(&list.distinct())),
                    ..pair(&self.config.cluster, &self.replication, peer)
                }
            })
            .collect();
        Ok(v1::ListRegionPairsResponse { pairs })
    }
}

/// Parses a region's identity and verifies the signature on its HPKE key.
fn peer_region(
    cluster: &str,
    now: Timestamp,
    request: &v1::PairRegionRequest,
) -> Result<PeerRegion, OperationError> {
    let endpoints = &request.endpoints;
    let identity = request
        .identity
        .as_ref()
        .ok_or_else(|| invalid("identity is missing"))?;
    if identity.cluster != cluster {
        let text = format!(
            "the identity belongs to cluster {:?}, not {cluster:?}",
            identity.cluster
        );
        return Err(invalid(text));
    }
    if !(1..=ENDPOINTS_MAX).contains(&endpoints.len()) {
        return Err(invalid(format!("pairing needs 1 to {ENDPOINTS_MAX} endpoints")));
    }

    let sealing = identity
        .sealing_key
        .as_ref()
        .ok_or_else(|| invalid("identity.sealing_key is missing"))?;
    if sealing.suite != suite(identity.witness()) {
        return Err(invalid(
            "identity.sealing_key.suite is not supported by this version",
        ));
    }

    let owner = RegionIncarnation {
        region: identity
            .name
            .parse()
            .map_err(|e| invalid(format!("identity.name: {e}")))?,
        incarnation: identity
            .incarnation
            .parse()
            .map_err(|e| invalid(format!("identity.incarnation: {e}")))?,
    };
    let signing_public = bytes_32("identity.signing_public_key", &identity.signing_public_key)?;
    let valid_until = verify_hpke_key(cluster, now, &owner, signing_public, sealing)?;

    Ok(PeerRegion {
        name: owner.region,
        incarnation: owner.incarnation,
        signing_public,
        hpke_key: sealing.counter,
        hpke_public: sealing.public_key.clone().into(),
        hpke_valid_until: valid_until,
        issuing_ca_spki_sha256: bytes_32(
            "identity.issuing_ca_spki_sha256",
            &identity.issuing_ca_spki_sha256,
        )?,
        endpoints: endpoints.iter().map(|e| with_scheme(e)).collect(),
        pinned_only: request.pinned_only,
        is_witness: identity.witness(),
    })
}

/// Verifies the region's signature on its HPKE key, so that a corrupted or substituted key is never pinned.
/// Returns the key's expiry time.
fn verify_hpke_key(
    cluster: &str,
    now: Timestamp,
    incarnation: &RegionIncarnation,
    signing_public: [u8; 32],
    key: &v1::SealingKey,
) -> Result<Timestamp, OperationError> {
    let at = |time: &Option<prost_types::Timestamp>| time.as_ref().map(timestamp).unwrap_or_default();
    let not_before = at(&key.not_before);
    let not_after = at(&key.not_after);
    let owner = RegionIdentity {
        incarnation: incarnation.clone(),
        issuer_spki: Vec::new(),
        signing_key: RegionVerifyingKey::from_bytes(signing_public),
    };
    SignedHpkeKey::from_parts(
        key.counter,
        &key.public_key,
        (not_before, not_after),
        &key.signature,
    )
    .and_then(|signed| signed.verify(cluster, &owner, now, 0))
    .map_err(|error| invalid(format!("identity.sealing_key: {error}")))?;
    Ok(not_after)
}

fn pair(cluster: &str, replication: &Handle, peer: &PeerRegion) -> v1::RegionPair {
    let identity = v1::RegionIdentity {
        name: peer.name.to_string(),
        incarnation: peer.incarnation.to_string(),
        cluster: cluster.to_owned(),
        // The signature was checked when the key was pinned and is not kept.
        sealing_key: Some(sealing_key(&SealingKeyParts {
            id: peer.hpke_key,
            public: &peer.hpke_public,
            valid_until: peer.hpke_valid_until,
            signature: &[],
            is_witness: peer.is_witness,
        })),
        signing_public_key: peer.signing_public.to_vec(),
        issuing_ca_spki_sha256: peer.issuing_ca_spki_sha256.to_vec(),
        witness: peer.is_witness.then_some(true),
        known_members: Vec::new(),
    };
    v1::RegionPair {
        identity: Some(identity),
        endpoints: without_scheme(&peer.endpoints),
        published_endpoints: Vec::new(),
        pinned_only: peer.pinned_only,
        greeting: replication.heartbeat(&peer.name).map(greeting),
    }
}

fn greeting(greeting: PeerHeartbeat) -> v1::RegionGreeting {
    let answer = greeting.response.as_ref();
    v1::RegionGreeting {
        last_heard_at: greeting.last_response_at.map(time),
        last_heard_ms: u64::try_from(greeting.silent_for.as_millis()).unwrap_or(u64::MAX),
        feature_level: greeting.feature_level.unwrap_or(0),
        log_index: answer.map_or(0, |answer| answer.log_index),
        clock_offset_ms: answer.map(|answer| answer.clock_offset_ms),
        problem: greeting.problem,
    }
}

fn with_scheme(endpoint: &str) -> String {
    if endpoint.starts_with("https://") {
        endpoint.to_owned()
    } else {
        format!("https://{endpoint}")
    }
}

fn bytes_32(member: &str, bytes: &[u8]) -> Result<[u8; 32], OperationError> {
    bytes
        .try_into()
        .map_err(|_| invalid(format!("{member} has {} bytes, not 32", bytes.len())))
}
