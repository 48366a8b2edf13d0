//! What `kmsctl setup --kubernetes` writes and what the chart renders from it, without a cluster.

use super::site::{PACKAGING, PAGE, TOPIC, WITHIN, block};
use anyhow::{Context, ensure};
use kms_harness::kubernetes::program_or_skip;
use kms_harness::programs;
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const SETUP: &str = "setup topology.toml --out prod --kubernetes";

/// The start of values with a backup folder. Two closing braces end them.
const IN_FOLDER: &str = "backupVolume: {claimName: b}\nconfig: {backup: {folder: /mnt/backups";

/// Every kind of seal, and the other settings whose types a careless conversion to TOML would change.
const EVERYTHING: &str = r#"
memory: locked
listenAddress: "[::]"
metrics: {enabled: true, podMonitor: {enabled: true}}
config:
  seal:
    allow_new_secrets: false
    plain: {provider: file, path: root.key}
    shares: {provider: shamir, shares: 7, threshold: 4}
    spoken: {provider: passphrase}
    hsm: {provider: pkcs11, module: /opt/m.so, token_label: 'a "b" <c>', pin_file: pin, environment: {A.B: c}}
    outer: {provider: kms, key_id: alias/seal, region: eu-west-1, credentials_file: credentials}
  admin: {crl: admin-crl.pem}
  http: {hand_on: false}
  kmip: {crl: kmip-revoked.pem}
  limits: {request_bytes_max: 4194304}
  previous_kms: [{account: "111122223333", credentials_file: /etc/concord/aws-credentials}]
  xks_endpoints: [{uri: "https://xks.example.com"}]
  console:
    single_sign_on:
      issuer: https://login.example.com
      client_id: concord
      roles: ["arn:aws:iam::111122223333:role/admins"]
  web_identity: {hosts: [login.example.com]}
"#;

async fn run(folder: &Path, program: &Path, arguments: &str) -> anyhow::Result<String> {
    let mut command = programs::command(std::path::absolute(program)?);
    command
        .args(arguments.split_whitespace())
        .current_dir(folder)
        .env_clear()
        .env("HOME", folder);
    Ok(programs::run(arguments, &mut command, WITHIN).await?.output)
}

/// Generates the files of the page's topology, without its backups and its audit archive.
async fn generate(test: &str) -> anyhow::Result<Scratch> {
    let scratch = Scratch::new(test)?;
    let topology = block(PAGE, "### 1. Generate the files", "toml")?;
    let topology = topology
        .replace("[backup]\nfolder = \"/mnt/backups\"\n", "")
        .replace("archive = \"/mnt/backups\"", "archive = false");
    fs::write(
        scratch.path().join("topology.toml"),
        format!("backup = false\n{topology}"),
    )?;
    let printed = run(scratch.path(), &binaries()?.kmsctl, SETUP).await?;
    ensure!(printed.contains("helm install kms-us "), "{printed}");
    std::os::unix::fs::symlink(
        format!("{PACKAGING}/helm/concord-kms"),
        scratch.path().join("chart"),
    )?;
    Ok(scratch)
}

async fn render(folder: &Path, helm: &Path, values: &str, options: &str) -> anyhow::Result<String> {
    fs::write(folder.join("own.yaml"), values)?;
    let arguments =
        format!("template kms-us chart -n concord -f prod/us-east-1/values.yaml -f own.yaml {options}");
    run(folder, helm, &arguments).await
}

/// Saves the last pod's configuration from the rendered ConfigMap.
fn save_config(folder: &Path, rendered: &str) -> anyhow::Result<PathBuf> {
    let (_, rest) = rendered
        .split_once("kms-us-2.toml: |\n")
        .context("no configuration")?;
    let lines = rest.lines().take_while(|line| *line != "---");
    let path = folder.join("kmsd.toml");
    fs::write(&path, lines.map(str::trim).collect::<Vec<_>>().join("\n"))?;
    Ok(path)
}

#[tokio::test]
async fn rendered_configurations_are_valid() -> anyhow::Result<()> {
    let Some(helm) = program_or_skip(TOPIC, "helm") else {
        return Ok(());
    };
    let mut scratch = generate("chart-render").await?;
    let folder = scratch.path();
    run(
        folder,
        &helm,
        "lint --strict chart --set cluster=prod,region=us-east-1",
    )
    .await?;
    let in_bucket = block(PAGE, "## Backups and the audit archive", "yaml")?;
    for (values, present, absent) in [
        ("", "path = \"root.key\"", "beyond_loopback"),
        ("console: {enabled: false}", "node_id = 3", "[console]"),
        (&in_bucket, "archive = \"s3://concord/audit\"", "folder"),
        (EVERYTHING, "hand_on = false", "no-swap"),
    ] {
        let rendered = render(folder, &helm, values, "").await?;
        let config = fs::read_to_string(save_config(folder, &rendered)?)?;
        ensure!(config.contains(present) && !config.contains(absent), "{config}");
        run(folder, &binaries()?.kmsd, "check-config --config kmsd.toml")
            .await
            .with_context(|| config.clone())?;
        ensure!(
            !rendered.contains("kms-us-bootstrap"),
            "the Job must be requested"
        );
        for optional in [
            "add: [IPC_LOCK]",
            "kind: PodMonitor",
            "port: 7105",
            "{ port: 5696 }",
            "targetPort: kmip",
            "node-3-kmip.pem",
        ] {
            ensure!(
                rendered.contains(optional) == (values == EVERYTHING),
                "{optional}"
            );
        }
    }
    for (values, id) in [
        ("", Some("65532")),
        ("userId: null", Some("65532")),
        ("userId: 1000680000", Some("1000680000")),
        ("userId: assigned", None),
    ] {
        let rendered = render(folder, &helm, values, "--set bootstrap.enabled=true").await?;
        for field in ["runAsUser: ", "runAsGroup: ", "fsGroup: "] {
            let found = rendered
                .lines()
                .filter_map(|line| line.trim().strip_prefix(field));
            // The nodes and both Jobs have the field.
            ensure!(found.eq([id; 3].into_iter().flatten()), "{values}: {field}");
        }
    }
    for (values, is_required) in [
        (String::new(), false),
        (in_bucket.clone(), true),
        (format!("{in_bucket}bootstrap: {{requireBackups: false}}"), false),
        (format!("{IN_FOLDER}}}}}"), false),
        (format!("{IN_FOLDER}, create_folder: false}}}}"), true),
    ] {
        let rendered = render(folder, &helm, &values, "--set bootstrap.enabled=true").await?;
        ensure!(
            rendered.contains("- --require-backups\n") == is_required,
            "{values}"
        );
    }
    let closed = "networkPolicy: {clientsFrom: [], regionsFrom: []}";
    let policy = render(folder, &helm, closed, "--show-only templates/networkpolicy.yaml").await?;
    ensure!(policy.matches("- from:").count() == 1, "{policy}");
    let chart = fs::read_to_string(folder.join("chart/Chart.yaml"))?;
    ensure!(
        chart.contains(concat!("appVersion: \"", env!("CARGO_PKG_VERSION"), "\"")),
        "{chart}"
    );
    scratch.passed();
    Ok(())
}

#[tokio::test]
async fn balancer_and_own_settings_reach_the_pods() -> anyhow::Result<()> {
    let Some(helm) = program_or_skip(TOPIC, "helm") else {
        return Ok(());
    };
    let mut scratch = generate("chart-balancer").await?;
    let folder = scratch.path();
    let topology = format!(
        "approvals = true\nsettings.log.format = 'json'\nendpoints.us-east-1.host = 'kms.example.com'\n\
         balancer.networks = ['10.0.9.0/28']\nstand_in.regions = ['us-east-1', 'eu-west-1']\n\
         {}[regions.eu-west-1]\n1 = 'eu-1.example.com'\n",
        fs::read_to_string(folder.join("topology.toml"))?
    );
    fs::write(folder.join("topology.toml"), topology)?;
    fs::remove_file(folder.join("prod/us-east-1/root.key"))?;
    run(folder, &binaries()?.kmsctl, SETUP).await?;
    let rendered = render(folder, &helm, "", "").await?;
    for expected in [
        "approvals = true",
        "format = \"json\"",
        "url = \"https://kms.example.com:7106\"",
        "proxy_protocol_from = [\"10.0.9.0/28\"]",
        "[stand_in]",
        "{ port: 7106 }, { port: 7107 }",
        "targetPort: https }\n    - { name: probes",
    ] {
        ensure!(rendered.contains(expected), "{expected} is not in:\n{rendered}");
    }
    save_config(folder, &rendered)?;
    run(folder, &binaries()?.kmsd, "check-config --config kmsd.toml").await?;
    let haproxy = fs::read_to_string(folder.join("prod/us-east-1/haproxy.cfg"))?;
    ensure!(
        haproxy.contains("server us-east-1 kms.us.example.com:7106")
            && haproxy.contains("chroot /var/lib/haproxy"),
        "{haproxy}"
    );
    scratch.passed();
    Ok(())
}

#[tokio::test]
async fn wrong_values_are_refused_by_name() -> anyhow::Result<()> {
    let Some(helm) = program_or_skip(TOPIC, "helm") else {
        return Ok(());
    };
    let mut scratch = generate("chart-values").await?;
    for (values, message) in [
        ("userId: 0", "userId"),
        ("replicas: 5", "replicas"),
        ("nodeIds: [1, 2, 2]", "nodeIds"),
        ("bootstrap: {account: 111122223333}", "account"),
        ("config: {node_id: 7}", "node_id"),
        ("config: {seal: {hsm: {provider: pkcs11, pin: '1234'}}}", "pin"),
        ("region: ''", "cluster and region are required"),
        (
            "certificatesIssuedFor: other/kms-us",
            "were issued for other/kms-us",
        ),
        (
            "{holdNodes: true, bootstrap: {enabled: true}}",
            "exclude each other",
        ),
        ("config: {backup: {folder: /mnt/backups}}", "on no shared volume"),
        (
            "{config: {audit: {archive: /mnt/backups2}}, backupVolume: {claimName: b}}",
            "on no shared volume",
        ),
        ("backupVolume: {claimName: b}", "nothing would be written"),
        ("metrics: {podMonitor: {enabled: true}}", "needs metrics.enabled"),
    ] {
        let refusal = render(scratch.path(), &helm, values, "").await.err();
        let refusal = refusal
            .with_context(|| format!("{values} was accepted"))?
            .to_string();
        ensure!(refusal.contains(message), "{values}: {refusal}");
    }
    scratch.passed();
    Ok(())
}

#[tokio::test]
async fn setup_keeps_secrets_private_and_is_repeatable() -> anyhow::Result<()> {
    let mut scratch = generate("chart-setup").await?;
    let (folder, kmsctl) = (scratch.path(), binaries()?.kmsctl);
    for name in ["bootstrap", "certificates", "root-key"] {
        let manifest = folder.join(format!("prod/us-east-1/secrets/{name}.yaml"));
        ensure!(
            manifest.metadata()?.permissions().mode() & 0o777 == 0o600,
            "{name}"
        );
    }
    let certificate = folder.join("prod/us-east-1/bootstrap/operator.pem");
    let left = kms_harness::certificates::expiry(&certificate).context("no certificate")?;
    ensure!(left.duration_since(std::time::SystemTime::now())?.as_secs() <= 86_400);

    let printed = run(folder, &kmsctl, SETUP).await?;
    ensure!(
        printed.starts_with("All files are up to date") && !printed.contains("helm "),
        "{printed}"
    );
    let refusal = run(folder, &kmsctl, "setup topology.toml --out prod")
        .await
        .unwrap_err();
    ensure!(refusal.to_string().contains("so pass --kubernetes"), "{refusal}");

    // No node runs, and nothing else listens on this test's ports.
    let ports = kms_harness::ports::PortBlock::take()?;
    let bootstrap = format!(
        "--config prod/operators/alice/kmsctl.toml --endpoint https://127.0.0.1:{0} region bootstrap --if-needed \
         --wait 1s --member 1=127.0.0.1:{0}",
        ports.base()
    );
    let refusal = run(folder, &kmsctl, &bootstrap).await.unwrap_err().to_string();
    ensure!(
        refusal.contains("exit status: 6") && refusal.contains("timed out after 1s"),
        "{refusal}"
    );
    scratch.passed();
    Ok(())
}

/// A script stands in for kubectl, and records its process id and arguments.
#[tokio::test]
async fn port_forward_opens_the_operators_ports_until_it_is_stopped() -> anyhow::Result<()> {
    let mut scratch = generate("chart-forward").await?;
    let folder = scratch.path();
    let install =
        "printf '#!/bin/sh\\necho $$ \"$@\" >>calls\\nexec sleep 300\\n' >kubectl && chmod +x kubectl";
    programs::run(
        install,
        programs::command("sh").args(["-c", install]).current_dir(folder),
        WITHIN,
    )
    .await?;
    let mut script = programs::command(folder.join("prod/us-east-1/port-forward"))
        .args(["--context", "us"])
        .current_dir(folder)
        .env("PATH", format!("{}:/usr/bin:/bin", folder.display()))
        .spawn()?;
    let calls = until("three calls of kubectl", WITHIN, || async {
        let calls = fs::read_to_string(folder.join("calls"))?;
        ensure!(calls.lines().count() == 3, "{calls}");
        Ok(calls)
    })
    .await;
    kill(
        Pid::from_raw(i32::try_from(script.id().unwrap())?),
        Signal::SIGTERM,
    )?;
    script.wait().await?;
    let calls = calls?;
    let expected =
        "--namespace concord port-forward --context us pod/kms-us-1 17111:7101 17112:7102 17116:7106";
    ensure!(calls.contains(expected), "{calls}");
    let contexts = fs::read_to_string(folder.join("prod/operators/alice/kmsctl.toml"))?;
    ensure!(contexts.contains("https://localhost:17112"), "{contexts}");
    until("kubectl to be stopped", WITHIN, || async {
        for id in calls.lines().filter_map(|line| line.split(' ').next()) {
            // A process that has exited has no command line, even before it is reaped.
            ensure!(
                fs::read(format!("/proc/{id}/cmdline"))
                    .unwrap_or_default()
                    .is_empty()
            );
        }
        Ok(())
    })
    .await?;
    scratch.passed();
    Ok(())
}

#[tokio::test]
async fn cron_job_and_revocation_lists_appear_only_on_request() -> anyhow::Result<()> {
    let Some(helm) = program_or_skip(TOPIC, "helm") else {
        return Ok(());
    };
    let mut scratch = generate("chart-renewal").await?;
    let folder = scratch.path();
    let before = render(folder, &helm, "", "").await?;
    for command in [
        "certificates revoke topology.toml --out prod us-east-1/node-2 --offline --yes",
        SETUP,
    ] {
        run(folder, &binaries()?.kmsctl, command).await?;
    }
    let after = render(folder, &helm, "renewal: {enabled: true}", "").await?;
    for text in [
        "kind: CronJob",
        "--region=us-east-1",
        "crl = \"raft-revoked.pem\"",
    ] {
        ensure!(!before.contains(text) && after.contains(text), "{text}:\n{after}");
    }
    let secret = fs::read_to_string(folder.join("prod/us-east-1/secrets/certificates.yaml"))?;
    ensure!(
        secret.matches("-revoked.pem: ").count() == 4,
        "the Secret lacks a list"
    );
    scratch.passed();
    Ok(())
}
