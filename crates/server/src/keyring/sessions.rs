//! Session tokens: what a session is, sealed by a key of its own, and that key, sealed to each region in which the session is good. So every
//! node of those regions opens the token, also while the region that began the session is down, and nobody else does.
//!
//! The layout is in docs/reference/formats.md, "Tokens".

use super::{Keyring, region_of};
use crate::errors::OperationError;
use aws_lc_rs::digest::{Digest, SHA256, digest};
use kms_crypto::region::{HpkePublicKey, RegionVerifyingKey, SessionKey, SessionKeyPlace, ShipmentHeader};
use kms_crypto::wrap::WrappingKey;
use kms_crypto::{CryptoError, Fields, SecretBytes};
use kms_domain::rows::{PeerRegion, Region};
use kms_domain::vocabulary::{AccessKeyId, RegionName};
use kms_domain::{KmsError, State};
use kms_replication::{life_of_peer, life_of_region};
use std::sync::Arc;
use zeroize::Zeroizing;

const PURPOSE: &str = "session-key";
const PLACE_LABEL: &str = "concord.kms/session-key-place/v1";
/// Of a caller's session, and of one in which a service acts for a caller. Whoever does not know the second would take it for the first,
/// and let the service do everything that the caller may.
const VERSION: &[u8] = &[1];
const SERVICE_SESSION_VERSION: &[u8] = &[2];

/// A session that a token holds.
pub struct DecryptedSession {
    /// The region that began it.
    pub source: RegionName,
    /// What it is.
    pub session: SecretBytes,
    /// Whether a service acts for somebody in it.
    pub is_service_session: bool,
    /// Of the token without the session.
    pub rest: Digest,
}

impl Keyring {
    /// Seals a session for its temporary access key: for this region, and if it is good `everywhere` for as many others as there is room for
    /// in `bytes_max`. The session is to hold the digest of the rest of its token, of which each region reads only a part.
    ///
    /// # Errors
    /// Before bootstrap; when a row of the state does not open.
    pub fn encrypt_session(
        &self,
        state: &State,
        id: AccessKeyId,
        mut session: impl FnMut(&[u8]) -> Result<Zeroizing<Vec<u8>>, OperationError>,
        (everywhere, is_service_session, bytes_max): (bool, bool, usize),
    ) -> Result<Vec<u8>, OperationError> {
        let region = region_of(state)?;
        let key = self.with_rng(|rng| SessionKey::generate(rng));
        let wrapping_key = self.wrapping_key(state, region.wrapping_key)?;
        let own =
            self.with_rng(|rng| wrapping_key.wrap(PURPOSE, place(region, id).as_bytes(), key.bytes(), rng))?;
        let mut encrypt_part = |rest: &[u8]| -> Result<Vec<u8>, OperationError> {
            let (session, mut part) = (session(digest(&SHA256, rest).as_ref())?, Vec::new());
            push(&mut part, &self.with_rng(|rng| key.seal(id, &session, rng))?);
            Ok(part)
        };
        let bytes_max = bytes_max.saturating_sub(encrypt_part(&[])?.len());
        let mut token = Vec::new();
        let version = if is_service_session {
            SERVICE_SESSION_VERSION
        } else {
            VERSION
        };
        for part in [version, region.name.as_str().as_bytes(), &own] {
            push(&mut token, part);
        }
        let session_at = token.len();
        let is_valid = |peer: &&Arc<PeerRegion>| state.log_time() <= peer.hpke_valid_until;
        for peer in state.peers().filter(|_| everywhere).filter(is_valid) {
            let (source, destination) = (life_of_region(region), life_of_peer(peer));
            let place = SessionKeyPlace {
                cluster: &region.cluster,
                source: &source,
                destination: &destination,
                id,
            };
            let recipient = HpkePublicKey::pinned(peer.hpke_key, &peer.hpke_public)?;
            let signing_key = self.signing_key(state)?;
            let frame = self.with_rng(|rng| key.seal_to(&place, &recipient, &signing_key, rng))?;
            let before = token.len();
            push(&mut token, peer.name.as_str().as_bytes());
            push(&mut token, &frame);
            if token.len() > bytes_max {
                token.truncate(before);
                break;
            }
        }
        let ciphertext = encrypt_part(&token)?;
        token.splice(session_at..session_at, ciphertext);
        Ok(token)
    }

    /// Opens what [`Keyring::encrypt_session`] made for the same access key, here or in another region.
    ///
    /// # Errors
    /// [`KmsError::AccessKeyEnded`], whatever is wrong with the token.
    pub fn decrypt_session(
        &self,
        state: &State,
        id: AccessKeyId,
        token: &[u8],
    ) -> Result<DecryptedSession, OperationError> {
        let invalid = || OperationError::from(KmsError::AccessKeyEnded);
        let parts = parts(token).ok_or_else(invalid)?;
        let [
            version @ (VERSION | SERVICE_SESSION_VERSION),
            source,
            own,
            ciphertext,
            others @ ..,
        ] = parts.as_slice()
        else {
            return Err(invalid());
        };
        let is_service_session = *version == SERVICE_SESSION_VERSION;
        let mut rest = Vec::with_capacity(token.len());
        for part in [version, source, own].into_iter().chain(others) {
            push(&mut rest, part);
        }
        let source: RegionName = std::str::from_utf8(source)
            .ok()
            .and_then(|name| name.parse().ok())
            .ok_or_else(invalid)?;
        let region = region_of(state)?;
        let key = if source == region.name {
            let key_id = WrappingKey::id_of(own).map_err(|_| invalid())?;
            state.wrapping_key(key_id).ok_or_else(invalid)?;
            let wrapping_key = self.wrapping_key(state, key_id)?;
            let opened = wrapping_key.unwrap(PURPOSE, place(region, id).as_bytes(), own);
            opened.and_then(|key| SessionKey::from_bytes(&key)).map(Arc::new)
        } else {
            let peer = state.peer(&source).ok_or_else(invalid)?;
            let mut frames = others.chunks_exact(2);
            let frame = frames.find(|other| other[0] == region.name.as_str().as_bytes());
            self.decrypt_session_key(state, peer, id, frame.ok_or_else(invalid)?[1])
        };
        let session = key
            .and_then(|key| key.open(id, ciphertext))
            .map_err(|_| invalid())?;
        Ok(DecryptedSession {
            source,
            session,
            is_service_session,
            rest: digest(&SHA256, &rest),
        })
    }

    /// The key to a session of another region. Opening it takes longer than all else that a request needs, so it is remembered: under
    /// everything that vouches for it.
    fn decrypt_session_key(
        &self,
        state: &State,
        peer: &PeerRegion,
        id: AccessKeyId,
        frame: &[u8],
    ) -> Result<Arc<SessionKey>, CryptoError> {
        let region = state.region().ok_or(CryptoError::PeerFrame)?;
        let (source, destination) = (life_of_peer(peer), life_of_region(region));
        let cache_fields = Fields::new(PLACE_LABEL)
            .incarnation(&source.incarnation)
            .incarnation(&destination.incarnation)
            .bytes(&peer.signing_public)
            .text(id.as_str())
            .bytes(frame);
        let mut cache_key = [0; 32];
        cache_key.copy_from_slice(digest(&SHA256, cache_fields.as_bytes()).as_ref());
        if let Some(key) = self.session_keys.get(&cache_key) {
            return Ok(key);
        }
        let place = SessionKeyPlace {
            cluster: &region.cluster,
            source: &source,
            destination: &destination,
            id,
        };
        let header = ShipmentHeader::parse(frame)?;
        let row = state.hpke_key(header.hpke_key_id).ok_or(CryptoError::PeerFrame)?;
        let pair = self.unwrap_hpke_key(region, row)?;
        let signed_by = RegionVerifyingKey::from_bytes(peer.signing_public);
        let key = Arc::new(SessionKey::open_from(frame, &place, &pair, &signed_by)?);
        self.session_keys.insert(cache_key, Arc::clone(&key));
        Ok(key)
    }
}

fn place(region: &Region, id: AccessKeyId) -> Fields {
    Fields::new(PLACE_LABEL)
        .text(&region.cluster)
        .region(&region.name)
        .text(id.as_str())
}

fn push(token: &mut Vec<u8>, part: &[u8]) {
    let length = u16::try_from(part.len()).unwrap_or(u16::MAX);
    token.extend_from_slice(&length.to_be_bytes());
    token.extend_from_slice(&part[..usize::from(length)]);
}

/// The parts of a token, each after its length.
fn parts(mut token: &[u8]) -> Option<Vec<&[u8]>> {
    let mut parts = Vec::new();
    while !token.is_empty() {
        let (length, rest) = token.split_first_chunk()?;
        let (part, rest) = rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
        parts.push(part);
        token = rest;
    }
    Some(parts)
}
