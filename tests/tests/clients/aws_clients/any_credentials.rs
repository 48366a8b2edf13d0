//! The same clients work through the proxy of `kmsd dev --any-credentials`.
//!
//! The first account's profiles have the credentials `test` and `test`, which the proxy replaces. The second account,
//! and the users and sessions that the programs create, have real ones, which pass unchanged.

use super::workplace::{Runtime, Workplace};
use super::{PROGRAMS, REGIONS, run_program};
use anyhow::Context;
use kms_harness::cluster::Cluster;
use kms_harness::dev_server::Dev;
use kms_harness::ports::PortBlock;
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::binaries;
use std::fs;

#[tokio::test(flavor = "multi_thread")]
async fn boto3_works_with_made_up_credentials() -> anyhow::Result<()> {
    run_through_proxy("any-credentials-boto3", &PROGRAMS[..1]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn other_aws_clients_work_with_made_up_credentials() -> anyhow::Result<()> {
    let mut programs = PROGRAMS[1..].to_vec();
    programs.push((Runtime::Python, "aws_cli_calls.py", "AWS CLI"));
    run_through_proxy("any-credentials-clients", &programs).await
}

async fn run_through_proxy(test: &str, programs: &[(Runtime, &str, &str)]) -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new(test)?;
    let folder = scratch.path().join("server");
    let first_port = ports.base() + 1;
    let line = format!(
        "--listen 127.0.0.1:{first_port} --any-credentials --regions {} --folder {}",
        REGIONS.join(","),
        folder.display()
    );
    let dev = Dev::start(&ports, &Vec::from_iter(line.split(' ')))?;

    let cluster = Cluster::open(&folder, binaries()?)?;
    redirect_profiles(&cluster, first_port)?;

    let place = Workplace::new(&cluster)?;
    for &(runtime, program, client) in programs {
        run_program(
            &place,
            runtime,
            program,
            &format!("{client}, with made-up credentials"),
        )
        .await?;
    }

    dev.stop().await?;
    scratch.passed();
    Ok(())
}

/// Points all profiles at the proxy, and replaces the first account's credentials.
fn redirect_profiles(cluster: &Cluster, first_port: u16) -> anyhow::Result<()> {
    let mut config = fs::read_to_string(cluster.aws_config())?;
    for (region, port) in REGIONS.into_iter().zip(first_port..) {
        let node = cluster.http_endpoint(region).context("the region has no node")?;
        anyhow::ensure!(config.contains(&node), "no profile names {node}");
        config = config.replace(&node, &format!("http://127.0.0.1:{port}"));
    }
    fs::write(cluster.aws_config(), config)?;

    let issued = fs::read_to_string(cluster.aws_credentials())?;
    let second_account = issued.find("[concord-2-").context("there is no second account")?;
    let made_up = REGIONS.map(|region| {
        format!("[concord-{region}]\naws_access_key_id = test\naws_secret_access_key = test\n\n")
    });
    fs::write(
        cluster.aws_credentials(),
        made_up.concat() + &issued[second_account..],
    )?;
    Ok(())
}
