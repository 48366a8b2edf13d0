//! `kmsctl access-keys create` creates an administrator only on request, or as an account's first user.

use kms_harness::calls::{iam, kmsctl_json};
use kms_harness::cluster::ACCOUNT;
use kms_harness::test_cluster::TestCluster;

const REGION: &str = "us-east-1";
const OTHER: &str = "444455556666";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mistyped_user_becomes_no_administrator() -> anyhow::Result<()> {
    let cluster = TestCluster::start("new-users", &[REGION], 1).await?;
    let run = |line: &str| kmsctl_json(&cluster, REGION, &Vec::from_iter(line.split(' ')));
    let create =
        |account: &str, rest: &str| run(&format!("access-keys create --secret-out - {account} {rest}"));
    let assert_refused = |account: &str, rest: &str| {
        let error = create(account, rest).unwrap_err().to_string();
        assert!(
            error.contains("has no user named") && error.contains("--new-administrator"),
            "{error}"
        );
    };

    // This account has a user, but no access key yet.
    run(&format!("accounts create {ACCOUNT} --name payroll"))?;
    iam(&cluster, REGION, &["CreateUser", "UserName=app"])?;
    for rest in ["apq", "App", "apq --yes", "apq --existing-user"] {
        assert_refused(ACCOUNT, rest);
    }
    for (rest, is_created) in [("app", false), ("apq --new-administrator", true), ("apq", false)] {
        assert_eq!(
            create(ACCOUNT, rest)?["CreatedAdministrator"],
            is_created,
            "{rest}"
        );
    }

    run(&format!("accounts create {OTHER} --name empty"))?;
    assert_refused(OTHER, "first --existing-user");
    assert_eq!(create(OTHER, "first")?["CreatedAdministrator"], true);
    assert_refused(OTHER, "second");
    cluster.passed();
    Ok(())
}
