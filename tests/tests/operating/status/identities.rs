//! A region that uses up its accounts.

use super::{AT_MOST_WARNINGS, FAILING, US, expect_problem, expect_resolved};
use kms_domain::limits::ACCOUNT_ROWS_MAX;
use kms_harness::cluster::Cluster;
use kms_harness::load::each_of;
use kms_harness::metrics::gauge;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_proto::admin::v1::{CreateAccountRequest, DeleteAccountRequest};
use std::ops::Range;

const CODE: &str = "identity_limit_near";

async fn create_and_delete_accounts(cluster: &Cluster, numbers: Range<usize>) -> anyhow::Result<()> {
    let admin = cluster.admin(&NodeName::new(US, 1))?;
    each_of(numbers.len() as u64, |offset| {
        let (mut admin, account_id) = (admin.clone(), format!("9{:011}", numbers.start + offset));
        async move {
            let account = CreateAccountRequest {
                unprotected: false,
                name: format!("account-{account_id}"),
                account_id: account_id.clone(),
            };
            admin.create_account(account).await?;
            admin.delete_account(DeleteAccountRequest { account_id }).await?;
            Ok(())
        }
    })
    .await
    .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn deleted_accounts_warn_before_they_reach_the_limit() -> anyhow::Result<()> {
    let cluster = TestCluster::start("status-identities", &[US], 1).await?;
    let used_ratio = || {
        let metric = r#"kms_identity_rows_used_ratio{kind="accounts"}"#;
        gauge(&cluster, &NodeName::new(US, 1), metric)
    };
    let initial = (used_ratio()? * ACCOUNT_ROWS_MAX as f64).round() as usize;
    let threshold = ACCOUNT_ROWS_MAX / 10 * 8;
    create_and_delete_accounts(&cluster, initial..threshold - 1).await?;
    expect_resolved(&cluster, CODE, US).await?;

    create_and_delete_accounts(&cluster, threshold - 1..threshold).await?;
    let problem = expect_problem(&cluster, CODE, US, AT_MOST_WARNINGS).await?;
    assert!(
        problem.to_string().contains("80000 of the 100000 accounts"),
        "{problem}"
    );

    create_and_delete_accounts(&cluster, threshold..ACCOUNT_ROWS_MAX).await?;
    expect_problem(&cluster, CODE, US, FAILING).await?;
    assert_eq!(used_ratio()?, 1.0);
    let refused = create_and_delete_accounts(&cluster, ACCOUNT_ROWS_MAX..ACCOUNT_ROWS_MAX + 1).await;
    assert!(refused.unwrap_err().to_string().contains("has reached its limit"));
    cluster.passed();
    Ok(())
}
