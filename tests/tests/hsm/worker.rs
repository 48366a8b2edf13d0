//! The worker process, and RSA through it.

use super::{SETTLED, wait_for};
use anyhow::Context;
use aws_lc_rs::rsa::{OAEP_SHA1_MGF1SHA1, OaepPublicEncryptingKey, PublicEncryptingKey};
use kms_harness::softhsm::{Fault, HsmPair, PIN, SoftHsm, worker};
use kms_harness::wait::{until, until_true};
use kms_hsm::{Cause, KeySync, OaepHash, Token};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::process::Stdio;
use tokio::io::AsyncWriteExt;

#[tokio::test(flavor = "multi_thread")]
async fn rsa_key_is_generated_once_and_decrypts() -> anyhow::Result<()> {
    let Some(hsm) = SoftHsm::new("seal") else {
        return Ok(());
    };
    let token = Token::open(&hsm.member(), &worker(), PIN).await?;
    assert_eq!(
        token.rsa_public_keys("root", false).await.unwrap_err().cause,
        Cause::KeyNotFound
    );
    let der = token.rsa_public_keys("root", true).await?;
    token.close().await;

    let token = Token::open(&hsm.member(), &worker(), PIN).await?;
    assert_eq!(token.rsa_public_keys("root", true).await?, der);
    let public = OaepPublicEncryptingKey::new(PublicEncryptingKey::from_der(&der[0]).unwrap()).unwrap();
    let mut ciphertext = [0; 384];
    public
        .encrypt(&OAEP_SHA1_MGF1SHA1, b"secret", &mut ciphertext, None)
        .unwrap();
    let refused = token.rsa_decrypt("root", OaepHash::Sha256, &ciphertext).await;
    assert_eq!(refused.unwrap_err().cause, Cause::Refused);
    assert_eq!(
        *token.rsa_decrypt("root", OaepHash::Sha1, &ciphertext).await?,
        b"secret"
    );
    ciphertext[100] ^= 1;
    let refused = token.rsa_decrypt("root", OaepHash::Sha1, &ciphertext).await;
    assert_eq!(refused.unwrap_err().cause, Cause::Refused);
    Ok(())
}

/// A shell records its process id and then becomes the worker.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn worker_is_replaced_when_killed_and_ends_even_while_it_hangs() -> anyhow::Result<()> {
    let Some(pair) = HsmPair::unprepared() else {
        return Ok(());
    };
    let mut config = pair.config(&[]);
    config.key_sync = KeySync::Vendor;
    config.members.truncate(1);
    let (mut command, file) = (worker(), pair.a.folder().join("pid"));
    let kmsd = std::mem::replace(&mut command.program, "/bin/sh".into());
    let script = [
        "-c".into(),
        "echo $$ > \"$0\"; exec \"$@\"".into(),
        file.clone().into(),
        kmsd.into(),
    ];
    command.arguments.splice(..0, script);
    let pid = || anyhow::Ok(fs::read_to_string(&file)?.trim().parse::<i32>()?);

    let cluster = kms_hsm::Cluster::start(&config, &command, PIN, std::sync::Arc::new(Vec::new), &[]);
    wait_for(&cluster, &[None]).await?;
    let first = pid()?;
    let limits = fs::read_to_string(format!("/proc/{first}/limits"))?;
    let core = limits
        .lines()
        .find(|line| line.contains("core file"))
        .context("no limit of core files")?;
    assert!(core.split_whitespace().skip(4).take(2).eq(["0", "0"]), "{core}");
    for name in ["cmdline", "environ"] {
        // Only root can read the environment of a protected process.
        let text = fs::read_to_string(format!("/proc/{first}/{name}")).unwrap_or_default();
        assert!(!text.contains(PIN) && !text.contains("HOME="), "{text}");
    }
    kill(Pid::from_raw(first), Signal::SIGKILL)?;
    until("another worker to serve", SETTLED, || async {
        Ok(cluster.random(1).await?)
    })
    .await?;
    let second = pid()?;
    assert_ne!(first, second);

    pair.a.inject(Fault::Hang);
    assert!(cluster.random(1).await.is_err());
    until_true("the hung worker to end", SETTLED, || async {
        kill(Pid::from_raw(second), None).is_err()
    })
    .await
}

/// The death of the parent closes the worker's input, and leaves no process that could kill the worker.
#[tokio::test(flavor = "multi_thread")]
async fn hung_worker_ends_with_its_input() -> anyhow::Result<()> {
    let Some(hsm) = SoftHsm::new("hung") else {
        return Ok(());
    };
    hsm.inject(Fault::Hang);
    let (member, worker) = (hsm.member(), worker());
    let mut command = kms_harness::programs::command(worker.program);
    command.args(worker.arguments).envs(member.environment);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    // The request that loads the module: field 2 of the message, with the path in its field 1.
    let mut open = Vec::new();
    prost::encoding::string::encode(1, &member.module.display().to_string(), &mut open);
    let mut request = Vec::new();
    prost::encoding::bytes::encode(2, &open, &mut request);
    let frame = [&u32::try_from(request.len())?.to_be_bytes()[..], &request].concat();
    child.stdin.take().context("no input")?.write_all(&frame).await?;
    let output = tokio::time::timeout(SETTLED, child.wait_with_output()).await??;
    assert!(
        output.stdout.is_empty(),
        "the worker should have hung before it responded"
    );
    Ok(())
}
