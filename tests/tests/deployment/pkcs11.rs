//! Real programs sign through p11-kit and `kmsctl pkcs11`.

mod failures;
mod nginx;
mod signing_programs;

use kms_harness::documented_commands::check_output;
use kms_harness::guide::{CREATE_USER, Guide, REGIONS};
use kms_harness::pkcs11::{Host, Nginx, P11Kit, PAGE, Program, TlsClient, start_region, tool_or_skip};
use kms_harness::ports::PortBlock;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::os::unix::fs::PermissionsExt;

const HOME: &str = REGIONS[0];

/// One key of each type, with its label.
const KEYS: [(&str, &str); 4] = [
    ("rsa", "RSA_2048"),
    ("p256", "ECC_NIST_P256"),
    ("p384", "ECC_NIST_P384"),
    ("p521", "ECC_NIST_P521"),
];
const ALL_KEYS: &str = "--key alias/rsa --key alias/p256 --key alias/p384 --key alias/p521";

async fn create_all_keys(host: &Host<'_>) -> anyhow::Result<()> {
    for (label, spec) in KEYS {
        host.create_key(label, spec).await?;
    }
    host.configure_token(ALL_KEYS)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guide_works_with_openssl_openssh_and_nginx() -> anyhow::Result<()> {
    let Some((p11_kit, nginx)) = P11Kit::of_system().zip(tool_or_skip("CONCORD_NGINX")) else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-guide", 1).await?;
    let guide = Guide::new(&cluster, PAGE).await?;
    let host = Host::new(&cluster, p11_kit)?;
    guide.administer(CREATE_USER).await?;
    fs::copy(guide.path("credentials"), host.path("credentials"))?;
    host.install().await?;

    host.run("echo 'version 1' > release.tar; ssh-keygen -q -t ed25519 -N '' -f alice")
        .await?;
    for heading in ["## OpenSSL", "## OpenSSH's certificate authority"] {
        let output = host.run(&host.block(heading, "sh")?).await?;
        check_output(&output, &host.block(heading, "text")?)?;
    }

    let ports = PortBlock::take()?;
    let server = Nginx::server(&host, ports.base(), "signer", "etc/web.pem")?;
    let nginx = Nginx::start(&host, &nginx, "nginx", &server).await?;
    let client = TlsClient::new(ports.base(), &host.path("etc/web.pem"))?;
    nginx.reload(&client).await?;
    client.reach_all_workers().await?;
    assert_eq!(host.read("nginx.log")?, "");
    guide.assert_policy_is_exact(HOME, "signer", "alias/signer")?;

    drop(nginx);
    host.passed();
    cluster.passed();
    Ok(())
}

/// Signs with every mechanism that p11-kit lets through, and from several threads.
async fn check_calls(host: &Host<'_>, p521_signatures: usize) -> anyhow::Result<[String; 2]> {
    let mut program = Program::start(host)?;
    let rsa = program.call("mechanisms rsa").await?;
    let ecdsa = program.call("mechanisms p256").await?;
    for label in ["p384", "p521"] {
        program.expect(&format!("mechanisms {label}"), &ecdsa, "").await?;
    }

    // Three of four signatures with P-521 have a number that needs padding.
    let verified = format!("{p521_signatures} verified");
    program
        .expect(&format!("repeat p521 {p521_signatures} 8"), &verified, "")
        .await?;
    program.expect("login", "states 1 and 0", "").await?;
    program
        .expect("refusals rsa", "refused", "a salt as long as the digest")
        .await?;
    program.finish().await?;
    Ok([rsa, ecdsa])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signatures_of_every_key_type_verify() -> anyhow::Result<()> {
    let Some(p11_kit) = P11Kit::of_system() else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-calls", 1).await?;
    let host = Host::with_user(&cluster, p11_kit).await?;
    create_all_keys(&host).await?;

    let mechanisms = check_calls(&host, 40).await?;
    assert!(!mechanisms.contains(&"0 mechanisms".to_owned()), "{mechanisms:?}");

    host.passed();
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn every_p11_kit_signs_a_thousand_times_with_p521() -> anyhow::Result<()> {
    let Some([old, system, new]) = P11Kit::all() else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-versions", 1).await?;
    let mut host = Host::with_user(&cluster, system).await?;
    create_all_keys(&host).await?;

    check_calls(&host, 1_000).await?;
    host.p11_kit = old;
    assert_eq!(check_calls(&host, 1_000).await?, ["5 mechanisms", "1 mechanisms"]);
    host.p11_kit = new;
    assert_eq!(check_calls(&host, 1_000).await?, ["8 mechanisms", "4 mechanisms"]);

    host.passed();
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_is_served_over_pipes_and_a_private_socket() -> anyhow::Result<()> {
    let Some(p11_kit) = P11Kit::of_system() else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-transports", 1).await?;
    let mut host = Host::with_user(&cluster, p11_kit).await?;
    host.create_key("signer", "ECC_NIST_P256").await?;
    let command = host.token_command("--key alias/signer")?;

    host.set_remote(&format!("/bin/sh -c 'cat | {command} | cat'"))?;
    let mut program = Program::start(&host)?;
    program.expect("sign signer", "verified", "").await?;
    program.finish().await?;

    for (arguments, complaint) in [
        ("", "for p11-kit to start"),
        ("--key alias/signer", "two keys have the label signer"),
        (
            "--key alias/web=kmsctl.toml",
            "cannot use the certificate kmsctl.toml",
        ),
        ("--socket kmsctl.toml", "is not a socket"),
    ] {
        let error = host.run(&format!("{command} {arguments}")).await.unwrap_err();
        assert!(error.to_string().contains(complaint), "{error}");
    }

    let mut token = host.serve_socket("--key alias/signer").await?;
    assert_eq!(
        fs::metadata(host.path("socket"))?.permissions().mode() & 0o777,
        0o600
    );
    let mut programs = [Program::start(&host)?, Program::start(&host)?];
    for program in &mut programs {
        program.expect("sign signer", "verified", "").await?;
    }

    // A program that is killed does not disturb the other.
    let [killed, mut survivor] = programs;
    drop(killed);
    survivor.expect("sign signer", "verified", "").await?;
    survivor.finish().await?;

    kill(Pid::from_raw(token.id().unwrap().try_into()?), Signal::SIGTERM)?;
    assert!(token.wait().await?.success());
    assert!(!host.path("socket").exists());

    host.passed();
    cluster.passed();
    Ok(())
}
