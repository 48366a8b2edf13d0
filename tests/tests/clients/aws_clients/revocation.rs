//! A revocation is in effect on every node when the call returns. The long form runs for 55 minutes and kills
//! nodes meanwhile.

use super::REGIONS;
use super::workplace::{Runtime, Workplace};
use kms_harness::cluster::{Cluster, Plan};
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::{TestCluster, long};
use std::time::{Duration, Instant};

const GUARANTEE: &str = "AWS clients, rights that are taken away";
const PROGRAM: &str = "taken_away.py";
const LONG: Duration = Duration::from_secs(55 * 60);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn revocation_takes_effect_on_every_node() -> anyhow::Result<()> {
    let [here, there] = REGIONS;
    let one_there = |plan: &mut Plan| drop(plan.regions.insert(there.to_owned(), [1].into()));
    let cluster = TestCluster::start_with("taken_away", &REGIONS, 3, one_there).await?;
    cluster.create_aws_profiles().await?;
    let place = Workplace::new(&cluster)?;
    let Some(mut command) = place.program(Runtime::Python, PROGRAM) else {
        skipped(GUARANTEE, Runtime::Python.absent());
        return Ok(());
    };
    command
        .env("KMSCTL_CONFIG", cluster.kmsctl_config())
        .args(long().then_some("--nodes-die"))
        .arg("--kmsctl")
        .arg(&cluster.binaries().kmsctl)
        .args(["--elsewhere", there, here])
        .args(
            place
                .http_ports(here)
                .map(|port| format!("http://127.0.0.1:{port}")),
        );
    let (began, mut revocations, mut kills) = (Instant::now(), 0, 0);
    let rounds = async {
        loop {
            let printed = place.run(PROGRAM, &mut command).await?.output;
            let ways = printed.matches("afterwards and refused").count();
            anyhow::ensure!(ways > 10, "{PROGRAM} tested too few revocations");
            revocations += ways;
            if !long() || began.elapsed() > LONG {
                return Ok(printed.lines().last().unwrap_or_default().to_owned());
            }
        }
    };
    let elsewhere = tokio::select! {
        last = rounds => last?,
        failed = kill_for_ever(&cluster, here, &mut kills), if long() => return failed,
    };
    let took = began.elapsed();
    figure(
        GUARANTEE,
        &format!("{revocations} times in {took:.1?}, with {kills} nodes killed; {elsewhere}"),
    );
    cluster.passed();
    Ok(())
}

async fn kill_for_ever(cluster: &Cluster, region: &str, kills: &mut u32) -> anyhow::Result<()> {
    let nodes = cluster.nodes_of(region);
    loop {
        tokio::time::sleep(Duration::from_millis(rand::random_range(2_000..20_000))).await;
        let node = &nodes[rand::random_range(0..nodes.len())];
        cluster.kill(node)?;
        *kills += 1;
        cluster.start(node)?;
        cluster.region_ready(region).await?;
    }
}
