//! Material that is not a valid key of the KMS key's spec.

use super::{Fixture, REGION, state_of};
use kms_harness::client::Kms;
use kms_harness::crypto_calls::{create, external, random_bytes, refusal};
use kms_harness::imports::{Parameters, import, usual_parameters};
use kms_harness::interop::Peer;
use kms_harness::service_model::{ENCRYPT, MAC, RSA, SIGN, SYMMETRIC};

const ECC: &[&str] = &[
    "ECC_NIST_P256",
    "ECC_NIST_P384",
    "ECC_NIST_P521",
    "ECC_SECG_P256K1",
    "ECC_NIST_EDWARDS25519",
];

/// A key in PendingImport, with import parameters. Only a successful import consumes the parameters, so all
/// rejected attempts share them.
struct PendingKey {
    id: String,
    parameters: Parameters,
}

impl PendingKey {
    async fn key(kms: &mut Kms, spec: &str, usage: &str) -> anyhow::Result<Self> {
        let id = create(kms, external(spec, usage)).await?.key_id;
        let parameters = usual_parameters(kms, &id).await?;
        Ok(Self { id, parameters })
    }

    async fn refuses(
        &self,
        kms: &mut Kms,
        peer: &mut Peer,
        what: &str,
        material: &[u8],
    ) -> anyhow::Result<()> {
        let request = self.parameters.request(peer, material).await?;
        let error = format!("{:?}", refusal(import(kms, request).await));
        let named =
            "exception: \"IncorrectKeyMaterialException\", message: \"the key material is not acceptable";
        assert!(error.contains(named), "{what}: {error}");
        assert_eq!(state_of(kms, &self.id).await?, "PendingImport", "{what}");
        Ok(())
    }

    /// Imports valid material with the same token, which proves that the token did not cause the rejections.
    async fn accepts(self, kms: &mut Kms, peer: &mut Peer, material: &[u8]) -> anyhow::Result<()> {
        let request = self.parameters.request(peer, material).await?;
        import(kms, request).await?;
        assert_eq!(state_of(kms, &self.id).await?, "Enabled");
        Ok(())
    }
}

/// AES material must be 32 bytes. HMAC material must be between the digest length and 128 bytes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn material_of_a_wrong_length_is_refused() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let peer = &mut fixture.peer;
    for (spec, usage, shortest, longest) in [
        (SYMMETRIC, ENCRYPT, 32, 32),
        ("HMAC_224", MAC, 28, 128),
        ("HMAC_256", MAC, 32, 128),
        ("HMAC_384", MAC, 48, 128),
        ("HMAC_512", MAC, 64, 128),
    ] {
        let key = PendingKey::key(&mut kms, spec, usage).await?;
        for length in [1, 16, shortest - 1, longest + 1, 2 * longest] {
            let what = format!("{length} bytes for {spec}");
            key.refuses(&mut kms, peer, &what, &random_bytes(length)).await?;
        }
        key.accepts(&mut kms, peer, &random_bytes(longest)).await?;
    }
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn weak_and_malformed_keys_are_refused() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let peer = &mut fixture.peer;
    let malformed: &[&str] = &["public key", "cut short", "followed by a byte", "not DER"];
    let of_rsa: &[&str] = &[
        "RSA exponent 3",
        "RSA 1024 bits",
        "RSA another exponent",
        "RSA wrong modulus",
        "RSA wrong private exponent",
        "RSA wrong prime",
        "RSA wrong d mod p - 1",
        "RSA wrong coefficient",
        "PKCS 1",
    ];
    let of_curves: &[&str] = &["ECC off the curve", "ECC another point", "ECC zero scalar"];
    let of_p256: &[&str] = &["ECC scalar of the order"];
    for (spec, kinds) in [
        ("RSA_2048", [of_rsa, malformed].concat()),
        ("ECC_NIST_P256", [of_curves, of_p256, malformed].concat()),
        ("ECC_NIST_P384", [of_curves, malformed].concat()),
        ("ECC_NIST_P521", [of_curves, malformed].concat()),
        ("ECC_SECG_P256K1", [of_curves, malformed].concat()),
        ("ECC_NIST_EDWARDS25519", [&["X25519"], malformed].concat()),
    ] {
        let key = PendingKey::key(&mut kms, spec, SIGN).await?;
        let good = peer.generate(spec).await?.private;
        for kind in kinds {
            let material = peer.malform(&good, kind).await?;
            let what = format!("{kind} for {spec}");
            key.refuses(&mut kms, peer, &what, &material).await?;
        }
        key.accepts(&mut kms, peer, &good).await?;
    }
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_of_another_curve_or_size_are_refused() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let peer = &mut fixture.peer;
    for family in [ECC, RSA] {
        let mut generated = Vec::new();
        for spec in family {
            generated.push((*spec, peer.generate(spec).await?.private));
        }
        for spec in family {
            let key = PendingKey::key(&mut kms, spec, SIGN).await?;
            for (other, material) in generated.iter().filter(|(other, _)| other != spec) {
                let what = format!("{other} for {spec}");
                key.refuses(&mut kms, peer, &what, material).await?;
            }
        }
    }
    fixture.cluster.passed();
    Ok(())
}
