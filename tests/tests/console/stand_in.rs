//! Both consoles in two sites with a witness, before, during and after an outage of one site.

use super::browser::assets_folder;
use super::operator::{find_browser, input, respond};
use anyhow::Context;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::ACCOUNT;
use kms_harness::files::write_private;
use kms_harness::health::{Probe, enable_probes};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

const OWNER: &str = "us-east-1";
const STAND_IN: &str = "eu-west-1";
/// Its name sorts first, so it would be the default wherever a page offered it.
const WITNESS: &str = "ap-southeast-1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn consoles_follow_an_outage_with_a_stand_in() -> anyhow::Result<()> {
    run("console-stand-in", false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn consoles_follow_a_failover_to_a_stand_in_and_the_return() -> anyhow::Result<()> {
    run("console-stand-in-return", true).await
}

async fn run(test: &str, is_long: bool) -> anyhow::Result<()> {
    let Some(browser) = find_browser("the consoles while a stand-in serves")? else {
        return Ok(());
    };
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let cluster = start_sites(test, format!("http://{}", listener.local_addr()?)).await?;

    let (route, target) = watch::channel(http_address(&cluster, OWNER)?);
    tokio::spawn(balance(listener, target));
    tokio::spawn(check_health(Probe::of(&cluster, &NodeName::new(STAND_IN, 1))));

    let mut input = input(&cluster)?;
    input["isLong"] = json!(is_long);
    let serve = async |request: Value| match request["route"].as_str() {
        Some(region) => {
            route.send(http_address(&cluster, region)?)?;
            Ok(Value::Null)
        }
        None if request == "protect" => protect(&cluster).await.map(|()| Value::Null),
        None => respond(&cluster, &request),
    };
    browser.run_with("stand-in.js", input, serve).await?;

    cluster.passed();
    Ok(())
}

/// Starts the regions. The console of [`OWNER`] is at `balancer`.
async fn start_sites(test: &str, balancer: String) -> anyhow::Result<TestCluster> {
    let cluster = TestCluster::make(test, &[OWNER, STAND_IN, WITNESS], 1, |_| ()).await?;
    let forwarded = BTreeMap::from([(OWNER.to_owned(), balancer)]);
    cluster.enable_console(&forwarded, assets_folder().as_deref())?;

    let section = format!("[stand_in]\nregions = [{OWNER:?}, {STAND_IN:?}]\nguest_sessions = true");
    for site in [OWNER, STAND_IN] {
        let node = NodeName::new(site, 1);
        append_config(&cluster, &node, &section)?;

        // As after `kmsctl setup`, the sites do not link to the witness's console.
        let config = cluster.node(&node).config();
        let link = format!("{WITNESS:?} = ");
        fs::write(&config, fs::read_to_string(&config)?.replace(&link, "# "))?;
    }
    let config = cluster.node(&NodeName::new(WITNESS, 1)).config();
    fs::write(
        &config,
        format!("witness = true\n{}", fs::read_to_string(&config)?),
    )?;

    enable_probes(&cluster)?;
    cluster.bring_up().await?;
    let admin = cluster.create_administrator_at_home(ACCOUNT).await?;
    let profile = format!(
        "aws_access_key_id = {}\naws_secret_access_key = {}\n",
        admin.access_key_id, admin.secret_access_key
    );
    write_private(&cluster.aws_credentials(), profile.as_bytes())?;
    Ok(cluster)
}

async fn protect(cluster: &TestCluster) -> anyhow::Result<()> {
    let commands: [&[&str]; 3] = [
        &["-c", OWNER, "council", "form"],
        &["-c", OWNER, "accounts", "protect", ACCOUNT],
        &["-c", STAND_IN, "accounts", "protect", ACCOUNT],
    ];
    for words in commands {
        until(&words.join(" "), SETTLED, || async { cluster.kmsctl(words) }).await?;
    }
    Ok(())
}

fn http_address(cluster: &TestCluster, region: &str) -> anyhow::Result<String> {
    let url = cluster.http_endpoint(region).context("the region has no node")?;
    Ok(url.trim_start_matches("http://").to_owned())
}

/// Checks a node as a load balancer does. Status otherwise says that no caller reaches it.
async fn check_health(probe: Probe) {
    let mut checks = tokio::time::interval(Duration::from_secs(1));
    loop {
        checks.tick().await;
        probe.serves_keys(SETTLED).await;
    }
}

/// Passes connections to the address in `target`, and closes them when it changes, as a load balancer does.
async fn balance(listener: TcpListener, target: watch::Receiver<String>) {
    while let Ok((mut browser, _)) = listener.accept().await {
        let mut target = target.clone();
        let address = target.borrow_and_update().clone();

        tokio::spawn(async move {
            let Ok(mut node) = TcpStream::connect(address).await else {
                return;
            };
            tokio::select! {
                _ = copy_bidirectional(&mut browser, &mut node) => {}
                _ = target.changed() => {}
            }
        });
    }
}
