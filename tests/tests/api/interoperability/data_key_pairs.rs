//! The reference can load the private key of every data key pair spec, and use it with the returned public
//! key.

use super::{Accepted, ClusterKey, Sides, compare};
use anyhow::Context;
use kms_harness::calls::CALL;
use kms_harness::crypto_calls::{create, decrypt_with, derive, key_of, retry_slow_rsa};
use kms_harness::ledger::within;
use kms_harness::service_model::{
    AGREE, DATA_KEY_PAIRS, ENCRYPT, NIST_CURVES, SYMMETRIC, signing_algorithms,
};
use kms_proto::kms::v1::*;

/// A private key and the public key that came with it.
struct Pair {
    private: Vec<u8>,
    public: Vec<u8>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn reference_can_use_every_data_key_pair() -> anyhow::Result<()> {
    compare("data key pairs", work_there).await
}

async fn work_there(sides: &mut Sides) -> anyhow::Result<Accepted> {
    let mut accepted = Accepted::default();
    let under = create(&mut sides.here, key_of(SYMMETRIC, ENCRYPT)).await?.key_id;
    for spec in DATA_KEY_PAIRS {
        let mut pairs = vec![with_plaintext(sides, &under, spec).await?];
        // Skip the larger RSA sizes, which are slow to generate and use the same code.
        if !matches!(*spec, "RSA_3072" | "RSA_4096") {
            pairs.push(without_plaintext(sides, &under, spec).await?);
        }
        for pair in pairs {
            let public = sides.there.public(&pair.private).await;
            let public = public.with_context(|| format!("loading the private key of {spec}"))?;
            assert_eq!(public, pair.public, "{spec}");
            works_there(sides, spec, &pair)
                .await
                .with_context(|| format!("a data key pair of {spec}"))?;
            accepted.there += 1;
        }
    }
    Ok(accepted)
}

async fn with_plaintext(sides: &mut Sides, under: &str, spec: &str) -> anyhow::Result<Pair> {
    let request = GenerateDataKeyPairRequest {
        key_id: under.to_owned(),
        key_pair_spec: spec.to_owned(),
        ..Default::default()
    };
    let kms = &mut sides.here;
    let generated = retry_slow_rsa(async || kms.generate_data_key_pair(within(request.clone(), CALL)).await);
    let generated = generated.await?.into_inner();
    assert_eq!(generated.key_pair_spec, *spec);
    let decrypted = decrypt_with(
        &mut sides.here,
        under,
        SYMMETRIC,
        &generated.private_key_ciphertext_blob,
    )
    .await?;
    assert_eq!(decrypted.plaintext, generated.private_key_plaintext, "{spec}");
    assert_eq!(
        decrypted.key_material_id.as_deref(),
        Some(generated.key_material_id.as_str())
    );
    Ok(Pair {
        private: generated.private_key_plaintext,
        public: generated.public_key,
    })
}

async fn without_plaintext(sides: &mut Sides, under: &str, spec: &str) -> anyhow::Result<Pair> {
    let request = GenerateDataKeyPairWithoutPlaintextRequest {
        key_id: under.to_owned(),
        key_pair_spec: spec.to_owned(),
        ..Default::default()
    };
    let kms = &mut sides.here;
    let generated = retry_slow_rsa(async || {
        kms.generate_data_key_pair_without_plaintext(within(request.clone(), CALL))
            .await
    });
    let generated = generated.await?.into_inner();
    let decrypted = decrypt_with(
        &mut sides.here,
        under,
        SYMMETRIC,
        &generated.private_key_ciphertext_blob,
    )
    .await?;
    Ok(Pair {
        private: decrypted.plaintext,
        public: generated.public_key,
    })
}

/// Has the reference sign, decrypt, agree or decapsulate with the private key, and checks the result against
/// the public key.
async fn works_there(sides: &mut Sides, spec: &str, pair: &Pair) -> anyhow::Result<()> {
    const MESSAGE: &[u8] = b"attack at dawn";
    for algorithm in signing_algorithms(spec) {
        let name = algorithm.name;
        let there = &mut sides.there;
        let signature = there.sign(&pair.private, name, MESSAGE).await?;
        let accepted = there.accepts_signature(&pair.public, name, MESSAGE, &signature);
        anyhow::ensure!(accepted.await?, "{name}");
    }
    if spec.starts_with("RSA") {
        let there = &mut sides.there;
        let algorithm = "RSAES_OAEP_SHA_256";
        let ciphertext = there.encrypt(&pair.public, algorithm, MESSAGE).await?;
        let decrypted = there.decrypt(&pair.private, algorithm, &ciphertext).await?;
        anyhow::ensure!(decrypted == MESSAGE, "{algorithm}");
    } else if NIST_CURVES.contains(&spec) {
        let ClusterKey { id, public, .. } = sides.create_here(spec, AGREE).await?;
        let here = derive(&mut sides.here, &id, &pair.public).await?;
        anyhow::ensure!(here == sides.there.agree(&pair.private, &public).await?, "ECDH");
    } else if spec.starts_with("ML_KEM") {
        let generated = sides.there.encapsulate(&pair.public).await?;
        let decrypted = sides
            .there
            .decapsulate(&pair.private, &generated.ciphertext)
            .await?;
        anyhow::ensure!(decrypted == generated.secret, "ML-KEM");
    }
    Ok(())
}
