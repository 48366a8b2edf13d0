//! Renewal and expiry of certificates. The nodes run in `machines`, a copy of the output folder, so that they
//! receive a renewal only through the admin API.

mod access_keys;
mod mistakes;
mod people;
mod revocation;

use super::manual::code_blocks;
use super::{AS_ALICE, HEADER, Nodes, WITHIN};
use anyhow::{Context, bail, ensure};
use kms_harness::certificates::Certificate;
use kms_harness::client::{Credentials, within};
use kms_harness::documented_commands::runbook_blocks;
use kms_harness::ports::PortBlock;
use kms_harness::process::NodeFiles;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::{binaries, long};
use kms_harness::wait::{until, until_true};
use kms_proto::kms::v1::kms_client::KmsClient;
use kms_proto::kms::v1::{DecryptRequest, GenerateDataKeyRequest};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const RUNBOOK: &str = include_str!("../../../../docs/runbooks/expired-certificates.md");
const SERVICE: &str = include_str!("../../../../packaging/concord-renew.service");

const REGIONS: [&str; 3] = ["ap-south-1", "eu-west-1", "us-east-1"];
const FIRST_NODE: &str = "ap-south-1/node-1";
const SETUP: &str = "kmsctl setup topology.toml --out prod";
const APPLY: &str = "kmsctl setup apply topology.toml --out prod";
const YEAR_S: u32 = 365 * 86_400;

const BOB_CREATES_A_KEY: &str = "kmsctl --config prod/operators/bob/kmsctl.toml \
    access-keys create 111122223333 personal --new-administrator --credentials-out personal";
const INSTALL: &str =
    "for node in prod/*/node-*; do cp -R $node/tls $node/kmsd.toml machines/${node#prod/}; done";
const ALL_CERTIFICATES: &str = "prod/*/node-*/tls/{client,admin,raft,replication}.pem \
    prod/operators/*/{operator,caller}.pem prod/viewers/*/viewer.pem prod/auditors/*/auditor.pem";

struct Site {
    nodes: Nodes,
    scratch: Scratch,
    ports: PortBlock,
    /// The number of nodes in each region.
    sizes: Vec<u16>,
}

impl Site {
    async fn generate(sizes: &[u16]) -> anyhow::Result<Self> {
        let site = Self {
            nodes: Nodes::default(),
            scratch: Scratch::new("renewal")?,
            ports: PortBlock::take()?,
            sizes: sizes.to_vec(),
        };
        site.write_topology(YEAR_S, "")?;
        site.run(&format!(
            "{SETUP}\ncp -Rp prod machines\nfind prod -name root.key -delete"
        ))
        .await?;
        Ok(site)
    }

    /// Generates a site with approvals.
    async fn with_approvals(sizes: &[u16]) -> anyhow::Result<Self> {
        let site = Self::generate(sizes).await?;
        fs::create_dir(site.path("people"))?;
        site.write_topology(YEAR_S, "")?;
        site.run(&format!("{SETUP}\n{INSTALL}")).await?;
        Ok(site)
    }

    fn start_nodes(&mut self) -> anyhow::Result<()> {
        let machines = self.path("machines");
        self.nodes.start_all(&binaries()?, &machines)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    fn port_base(&self, region: u16, node: u16) -> u16 {
        self.ports.base() + 100 * region + 10 * node
    }

    fn write_topology(&self, lifetime_s: u32, fields: &str) -> anyhow::Result<()> {
        let mut text = format!(
            "{HEADER}viewers = ['vera']\nauditors = ['aldo']\nvalid_days = {}\n\
             settings.limits.certificate_reload_s = 1\n{fields}\n",
            f64::from(lifetime_s) / 86_400.0
        );
        if self.path("people").exists() {
            text += "approvals = true\n";
        }
        for (index, (region, size)) in (0..).zip(REGIONS.iter().zip(&self.sizes)) {
            for id in 1..=*size {
                text += &format!(
                    "regions.{region}.{id} = 'localhost:{}'\n",
                    self.port_base(index, id)
                );
            }
        }
        Ok(fs::write(self.path("topology.toml"), text)?)
    }

    async fn run(&self, script: &str) -> anyhow::Result<String> {
        let script = format!("{AS_ALICE}{script}");
        Box::pin(shell(self.scratch.path(), &script)).await
    }

    async fn retry(&self, script: &str) -> anyhow::Result<String> {
        until(script, WITHIN, || self.run(script)).await
    }

    /// Waits until a command fails with all of these texts in its output.
    async fn fails(&self, command: &str, expected: &[&str]) -> anyhow::Result<()> {
        until(command, WITHIN, || async {
            match self.run(command).await {
                Ok(output) => bail!("it succeeded:\n{output}"),
                Err(error) if expected.iter().all(|text| error.to_string().contains(*text)) => Ok(()),
                Err(error) => Err(error.context(format!("expected {expected:?}"))),
            }
        })
        .await
    }

    /// Runs the command of the systemd service.
    async fn renew(&self, options: &str) -> anyhow::Result<Value> {
        let command = SERVICE
            .lines()
            .find_map(|line| line.strip_prefix("ExecStart=/usr/bin/"))
            .context("no ExecStart")?;
        let variable = SERVICE
            .lines()
            .find_map(|line| line.strip_prefix("Environment="))
            .context("no Environment")?;
        Ok(serde_json::from_str(
            &self
                .run(&format!("{variable}\n{command} -o json {options}"))
                .await?,
        )?)
    }

    /// Replaces certificates with short-lived ones, and installs them.
    async fn shorten(&self, files: &str, lifetime_s: u32) -> anyhow::Result<()> {
        self.write_topology(lifetime_s, "")?;
        self.run(&format!("rm {files}\n{SETUP}\n{INSTALL}"))
            .await
            .map(drop)
    }

    /// Returns the Unix times at which the certificates of all running nodes and all people expire.
    async fn expiries(&self) -> anyhow::Result<Vec<i64>> {
        let printed = self
            .retry("kmsctl certificates list topology.toml --out prod -o json")
            .await?;
        let listed: Value = serde_json::from_str(&printed)?;
        let mut times = Vec::new();
        for row in listed["Certificates"].as_array().context("no certificates")? {
            let time: jiff::Timestamp = row["ExpiresAt"].as_str().context("no expiry")?.parse()?;
            times.push(time.as_second());
        }
        Ok(times)
    }

    fn node(&self, node: &str) -> NodeFiles {
        NodeFiles {
            folder: self.path("machines").join(node),
        }
    }

    async fn stop(&self, node: &str) -> anyhow::Result<()> {
        let files = self.node(node);
        files.signal(Signal::SIGTERM)?;
        tokio::task::spawn_blocking(move || files.wait_gone(WITHIN)).await?
    }

    async fn restart(&self, node: &str) -> anyhow::Result<()> {
        self.stop(node).await?;
        self.node(node).start(&binaries()?.kmsd, &[]).map(drop)
    }

    /// Runs a runbook's commands, and those for a node on every node.
    async fn follow(&self, page: &str) -> anyhow::Result<()> {
        for block in runbook_blocks(page)? {
            let text = &block.text;
            if block.language == "sh" {
                if block.is_repeated {
                    self.retry(text).await?;
                } else {
                    self.run(text).await?;
                }
                continue;
            }
            let on_node = text
                .replace("# ", "")
                .replace("node-1", "$node")
                .replace("/etc/concord", "machines/${node#prod/}")
                .replace("chown -R kmsd:", "test -d")
                .replace("systemctl", "true");
            self.run(&format!("for node in prod/*/node-*; do\n{on_node}done"))
                .await?;
            for (region, size) in REGIONS.iter().zip(&self.sizes) {
                for node in (1..=*size).map(|id| format!("{region}/node-{id}")) {
                    if text.contains("systemctl restart") {
                        self.restart(&node).await?;
                    } else if text.contains("systemctl reload") {
                        self.node(&node).signal(Signal::SIGHUP)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Generates and decrypts a data key on a new connection, without any retry.
    async fn use_key(&self, region: u16, node: u16, key: &str) -> anyhow::Result<()> {
        if self.path("people").exists() {
            let kmsctl = format!(
                "kmsctl -c {} --endpoint https://localhost:{}",
                REGIONS[usize::from(region)],
                self.port_base(region, node) + 6
            );
            let script = format!(
                r#"echo '{{"Plaintext": "aGk="}}' | {kmsctl} batch encrypt {key} > batch; {kmsctl} batch decrypt < batch | grep aGk="#
            );
            return self.run(&script).await.map(drop);
        }
        let [certificate, private_key, ca] = ["caller", "caller-key", "client-ca"]
            .map(|name| self.path(&format!("prod/operators/alice/{name}.pem")));
        let credentials = Credentials {
            identity: Some((&certificate, &private_key)),
            server_ca: &ca,
            server_name: "localhost",
        };
        let address = format!("https://localhost:{}", self.port_base(region, node) + 1);
        let mut kms = KmsClient::new(credentials.lazy_channel(&address)?);
        let request = GenerateDataKeyRequest {
            key_id: key.to_owned(),
            number_of_bytes: Some(32),
            ..Default::default()
        };
        let generated = Box::pin(kms.generate_data_key(within(request, WITHIN)))
            .await?
            .into_inner();
        let request = DecryptRequest {
            ciphertext_blob: Some(generated.ciphertext_blob.clone()),
            ..Default::default()
        };
        Box::pin(kms.decrypt(within(request, WITHIN))).await?;
        Ok(())
    }

    /// Creates a key with a replica in every other region, which takes every kind of certificate.
    async fn replicate_key(&self) -> anyhow::Result<String> {
        let mut command = "kmsctl --timeout 60s keys create".to_owned();
        for region in &REGIONS[1..self.sizes.len()] {
            command += &format!(" --replica {region}");
        }
        let printed = self.run(&command).await?;
        let start = printed.find("mrk-").with_context(|| printed.clone())?;
        let key = &printed[start..start + 36];
        for (region, _) in (0..).zip(&self.sizes) {
            until("the key to be usable", WITHIN, || self.use_key(region, 1, key)).await?;
        }
        Ok(key.to_owned())
    }
}

fn now_s() -> i64 {
    jiff::Timestamp::now().as_second()
}

/// The long form waits until certificates are due, and outlives every generation. The short form makes them
/// due by raising the lifetime, and outlives only the first.
async fn renew_three_times_and_restart(site: &Site, mut lifetime_s: u32, key: &str) -> anyhow::Result<()> {
    let mut outlive_s = 0;
    for round in 1..=3 {
        let before = site.expiries().await?;
        if long() || round == 1 {
            outlive_s = before.iter().copied().max().context("no certificates")?;
        }
        if !long() {
            lifetime_s *= 10;
            site.write_topology(lifetime_s, "")?;
        }
        until(&format!("renewal {round}"), 3 * WITHIN, || async {
            let report = site.renew("").await?;
            let after = site.expiries().await?;
            ensure!(before.iter().zip(&after).all(|(old, new)| new > old), "{report}");
            Ok(())
        })
        .await?;
    }
    site.write_topology(YEAR_S, "")?;
    site.renew("").await?;
    let again = site.renew("").await?;
    ensure!(again["Renewed"] == 0, "{again}");
    until_true("the old certificates to expire", 3 * WITHIN, || async {
        now_s() > outlive_s + 1
    })
    .await?;

    site.restart("ap-south-1/node-3").await?;
    until("the restarted node to serve", WITHIN, || site.use_key(0, 3, key)).await?;
    site.run("kmsd check-config --files --config machines/ap-south-1/node-3/kmsd.toml")
        .await?;
    site.replicate_key().await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn three_renewals_and_a_restart_fail_no_call() -> anyhow::Result<()> {
    let sizes = if long() { [3, 3, 3] } else { [3, 1, 1] };
    let lifetime_s = if long() { 90 } else { 20 };
    let mut site = Site::generate(&sizes).await?;
    site.start_nodes()?;
    site.run(APPLY).await?;
    let key = site.replicate_key().await?;
    site.shorten(ALL_CERTIFICATES, lifetime_s).await?;
    until(
        "the nodes to load the short-lived certificates",
        WITHIN,
        || async {
            let times = site.expiries().await?;
            ensure!(times.iter().all(|time| *time < now_s() + 3_600), "{times:?}");
            Ok(())
        },
    )
    .await?;

    let is_done = AtomicBool::new(false);
    let load = async {
        while !is_done.load(Ordering::SeqCst) {
            for (region, node) in [(0, 1), (0, 2), (1, 1), (2, 1)] {
                site.use_key(region, node, &key).await.with_context(|| {
                    format!("a call to node {node} of region {region} failed at {}", now_s())
                })?;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        anyhow::Ok(())
    };
    let renewals = async {
        Box::pin(renew_three_times_and_restart(&site, lifetime_s, &key)).await?;
        is_done.store(true, Ordering::SeqCst);
        anyhow::Ok(())
    };
    tokio::try_join!(Box::pin(load), Box::pin(renewals))?;

    let mut previous_s = i64::MAX;
    for region in REGIONS {
        let end_s =
            Certificate::read(&site.path(&format!("prod/{region}/node-1/tls/raft.pem")))?.expires_at_s;
        assert!(
            previous_s - end_s > 13 * 86_400,
            "{region} expires with another region"
        );
        previous_s = end_s;
    }
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn expired_installation_recovers_by_the_runbook() -> anyhow::Result<()> {
    let sizes = if long() { vec![3, 3, 3] } else { vec![2, 1] };
    let mut site = Site::with_approvals(&sizes).await?;
    site.start_nodes()?;
    site.run(APPLY).await?;
    let key = site.replicate_key().await?;
    // These renewals stay in the data folders, and must yield to the files with new keys.
    site.renew("--force").await?;
    // A running node would refuse files that have expired before it reads them.
    site.nodes = Nodes::default();
    site.shorten(ALL_CERTIFICATES, 1).await?;
    site.start_nodes()?;
    site.write_topology(YEAR_S, "")?;
    let causes = [
        "The admin certificate of the node at",
        ".pem expired",
        "expired-certificates.md",
    ];
    site.fails("kmsctl status -o json", &causes).await?;
    let renew = "kmsctl certificates renew topology.toml --authorities prod/authorities";
    site.fails(renew, &["expired-certificates.md"]).await?;

    site.follow(RUNBOOK).await?;
    until("the old key to work", WITHIN, || site.use_key(0, 2, &key)).await?;
    until("replication to resume", 2 * WITHIN, || {
        Box::pin(site.replicate_key())
    })
    .await?;
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_is_renewed_while_sealed_and_unready_while_expired() -> anyhow::Result<()> {
    let mut site = Site::generate(&[1]).await?;
    site.run(&format!("mv machines/{FIRST_NODE}/root.key .")).await?;
    site.start_nodes()?;
    let before = site.expiries().await?;
    let report = site.renew("").await?;
    assert_eq!(report["Renewed"], 0, "{report}");

    // A new shared host name makes the certificate of the client and HTTP listeners due.
    site.write_topology(YEAR_S, "endpoints.ap-south-1.host = 'kms.test'")?;
    let report = site.renew("").await?;
    assert_eq!(report["Renewed"], 2, "{report}");
    let stored = fs::read(site.path(&format!("machines/{FIRST_NODE}/data/certificates/http.der")))?;
    assert_eq!(Certificate::parse(&stored)?.names, ["localhost", "kms.test"]);
    site.write_topology(YEAR_S, "")?;
    site.run(&format!("mv root.key machines/{FIRST_NODE}")).await?;
    site.restart(FIRST_NODE).await?;
    site.run(APPLY).await?;
    assert!(site.expiries().await?[0] > before[0]);

    site.shorten(&format!("prod/{FIRST_NODE}/tls/client.pem"), 1)
        .await?;
    site.restart(FIRST_NODE).await?;
    let causes = [
        "certificate_expiry",
        "not serving: this node's client certificate has expired",
    ];
    site.fails("kmsctl status -o json", &causes).await?;
    // This is the command of the chart's CronJob.
    site.write_topology(YEAR_S, "")?;
    site.run("kmsctl certificates renew topology.toml --authorities=prod/authorities --region=ap-south-1 --in-cluster").await?;
    site.retry("kmsctl status && kmsctl keys create").await?;
    site.scratch.passed();
    Ok(())
}
