//! For multi-Region keys of every spec, each region accepts the other region's output.

use super::{Keys, OTHER_REGION, REGION, quick_specs};
use anyhow::Context;
use kms_harness::attempts::{MESSAGE, Subject, presented};
use kms_harness::calls::{create_replica, enabled};
use kms_harness::client::Kms;
use kms_harness::crypto_calls::{
    decapsulate, decrypt_with, derive, encapsulate, encrypt_with, mac, public_key, sign, verify, verify_mac,
};
use kms_harness::service_model::{AGREE, ENCRYPT, MAC, SIGN, signing_algorithms};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn replicas_of_every_spec_interoperate() -> anyhow::Result<()> {
    let keys = Keys::in_regions(&[REGION, OTHER_REGION], &quick_specs()).await?;
    check_replicas(&keys).await?;
    keys.cluster.passed();
    Ok(())
}

pub(super) async fn check_replicas(keys: &Keys) -> anyhow::Result<()> {
    let (mut here, mut there) = (keys.kms()?, keys.other()?);
    for subject in &keys.subjects {
        let response = create_replica(&keys.cluster, REGION, OTHER_REGION, subject.id()).await;
        response.with_context(|| format!("ReplicateKey of {}", subject.spec()))?;
    }
    for subject in &keys.subjects {
        let (spec, usage) = (subject.spec(), &subject.key.key_usage);
        enabled(&keys.cluster, OTHER_REGION, subject.id()).await?;
        for (from, to) in [(here.clone(), there.clone()), (there.clone(), here.clone())] {
            accepts(from, to, subject)
                .await
                .with_context(|| format!("{spec} for {usage}"))?;
        }
        if spec.starts_with("RSA") || spec.starts_with("ECC") || spec.starts_with("ML") {
            let public = public_key(&mut here, subject.id()).await?;
            assert_eq!(public, public_key(&mut there, subject.id()).await?, "{spec}");
        }
    }
    Ok(())
}

async fn accepts(mut from: Kms, mut to: Kms, subject: &Subject) -> anyhow::Result<()> {
    let id = subject.id();
    match subject.key.key_usage.as_str() {
        ENCRYPT => {
            let algorithm = subject.encryption_algorithm();
            let ciphertext = encrypt_with(&mut from, id, algorithm, MESSAGE).await?;
            let decrypted = decrypt_with(&mut to, id, algorithm, &ciphertext).await?;
            assert_eq!(decrypted.plaintext, MESSAGE);
        }
        SIGN => {
            for algorithm in signing_algorithms(subject.spec()) {
                let message = presented();
                let signature = sign(&mut from, id, algorithm.name, &message).await?;
                verify(&mut to, id, algorithm.name, &message, &signature).await?;
            }
        }
        MAC => {
            let algorithm = subject.mac_algorithm();
            let generated = mac(&mut from, id, algorithm, MESSAGE).await?;
            verify_mac(&mut to, id, algorithm, MESSAGE, &generated).await?;
        }
        AGREE => {
            let secret = derive(&mut from, id, &subject.public_key).await?;
            assert_eq!(derive(&mut to, id, &subject.public_key).await?, secret);
        }
        _ => {
            let generated = encapsulate(&mut from, id).await?;
            let decrypted = decapsulate(&mut to, id, &generated.shared_secret_ciphertext_blob).await?;
            assert_eq!(decrypted, generated.shared_secret);
        }
    }
    Ok(())
}
