//! RSA ciphertexts.

use super::{Accepted, ClusterKey, Sides, compare};
use kms_harness::crypto_calls::{decrypt_with, encrypt_with, expected_refusal, random_bytes, refusal};
use kms_harness::service_model::{ENCRYPT, ENCRYPTION, RSA, SYMMETRIC};

/// The longest plaintext that fits every RSA key size and algorithm.
const PLAINTEXT_BYTES: usize = 190;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn each_side_decrypts_the_rsa_ciphertexts_of_the_other() -> anyhow::Result<()> {
    compare("RSA ciphertexts", is_accepted).await
}

async fn is_accepted(sides: &mut Sides) -> anyhow::Result<Accepted> {
    let mut accepted = Accepted::default();
    for spec in RSA {
        let generated = sides.create_here(spec, ENCRYPT).await?;
        let imported = sides.import_here(spec, ENCRYPT).await?;
        for algorithm in ENCRYPTION.iter().filter(|algorithm| algorithm.name != SYMMETRIC) {
            for key in [&generated, &imported] {
                cluster_decrypts_reference_ciphertext(sides, key, algorithm.name).await?;
                accepted.here += 1;
            }
            reference_decrypts_cluster_ciphertext(sides, &imported, algorithm.name).await?;
            accepted.there += 1;
        }
    }
    Ok(accepted)
}

async fn cluster_decrypts_reference_ciphertext(
    sides: &mut Sides,
    key: &ClusterKey,
    algorithm: &str,
) -> anyhow::Result<()> {
    let plaintext = random_bytes(PLAINTEXT_BYTES);
    let mut ciphertext = sides.there.encrypt(&key.public, algorithm, &plaintext).await?;
    let decrypted = decrypt_with(&mut sides.here, &key.id, algorithm, &ciphertext).await?;
    assert_eq!(decrypted.plaintext, plaintext, "{algorithm}");
    assert_eq!(
        decrypted.key_material_id, None,
        "only symmetric keys have a material id"
    );
    ciphertext[100] ^= 1;
    let response = decrypt_with(&mut sides.here, &key.id, algorithm, &ciphertext).await;
    assert_eq!(
        refusal(response),
        expected_refusal("InvalidCiphertextException", ""),
        "{algorithm}"
    );
    Ok(())
}

async fn reference_decrypts_cluster_ciphertext(
    sides: &mut Sides,
    key: &ClusterKey,
    algorithm: &str,
) -> anyhow::Result<()> {
    let plaintext = random_bytes(PLAINTEXT_BYTES);
    let ciphertext = encrypt_with(&mut sides.here, &key.id, algorithm, &plaintext).await?;
    let private = key
        .imported
        .as_ref()
        .map_or(&[][..], |generated| &generated.private);
    let decrypted = sides.there.decrypt(private, algorithm, &ciphertext).await?;
    assert_eq!(decrypted, plaintext, "{algorithm}");
    Ok(())
}
