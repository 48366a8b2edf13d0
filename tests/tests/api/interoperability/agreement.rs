//! Shared secrets: ECDH in both directions, and ML-KEM from the reference to the cluster.

use super::{Accepted, Sides, compare};
use kms_harness::crypto_calls::{decapsulate, derive};
use kms_harness::service_model::{AGREE, ENCAPSULATE, ML_KEM, NIST_CURVES};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_sides_derive_the_same_ecdh_secret() -> anyhow::Result<()> {
    compare("ECDH secrets", gives_the_same_secret).await
}

async fn gives_the_same_secret(sides: &mut Sides) -> anyhow::Result<Accepted> {
    let mut accepted = Accepted::default();
    for spec in NIST_CURVES {
        let generated = sides.create_here(spec, AGREE).await?;
        let imported = sides.import_here(spec, AGREE).await?;
        for key in [&generated, &imported] {
            let other = sides.there.generate(spec).await?;
            let here = derive(&mut sides.here, &key.id, &other.public).await?;
            let there = sides.there.agree(&other.private, &key.public).await?;
            assert_eq!(here, there, "{spec}");
            accepted.here += 1;
            accepted.there += 1;
        }
        let both = derive(&mut sides.here, &generated.id, &imported.public).await?;
        assert_eq!(
            derive(&mut sides.here, &imported.id, &generated.public).await?,
            both,
            "{spec}: two keys of this service"
        );
    }
    Ok(accepted)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_decapsulates_the_secrets_of_the_reference() -> anyhow::Result<()> {
    compare("ML-KEM secrets", decapsulates_here).await
}

async fn decapsulates_here(sides: &mut Sides) -> anyhow::Result<Accepted> {
    let mut accepted = Accepted::default();
    for spec in ML_KEM {
        let key = sides.create_here(spec, ENCAPSULATE).await?;
        let mut generated = sides.there.encapsulate(&key.public).await?;
        let secret = decapsulate(&mut sides.here, &key.id, &generated.ciphertext).await?;
        assert_eq!(secret, generated.secret, "{spec}");
        accepted.here += 1;
        // FIPS 203 uses implicit rejection: an altered ciphertext gives a different secret, not an error.
        generated.ciphertext[0] ^= 1;
        let rejected = decapsulate(&mut sides.here, &key.id, &generated.ciphertext).await?;
        assert_eq!(rejected.len(), generated.secret.len(), "{spec}");
        assert_ne!(rejected, generated.secret, "{spec}");
    }
    Ok(accepted)
}
