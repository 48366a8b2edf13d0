//! Revoked, renewed and invalid certificates, and the errors that they cause.

use kms_harness::certificates::{CertificateFiles, Subject, VALID_FOR};
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::files::write_private;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use nix::sys::signal::Signal;
use std::process::Command;
use std::time::{Duration, SystemTime};

const REGION: &str = "us-east-1";

/// A generous timeout for steps that take a second or two on an idle machine.
const SOON: Duration = Duration::from_secs(30);

/// Replaces the administrator's certificate with one for this URI.
fn reissue(cluster: &Cluster, uri: &str) -> anyhow::Result<CertificateFiles> {
    let subject = Subject {
        dns: "localhost",
        uri: uri.to_owned(),
        valid_for: VALID_FOR,
    };
    let folder = cluster.folder().join("callers");
    cluster
        .authority("client")?
        .issue(&folder, "administrator", &subject)
}

/// Checks that `kmsctl keys list` fails with this exit code and message, and does not warn that a change may
/// have been applied.
fn must_fail(cluster: &Cluster, arguments: &[&str], code: i32, words: &str) -> anyhow::Result<()> {
    let arguments = [&["keys", "list"][..], arguments].concat();
    let printed = match cluster.kmsctl(&arguments) {
        Ok(response) => anyhow::bail!("the command succeeded: {response}"),
        Err(error) => error.to_string(),
    };
    anyhow::ensure!(
        printed.contains(&format!("exit status: {code}")),
        "not {code}: {printed}"
    );
    anyhow::ensure!(printed.contains(words), "{words:?} is not in: {printed}");
    anyhow::ensure!(!printed.contains("a change may"), "{printed}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_certificate_or_port_gives_a_specific_error() -> anyhow::Result<()> {
    let cluster = TestCluster::make("refused", &[REGION], 1, |plan| plan.http_tls = true).await?;
    let node = cluster.nodes_of(REGION).remove(0);
    let files = cluster.node(&node);
    let config = std::fs::read_to_string(files.config())?;
    let config = config.replace("[client]\n", "[client]\ncrl = \"client-crl.pem\"\n");
    write_private(&files.config(), config.as_bytes())?;
    let (authority, list) = (cluster.authority("client")?, files.folder.join("client-crl.pem"));
    // Every version of the list has the same size and modification time.
    let revoke = |certificates: &[&CertificateFiles]| {
        let draft = list.with_extension("draft");
        authority.revoke(certificates, &draft)?;
        std::fs::write(&draft, format!("{:\n<1000}", std::fs::read_to_string(&draft)?))?;
        std::fs::File::open(&draft)?.set_modified(SystemTime::UNIX_EPOCH)?;
        anyhow::Ok(std::fs::rename(&draft, &list)?)
    };
    revoke(&[])?;
    cluster.bring_up().await?;
    cluster.kmsctl(&["keys", "list"])?;

    for (endpoint, code, words) in [
        (Endpoint::Admin, 4, "UnknownIssuer"),
        (Endpoint::Raft, 4, "UnknownIssuer"),
        (Endpoint::Http, 7, "this is the listener for AWS clients"),
    ] {
        let url = format!("https://localhost:{}", cluster.port(&node, endpoint));
        must_fail(&cluster, &["--endpoint", &url], code, words)?;
    }
    for uri in [
        format!("spiffe://elsewhere/account/{ACCOUNT}/user/a").as_str(),
        "spiffe://test/account/1111/user/a",
        "spiffe://test/operator/olga",
    ] {
        reissue(&cluster, uri)?;
        must_fail(&cluster, &[], 4, uri)?;
    }
    let stolen = reissue(&cluster, &format!("spiffe://test/account/{ACCOUNT}/user/a"))?;
    cluster.kmsctl(&["keys", "list"])?;
    revoke(&[&stolen])?;
    files.signal(Signal::SIGHUP)?;
    until("the certificate to be refused", SOON, || async {
        must_fail(&cluster, &[], 4, "the certificate has been revoked")
    })
    .await?;
    cluster.passed();
    Ok(())
}

/// Runs `kmsd check-config --files` for a node. Returns whether it succeeded, and its output.
fn check_files(cluster: &Cluster, node: &NodeName) -> anyhow::Result<(bool, String)> {
    let output = Command::new(&cluster.binaries().kmsd)
        .args(["check-config", "--files", "--config"])
        .arg(cluster.node(node).config())
        .output()?;
    let printed = [output.stdout, output.stderr].concat();
    Ok((output.status.success(), String::from_utf8(printed)?))
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_files_fail_check_config_and_are_not_reloaded() -> anyhow::Result<()> {
    let cluster = TestCluster::make("files", &[REGION], 1, |_| ()).await?;
    let node = cluster.nodes_of(REGION).remove(0);
    let files = cluster.node(&node);
    let new = check_files(&cluster, &node)?;
    anyhow::ensure!(new.0, "a new node: {}", new.1);
    cluster.bring_up().await?;
    let (is_fine, printed) = check_files(&cluster, &node)?;
    anyhow::ensure!(is_fine && printed.contains("the node is running"), "{printed}");

    let issue = |listener: &str, authority: &str, id: u64, valid_for| {
        let subject = Subject {
            dns: "localhost",
            uri: format!("spiffe://test/region/{REGION}/node/{id}"),
            valid_for,
        };
        cluster
            .authority(authority)?
            .issue(&files.folder.join("tls"), listener, &subject)
    };
    let logged = |words: &str| -> anyhow::Result<usize> {
        Ok(std::fs::read_to_string(files.log())?.matches(words).count())
    };
    // Another node's certificate is rejected and logged only once. Changing the replication certificate,
    // which is checked after the Raft one, proves that a second reload has examined it again.
    let foreign = "the certificate names spiffe://test/region/us-east-1/node/2";
    issue("raft", &format!("{REGION}-raft"), 2, VALID_FOR)?;
    for (changed, words) in [(None, foreign), (Some("replication"), "certificates reloaded")] {
        if let Some(listener) = changed {
            issue(listener, &format!("{REGION}-{listener}"), 1, VALID_FOR)?;
        }
        files.signal(Signal::SIGHUP)?;
        until(words, SOON, || async {
            anyhow::ensure!(logged(words)? > 0, "it is not in the log");
            Ok(())
        })
        .await?;
    }
    anyhow::ensure!(logged(foreign)? == 1, "it is logged {} times", logged(foreign)?);

    // One run reports all problems.
    cluster.stop(&node)?;
    issue("admin", "admin", 1, Duration::ZERO)?;
    std::fs::remove_file(cluster.listener_files(&node, "client").key)?;
    let root_key = cluster.folder().join(REGION).join("root.key");
    std::fs::remove_file(&root_key)?;
    let mut command = Command::new(&cluster.binaries().kmsd);
    command
        .args(["seal", "init", "--development", "--out"])
        .arg(&root_key);
    anyhow::ensure!(command.status()?.success());
    until("the certificate to have expired", SOON, || async {
        let (is_fine, printed) = check_files(&cluster, &node)?;
        for words in [
            "client-key.pem: ",
            "admin.pem: the certificate is valid from",
            foreign,
            "root.key: ",
        ] {
            anyhow::ensure!(
                !is_fine && printed.contains(words),
                "{words:?} is not in: {printed}"
            );
        }
        Ok(())
    })
    .await?;
    cluster.passed();
    Ok(())
}
