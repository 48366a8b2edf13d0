//! `kmsd dev --kmip-listen`.

use super::Dev;
use kms_harness::certificates::CertificateFiles;
use kms_harness::kmip::Client;
use kms_harness::ports::PortBlock;
use kms_kmip::requests::register_key;
use nix::sys::signal::Signal;
use std::path::PathBuf;

#[tokio::test(flavor = "multi_thread")]
async fn dev_prints_working_kmip_credentials() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut dev = Dev::start(&ports, &["--kmip-listen", "127.0.0.1:0"])?;
    let path = |name: &str| {
        dev.value(name)
            .map(|quoted| PathBuf::from(quoted.trim_matches('\'')))
    };
    let files = CertificateFiles {
        certificate: path("KMIP_CERT")?,
        key: path("KMIP_KEY")?,
    };
    let mut client = Client::connect_to(dev.value("KMIP_PORT")?.parse()?, &path("KMIP_CA")?, &files).await?;
    let id = client.add(register_key(&[3; 32], &[])).await?;
    assert_eq!(client.get(&id).await?, [3; 32]);
    drop(client);
    dev.signal(Signal::SIGTERM)?;
    dev.wait_for_exit().await
}
