//! Council membership. Forming the council needs every region. Later changes need a majority, and any member
//! can propose them.

use kms_harness::calls::SETTLED;
use kms_harness::cluster::Cluster;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use serde_json::Value;

const HERE: &str = "us-east-1";
const THERE: &str = "eu-west-1";
const THIRD: &str = "ap-southeast-1";

fn council(cluster: &Cluster, region: &str, arguments: &[&str]) -> anyhow::Result<Value> {
    let command = [&["--context", region, "--output", "json", "council"], arguments].concat();
    let shown: Value = serde_json::from_str(&cluster.kmsctl(&command)?)?;
    Ok(shown["Council"].clone())
}

fn members(council: &Value) -> Vec<&str> {
    let members = council["Members"].as_array().into_iter().flatten();
    members.filter_map(|member| member["Region"].as_str()).collect()
}

/// Waits until a region reports this resolution number and these members.
async fn wait_for_resolution(
    cluster: &Cluster,
    region: &str,
    number: u64,
    wanted: &[&str],
) -> anyhow::Result<()> {
    until(
        &format!("{region} to know resolution {number}"),
        SETTLED,
        || async {
            let shown = council(cluster, region, &["status"])?;
            anyhow::ensure!(
                shown["Resolution"] == number && members(&shown) == wanted,
                "{shown}"
            );
            Ok(())
        },
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn council_decides_while_a_majority_is_reachable() -> anyhow::Result<()> {
    let cluster = TestCluster::start("council", &[HERE, THERE, THIRD], 1).await?;
    let run = |region: &str, arguments: &[&str]| council(&cluster, region, arguments);
    let refused = |region: &str, arguments: &[&str]| run(region, arguments).unwrap_err().to_string();
    let all = [THIRD, THERE, HERE];
    assert_eq!(run(HERE, &["status"])?["Resolution"], 0);
    assert!(refused(HERE, &["dismiss", THERE, "--yes"]).contains("there is no council yet"));

    // Forming the council requires every region.
    let third = NodeName::new(THIRD, 1);
    cluster.kill(&third)?;
    let missing = refused(HERE, &["form"]);
    assert!(
        missing.contains("too few regions agree") && missing.contains(THIRD),
        "{missing}"
    );
    cluster.start(&third)?;
    cluster.region_ready(THIRD).await?;
    // Two operators form the council concurrently.
    let (one, other) = tokio::join!(
        async { tokio::task::block_in_place(|| run(HERE, &["form", "--reason", "the first"])) },
        async { tokio::task::block_in_place(|| run(THERE, &["form", "--reason", "the second"])) },
    );
    assert_eq!((members(&one?), members(&other?)), (all.to_vec(), all.to_vec()));
    for region in all {
        wait_for_resolution(&cluster, region, 1, &all).await?;
    }
    assert_eq!(
        run(HERE, &["form"])?["Resolution"],
        1,
        "forming again changes nothing"
    );
    let unpair = cluster.kmsctl(&["--context", HERE, "region", "unpair", THIRD, "--yes"]);
    assert!(unpair.unwrap_err().to_string().contains("member of the council"));

    // A majority is enough. The region that was down learns the resolution when it returns.
    cluster.kill(&third)?;
    let left = run(THERE, &["dismiss", THIRD, "--reason", "INC-4211", "--yes"])?;
    assert_eq!(
        (&left["Reason"], members(&left)),
        (&"INC-4211".into(), vec![THERE, HERE])
    );
    wait_for_resolution(&cluster, HERE, 2, &[THERE, HERE]).await?;
    assert!(refused(HERE, &["form"]).contains("the council already exists"));
    cluster.start(&third)?;
    cluster.region_ready(THIRD).await?;
    wait_for_resolution(&cluster, THIRD, 2, &[THERE, HERE]).await?;
    assert!(refused(THIRD, &["admit", THIRD]).contains("not a member of the council"));

    // With two members, a majority requires both.
    cluster.kill(&NodeName::new(THERE, 1))?;
    let alone = refused(HERE, &["admit", THIRD]);
    assert!(
        alone.contains("too few regions agree") && alone.contains(THERE),
        "{alone}"
    );
    cluster.start(&NodeName::new(THERE, 1))?;
    cluster.region_ready(THERE).await?;
    run(THERE, &["admit", THIRD])?;
    for region in all {
        wait_for_resolution(&cluster, region, 3, &all).await?;
    }
    cluster.passed();
    Ok(())
}
