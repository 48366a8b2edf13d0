//! Encrypts secret access keys for replication to a peer region. The frame has the same layout as for key
//! material, with its own labels. See "Between regions" in docs/reference/formats.md.

use super::hpke_key::suite_id;
use super::shipment::{HpkeRecipient, PayloadKind, hpke_open, hpke_seal};
use super::{HpkeKeyPair, HpkePublicKey, RegionIncarnation, RegionSigningKey, RegionVerifyingKey};
use crate::access_key::is_secret;
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::{CryptoRng, SecretBytes};
use kms_domain::vocabulary::{AccessKeyId, AccountId, HpkeKeyId};

/// The data that a replicated secret is bound to. Both regions derive it from their own records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccessKeyShipmentContext<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// The sending region, which encrypts and signs.
    pub source: &'a RegionIncarnation,
    /// The receiving region.
    pub destination: &'a RegionIncarnation,
    /// The account of the access key's principal.
    pub account: AccountId,
    /// The access key's id.
    pub id: AccessKeyId,
    /// The revision of the record that carries the secret.
    pub revision: u64,
}

impl AccessKeyShipmentContext<'_> {
    fn info(&self, hpke_key_id: HpkeKeyId) -> Fields {
        let fields = Fields::new(PayloadKind::AccessKeySecret.info_label())
            .bytes(&suite_id())
            .text(self.cluster);
        let fields = self.source.append_to(fields);
        self.destination
            .append_to(fields)
            .number(hpke_key_id)
            .account(&self.account)
            .text(self.id.as_str())
            .number(self.revision)
    }
}

/// Encrypts a secret access key for a peer region and signs the frame.
///
/// # Errors
/// [`CryptoError::Library`].
pub fn encrypt_access_key_secret(
    secret: &SecretBytes,
    context: &AccessKeyShipmentContext<'_>,
    recipient: &HpkePublicKey,
    signing_key: &RegionSigningKey,
    rng: &mut dyn CryptoRng,
) -> Result<Vec<u8>, CryptoError> {
    let body = SecretBytes::copy_of(secret.expose());
    let info = context.info(recipient.id());
    hpke_seal(
        PayloadKind::AccessKeySecret,
        body,
        &info,
        recipient,
        signing_key,
        rng,
    )
}

/// Verifies the sender's signature and decrypts a secret access key.
///
/// # Errors
/// [`CryptoError::PeerFrame`] or [`CryptoError::PeerSignature`]. A wrong context causes the latter.
pub fn decrypt_access_key_secret(
    frame: &[u8],
    context: &AccessKeyShipmentContext<'_>,
    recipient: &HpkeKeyPair,
    source: &RegionVerifyingKey,
) -> Result<SecretBytes, CryptoError> {
    let recipient = HpkeRecipient {
        pair: recipient,
        info: &context.info(recipient.id()),
    };
    let secret = hpke_open(PayloadKind::AccessKeySecret, frame, &recipient, source)?;
    if is_secret(secret.expose()) {
        Ok(secret)
    } else {
        Err(CryptoError::PeerFrame)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::access_key::generate_access_key_secret;
    use crate::testing::test_rng;
    use kms_domain::vocabulary::Incarnation;

    fn region_incarnation(name: &str, incarnation: u8) -> RegionIncarnation {
        RegionIncarnation {
            region: name.parse().unwrap(),
            incarnation: Incarnation([incarnation; 16]),
        }
    }

    struct Fixture {
        source: RegionIncarnation,
        destination: RegionIncarnation,
        signing_key: RegionSigningKey,
        recipient: HpkeKeyPair,
        secret: SecretBytes,
    }

    impl Fixture {
        fn new() -> Self {
            let rng = &mut test_rng();
            Self {
                source: region_incarnation("us-east-1", 1),
                destination: region_incarnation("eu-west-1", 2),
                signing_key: RegionSigningKey::generate(rng).unwrap(),
                recipient: HpkeKeyPair::generate(5, rng).unwrap(),
                secret: generate_access_key_secret(rng).unwrap(),
            }
        }

        fn context(&self) -> AccessKeyShipmentContext<'_> {
            AccessKeyShipmentContext {
                cluster: "concord",
                source: &self.source,
                destination: &self.destination,
                account: "111122223333".parse().unwrap(),
                id: AccessKeyId::from_random([1; 10]),
                revision: 3,
            }
        }

        fn encrypt(&self, secret: &SecretBytes, context: &AccessKeyShipmentContext<'_>) -> Vec<u8> {
            let (recipient, rng) = (self.recipient.public(), &mut test_rng());
            encrypt_access_key_secret(secret, context, recipient, &self.signing_key, rng).unwrap()
        }

        fn decrypt(
            &self,
            context: &AccessKeyShipmentContext<'_>,
            frame: &[u8],
        ) -> Result<SecretBytes, CryptoError> {
            decrypt_access_key_secret(frame, context, &self.recipient, &self.signing_key.verifying_key())
        }
    }

    #[test]
    fn secret_round_trips_with_a_matching_context() {
        let f = Fixture::new();
        let decrypted = f
            .decrypt(&f.context(), &f.encrypt(&f.secret, &f.context()))
            .ok()
            .unwrap();
        assert!(decrypted.ct_eq(&f.secret));
    }

    #[test]
    fn secret_for_another_context_is_rejected() {
        let f = Fixture::new();
        let own = f.context();
        let frame = f.encrypt(&f.secret, &own);
        let other_incarnation = region_incarnation("us-east-1", 9);
        let others = [
            AccessKeyShipmentContext {
                cluster: "other",
                ..own
            },
            AccessKeyShipmentContext {
                source: &other_incarnation,
                ..own
            },
            AccessKeyShipmentContext {
                destination: &other_incarnation,
                ..own
            },
            AccessKeyShipmentContext {
                account: "444455556666".parse().unwrap(),
                ..own
            },
            AccessKeyShipmentContext {
                id: AccessKeyId::from_random([2; 10]),
                ..own
            },
            AccessKeyShipmentContext { revision: 4, ..own },
        ];
        for context in others {
            assert_eq!(
                f.decrypt(&context, &frame).err(),
                Some(CryptoError::PeerSignature)
            );
        }
    }

    #[test]
    fn altered_frame_or_malformed_secret_is_rejected() {
        let f = Fixture::new();
        let mut frame = f.encrypt(&f.secret, &f.context());
        let middle = frame.len() / 2;
        frame[middle] ^= 1;
        assert_eq!(
            f.decrypt(&f.context(), &frame).err(),
            Some(CryptoError::PeerSignature)
        );
        let forged = f.encrypt(&SecretBytes::copy_of(&[b'='; 40]), &f.context());
        assert_eq!(
            f.decrypt(&f.context(), &forged).err(),
            Some(CryptoError::PeerFrame)
        );
    }
}
