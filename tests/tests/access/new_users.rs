//! `kmsctl access-keys create` never creates an administrator unnoticed.

use kms_harness::calls::{iam, kmsctl_json};
use kms_harness::cluster::ACCOUNT;
use kms_harness::summary::skipped;
use kms_harness::terminal::on_terminal;
use kms_harness::test_cluster::TestCluster;
use std::process::Command;

const REGION: &str = "us-east-1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mistyped_user_is_confirmed_reported_or_refused() -> anyhow::Result<()> {
    if Command::new("script").arg("--version").output().is_err() {
        skipped("confirmation on a terminal", "it needs script(1)");
        return Ok(());
    }
    let cluster = TestCluster::start("new-users", &[REGION], 1).await?;
    cluster.create_administrator(ACCOUNT).await?;
    iam(&cluster, REGION, &["CreateUser", "UserName=app"])?;
    let command = |rest: &str| format!("access-keys create --secret-out - {ACCOUNT} {rest}");
    for (rest, response, is_asked, is_created) in [
        ("apq", "no", true, false),
        ("app", "no", false, false),
        ("confirmed", "yes", true, true),
        ("unasked --yes", "no", false, true),
    ] {
        let (code, screen) = on_terminal(&cluster, REGION, &command(rest), response)?;
        assert_eq!(screen.contains("Type yes"), is_asked, "{rest}: {screen}");
        assert_eq!(
            screen.contains("created the user"),
            is_created,
            "{rest}: {screen}"
        );
        assert_eq!(code == Some(0), rest != "apq", "{rest}: {screen}");
    }

    let in_script = |rest| kmsctl_json(&cluster, REGION, &command(rest).split(' ').collect::<Vec<_>>());
    for rest in ["apq --existing-user", "App --existing-user --yes"] {
        let error = in_script(rest).unwrap_err().to_string();
        assert!(error.contains("has no user named"), "{error}");
    }
    for (rest, is_created) in [("app --existing-user", false), ("apq", true), ("apq", false)] {
        assert_eq!(in_script(rest)?["CreatedAdministrator"], is_created, "{rest}");
    }
    cluster.passed();
    Ok(())
}
