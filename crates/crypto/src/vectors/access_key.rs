//! Vectors for generating, wrapping and replicating secret access keys.

use super::{Vector, envelope_by_hand, fields_by_hand};
use crate::access_key::{AccessKeyContext, generate_access_key_secret};
use crate::region::{
    AccessKeyShipmentContext, HpkeKeyPair, RegionSigningKey, decrypt_access_key_secret,
    encrypt_access_key_secret,
};
use crate::secret::SecretBytes;
use crate::wrap::WrappingKey;
use kms_domain::vocabulary::RegionName;

fn secret(vector: &Vector) -> SecretBytes {
    SecretBytes::copy_of(vector.text("secret").as_bytes())
}

#[test]
fn wrapped_secrets_of_access_keys_stay_readable() {
    for vector in Vector::all(include_str!("../../tests/vectors/wrapped_access_key_secret.json")) {
        let key = WrappingKey::from_parts(vector.number("wrapping_key_id"), vector.key("wrapping_key"));
        let region: RegionName = vector.parsed("region");
        let context = AccessKeyContext {
            cluster: vector.text("cluster"),
            region: &region,
            account: vector.parsed("account"),
            id: vector.parsed("access_key_id"),
            row_format: vector.number("row_format"),
        };
        let wrapped = vector.with_randomness(|rng| {
            let generated = generate_access_key_secret(rng).expect("makes");
            assert!(generated.ct_eq(&secret(&vector)), "{}", vector.text("name"));
            key.wrap_access_key_secret(&context, &generated, rng)
        });
        vector.expect("wrapped", &wrapped.expect("wraps"));
        let unwrapped = key.unwrap_access_key_secret(&context, &vector.bytes("wrapped"));
        assert!(unwrapped.expect("unwraps").ct_eq(&secret(&vector)));

        let id = key.id().to_be_bytes();
        let aad = fields_by_hand(&[
            b"concord.kms/access-key-place/v1",
            context.cluster.as_bytes(),
            region.as_str().as_bytes(),
            context.account.digits(),
            vector.text("access_key_id").as_bytes(),
            &context.row_format.to_be_bytes(),
        ]);
        let bound = fields_by_hand(&[b"concord.kms/wrap-other/v1", b"sigv4", &aad, &id]);
        let by_hand = envelope_by_hand(
            &vector.bytes("wrapping_key"),
            &[[1, 1, 3].as_slice(), &id].concat(),
            &vector.bytes("randomness")[30..],
            (&bound, &bound),
            vector.text("secret").as_bytes(),
        );
        vector.expect("wrapped", &by_hand);
    }
}

#[test]
fn shipments_of_secrets_of_access_keys_stay_readable() {
    for vector in Vector::all(include_str!("../../tests/vectors/access_key_shipment.json")) {
        let signer = RegionSigningKey::from_private_bytes(&vector.secret("source_signing_key"));
        let signer = signer.expect("a signing key");
        let pair = vector.secret("hpke_private_key");
        let pair = HpkeKeyPair::from_private_bytes(vector.number("hpke_key_id"), &pair).expect("a pair");

        let source = vector.region_incarnation("source_region", "source_incarnation");
        let destination = vector.region_incarnation("destination_region", "destination_incarnation");
        let context = AccessKeyShipmentContext {
            cluster: vector.text("cluster"),
            source: &source,
            destination: &destination,
            account: vector.parsed("account"),
            id: vector.parsed("access_key_id"),
            revision: vector.number("revision"),
        };

        let frame = vector.with_randomness(|rng| {
            encrypt_access_key_secret(&secret(&vector), &context, pair.public(), &signer, rng)
        });
        vector.expect("frame", &frame.expect("encrypts"));

        let decrypted =
            decrypt_access_key_secret(&vector.bytes("frame"), &context, &pair, &signer.verifying_key());
        assert!(decrypted.expect("decrypts").ct_eq(&secret(&vector)));
    }
}
