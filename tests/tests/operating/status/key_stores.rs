//! HSMs that stop, a key store that fails, and an HSM key that reaches its limit of encryptions.

use super::{AT_MOST_WARNINGS, FAILING, US, expect_problem, expect_resolved, run_printed_commands};
use kms_harness::calls::{SETTLED, encrypt};
use kms_harness::cluster::Endpoint;
use kms_harness::hsm_region::{HsmRegion, refusal};
use kms_harness::ledger::decrypt;
use kms_harness::softhsm::{Fault, PIN};
use kms_harness::wait::until;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn stopped_hsms_and_exhausted_keys_are_reported() -> anyhow::Result<()> {
    let Some(mut region) = HsmRegion::make("status-key-stores", 1, |_| ()).await? else {
        return Ok(());
    };
    // A key can then encrypt 100 times.
    region.plant_fault("low-hsm-limits");
    region.bring_up(PIN).await?;
    region.connect().await?;
    let (cluster, key) = (&region.cluster, region.create_key().await?);

    region.hsms.a.inject(Fault::LostToken);
    let problem = expect_problem(cluster, "hsm_down", US, AT_MOST_WARNINGS).await?;
    let printed = run_printed_commands(cluster, &problem)?;
    let module = region.hsms.a.member().module.display().to_string();
    assert!(
        printed.contains("node 1, hsm-a: ") && printed.contains(&module),
        "{printed}"
    );
    region.hsms.b.inject(Fault::LostToken);
    expect_problem(cluster, "key_store_unavailable", US, FAILING).await?;
    expect_metric(&region, "kms_key_stores_unavailable 1").await?;
    region.hsms.a.heal();
    region.hsms.b.heal();
    expect_resolved(cluster, "key_store_unavailable", US).await?;
    region.wait_for_hsms(["UP", "UP"]).await?;
    expect_resolved(cluster, "hsm_down", US).await?;

    let mut kms = region.kms()?;
    let ciphertext = encrypt(&mut kms, &key, b"first").await?;
    for _ in 1..60 {
        encrypt(&mut kms, &key, b"more").await?;
    }
    expect_problem(cluster, "hsm_key_near_limit", US, AT_MOST_WARNINGS).await?;
    expect_metric(&region, "kms_hsm_keys_near_limit 1").await?;

    // The count is in the log, so it outlasts the process.
    cluster.stop_all()?;
    region.restart(&[]).await?;
    let mut kms = region.kms()?;
    for _ in 60..100 {
        encrypt(&mut kms, &key, b"more").await?;
    }
    assert_eq!(
        refusal(encrypt(&mut kms, &key, b"too many").await),
        "KMSInvalidStateException"
    );
    assert_eq!(decrypt(&mut kms, &ciphertext).await?, b"first");
    expect_problem(cluster, "hsm_key_near_limit", US, FAILING).await?;
    cluster.kmsctl(&["--context", US, "keys", "disable", &key])?;
    expect_resolved(cluster, "hsm_key_near_limit", US).await?;

    region.disconnect().await?;
    region.set_password("not-the-pin").await?;
    region.begin_connecting().await?;
    let problem = expect_problem(cluster, "key_store_unavailable", US, FAILING).await?;
    assert!(
        problem["Summary"]
            .as_str()
            .unwrap()
            .contains("INVALID_CREDENTIALS"),
        "{problem:#}"
    );
    region.passed();
    Ok(())
}

async fn expect_metric(region: &HsmRegion, line: &str) -> anyhow::Result<()> {
    let port = region.cluster.port(&region.cluster.nodes()[0], Endpoint::Metrics);
    until(line, SETTLED, || async {
        let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
        let mut metrics = String::new();
        stream.read_to_string(&mut metrics).await?;
        anyhow::ensure!(metrics.lines().any(|found| found == line), "it is not exported");
        Ok(())
    })
    .await
}
