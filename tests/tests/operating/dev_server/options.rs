//! `--listen`, fixed credentials and seed files, and the examples in docs/getting-started.md.

use super::Dev;
use crate::operating::setup::manual::code_blocks;
use anyhow::Context;
use aws_sdk_kms::primitives::Blob;
use kms_harness::interop::python;
use kms_harness::ports::PortBlock;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::binaries;
use nix::sys::signal::Signal;
use std::process::Command;

const PAGE: &str = include_str!("../../../../docs/getting-started.md");
const SECRET: &str = "0123456789012345678901234567890123456789";
const SECRET_VARIABLE: &str = "KMSD_DEV_SECRET_ACCESS_KEY";

fn blocks(wanted: &str) -> impl Iterator<Item = &'static str> {
    code_blocks(PAGE)
        .filter(move |(language, _)| *language == wanted)
        .map(|(_, text)| text)
}

/// Runs `kmsd dev`, expects it to fail, and returns its error.
pub(super) fn startup_error(
    ports: &PortBlock,
    arguments: &[&str],
    secret: Option<&str>,
) -> anyhow::Result<String> {
    // `timeout` ends a server that starts although it should not.
    let output = Command::new("timeout")
        .arg("60")
        .arg(binaries()?.kmsd)
        .args(["dev", "--port-base", &ports.base().to_string()])
        .args(arguments)
        .envs(secret.map(|secret| (SECRET_VARIABLE, secret)))
        .output()?;
    let error = String::from_utf8(output.stderr)?;
    assert_eq!(output.status.code(), Some(1), "{arguments:?}: {error}");
    Ok(error)
}

#[tokio::test(flavor = "multi_thread")]
async fn getting_started_examples_run_as_printed() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("getting-started")?;
    let port = (ports.base() + 1).to_string();
    let scripts: Vec<String> = blocks("sh").map(|text| text.replace("4599", &port)).collect();
    let [start, exports, session] = scripts.as_slice() else {
        anyhow::bail!("the page has {} sh blocks", scripts.len());
    };
    let mut dev = Dev::start(&ports, &start.split_whitespace().skip(2).collect::<Vec<_>>())?;
    let printed: Vec<String> = dev
        .exports
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    assert_eq!(
        printed,
        exports
            .split_whitespace()
            .filter(|word| *word != "export")
            .collect::<Vec<_>>()
    );
    dev.client()?.list_keys().send().await?;
    if python().is_some() {
        assert_eq!(
            shell(scratch.path(), &format!("{exports}{session}")).await?,
            "hello, world\n"
        );
    }
    dev.signal(Signal::SIGTERM)?;
    dev.wait_for_exit().await?;

    if python().is_some() {
        std::fs::write(
            scratch.path().join("seed.toml"),
            blocks("toml").collect::<String>(),
        )?;
        let job: String = blocks("bash").collect();
        let job = job.replace("kmsd dev", &format!("kmsd dev --port-base {}", ports.base()));
        assert!(shell(scratch.path(), &job).await?.contains("Application data"));
    } else {
        skipped(
            "the AWS CLI in docs/getting-started.md",
            "CONCORD_PYTHON names no Python",
        );
    }
    scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn seed_and_fixed_key_are_idempotent_in_a_folder() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("dev-seed")?;
    let [folder, seed, secret] =
        ["keys", "seed.toml", "secret"].map(|name| scratch.path().join(name).display().to_string());
    let replicated = "[[keys]]\naliases = [\"alias/shared\"]\nreplicas = [\"eu-west-1\"]\n";
    std::fs::write(
        &seed,
        format!("\u{feff}{}{replicated}", blocks("toml").collect::<String>()).replace('\n', "\r\n"),
    )?;
    std::fs::write(&secret, format!("{SECRET}\n"))?;
    let listen = format!("127.0.0.1:{}", ports.base() + 1);
    let common = [
        "--folder",
        &folder,
        "--regions",
        "us-east-1,eu-west-1",
        "--seed",
        &seed,
    ];
    let arguments = [
        &common[..],
        &["--listen", &listen, "--secret-access-key-file", &secret],
    ]
    .concat();

    let mut ciphertext = None;
    for _ in 0..2 {
        let mut dev = Dev::start(&ports, &arguments)?;
        assert_eq!(dev.value("AWS_SECRET_ACCESS_KEY")?, SECRET);
        let east = dev.client()?;
        assert_eq!(east.list_keys().send().await?.keys().len(), 3);
        if ciphertext.is_none() {
            let encrypt = east
                .encrypt()
                .key_id("alias/shared")
                .plaintext(Blob::new("a test"));
            ciphertext = encrypt.send().await?.ciphertext_blob;
        }
        let west = dev.client_of("eu-west-1", &format!("http://127.0.0.1:{}", ports.base() + 2))?;
        let decrypt = west
            .decrypt()
            .key_id("alias/shared")
            .set_ciphertext_blob(ciphertext.clone());
        assert_eq!(
            decrypt.send().await?.plaintext.context("no plaintext")?.as_ref(),
            b"a test"
        );
        dev.signal(Signal::SIGTERM)?;
        dev.wait_for_exit().await?;
    }

    let error = startup_error(&ports, &common, Some(&SECRET.replace('0', "x")))?;
    assert!(error.contains("with another secret"), "{error}");
    std::fs::write(&seed, "[[keys]]\naliases = [\"alias/tokens\"]\n")?;
    let error = startup_error(&ports, &common, None)?;
    assert!(error.contains("a different kind of key"), "{error}");
    scratch.passed();
    Ok(())
}

#[test]
fn invalid_options_and_seeds_are_rejected_before_startup() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("dev-invalid")?;
    let seed = scratch.path().join("seed.toml").display().to_string();
    for (entry, message) in [
        (
            "aliases = [\"alias/a\"]\nspec = \"RSA_2048\"",
            "unknown field `spec`",
        ),
        ("aliases = []", "at least one alias"),
        ("aliases = [\"alias/a\"]\nmaterial = \"00\"", "needs a key_id"),
        ("key_id = \"a\"\nmaterial = \"xy\"", "must be hexadecimal"),
        ("key_id = \"a\"\nmulti_region = true", "must begin with mrk-"),
        ("key_id = \"a\"\n[[keys]]\nkey_id = \"a\"", "listed twice"),
        ("aliases = [\"a\"]", "must start with"),
        ("aliases = [\"alias/a\", \"alias/a\"]", "listed twice"),
        (
            "aliases = [\"alias/a\"]\nreplicas = [\"eu-west-1\"]",
            "not in --regions",
        ),
    ] {
        std::fs::write(&seed, format!("[[keys]]\n{entry}\n"))?;
        let error = startup_error(&ports, &["--seed", &seed], None)?;
        assert!(error.contains(message), "{error}");
    }
    let node_port = format!("127.0.0.1:{}", ports.base() + 15);
    for (arguments, secret, message) in [
        (["--listen", &node_port], None, "which a node uses"),
        (["--regions", "a,a"], None, "lists a twice"),
        (
            ["--access-key-id", "AKIAAAAAAAAAAAAAAAAA"],
            None,
            "needs a secret",
        ),
        (["--access-key-id", "test"], Some(SECRET), "must be AKIA"),
        (["--regions", "a"], Some("hunter2"), "must be 40 characters"),
    ] {
        let error = startup_error(&ports, &arguments, secret)?;
        assert!(error.contains(message) && !error.contains("hunter2"), "{error}");
    }
    scratch.passed();
    Ok(())
}

#[test]
fn listening_beyond_loopback_prints_a_warning() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("dev-listen")?;
    let log = scratch.path().join("stderr");
    let listen = format!("0.0.0.0:{}", ports.base() + 1);
    let mut dev = Dev::start_with(
        &ports,
        &["--listen", &listen],
        std::fs::File::create(&log)?.into(),
    )?;
    assert_eq!(
        dev.value("AWS_ENDPOINT_URL_STS")?,
        format!("http://127.0.0.1:{}", ports.base() + 1)
    );
    assert!(std::fs::read_to_string(log)?.contains("unencrypted HTTP"));
    dev.signal(Signal::SIGTERM)?;
    dev.child.wait()?;
    scratch.passed();
    Ok(())
}
