//! A region whose feature level has no IAM users grants no more access than its newer peers. It receives only
//! administrators' access keys, and cannot become an account's home region.

use aws_sdk_kms::error::ProvideErrorMetadata;
use kms_harness::aws_sdk::client;
use kms_harness::calls::{SETTLED, iam, new_user};
use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::{LOST, SUCCESSOR, THIRD, disaster};
use kms_harness::faults;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn region_without_iam_gets_only_administrators_and_is_no_successor() -> anyhow::Result<()> {
    let cluster = TestCluster::make("older_region", &THREE_REGIONS, 1, |_| ()).await?;
    faults::set(&cluster, &NodeName::new(SUCCESSOR, 1), faults::NEWEST_LEVEL, 6)?;
    cluster.bring_up().await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    cluster.kmsctl(&["--context", LOST, "accounts", "create", ACCOUNT, "--name", "shop"])?;
    let app = new_user(&cluster, LOST, "app")?;
    let administrator = cluster.create_administrator_at_home(ACCOUNT).await?;
    for region in [SUCCESSOR, THIRD] {
        let kms = client(&cluster, region, &administrator)?;
        until("the administrator to be known", SETTLED, || async {
            Ok(kms.list_keys().send().await?)
        })
        .await?;
    }
    let kms = client(&cluster, THIRD, &app)?;
    until("the user to be known in the newer region", SETTLED, || async {
        let refused = kms.list_keys().send().await.unwrap_err();
        anyhow::ensure!(refused.code() == Some("AccessDeniedException"), "{refused:?}");
        Ok(())
    })
    .await?;

    cluster.kill_all(&cluster.nodes_of(LOST))?;
    let promote = |to, how| {
        disaster(
            &cluster,
            THIRD,
            &[
                "promote",
                "--lost",
                LOST,
                "--to",
                to,
                how,
                "--although-it-answers",
            ],
        )
    };
    until(
        "the older region to be rejected as successor",
        SETTLED,
        || async {
            let outcome = format!("{:?}", promote(SUCCESSOR, "--dry-run"));
            anyhow::ensure!(outcome.contains(&format!("pass --to {THIRD}")), "{outcome}");
            Ok(())
        },
    )
    .await?;
    promote(THIRD, "--yes")?;
    until("the newer region to accept changes", SETTLED, || async {
        iam(&cluster, THIRD, &["CreateUser", "UserName=later"])
    })
    .await?;
    for (region, code) in [
        (SUCCESSOR, "UnrecognizedClientException"),
        (THIRD, "AccessDeniedException"),
    ] {
        let refused = client(&cluster, region, &app)?
            .list_keys()
            .send()
            .await
            .unwrap_err();
        assert_eq!(refused.code(), Some(code), "{region}");
    }
    cluster.passed();
    Ok(())
}
