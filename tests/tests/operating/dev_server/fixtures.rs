//! Development servers that replace an emulator: chosen ids, material, account and credentials.

use super::Dev;
use super::options::startup_error;
use anyhow::Context;
use aws_credential_types::Credentials;
use aws_sdk_kms::Client;
use aws_sdk_kms::error::ProvideErrorMetadata;
use aws_sdk_kms::primitives::Blob;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kms_harness::ports::PortBlock;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use nix::sys::signal::Signal;
use std::process::Command;

const PAGE: &str = include_str!("../../../../docs/guides/migration.md");
const SEED: &str = include_str!("../../../../examples/seed.toml");
const ARN: &str = "arn:aws:kms:us-east-1:000000000000:key/0d5c1e52-7a41-4c0e-9b53-6f1d2a9e8c37";
/// A ciphertext under the example seed. Users commit such fixtures, so every later release must open it.
const FIXTURE: &str = include_str!("fixture.ciphertext");

/// The spec, an algorithm, and the arguments with which OpenSSL writes SEC1, PKCS#8 and PKCS#1.
const SIGNING_KEYS: [(&str, &str, &str); 3] = [
    (
        "ECC_SECG_P256K1",
        "ECDSA_SHA_256",
        "ecparam -genkey -name secp256k1",
    ),
    (
        "ECC_NIST_P256",
        "ECDSA_SHA_256",
        "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256",
    ),
    ("RSA_2048", "RSASSA_PSS_SHA_256", "genrsa -traditional 2048"),
];

fn client_with(dev: &Dev, id: &str) -> anyhow::Result<Client> {
    let credentials = Credentials::from_keys(id, "test", None);
    Ok(Client::from_conf(
        dev.client()?
            .config()
            .to_builder()
            .credentials_provider(credentials)
            .build(),
    ))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn fixtures_are_valid_on_every_server_with_the_seed() -> anyhow::Result<()> {
    let mut seed = SEED.to_owned();
    for (index, (spec, _, arguments)) in SIGNING_KEYS.iter().enumerate() {
        let Ok(generated) = Command::new("openssl").args(arguments.split(' ')).output() else {
            skipped("seeds with private keys", "openssl is not installed");
            return Ok(());
        };
        let pem = String::from_utf8(generated.stdout)?.replace('\n', "\r\n  ");
        seed += &format!(
            "[[keys]]\nkey_id = 'mrk-{index:032}'\nkey_spec = '{spec}'\nkey_usage = 'SIGN_VERIFY'\nmaterial = '''{pem}'''\n"
        );
    }
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("dev-fixtures")?;
    let path = scratch.path().join("seed.toml");
    std::fs::write(&path, &seed)?;
    let printed = PAGE
        .lines()
        .find_map(|line| line.strip_prefix("kmsd dev "))
        .context("no command")?;
    let line = |folder: &str| {
        let line = printed
            .replace("4566", &(ports.base() + 1).to_string())
            .replace("seed.toml", &path.to_string_lossy());
        format!("{line} --folder {}", scratch.path().join(folder).display())
    };

    let mut signatures = Vec::new();
    for folder in ["first", "second", "first"] {
        let mut dev = Dev::start(&ports, &Vec::from_iter(line(folder).split(' ')))?;
        let kms = client_with(&dev, "test")?;
        let decrypted = kms
            .decrypt()
            .ciphertext_blob(Blob::new(STANDARD.decode(FIXTURE.trim())?))
            .send()
            .await?;
        assert_eq!(
            (decrypted.key_id(), decrypted.plaintext()),
            (Some(ARN), Some(&Blob::new("fixture")))
        );
        for (index, (_, algorithm, _)) in SIGNING_KEYS.into_iter().enumerate() {
            let (key, message) = (format!("mrk-{index:032}"), Blob::new("message"));
            let sign = kms
                .sign()
                .key_id(&key)
                .signing_algorithm(algorithm.into())
                .message(message.clone());
            signatures.push(sign.send().await?.signature);
            let verify = kms
                .verify()
                .key_id(key)
                .signing_algorithm(algorithm.into())
                .message(message);
            assert!(
                verify
                    .set_signature(signatures[index].clone())
                    .send()
                    .await?
                    .signature_valid
            );
        }
        // An id that Concord may have issued is still verified.
        assert_eq!(dev.client()?.list_keys().send().await?.keys().len(), 4);
        let unknown = client_with(&dev, "AKIAAAAAAAAAAAAAAAAA")?
            .list_keys()
            .send()
            .await;
        assert_eq!(unknown.unwrap_err().code(), Some("UnrecognizedClientException"));
        dev.signal(Signal::SIGTERM)?;
        dev.wait_for_exit().await?;
    }

    std::fs::write(&path, seed.replace("000102", "ffffff"))?;
    for (line, cause) in [
        (line("first"), "exists with other material"),
        (line("first").replace("000000000000", "111122223333"), "--account"),
    ] {
        let error = startup_error(&ports, &Vec::from_iter(line.split(' ')), None)?;
        assert!(error.contains(cause), "{error}");
    }
    std::fs::write(&path, seed.replace("material = \"", "materal = \""))?;
    let error = startup_error(&ports, &Vec::from_iter(line("first").split(' ')), None)?;
    assert!(
        error.contains("line 5, column 1: unknown field") && !error.contains("000102"),
        "{error}"
    );
    scratch.passed();
    Ok(())
}
