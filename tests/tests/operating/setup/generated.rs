//! The files that `kmsctl setup` generates for optional features. No node is started.

use super::HEADER;
use kms_harness::certificates::Certificate;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use rcgen::{CertificateParams, Issuer, KeyPair, SanType};
use rustls::RootCertStore;
use rustls::server::WebPkiClientVerifier;
use rustls_pki_types::{CertificateDer, UnixTime};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

const REGIONS: &str = "regions.us-east-1.1 = '127.0.0.1:7110'\nregions.eu-west-1.1 = '127.0.0.1:7120'\n";
const US_CONFIG: &str = "us-east-1/node-1/kmsd.toml";
const EU_CONFIG: &str = "eu-west-1/node-1/kmsd.toml";

async fn set_up(folder: &Path, fields: &str) -> anyhow::Result<String> {
    fs::write(folder.join("plan.toml"), format!("{HEADER}{REGIONS}{fields}\n"))?;
    shell(folder, "kmsctl setup plan.toml --out out").await
}

fn is_issued_to(file: &Path, host: &str, uri: &str) -> bool {
    Certificate::read(file).is_ok_and(|found| found.uri == uri && found.names.iter().any(|name| name == host))
}

#[track_caller]
fn assert_contains(folder: &Path, file: &str, expected: &str) {
    let text = fs::read_to_string(folder.join("out").join(file)).expect(file);
    assert!(text.contains(expected), "{file} lacks {expected}:\n{text}");
}

#[tokio::test]
async fn certificate_from_a_signer_with_a_fast_clock_is_accepted() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("setup-clock")?;
    let node_time = UnixTime::since_unix_epoch(UNIX_EPOCH.elapsed()? - Duration::from_secs(120));
    set_up(scratch.path(), "").await?;
    let folder = scratch.path().join("out/operators/alice");
    let read =
        |name: &str| Certificate::read(&folder.join(name)).map(|found| CertificateDer::from(found.der));
    let mut roots = RootCertStore::empty();
    roots.add(read("admin-ca.pem")?)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build()?;
    verifier.verify_client_cert(&read("operator.pem")?, &[], node_time)?;
    scratch.passed();
    Ok(())
}

#[tokio::test]
async fn shared_host_reaches_certificates_configurations_and_haproxy() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("setup-endpoint")?;
    let folder = scratch.path();
    set_up(folder, "").await?;
    let fields = "endpoints.us-east-1 = { host = 'kms.test', port = 8443 }
        kmip = true
        balancer = { networks = ['127.0.0.2/32'], source = '127.0.0.2' }
        stand_in.regions = ['us-east-1', 'eu-west-1']";
    set_up(folder, fields).await?;
    for region in ["us-east-1", "eu-west-1"] {
        let file = folder.join(format!("out/{region}/node-1/tls/client.pem"));
        let uri = format!("spiffe://paper/region/{region}/node/1");
        assert!(is_issued_to(&file, "kms.test", &uri), "{region}");
    }
    for file in [US_CONFIG, EU_CONFIG] {
        for expected in ["https://kms.test:8443", "[probes]", "[stand_in]", "127.0.0.2/32"] {
            assert_contains(folder, file, expected);
        }
    }
    for expected in ["https://kms.test:8443", "stand_ins = [\"eu-west-1\"]"] {
        assert_contains(folder, "operators/bob/kmsctl.toml", expected);
    }
    assert_contains(
        folder,
        "us-east-1/haproxy.cfg",
        "127.0.0.1:7126 no-check track us-east-1-nodes-of-eu-west-1/eu-west-1.1 backup",
    );
    for line in ["bind 127.0.0.1:5696", "server us-east-1.1 127.0.0.1:7118"] {
        assert_contains(folder, "us-east-1/haproxy.cfg", line);
    }
    assert_contains(
        folder,
        US_CONFIG,
        "listen = \"127.0.0.1:7118\"\nproxy_protocol_from",
    );
    let haproxy = fs::read_to_string(folder.join("out/us-east-1/haproxy.cfg"))?;
    assert!(
        !haproxy.contains(":7121") && !haproxy.contains(":7128"),
        "gRPC or KMIP reaches the stand-in:\n{haproxy}"
    );
    if let Ok(program) = std::env::var("CONCORD_HAPROXY") {
        shell(
            folder,
            &format!("'{program}' -c -dW -f out/us-east-1/haproxy.cfg"),
        )
        .await?;
    } else {
        skipped("the HAProxy configuration", "CONCORD_HAPROXY is not set");
    }
    scratch.passed();
    Ok(())
}

#[tokio::test]
async fn own_settings_are_checked_and_edited_files_are_kept() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("setup-settings")?;
    let folder = scratch.path();
    let fields = "settings.audit = { keep_days = 100, reserve_mib = 8 }
        region_settings.us-east-1.audit.keep_days = 200
        node_settings.eu-west-1.1.audit.keep_days = 300";
    set_up(folder, fields).await?;
    let error = set_up(folder, "settings.audit.kept = 1").await.unwrap_err();
    assert!(error.to_string().contains("unknown field `kept`"), "{error}");
    assert_contains(folder, US_CONFIG, "keep_days = 200\nreserve_mib = 8");
    assert_contains(folder, EU_CONFIG, "keep_days = 300\nreserve_mib = 8");

    let edits = "echo '[rates]' >> out/us-east-1/node-1/kmsd.toml
        kmsctl --config out/operators/bob/kmsctl.toml context use us-east-1";
    shell(folder, edits).await?;
    set_up(folder, "regions.sa-east-1.1 = '127.0.0.1:7130'").await?;
    assert_contains(folder, US_CONFIG, "[rates]");
    for file in [
        EU_CONFIG,
        "us-east-1/node-1/kmsd.toml.new",
        "operators/bob/kmsctl.toml",
    ] {
        assert_contains(folder, file, "sa-east-1");
    }
    assert_contains(
        folder,
        "operators/bob/kmsctl.toml",
        "default_context = \"us-east-1\"",
    );
    scratch.passed();
    Ok(())
}

#[tokio::test]
async fn files_of_an_earlier_release_are_updated_only_on_request() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("setup-earlier")?;
    let (folder, added) = (scratch.path(), "regions.sa-east-1.1 = '127.0.0.1:7130'");
    set_up(folder, "").await?;
    shell(folder, "find out -name '*.generated' -delete").await?;
    set_up(folder, "").await?;
    set_up(folder, added).await?;
    assert_contains(folder, "us-east-1/node-1/kmsd.toml.new", "sa-east-1");
    set_up(folder, "settings = {}").await?;
    set_up(folder, added).await?;
    assert_contains(folder, US_CONFIG, "sa-east-1");
    scratch.passed();
    Ok(())
}

#[tokio::test]
async fn roles_and_approvals_withhold_caller_certificates() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("setup-roles")?;
    let folder = scratch.path();
    set_up(folder, "viewers = ['vera']\nauditors = ['aldo']").await?;
    fs::remove_dir_all(folder.join("out/operators/bob"))?;
    let printed = set_up(folder, "approvals = true").await?;
    assert!(
        printed.contains("caller/alice is no longer in the topology"),
        "{printed}"
    );
    assert_contains(folder, US_CONFIG, "approvals = true");
    for (role, name) in [("viewer", "vera"), ("auditor", "aldo"), ("operator", "bob")] {
        let own = folder.join(format!("out/{role}s/{name}"));
        let uri = format!("spiffe://paper/{role}/{name}");
        assert!(
            is_issued_to(&own.join(format!("{role}.pem")), "localhost", &uri),
            "{uri}"
        );
        assert!(!own.join("caller.pem").exists(), "{name} is a caller");
        shell(&own, "kmsctl --config kmsctl.toml context list").await?;
    }

    // A private key that was handed over does not reappear.
    fs::remove_file(folder.join("out/operators/bob/operator-key.pem"))?;
    let printed = set_up(folder, "approvals = true").await?;
    assert!(printed.starts_with("All files are up to date"), "{printed}");
    scratch.passed();
    Ok(())
}

/// Returns a member of a TOML file in the output folder.
fn member(folder: &Path, file: &str, name: &str) -> anyhow::Result<toml::Value> {
    let table: toml::Table = fs::read_to_string(folder.join("out").join(file))?.parse()?;
    Ok(table[name].clone())
}

/// Status would take a higher revision for a sign that everyone's `expected.toml` is outdated.
#[tokio::test]
async fn changed_files_get_a_new_version_and_keep_the_revision() -> anyhow::Result<()> {
    const SETUP: &str = "kmsctl setup plan.toml --out out";
    const STAMP: &str = "us-east-1/node-1/stamp.toml";
    let mut scratch = Scratch::new("setup-revision")?;
    let folder = scratch.path();
    set_up(folder, "").await?;
    let revision = member(folder, "operators/alice/expected.toml", "revision")?;
    let mut versions = vec![member(folder, STAMP, "version")?];

    let node = "out/us-east-1/node-1";
    let revoke = "kmsctl certificates revoke plan.toml --out out --offline --yes";
    for (script, is_new) in [
        (SETUP, false),
        (&format!("rm {node}/tls/raft-key.pem\n{SETUP}"), true),
        (
            &format!("rm out/operators/bob/operator{{,-key}}.pem\n{SETUP}"),
            false,
        ),
        (&format!("{revoke} us-east-1/node-1"), true),
        (SETUP, true),
        (&format!("echo 1234 > {node}/pin\n{SETUP}"), true),
        (&format!("rm {node}/pin\n{SETUP}"), true),
        (&format!("rm {node}/root.key\n{SETUP}"), false),
    ] {
        shell(folder, script).await?;
        let version = member(folder, STAMP, "version")?;
        if is_new {
            assert!(!versions.contains(&version), "{script}");
        } else {
            assert_eq!(versions.last(), Some(&version), "{script}");
        }
        versions.push(version);
        assert_eq!(member(folder, STAMP, "revision")?, revision, "{script}");
    }
    scratch.passed();
    Ok(())
}

/// Signs a certificate again for the same key and names, as a clock that is a day ahead would.
fn move_to_tomorrow(folder: &Path, stem: &str, issuer_stem: &str) -> anyhow::Result<()> {
    let read_key = |stem: &str| {
        let pem = fs::read_to_string(folder.join(format!("{stem}-key.pem")))?;
        anyhow::Ok(KeyPair::from_pem(&pem)?)
    };
    let path = folder.join(format!("{stem}.pem"));
    let current = Certificate::read(&path)?;

    let mut params = CertificateParams::new(current.names)?;
    if !current.uri.is_empty() {
        params
            .subject_alt_names
            .push(SanType::URI(current.uri.try_into()?));
    }
    let tomorrow = |seconds: i64| UNIX_EPOCH + Duration::from_secs(seconds.unsigned_abs() + 86_400);
    params.not_before = tomorrow(current.starts_at_s).into();
    params.not_after = tomorrow(current.expires_at_s).into();

    let issuer = Issuer::new(CertificateParams::default(), read_key(issuer_stem)?);
    Ok(fs::write(
        path,
        params.signed_by(&read_key(stem)?, &issuer)?.pem(),
    )?)
}

#[tokio::test]
async fn certificates_from_a_clock_that_was_ahead_are_reissued() -> anyhow::Result<()> {
    const CA: &str = "authorities/admin-ca";
    let mut scratch = Scratch::new("setup-premature")?;
    let out = scratch.path().join("out");
    set_up(scratch.path(), "").await?;
    let stems = [CA, "us-east-1/node-1/tls/admin", "operators/bob/operator"];
    for stem in stems {
        move_to_tomorrow(&out, stem, CA)?;
    }

    let printed = set_up(scratch.path(), "").await?;
    assert!(
        printed.contains("3 certificates had a start in the future"),
        "{printed}"
    );
    assert!(!printed.contains("-key.pem"), "{printed}");
    for stem in stems.into_iter().chain(["us-east-1/node-1/tls/admin-ca"]) {
        let starts_at_s = Certificate::read(&out.join(format!("{stem}.pem")))?.starts_at_s;
        assert!(starts_at_s < jiff::Timestamp::now().as_second(), "{stem}");
    }

    let printed = set_up(scratch.path(), "").await?;
    assert!(
        printed.starts_with("All files are up to date") && !printed.contains("future"),
        "{printed}"
    );
    scratch.passed();
    Ok(())
}

#[tokio::test]
async fn one_setting_chooses_the_address_of_every_listener() -> anyhow::Result<()> {
    const OTHERS: &str =
        "kmip = true\nendpoints.sa-east-1.host = 'kms.test'\nregions.sa-east-1.1 = '127.0.0.3:7130'";
    let mut scratch = Scratch::new("setup-listen")?;
    let folder = scratch.path();

    for (listen, own, of_others) in [
        ("'host'", "127.0.0.3", "127.0.0.1"),
        ("'::1'", "[::1]", "[::1]"),
        ("{ '127.0.0.3' = '127.0.0.4' }", "127.0.0.4", "127.0.0.1"),
    ] {
        set_up(folder, &format!("{OTHERS}\nlisten = {listen}")).await?;
        let config: toml::Table =
            fs::read_to_string(folder.join("out/sa-east-1/node-1/kmsd.toml"))?.parse()?;
        for section in ["client", "admin", "raft", "replication", "kmip", "http", "probes"] {
            let address = config[section]["listen"].as_str().unwrap();
            assert!(address.starts_with(&format!("{own}:713")), "{listen}: {address}");
        }
        assert_eq!(config["metrics"]["listen"].as_str(), Some("127.0.0.1:7135"));
        assert_contains(folder, US_CONFIG, &format!("listen = \"{of_others}:7113\""));
    }

    for (fields, cause) in [
        (
            "listen = 'host'\nregions.sa-east-1.1 = 'localhost:7130'",
            "needs IP addresses",
        ),
        ("listen = '127.0.0.1:7100'", "not an IP address"),
        ("listen = { mistyped = '127.0.0.2' }", "not the HOST of a node"),
        ("listen = '0.0.0.0'", "only loopback"),
        ("listen = 1", "a table with an IP address for each HOST"),
    ] {
        let error = set_up(folder, fields).await.unwrap_err().to_string();
        assert!(error.contains(cause), "{fields}: {error}");
    }
    scratch.passed();
    Ok(())
}
