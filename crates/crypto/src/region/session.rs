//! Session keys, which encrypt the contents of session tokens. A token carries its key encrypted for each
//! peer region, in the same frame layout as key material but with its own labels. See "Between regions" in
//! docs/reference/formats.md.

use super::hpke_key::suite_id;
use super::shipment::{HpkeRecipient, PayloadKind, hpke_open, hpke_seal};
use super::{HpkeKeyPair, HpkePublicKey, RegionIncarnation, RegionSigningKey, RegionVerifyingKey};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::wrap::WrappingKey;
use crate::{CryptoRng, SecretBytes, SecretKey256};
use kms_domain::vocabulary::{AccessKeyId, HpkeKeyId};

const PURPOSE: &str = "session";
const KEY_PURPOSE: &str = "peer-session-key";
const CONTEXT_LABEL: &str = "concord.kms/session-place/v1";

/// A key that encrypts exactly one session.
pub struct SessionKey(WrappingKey);

/// A key that wraps the session keys of many tokens for one peer region. Encrypting a key to a peer and signing it costs
/// several times as much as the rest of AssumeRole, so these tokens share one frame.
pub struct SessionWrappingKey(WrappingKey);

/// The regions that a key is bound to when it is encrypted for a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionRoute<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// The region that issued the session and signs the frame.
    pub source: &'a RegionIncarnation,
    /// The receiving region.
    pub destination: &'a RegionIncarnation,
}

impl SessionRoute<'_> {
    fn info(&self, kind: PayloadKind, hpke_key_id: HpkeKeyId) -> Fields {
        let fields = Fields::new(kind.info_label())
            .bytes(&suite_id())
            .text(self.cluster);
        let fields = self.source.append_to(fields);
        self.destination.append_to(fields).number(hpke_key_id)
    }
}

impl SessionWrappingKey {
    /// Generates a key. Also returns the signed frame in which it is encrypted for the peer.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn generate_for(
        route: &SessionRoute<'_>,
        recipient: &HpkePublicKey,
        signing_key: &RegionSigningKey,
        rng: &mut dyn CryptoRng,
    ) -> Result<(Self, Vec<u8>), CryptoError> {
        let kind = PayloadKind::SessionWrappingKey;
        let key = WrappingKey::generate(0, rng);
        let body = SecretBytes::copy_of(key.key.expose());
        let info = route.info(kind, recipient.id());
        let frame = hpke_seal(kind, body, &info, recipient, signing_key, rng)?;
        Ok((Self(key), frame))
    }

    /// Verifies the sender's signature and decrypts a frame of [`SessionWrappingKey::generate_for`].
    ///
    /// # Errors
    /// [`CryptoError::PeerFrame`] or [`CryptoError::PeerSignature`].
    pub fn decrypt_from(
        frame: &[u8],
        route: &SessionRoute<'_>,
        recipient: &HpkeKeyPair,
        source: &RegionVerifyingKey,
    ) -> Result<Self, CryptoError> {
        let kind = PayloadKind::SessionWrappingKey;
        let recipient = HpkeRecipient {
            pair: recipient,
            info: &route.info(kind, recipient.id()),
        };
        key_of(&hpke_open(kind, frame, &recipient, source)?).map(Self)
    }

    /// Wraps a session key, binding it to its access key id.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn wrap(
        &self,
        id: AccessKeyId,
        key: &SessionKey,
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        self.0.wrap(KEY_PURPOSE, context(id).as_bytes(), key.bytes(), rng)
    }

    /// Unwraps a session key that was wrapped for the same access key id.
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] for every failure.
    pub fn unwrap(&self, id: AccessKeyId, wrapped: &[u8]) -> Result<SessionKey, CryptoError> {
        SessionKey::from_bytes(&self.0.unwrap(KEY_PURPOSE, context(id).as_bytes(), wrapped)?)
    }
}

impl SessionKey {
    /// Generates a session key.
    pub fn generate(rng: &mut dyn CryptoRng) -> Self {
        Self(WrappingKey::generate(0, rng))
    }

    /// Parses the output of [`SessionKey::bytes`].
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] if it is not 32 bytes long.
    pub fn from_bytes(bytes: &SecretBytes) -> Result<Self, CryptoError> {
        key_of(bytes).map(Self)
    }

    /// Returns the 32 secret bytes.
    pub fn bytes(&self) -> &[u8] {
        self.0.key.expose()
    }

    /// Encrypts a serialized session, binding it to its access key id.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn encrypt(
        &self,
        id: AccessKeyId,
        session: &[u8],
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        self.0.wrap(PURPOSE, context(id).as_bytes(), session, rng)
    }

    /// Decrypts a session that was encrypted for the same access key id.
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] for every failure.
    pub fn decrypt(&self, id: AccessKeyId, encrypted: &[u8]) -> Result<SecretBytes, CryptoError> {
        self.0.unwrap(PURPOSE, context(id).as_bytes(), encrypted)
    }

    /// Encrypts this key alone for a peer region that cannot read a [`SessionWrappingKey`], and signs the frame.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn encrypt_to(
        &self,
        route: &SessionRoute<'_>,
        id: AccessKeyId,
        recipient: &HpkePublicKey,
        signing_key: &RegionSigningKey,
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        let body = SecretBytes::copy_of(self.bytes());
        let info = route
            .info(PayloadKind::SessionKey, recipient.id())
            .text(id.as_str());
        hpke_seal(PayloadKind::SessionKey, body, &info, recipient, signing_key, rng)
    }

    /// Verifies the sender's signature and decrypts the output of [`SessionKey::encrypt_to`].
    ///
    /// # Errors
    /// [`CryptoError::PeerFrame`] or [`CryptoError::PeerSignature`].
    pub fn decrypt_from(
        frame: &[u8],
        route: &SessionRoute<'_>,
        id: AccessKeyId,
        recipient: &HpkeKeyPair,
        source: &RegionVerifyingKey,
    ) -> Result<Self, CryptoError> {
        let recipient = HpkeRecipient {
            pair: recipient,
            info: &route
                .info(PayloadKind::SessionKey, recipient.id())
                .text(id.as_str()),
        };
        Self::from_bytes(&hpke_open(PayloadKind::SessionKey, frame, &recipient, source)?)
    }
}

fn key_of(bytes: &SecretBytes) -> Result<WrappingKey, CryptoError> {
    let key = SecretKey256::copy_of(bytes.expose()).ok_or(CryptoError::Unwrap)?;
    Ok(WrappingKey::from_parts(0, key))
}

fn context(id: AccessKeyId) -> Fields {
    Fields::new(CONTEXT_LABEL).text(id.as_str())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::testing::test_rng;
    use kms_domain::vocabulary::Incarnation;

    fn region_incarnation(name: &str) -> RegionIncarnation {
        RegionIncarnation {
            region: name.parse().unwrap(),
            incarnation: Incarnation([1; 16]),
        }
    }

    #[test]
    fn session_decrypts_only_in_the_destination_region() {
        let rng = &mut test_rng();
        let source = region_incarnation("us-east-1");
        let destination = region_incarnation("eu-west-1");
        let third = region_incarnation("sa-east-1");
        let signing_key = RegionSigningKey::generate(rng).unwrap();
        let recipient = HpkeKeyPair::generate(3, rng).unwrap();
        let id = AccessKeyId::temporary([1; 10]);
        let other = AccessKeyId::temporary([2; 10]);
        let own = SessionRoute {
            cluster: "concord",
            source: &source,
            destination: &destination,
        };
        let others = [
            SessionRoute {
                destination: &third,
                ..own
            },
            SessionRoute {
                source: &third,
                ..own
            },
        ];
        let signer = signing_key.verifying_key();

        let key = SessionKey::generate(rng);
        let encrypted = key.encrypt(id, b"who", rng).unwrap();
        let frame = key
            .encrypt_to(&own, id, recipient.public(), &signing_key, rng)
            .unwrap();

        let open = |route: &SessionRoute<'_>, id, frame: &[u8]| {
            SessionKey::decrypt_from(frame, route, id, &recipient, &signer)
        };
        let decrypted = open(&own, id, &frame).ok().unwrap();
        assert_eq!(decrypted.decrypt(id, &encrypted).ok().unwrap().expose(), b"who");
        assert!(decrypted.decrypt(other, &encrypted).is_err());

        assert_eq!(open(&own, other, &frame).err(), Some(CryptoError::PeerSignature));
        for route in &others {
            assert_eq!(open(route, id, &frame).err(), Some(CryptoError::PeerSignature));
        }

        let mut altered = frame.clone();
        altered[1_200] ^= 1;
        assert!(open(&own, id, &altered).is_err());

        // The same holds for a shared frame, and the two kinds cannot be exchanged.
        let (wrapping, shared) =
            SessionWrappingKey::generate_for(&own, recipient.public(), &signing_key, rng)
                .ok()
                .unwrap();
        let wrapped = wrapping.wrap(id, &key, rng).unwrap();
        let open_shared = |route: &SessionRoute<'_>, frame: &[u8]| {
            SessionWrappingKey::decrypt_from(frame, route, &recipient, &signer)
        };

        let decrypted = open_shared(&own, &shared).ok().unwrap();
        assert_eq!(decrypted.unwrap(id, &wrapped).ok().unwrap().bytes(), key.bytes());
        assert!(decrypted.unwrap(other, &wrapped).is_err());
        for route in &others {
            assert_eq!(
                open_shared(route, &shared).err(),
                Some(CryptoError::PeerSignature)
            );
        }
        assert_eq!(open_shared(&own, &frame).err(), Some(CryptoError::PeerSignature));
        assert_eq!(open(&own, id, &shared).err(), Some(CryptoError::PeerSignature));
    }
}
