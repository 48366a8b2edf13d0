//! While HSMs fail temporarily, callers see only retryable errors, and no operator is needed afterwards.

use anyhow::ensure;
use kms_harness::calls::{CALL, SETTLED, encrypt};
use kms_harness::client::Kms;
use kms_harness::hsm_region::{HsmRegion, REGION};
use kms_harness::ledger::{decrypt, within};
use kms_harness::seals::{add_pkcs11, remove, restart_all, sealed_reason};
use kms_harness::softhsm::{Code, Fault, PIN};
use kms_harness::summary::figure;
use kms_harness::test_cluster::rounds;
use kms_harness::wait::{until, until_true};
use kms_proto::kms::v1::GenerateDataKeyRequest;
use std::time::{Duration, Instant};
use tonic::Code::{DeadlineExceeded, ResourceExhausted, Unavailable};

const BUSY_LOGIN: Fault = Fault::Failing("C_Login", Code::FunctionFailed);

fn inject(region: &HsmRegion, fault: Fault) {
    region.hsms.a.inject(fault);
    region.hsms.b.inject(fault);
}

/// One of the key store's HSMs is also the only seal. The long form lasts a minute, on three nodes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn flaky_hsms_cause_only_retryable_errors() -> anyhow::Result<()> {
    let Some(mut region) = HsmRegion::make("hsm-busy", rounds(1, 3) as u64, |_| ()).await? else {
        return Ok(());
    };
    region.bring_up(PIN).await?;
    let cluster = &region.cluster;
    let failures = || region.hsms.a.injected_failures() + region.hsms.b.injected_failures();

    inject(&region, BUSY_LOGIN);
    region.begin_connecting().await?;
    until_true("a login to fail", SETTLED, || async { failures() > 0 }).await?;
    inject(&region, Fault::Flaky(Code::FunctionFailed));
    region.wait_for_state("CONNECTED").await?;
    add_pkcs11(cluster, REGION, "hsm-a", &region.hsms.a)?;
    remove(cluster, REGION, "file")?;

    inject(&region, BUSY_LOGIN);
    restart_all(cluster, REGION)?;
    sealed_reason(cluster, &cluster.nodes()[0], "the token is busy").await?;
    inject(&region, Fault::Flaky(Code::FunctionFailed));
    cluster.region_ready(REGION).await?;

    let mut load = Load::default();
    for code in Code::ALL {
        inject(&region, Fault::Flaky(code));
        load.run(&region, Duration::from_millis(rounds(300, 10_000) as u64))
            .await?;
    }

    region.hsms.a.heal();
    region.hsms.b.heal();
    for node in cluster.nodes() {
        for key in &load.keys {
            until("the key to work", SETTLED, || async {
                use_key(&mut cluster.kms(&node)?, key).await
            })
            .await?;
        }
    }
    until("a new key", SETTLED, || region.create_key()).await?;
    region.wait_for_hsms(["UP", "UP"]).await?;
    let Load {
        succeeded, failed, ..
    } = load;
    let outcome = format!(
        "{} PKCS#11 calls failed; {succeeded} rounds succeeded, and {failed} had a retryable error",
        failures()
    );
    figure("flaky HSMs", &outcome);
    region.passed();
    Ok(())
}

#[derive(Default)]
struct Load {
    keys: Vec<String>,
    succeeded: usize,
    failed: usize,
}

impl Load {
    /// Creates and uses keys for `duration`, and beyond it until a round has succeeded.
    async fn run(&mut self, region: &HsmRegion, duration: Duration) -> anyhow::Result<()> {
        let end = Instant::now() + duration;
        let before = self.succeeded;
        for (round, node) in region.cluster.nodes().iter().cycle().enumerate() {
            if Instant::now() >= end && self.succeeded > before {
                break;
            }
            ensure!(Instant::now() < end + SETTLED, "no request succeeds");
            let result = match self.keys.last() {
                Some(key) if !round.is_multiple_of(20) => use_key(&mut region.cluster.kms(node)?, key).await,
                _ => region.create_key().await.map(|key| self.keys.push(key)),
            };
            let Err(error) = result else {
                self.succeeded += 1;
                continue;
            };
            let code = error.downcast_ref().map(tonic::Status::code);
            ensure!(
                matches!(code, Some(Unavailable | ResourceExhausted | DeadlineExceeded)),
                "{error:#}"
            );
            self.failed += 1;
            // A caller backs off before it tries again.
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }
}

async fn use_key(kms: &mut Kms, key: &str) -> anyhow::Result<()> {
    let request = GenerateDataKeyRequest {
        key_id: key.to_owned(),
        number_of_bytes: Some(32),
        ..Default::default()
    };
    let data_key = kms.generate_data_key(within(request, CALL)).await?.into_inner();
    let encrypted = encrypt(kms, key, &data_key.plaintext).await?;
    for ciphertext in [&data_key.ciphertext_blob, &encrypted] {
        ensure!(
            decrypt(kms, ciphertext).await? == data_key.plaintext,
            "the plaintext has changed"
        );
    }
    Ok(())
}
