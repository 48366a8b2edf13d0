//! A program that keeps running gets the right error and Concord's reason, and signs again when the cause is
//! gone.

use super::HOME;
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{SETTLED, iam};
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::pkcs11::{Host, P11Kit, Program, create_signer, set_signing, start_region};
use kms_harness::wait::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;
use std::fs;
use tokio::sync::Mutex;

/// Repeats a command until it succeeds.
async fn until_verified(program: &mut Program, command: &str) -> anyhow::Result<()> {
    let program = Mutex::new(program);
    until(command, SETTLED, || async {
        program.lock().await.expect(command, "verified", "").await
    })
    .await
}

/// The key `known` has been found before each failure, so its signature fails. For `new`, the search does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_failure_has_its_code_and_reason_and_passes() -> anyhow::Result<()> {
    let Some(p11_kit) = P11Kit::of_system() else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-failures", 1).await?;
    let host = Host::with_user(&cluster, p11_kit).await?;
    let known = host.create_key("known", "ECC_NIST_P256").await?;
    let new = host.create_key("new", "ECC_NIST_P256").await?;
    host.configure_token("--key alias/known --key alias/new")?;
    let mut program = Program::start(&host)?;
    program.expect("sign known", "verified", "").await?;

    cluster.kmsctl(&["keys", "disable", &known])?;
    let reason = "alias/known: error: DisabledException";
    program
        .expect("sign known", "CKR_KEY_FUNCTION_NOT_PERMITTED", reason)
        .await?;
    cluster.kmsctl(&["keys", "enable", &known])?;
    program.expect("sign known", "verified", "").await?;

    set_signing(&cluster, "signer", "Deny")?;
    program
        .expect("sign known", "CKR_FUNCTION_REJECTED", "AccessDeniedException")
        .await?;
    set_signing(&cluster, "signer", "Allow")?;
    program.expect("sign known", "verified", "").await?;

    // The program must keep the key that it has found.
    cluster.kmsctl(&["aliases", "update", "alias/known", &new])?;
    program.expect("sign known", "verified", "").await?;

    cluster.kill_all(&cluster.nodes())?;
    for command in ["sign known", "sign new"] {
        program
            .expect(command, "CKR_DEVICE_ERROR", "cannot reach any node")
            .await?;
    }
    cluster.start_all()?;
    for command in ["sign known", "sign new"] {
        until_verified(&mut program, command).await?;
    }

    program.finish().await?;
    host.passed();
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn unsuitable_keys_are_explained_and_spare_the_others() -> anyhow::Result<()> {
    let Some(p11_kit) = P11Kit::of_system() else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-keys", 1).await?;
    let host = Host::with_user(&cluster, p11_kit).await?;
    host.create_key("signer", "ECC_NIST_P256").await?;
    host.create_key("other", "ECC_NIST_P256").await?;
    host.create_key("edwards", "ECC_NIST_EDWARDS25519").await?;
    host.create_certificate("signer").await?;
    host.configure_token(
        "--key alias/other=signer.pem --key alias/edwards --key alias/absent --key alias/signer",
    )?;

    let mut program = Program::start(&host)?;
    for (command, reason) in [
        ("sign other", "its certificate belongs to another key"),
        ("sign edwards", "only signing keys for RSA"),
        ("sign absent", "NotFoundException"),
    ] {
        program.expect(command, "CKR_FUNCTION_FAILED", reason).await?;
    }
    program.finish().await?;

    // OpenSSL lists all keys before it selects one.
    host.create_certificate("signer").await?;
    host.passed();
    cluster.passed();
    Ok(())
}

/// A paused node accepts connections and never responds, like a site behind a broken link.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn silent_site_holds_up_only_its_call_and_only_for_a_time() -> anyhow::Result<()> {
    let Some(p11_kit) = P11Kit::of_system() else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-silent", 1).await?;
    let host = Host::with_user(&cluster, p11_kit).await?;
    host.create_key("signer", "ECC_NIST_P256").await?;
    let node = cluster.node(&cluster.nodes()[0]);

    let mut impatient = Program::start(&host)?;
    impatient.expect("sign signer", "verified", "").await?;
    host.configure_token("--key alias/signer --timeout 10m")?;
    let mut patient = Program::start(&host)?;
    patient.expect("sign signer", "verified", "").await?;

    node.signal(Signal::SIGSTOP)?;
    patient.expect("begin signer", "waiting", "").await?;
    impatient
        .expect("sign signer", "CKR_DEVICE_ERROR", "alias/signer: error: ")
        .await?;
    node.signal(Signal::SIGCONT)?;
    patient.expect("end", "verified", "").await?;
    until_verified(&mut impatient, "sign signer").await?;

    host.passed();
    cluster.passed();
    Ok(())
}

/// With a client certificate, the token calls the nodes over gRPC, and must find a working one on its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn token_avoids_a_silent_node_and_returns_to_it() -> anyhow::Result<()> {
    let Some(p11_kit) = P11Kit::of_system() else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-nodes", 3).await?;
    let host = Host::new(&cluster, p11_kit)?;
    host.create_key("signer", "ECC_NIST_P256").await?;
    host.set_remote(&format!(
        "./kmsctl pkcs11 --config {} --key alias/signer",
        cluster.kmsctl_config().display()
    ))?;
    let mut program = Program::start(&host)?;
    program.expect("sign signer", "verified", "").await?;

    let first = &cluster.nodes()[0];
    cluster.node(first).signal(Signal::SIGSTOP)?;
    until_verified(&mut program, "sign signer").await?;
    // The program's time limit would not suffice if each signature waited for the silent node.
    program.expect("repeat signer 200 1", "200 verified", "").await?;

    cluster.node(first).signal(Signal::SIGCONT)?;
    let returned = format!("calls go to {} again", cluster.address(first, Endpoint::Client));
    let program = Mutex::new(program);
    until("the token to return", SETTLED, || async {
        program
            .lock()
            .await
            .expect("sign signer", "verified", &returned)
            .await
    })
    .await?;

    host.passed();
    cluster.passed();
    Ok(())
}

/// Makes the host's `credential_process` print a session of a new user, and claim that it lasts for
/// `seconds`.
async fn offer_session(cluster: &Cluster, host: &Host<'_>, user: &str, seconds: i64) -> anyhow::Result<()> {
    let client = AwsClient::new(cluster, HOME, 0)?.with_tls(&cluster.client_ca())?;
    let session = client
        .sts(
            Some(&signer(create_signer(cluster, user)?)),
            "GetSessionToken",
            &[],
        )
        .await?;
    let expiry = jiff::Timestamp::now() + jiff::SignedDuration::from_secs(seconds);
    let output = json!({
        "Version": 1,
        "AccessKeyId": session.access_key_id(),
        "SecretAccessKey": session.secret_access_key(),
        "SessionToken": session.session_token(),
        "Expiration": expiry.to_string(),
    });
    host.write("session.json", &output.to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn credentials_are_replaced_without_a_failed_signature() -> anyhow::Result<()> {
    let Some(p11_kit) = P11Kit::of_system() else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-credentials", 1).await?;
    let host = Host::new(&cluster, p11_kit)?;
    host.create_key("signer", "ECC_NIST_P256").await?;
    let first = create_signer(&cluster, "first")?;
    host.install_access_key(&first).await?;
    let mut program = Program::start(&host)?;
    program.expect("sign signer", "verified", "").await?;

    let delete = |user: &str, id: &str| {
        let (user, id) = (format!("UserName={user}"), format!("AccessKeyId={id}"));
        iam(&cluster, HOME, &["DeleteAccessKey", &user, &id])
    };
    let second = create_signer(&cluster, "second")?;
    host.install_access_key(&second).await?;
    delete("first", &first.access_key_id)?;
    program.expect("sign signer", "verified", "").await?;

    // A session is renewed in its last minute.
    host.write(
        "etc/credentials",
        "[default]\ncredential_process = echo >> runs; cat session.json\n",
    )?;
    offer_session(&cluster, &host, "expiring", 59).await?;
    delete("second", &second.access_key_id)?;
    program.expect("sign signer", "verified", "").await?;

    offer_session(&cluster, &host, "renewed", 3_600).await?;
    host.write("runs", "")?;
    program.expect("sign signer", "verified", "").await?;
    ensure!(
        host.read("runs")? == "\n",
        "the session was not renewed before its expiry"
    );

    set_signing(&cluster, "expiring", "Deny")?;
    program.expect("repeat signer 10 2", "10 verified", "").await?;
    ensure!(host.read("runs")? == "\n", "a fresh session was renewed");

    program.finish().await?;
    host.passed();
    cluster.passed();
    Ok(())
}

/// While the file `stuck` exists, each run of the program lasts for as long as the token does.
const UNRELIABLE_PROCESS: &str = "[default]\ncredential_process = \
    if [ -e stuck ]; then echo $$ > stuck; tail -f --pid=$PPID /dev/null; fi; cat session.json\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn token_outlasts_the_faults_of_a_credential_process() -> anyhow::Result<()> {
    let Some(p11_kit) = P11Kit::of_system() else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-process", 1).await?;
    let mut host = Host::with_user(&cluster, p11_kit).await?;
    host.create_key("signer", "ECC_NIST_P256").await?;
    host.write("etc/credentials", UNRELIABLE_PROCESS)?;
    offer_session(&cluster, &host, "first", 3_600).await?;
    host.write("stuck", "")?;
    let mut token = host.serve_socket("--key alias/signer --timeout 2s").await?;
    let mut program = Program::start(&host)?;

    // The stuck run never ends on its own.
    program.expect("sign signer", "CKR_FUNCTION_FAILED", "").await?;
    ensure!(
        host.read("token.log")?
            .contains("credential_process has not finished")
    );
    fs::remove_file(host.path("stuck"))?;
    until_verified(&mut program, "sign signer").await?;

    // Rejected credentials are replaced long before they expire.
    offer_session(&cluster, &host, "second", 59).await?;
    set_signing(&cluster, "first", "Deny")?;
    program.expect("sign signer", "verified", "").await?;

    // In its last minute, the session outlasts a renewal that fails, and one that is stuck.
    fs::remove_file(host.path("session.json"))?;
    program.expect("sign signer", "verified", "").await?;
    ensure!(host.read("token.log")?.contains("cannot renew the credentials"));
    host.write("stuck", "")?;
    program.expect("sign signer", "verified", "").await?;

    ensure!(!host.read("stuck")?.is_empty(), "the program is not stuck");
    let id = token.id().context("the token has ended")?;
    kill(Pid::from_raw(id.try_into()?), Signal::SIGTERM)?;
    ensure!(tokio::time::timeout(SETTLED, token.wait()).await??.success());
    host.passed();
    cluster.passed();
    Ok(())
}
