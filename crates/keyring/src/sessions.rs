//! Encrypts and decrypts session tokens.
//!
//! A token holds the session encrypted under a per-session key, and a copy of that key for each region in
//! which the session is valid. Only those regions can decrypt it, and they can do so while the issuing region
//! is down.
//!
//! The layout is described under "Tokens" in docs/reference/formats.md.

mod peers;

pub(crate) use peers::PeerKeys;

use crate::{Keyring, region_of};
use aws_lc_rs::digest::{Digest, SHA256, digest};
use kms_crypto::region::SessionKey;
use kms_crypto::wrap::WrappingKey;
use kms_crypto::{Fields, SecretBytes};
use kms_domain::model::council::CouncilMember;
use kms_domain::model::rows::{PeerRegion, Region};
use kms_domain::vocabulary::{AccessKeyId, Incarnation, RegionName, WrappingKeyId};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use std::sync::Arc;
use zeroize::Zeroizing;

const PURPOSE: &str = "session-key";
const PLACE_LABEL: &str = "concord.kms/session-key-place/v1";
/// The token version of an ordinary session. A service session has its own version, so that no reader can
/// mistake it for an ordinary one, and give the service all of the caller's permissions.
const VERSION: &[u8] = &[1];
const SERVICE_SESSION_VERSION: &[u8] = &[2];

/// The decrypted contents of a session token.
pub struct DecryptedSession {
    /// The region that issued the token.
    pub source: RegionName,
    /// The serialized session.
    pub session: SecretBytes,
    /// Whether a service uses the session on a caller's behalf.
    pub is_service_session: bool,
    /// The digest of the token without its encrypted session.
    pub rest: Digest,
    /// The key that has authenticated the token.
    pub key: TokenKey,
}

/// The key that has authenticated a token. Decrypting the token again gives the same result for as long as the
/// region trusts that key.
pub enum TokenKey {
    /// A wrapping key of this region.
    Wrapping(WrappingKeyId),
    /// The signing key of another region.
    Peer {
        /// That region's identity.
        issuer: CouncilMember,
        /// The incarnation of this region for which the token was issued.
        destination: Incarnation,
    },
}

impl TokenKey {
    /// Whether the region accepts the tokens that this key authenticates.
    pub fn is_trusted(&self, state: &State) -> bool {
        match self {
            Self::Wrapping(id) => state.accepts_sessions_of(*id),
            Self::Peer { issuer, destination } => {
                let incarnation = state.region().map(|region| region.incarnation);
                let current = issuer_named(state, &issuer.region);
                incarnation == Some(*destination) && current.as_ref() == Some(issuer)
            }
        }
    }
}

impl Keyring {
    /// Builds the token for a temporary access key. This region can always decrypt it. So can as many of
    /// `peers`, in order, as fit in `bytes_max`.
    ///
    /// `session` serializes the session. It receives the digest of the rest of the token and must include it,
    /// because each region authenticates only its own copy of the session key.
    ///
    /// # Errors
    /// If the region is not bootstrapped or one of its keys cannot be unwrapped.
    pub fn encrypt_session(
        &self,
        state: &State,
        id: AccessKeyId,
        mut session: impl FnMut(&[u8]) -> Result<Zeroizing<Vec<u8>>, OperationError>,
        (peers, is_service_session, bytes_max): (&[&Arc<PeerRegion>], bool, usize),
    ) -> Result<Vec<u8>, OperationError> {
        let region = region_of(state)?;
        let key = self.with_rng(|rng| SessionKey::generate(rng));
        let wrapping_key = self.wrapping_key(state, region.wrapping_key)?;
        let own =
            self.with_rng(|rng| wrapping_key.wrap(PURPOSE, place(region, id).as_bytes(), key.bytes(), rng))?;

        let mut encrypt_part = |rest: &[u8]| -> Result<Vec<u8>, OperationError> {
            let session = session(digest(&SHA256, rest).as_ref())?;
            let mut part = Vec::new();
            push(&mut part, &self.with_rng(|rng| key.encrypt(id, &session, rng))?);
            Ok(part)
        };
        // Leave room for the session, which is encrypted last because it covers the rest of the token.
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

        for peer in peers {
            let frame = self.encrypt_session_key(state, peer, id, &key)?;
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

    /// Decrypts a token that [`Keyring::encrypt_session`] created for the same access key, in any region.
    ///
    /// # Errors
    /// [`KmsError::AccessKeyEnded`] for every kind of invalid token.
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
            key_for_source,
            ciphertext,
            others @ ..,
        ] = parts.as_slice()
        else {
            return Err(invalid());
        };
        let is_service_session = *version == SERVICE_SESSION_VERSION;

        let mut rest = Vec::with_capacity(token.len());
        for part in [version, source, key_for_source].into_iter().chain(others) {
            push(&mut rest, part);
        }

        let source: RegionName = std::str::from_utf8(source)
            .ok()
            .and_then(|name| name.parse().ok())
            .ok_or_else(invalid)?;
        let region = region_of(state)?;
        let key = if source == region.name {
            TokenKey::Wrapping(WrappingKey::id_of(key_for_source).map_err(|_| invalid())?)
        } else {
            TokenKey::Peer {
                issuer: issuer_named(state, &source).ok_or_else(invalid)?,
                destination: region.incarnation,
            }
        };
        if !key.is_trusted(state) {
            return Err(invalid());
        }

        let session_key = match &key {
            TokenKey::Wrapping(key_id) => {
                let wrapping_key = self.wrapping_key(state, *key_id)?;
                let opened = wrapping_key.unwrap(PURPOSE, place(region, id).as_bytes(), key_for_source);
                opened.and_then(|key| SessionKey::from_bytes(&key))
            }
            TokenKey::Peer { issuer, .. } => {
                let mut frames = others.as_chunks::<2>().0.iter();
                let frame = frames.find(|other| other[0] == region.name.as_str().as_bytes());
                self.decrypt_session_key(state, issuer, id, frame.ok_or_else(invalid)?[1])
            }
        };

        let session = session_key
            .and_then(|key| key.decrypt(id, ciphertext))
            .map_err(|_| invalid())?;
        Ok(DecryptedSession {
            source,
            session,
            is_service_session,
            rest: digest(&SHA256, &rest),
            key,
        })
    }
}

/// Returns the identity that verifies the tokens of another region: a paired site, or one that was retired.
fn issuer_named(state: &State, name: &RegionName) -> Option<CouncilMember> {
    let Some(peer) = state.site(name) else {
        return state.retired_member(name).cloned();
    };
    Some(CouncilMember {
        region: peer.name.clone(),
        incarnation: peer.incarnation,
        signing_public: peer.signing_public,
    })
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

/// Splits a token into its length-prefixed parts.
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
