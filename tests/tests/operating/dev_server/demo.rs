//! The demo of `scripts/local-cluster up`.

use kms_harness::calls::kmsctl_json;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::{demo, programs};

async fn run_demo(cluster: &TestCluster) -> anyhow::Result<String> {
    let mut output = Vec::new();
    let result = Box::pin(demo::run(cluster, &mut output)).await;
    let output = String::from_utf8(output)?;
    result.map_err(|error| error.context(output.clone()))?;
    assert!(output.contains("$ kmsctl status"), "{output}");
    assert!(
        cluster
            .nodes()
            .iter()
            .all(|node| cluster.node(node).running().is_some())
    );
    Ok(output)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn demo_fails_over_and_back_and_can_be_repeated() -> anyhow::Result<()> {
    let cluster = TestCluster::make("demo", &THREE_REGIONS, 1, |_| ()).await?;
    demo::configure(&cluster)?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;
    for commands in [0, 2] {
        let output = run_demo(&cluster).await?;
        assert_eq!(output.matches("recover --yes").count(), commands, "{output}");
        let served_by: Vec<_> = output
            .lines()
            .filter_map(|line| Some(line.split_once("none failed. Now served by ")?.1))
            .collect();
        assert_eq!(
            served_by,
            ["eu-west-1/1.", "us-east-1/1.", "eu-west-1/1."],
            "{output}"
        );
    }
    // The account can still be managed in the default context.
    cluster.kmsctl(&[
        "access-keys",
        "create",
        "111122223333",
        "app",
        "--new-administrator",
        "--secret-out",
        "-",
    ])?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn demo_skips_failover_with_fewer_than_three_regions() -> anyhow::Result<()> {
    for (regions, nodes) in [(1, 3), (2, 1)] {
        let cluster = TestCluster::start("demo", &THREE_REGIONS[..regions], nodes).await?;
        assert!(run_demo(&cluster).await?.contains("Skipping failover"));
        cluster.passed();
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn up_without_demo_forms_the_council_although_nobody_reads() -> anyhow::Result<()> {
    let cluster = TestCluster::make("up", &THREE_REGIONS[..2], 1, |_| ()).await?;
    let (reader, writer) = std::io::pipe()?;
    drop(reader);

    let status = programs::command(cluster.binaries().kmsd.with_file_name("local-cluster"))
        .arg("--state")
        .arg(cluster.folder())
        .args(["up", "--no-demo"])
        .stdout(writer)
        .status()
        .await?;
    assert!(status.success());

    let council = kmsctl_json(&cluster, THREE_REGIONS[0], &["council", "status"])?;
    assert_eq!(council["Council"]["Resolution"], 1, "{council}");
    cluster.passed();
    Ok(())
}
