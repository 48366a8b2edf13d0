//! A ciphertext from any region decrypts in every region with a replica, even after three rotations and a
//! primary move, and while the other regions are down.

use kms_harness::calls::{SETTLED, any_kms, confirmed, create_key, describe, encrypt, replicate};
use kms_harness::cluster::Cluster;
use kms_harness::failover::move_primary;
use kms_harness::ledger::decrypt;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster, long};
use kms_harness::wait::until;
use kms_proto::kms::v1::RotateKeyOnDemandRequest;

type Ciphertexts = Vec<(Vec<u8>, Vec<u8>)>;

async fn encrypt_everywhere(
    cluster: &Cluster,
    key: &str,
    ciphertexts: &mut Ciphertexts,
) -> anyhow::Result<()> {
    for region in cluster.regions() {
        let plaintext = format!("{region} {}", ciphertexts.len()).into_bytes();
        ciphertexts.push((
            encrypt(&mut any_kms(cluster, region)?, key, &plaintext).await?,
            plaintext,
        ));
    }
    Ok(())
}

async fn decrypt_all(cluster: &Cluster, region: &str, ciphertexts: &Ciphertexts) -> anyhow::Result<()> {
    let mut kms = any_kms(cluster, region)?;
    for (ciphertext, plaintext) in ciphertexts {
        assert_eq!(decrypt(&mut kms, ciphertext).await?, *plaintext, "in {region}");
    }
    Ok(())
}

async fn rotate(cluster: &Cluster, primary: &str, key: &str) -> anyhow::Result<()> {
    let mut kms = any_kms(cluster, primary)?;
    let before = describe(&mut kms, key).await?.current_key_material_id;
    let request = RotateKeyOnDemandRequest {
        key_id: key.to_owned(),
    };
    confirmed(&kms, request, |mut kms, request| async move {
        kms.rotate_key_on_demand(request).await
    })
    .await?;
    until(
        "all regions to encrypt under one new material",
        SETTLED,
        || async {
            let mut current = Vec::new();
            for region in cluster.regions() {
                current.push(
                    describe(&mut any_kms(cluster, region)?, key)
                        .await?
                        .current_key_material_id,
                );
            }
            anyhow::ensure!(
                current.iter().all(|id| *id == current[0] && *id != before),
                "{current:?}"
            );
            Ok(())
        },
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ciphertext_decrypts_in_every_region_even_when_isolated() -> anyhow::Result<()> {
    let nodes = if long() { 3 } else { 1 };
    let cluster = TestCluster::start("main-job", &THREE_REGIONS, nodes).await?;
    let [first, second, third] = THREE_REGIONS;
    let key = create_key(&mut any_kms(&cluster, first)?, true).await?;
    replicate(&cluster, first, second, &key).await?;
    replicate(&cluster, first, third, &key).await?;
    let mut ciphertexts = Ciphertexts::new();
    encrypt_everywhere(&cluster, &key, &mut ciphertexts).await?;
    for _ in 0..3 {
        rotate(&cluster, first, &key).await?;
        encrypt_everywhere(&cluster, &key, &mut ciphertexts).await?;
    }
    move_primary(&cluster, first, second, &key).await?;
    encrypt_everywhere(&cluster, &key, &mut ciphertexts).await?;
    rotate(&cluster, second, &key).await?;
    encrypt_everywhere(&cluster, &key, &mut ciphertexts).await?;
    for region in THREE_REGIONS {
        decrypt_all(&cluster, region, &ciphertexts).await?;
    }
    for alone in THREE_REGIONS {
        let others: Vec<_> = cluster
            .nodes()
            .into_iter()
            .filter(|node| node.region != alone)
            .collect();
        cluster.kill_all(&others)?;
        decrypt_all(&cluster, alone, &ciphertexts).await?;
        let mut kms = any_kms(&cluster, alone)?;
        let ciphertext = encrypt(&mut kms, &key, b"alone").await?;
        assert_eq!(decrypt(&mut kms, &ciphertext).await?, b"alone");
        cluster.start_all()?;
        for region in THREE_REGIONS {
            cluster.region_ready(region).await?;
        }
    }
    cluster.passed();
    Ok(())
}
