//! Encrypts the changes that a site leaves with other regions for its partner. The frame has the same layout as that of
//! key material, with its own labels. See "Between regions" in docs/reference/formats.md.

use super::hpke_key::suite_id;
use super::shipment::{HpkeRecipient, PayloadKind, hpke_open, hpke_seal};
use super::{
    HpkeKeyPair, HpkePublicKey, RegionIncarnation, RegionSigningKey, RegionVerifyingKey, ShipmentHeader,
};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::{CryptoRng, SecretBytes};
use kms_domain::vocabulary::HpkeKeyId;

/// The data that a parcel is bound to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParcelContext<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// The sending region, which encrypts and signs.
    pub source: &'a RegionIncarnation,
    /// The recipient.
    pub destination: &'a RegionIncarnation,
    /// The sender's newest resolution.
    pub resolution: u64,
}

impl ParcelContext<'_> {
    fn info(&self, hpke_key_id: HpkeKeyId) -> Fields {
        let fields = Fields::new(PayloadKind::Parcel.info_label())
            .bytes(&suite_id())
            .text(self.cluster);
        let fields = self.source.append_to(fields);
        let fields = self.destination.append_to(fields);
        fields.number(hpke_key_id).number(self.resolution)
    }

    /// Encrypts a parcel for its recipient, and signs the frame.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn encrypt(
        &self,
        content: &[u8],
        recipient: &HpkePublicKey,
        signing_key: &RegionSigningKey,
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        let (body, info) = (SecretBytes::copy_of(content), self.info(recipient.id()));
        hpke_seal(PayloadKind::Parcel, body, &info, recipient, signing_key, rng)
    }

    /// Returns the id of the key pair that a frame claims to be for.
    ///
    /// # Errors
    /// [`CryptoError::PeerFrame`].
    pub fn key_of(frame: &[u8]) -> Result<HpkeKeyId, CryptoError> {
        ShipmentHeader::of(PayloadKind::Parcel, frame).map(|header| header.hpke_key_id)
    }

    /// Verifies the sender's signature, and decrypts a parcel. Any secrets in it are encrypted once more.
    ///
    /// # Errors
    /// [`CryptoError::PeerFrame`] or [`CryptoError::PeerSignature`]. A wrong context causes the latter.
    pub fn decrypt(
        &self,
        frame: &[u8],
        recipient: &HpkeKeyPair,
        source: &RegionVerifyingKey,
    ) -> Result<Vec<u8>, CryptoError> {
        let recipient = HpkeRecipient {
            pair: recipient,
            info: &self.info(recipient.id()),
        };
        hpke_open(PayloadKind::Parcel, frame, &recipient, source).map(|content| content.expose().to_vec())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::testing::test_rng;
    use kms_domain::vocabulary::Incarnation;

    #[test]
    fn parcel_decrypts_only_as_it_was_addressed() {
        let rng = &mut test_rng();
        let [source, destination, holder] =
            ["us-east-1", "eu-west-1", "sa-east-1"].map(|name| RegionIncarnation {
                region: name.parse().unwrap(),
                incarnation: Incarnation([1; 16]),
            });
        let signing_key = RegionSigningKey::generate(rng).unwrap();
        let recipient = HpkeKeyPair::generate(3, rng).unwrap();
        let sent = ParcelContext {
            cluster: "concord",
            source: &source,
            destination: &destination,
            resolution: 2,
        };

        let content = vec![7; 100_000];
        let frame = sent
            .encrypt(&content, recipient.public(), &signing_key, rng)
            .unwrap();
        let open =
            |context: ParcelContext<'_>| context.decrypt(&frame, &recipient, &signing_key.verifying_key());
        assert_eq!(ParcelContext::key_of(&frame), Ok(3));
        assert_eq!(open(sent), Ok(content));

        for altered in [
            ParcelContext {
                resolution: 1,
                ..sent
            },
            ParcelContext {
                source: &holder,
                ..sent
            },
            ParcelContext {
                destination: &holder,
                ..sent
            },
        ] {
            assert_eq!(open(altered), Err(CryptoError::PeerSignature));
        }
    }
}
