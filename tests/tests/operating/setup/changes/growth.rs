//! Grows one node into two sites and a witness with every protection, by following the printed steps.

use super::super::seals::hsm_section;
use super::site::{APPLY, SETUP, Site};
use super::{ONE_NODE, READY, expect_status};
use anyhow::{Context, bail};
use kms_harness::files::write_private;
use kms_harness::haproxy::Haproxy;
use kms_harness::softhsm::{PIN, SoftHsm};
use kms_harness::summary::skipped;
use serde_json::Value;

/// Uses the first access key, which outlasts the operators' caller certificates.
const AS_APPLICATION: &str =
    "AWS_SHARED_CREDENTIALS_FILE=prod/aws/credentials AWS_PROFILE=paper-us-east-1 kmsctl";

struct Operator {
    haproxy: Haproxy,
    site: Site,
    ciphertexts: usize,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn printed_steps_keep_every_ciphertext_readable() -> anyhow::Result<()> {
    let Some(hsm) = SoftHsm::new("hsm-a") else {
        return Ok(());
    };
    let Some(program) = std::env::var_os("CONCORD_HAPROXY") else {
        skipped("growing an installation", "CONCORD_HAPROXY is not set");
        return Ok(());
    };

    let site = Site::start(&format!("home_region = 'us-east-1'\n{ONE_NODE}")).await?;
    let pin = site.folder().join("pin");
    write_private(&pin, PIN.as_bytes())?;
    let seals = hsm_section(&hsm, &pin).replace("[seal.", "[region_seal.us-east-1.")
        + "[region_seal.us-east-1.recovery]\nprovider = 'shamir'";
    let mut operator = Operator {
        haproxy: Haproxy::new(program, site.folder()),
        site,
        ciphertexts: 0,
    };

    for fields in [
        "backup = { folder = 'HERE/backups', required = true }",
        "regions.us-east-1 = { 2 = 'localhost:PORT2', 3 = 'localhost:PORT3' }",
        seals.as_str(),
        "regions.eu-west-1.1 = 'localhost:PORT4'\nregions.arbiter = { witness = true, 1 = 'localhost:PORT5' }",
        "stand_in = { regions = ['us-east-1', 'eu-west-1'], protected_accounts = ['111122223333'] }
        endpoints.us-east-1 = { host = 'localhost', port = PORT6, grpc_port = PORT7 }
        balancer = { networks = ['127.0.0.2/32'], source = '127.0.0.2' }",
        "approvals = true",
    ] {
        operator.encrypt().await?;
        operator.site.change(fields).await?;
        operator.site.start_new_nodes().await?;
        Box::pin(operator.converge())
            .await
            .with_context(|| fields.to_owned())?;
    }

    operator
        .site
        .run("test ! -e machines/us-east-1/node-1/root.key")
        .await?;
    expect_status(&operator.site, "prod/operators/alice", None).await?;
    operator.haproxy.kill().await?;
    operator.site.passed();
    Ok(())
}

impl Operator {
    async fn encrypt(&mut self) -> anyhow::Result<()> {
        self.ciphertexts += 1;
        let number = self.ciphertexts;
        let created: Value = serde_json::from_str(&self.site.retry("kmsctl -o json keys create").await?)?;
        let key = created["KeyMetadata"]["KeyId"].as_str().context("no key id")?;

        let script =
            format!("echo {number} > plain; kmsctl encrypt {key} --in plain --out ciphertext-{number}");
        self.site.retry(&script).await.map(drop)
    }

    async fn restart_and_decrypt(&mut self) -> anyhow::Result<()> {
        self.site.restart()?;
        for number in 1..=self.ciphertexts {
            let script = format!("{AS_APPLICATION} decrypt --in ciphertext-{number}");
            assert_eq!(self.site.retry(&script).await?.trim(), number.to_string());
        }
        Ok(())
    }

    /// Takes one kind of step at a time, and restarts every node after it.
    async fn converge(&mut self) -> anyhow::Result<()> {
        for _ in 0..12 {
            let differences = self.site.differences().await?;
            eprintln!("{differences:#?}");
            if differences.is_empty() {
                let printed = self.site.run(APPLY).await?;
                if !printed.contains("Run `kmsctl setup` again") {
                    assert!(printed.contains(READY), "{printed}");
                    return Ok(());
                }
                self.site.run(SETUP).await?;
            } else {
                self.follow(&differences).await?;
            }
            self.restart_and_decrypt().await?;
        }
        bail!("the steps do not end")
    }

    async fn follow(&mut self, differences: &[Value]) -> anyhow::Result<()> {
        let has = |action: &str| differences.iter().any(|found| found["Action"] == action);
        if has("Install") {
            for found in differences.iter().filter(|found| found["Action"] == "Install") {
                let region = found["Region"].as_str().context("no region")?;
                self.site
                    .run(&format!("install_node {region}/node-{}", found["NodeId"]))
                    .await?;
            }
        } else if has("Apply") {
            self.site.run(&format!("{APPLY} --yes")).await?;
        } else if has("Balancer") {
            let log = std::fs::File::create(self.site.folder().join("haproxy.log"))?;
            let errors = log.try_clone()?;
            self.haproxy.start(|command| {
                command
                    .args(["-f", "prod/us-east-1/haproxy.cfg"])
                    .stdout(log)
                    .stderr(errors)
            })?;
        } else {
            let message = differences[0]["Message"].as_str().context("no message")?;
            self.site
                .retry(&command_in(message).with_context(|| message.to_owned())?)
                .await?;
        }
        Ok(())
    }
}

/// Returns the command that a manual step prints.
fn command_in(message: &str) -> Option<String> {
    if let Some((holder, _)) = message.split_once(" is no longer in the topology") {
        return Some(format!(
            "kmsctl certificates revoke topology.toml --out prod {holder} --yes --keep-access-keys"
        ));
    }
    if let Some((_, command)) = message.split_once("run: ") {
        return Some(command.to_owned());
    }
    Some(format!("{} --yes", message.split('`').nth(1)?))
}
