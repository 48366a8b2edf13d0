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
const CONTEXT_LABEL: &str = "concord.kms/session-place/v1";

/// A key that encrypts exactly one session.
pub struct SessionKey(WrappingKey);

/// The data that a session key is bound to when it is encrypted for a peer region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionKeyContext<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// The region that issued the session and signs the frame.
    pub source: &'a RegionIncarnation,
    /// The receiving region.
    pub destination: &'a RegionIncarnation,
    /// The session's access key id.
    pub id: AccessKeyId,
}

impl SessionKeyContext<'_> {
    fn info(&self, hpke_key_id: HpkeKeyId) -> Fields {
        let fields = Fields::new(PayloadKind::SessionKey.info_label())
            .bytes(&suite_id())
            .text(self.cluster);
        let fields = self.source.append_to(fields);
        let fields = self.destination.append_to(fields);
        fields.number(hpke_key_id).text(self.id.as_str())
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
        let key = SecretKey256::copy_of(bytes.expose()).ok_or(CryptoError::Unwrap)?;
        Ok(Self(WrappingKey::from_parts(0, key)))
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

    /// Encrypts this key for a peer region and signs the frame.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn encrypt_to(
        &self,
        context: &SessionKeyContext<'_>,
        recipient: &HpkePublicKey,
        signing_key: &RegionSigningKey,
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        let body = SecretBytes::copy_of(self.bytes());
        let info = context.info(recipient.id());
        hpke_seal(PayloadKind::SessionKey, body, &info, recipient, signing_key, rng)
    }

    /// Verifies the sender's signature and decrypts the output of [`SessionKey::encrypt_to`].
    ///
    /// # Errors
    /// [`CryptoError::PeerFrame`] or [`CryptoError::PeerSignature`].
    pub fn decrypt_from(
        frame: &[u8],
        context: &SessionKeyContext<'_>,
        recipient: &HpkeKeyPair,
        source: &RegionVerifyingKey,
    ) -> Result<Self, CryptoError> {
        let recipient = HpkeRecipient {
            pair: recipient,
            info: &context.info(recipient.id()),
        };
        Self::from_bytes(&hpke_open(PayloadKind::SessionKey, frame, &recipient, source)?)
    }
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
        let own = SessionKeyContext {
            cluster: "concord",
            source: &source,
            destination: &destination,
            id,
        };

        let key = SessionKey::generate(rng);
        let encrypted = key.encrypt(id, b"who", rng).unwrap();
        let frame = key
            .encrypt_to(&own, recipient.public(), &signing_key, rng)
            .unwrap();

        let open = |context: &SessionKeyContext<'_>, frame: &[u8]| {
            SessionKey::decrypt_from(frame, context, &recipient, &signing_key.verifying_key())
        };
        let decrypted = open(&own, &frame).ok().unwrap();
        assert_eq!(decrypted.decrypt(id, &encrypted).ok().unwrap().expose(), b"who");
        assert!(decrypted.decrypt(other, &encrypted).is_err());

        let others = [
            SessionKeyContext { id: other, ..own },
            SessionKeyContext {
                destination: &third,
                ..own
            },
            SessionKeyContext {
                source: &third,
                ..own
            },
        ];
        for context in others {
            assert_eq!(open(&context, &frame).err(), Some(CryptoError::PeerSignature));
        }

        let mut altered = frame;
        altered[1_200] ^= 1;
        assert!(open(&own, &altered).is_err());
    }
}
