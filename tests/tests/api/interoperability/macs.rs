//! MACs. HMAC keys cannot be exported, so the reference generates the keys and the cluster imports them.

use super::{Accepted, Sides, compare};
use anyhow::Context;
use kms_harness::crypto_calls::{expected_refusal, mac, random_bytes, refusal, verify_mac};
use kms_harness::service_model::{MAC, MACS};

const MESSAGE_BYTES: usize = 1_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_side_accepts_the_macs_of_the_other() -> anyhow::Result<()> {
    compare("MACs", are_accepted).await
}

async fn are_accepted(sides: &mut Sides) -> anyhow::Result<Accepted> {
    let mut accepted = Accepted::default();
    for algorithm in MACS {
        for spec in algorithm.specs {
            let key = sides.import_here(spec, MAC).await?;
            let shared = key.imported.context("an imported key")?.private;
            let (id, name) = (&key.id, algorithm.name);
            let message = random_bytes(MESSAGE_BYTES);
            let cluster_mac = mac(&mut sides.here, id, name, &message).await?;
            let there = &mut sides.there;
            assert!(
                there.accepts_mac(&shared, name, &message, &cluster_mac).await?,
                "{spec}"
            );
            assert!(
                !there.accepts_mac(&shared, name, b"another", &cluster_mac).await?,
                "{spec}"
            );
            accepted.there += 1;
            let mut reference_mac = there.mac(&shared, name, &message).await?;
            let response = verify_mac(&mut sides.here, id, name, &message, &reference_mac).await?;
            assert!(
                response.mac_valid,
                "a successful response must report a valid MAC"
            );
            accepted.here += 1;
            reference_mac[0] ^= 1;
            let response = verify_mac(&mut sides.here, id, name, &message, &reference_mac).await;
            assert_eq!(
                refusal(response),
                expected_refusal("KMSInvalidMacException", ""),
                "{spec}"
            );
        }
    }
    Ok(accepted)
}
