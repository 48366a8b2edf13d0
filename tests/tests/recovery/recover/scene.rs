//! An installation from `kmsctl setup` whose files nobody touches afterwards, and what its callers were told.

use anyhow::{Context, ensure};
use kms_harness::haproxy::Haproxy;
use kms_harness::ports::PortBlock;
use kms_harness::process::NodeFiles;
use kms_harness::programs::{self, shell};
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use nix::sys::signal::Signal;
use serde_json::Value;
use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

pub(super) const US: &str = "us-east-1";
pub(super) const EU: &str = "eu-west-1";
pub(super) const AP: &str = "ap-southeast-1";

const WITHIN: Duration = Duration::from_secs(90);

/// Lines of a topology in which the first two regions are partners behind a load balancer, and the third is a witness.
const PARTNERS: &str = "stand_in.regions = ['us-east-1', 'eu-west-1']
    balancer = { networks = ['127.0.0.2/32'], source = '127.0.0.2' }
    regions.ap-southeast-1.witness = true\n";

pub(super) struct Scene {
    nodes: Vec<(&'static str, u16)>,
    haproxy: Option<Haproxy>,
    /// The number of keys that [`Scene::use_and_revoke`] has used.
    used: u32,
    scratch: Scratch,
    ports: PortBlock,
}

impl Scene {
    /// Writes the files of regions with these numbers of nodes, but starts none.
    pub(super) async fn generate(regions: &[(&'static str, u16)], settings: &str) -> anyhow::Result<Self> {
        let nodes = regions
            .iter()
            .flat_map(|(region, count)| (1..=*count).map(move |id| (*region, id)));
        let scene = Self {
            nodes: nodes.collect(),
            haproxy: None,
            used: 0,
            scratch: Scratch::new("recover")?,
            ports: PortBlock::take()?,
        };

        let folder = scene.folder().display();
        let settings = settings.replace("PORT", &scene.ports.base().to_string());
        let mut topology = format!(
            "cluster = 'prod'
            account = '111122223333'
            operators = ['alice', 'bob', 'carol']
            home_region = 'us-east-1'
            mode = 'development'
            data_dir = 'data'
            backup.folder = '{folder}/backups'
            audit.archive = '{folder}/archive'
            {settings}\n"
        );
        for ((region, id), position) in scene.nodes.iter().zip(1..) {
            let port = scene.ports.base() + 10 * position;
            topology += &format!("regions.{region}.{id} = '127.0.0.1:{port}'\n");
        }
        fs::write(scene.folder().join("topology.toml"), topology)?;
        let printed = scene
            .run("mkdir backups archive; kmsctl setup topology.toml --out prod")
            .await?;
        ensure!(
            printed.starts_with("Wrote ") && !printed.contains("To restore"),
            "{printed}"
        );
        Ok(scene)
    }

    pub(super) async fn start(regions: &[(&'static str, u16)], settings: &str) -> anyhow::Result<Self> {
        let mut scene = Self::generate(regions, settings).await?;
        scene.apply().await?;
        Ok(scene)
    }

    /// Starts two sites and a witness. `None` without HAProxy.
    pub(super) async fn two_sites(nodes: u16) -> anyhow::Result<Option<Self>> {
        let Ok(program) = std::env::var("CONCORD_HAPROXY") else {
            kms_harness::summary::skipped("kmsctl recover", "CONCORD_HAPROXY is not set");
            return Ok(None);
        };
        let settings = format!("{PARTNERS}endpoints.us-east-1 = {{ host = 'localhost', port = PORT }}");
        let mut scene = Self::generate(&[(US, nodes), (EU, 1), (AP, 1)], &settings).await?;

        let mut haproxy = Haproxy::new(&program, scene.folder());
        let log = File::create(scene.folder().join("haproxy.log"))?;
        haproxy.start(|command| command.args(["-f", "prod/us-east-1/haproxy.cfg"]).stdout(log))?;
        scene.haproxy = Some(haproxy);
        scene.apply().await?;
        Ok(Some(scene))
    }

    pub(super) async fn apply(&mut self) -> anyhow::Result<()> {
        self.start_nodes()?;
        self.run("kmsctl setup apply topology.toml --out prod --yes")
            .await?;
        self.use_and_revoke().await
    }

    pub(super) fn folder(&self) -> &Path {
        self.scratch.path()
    }

    pub(super) fn node(&self, region: &str, id: u16) -> NodeFiles {
        NodeFiles {
            folder: self.folder().join(format!("prod/{region}/node-{id}")),
        }
    }

    pub(super) fn start_nodes(&self) -> anyhow::Result<()> {
        let nodes = self.nodes.iter().map(|(region, id)| self.node(region, *id));
        for node in nodes.filter(|node| node.running().is_none()) {
            node.start(&binaries()?.kmsd, &[])?;
        }
        Ok(())
    }

    pub(super) fn kill(&self, region: &str, ids: &[u16]) -> anyhow::Result<()> {
        for node in ids.iter().map(|id| self.node(region, *id)) {
            node.signal(Signal::SIGKILL)?;
            node.wait_gone(WITHIN)?;
        }
        Ok(())
    }

    /// Kills nodes, deletes their data, and starts them again.
    pub(super) async fn lose_disks(&self, region: &str, ids: &[u16]) -> anyhow::Result<()> {
        self.kill(region, ids)?;
        for id in ids {
            fs::remove_dir_all(self.node(region, *id).data())?;
        }
        self.start_nodes()?;
        self.all_respond().await
    }

    pub(super) async fn all_respond(&self) -> anyhow::Result<()> {
        until("all nodes to respond", WITHIN, || async {
            let status = self.status().await?;
            let mut regions = status["Regions"].as_array().context("no regions")?.iter();
            ensure!(regions.all(|region| region["NodesReachable"] == region["NodesQueried"]));
            Ok(())
        })
        .await
    }

    pub(super) async fn run(&self, script: &str) -> anyhow::Result<String> {
        let script = format!(
            "export KMSCTL_CONFIG=prod/operators/alice/kmsctl.toml AWS_PROFILE=prod-us-east-1 \
             AWS_SHARED_CREDENTIALS_FILE=prod/aws/credentials\n{script}"
        );
        shell(self.folder(), &script).await
    }

    pub(super) async fn retry(&self, script: &str) -> anyhow::Result<String> {
        until(script, WITHIN, || self.run(script)).await
    }

    /// Runs `kmsctl` as an operator. Returns its exit status, and all that it printed.
    pub(super) async fn kmsctl(&self, operator: &str, line: &str) -> anyhow::Result<(i32, String)> {
        let output = programs::command(binaries()?.kmsctl)
            .args(["--config", &format!("prod/operators/{operator}/kmsctl.toml")])
            .args(line.split_whitespace())
            .current_dir(self.folder())
            .output()
            .await?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        eprintln!("$ kmsctl {line:.100}\n{text}");
        Ok((output.status.code().context("kmsctl was killed")?, text))
    }

    /// Runs a command as Alice, checks its exit status and that it prints `words`, and returns what it printed.
    pub(super) async fn expect(&self, line: &str, status: i32, words: &str) -> anyhow::Result<String> {
        let (found, text) = self.kmsctl("alice", line).await?;
        ensure!(
            found == status && text.contains(words),
            "{line}: status {found}\n{text}"
        );
        Ok(text)
    }

    pub(super) async fn status(&self) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(
            &self.run("kmsctl -o json status || true").await?,
        )?)
    }

    /// Waits until the plan that status shows has this action.
    pub(super) async fn plans(&self, action: &str) -> anyhow::Result<()> {
        until(&format!("a plan with {action}"), WITHIN, || async {
            let status = self.status().await?;
            let mut plan = status["Plan"].as_array().context("no plan")?.iter();
            ensure!(plan.any(|step| step["Action"] == action), "{}", status["Plan"]);
            Ok(())
        })
        .await
    }

    /// Encrypts under a new key, and disables another key and an access key.
    pub(super) async fn use_and_revoke(&mut self) -> anyhow::Result<()> {
        self.used += 1;
        let n = self.used;
        self.retry(&format!(
            "arn() {{ grep -o 'arn:aws:kms:[^\"]*' | head -1; }}
            kmsctl --timeout 30s -o json keys create | arn > used-{n}.arn
            kmsctl --timeout 30s -o json keys create | arn > disabled-{n}.arn"
        ))
        .await?;
        self.retry(&format!(
            "echo message {n} | kmsctl encrypt $(cat used-{n}.arn) > {n}.ciphertext
            kmsctl keys disable $(cat disabled-{n}.arn)"
        ))
        .await?;

        // With approvals, one operator cannot create an access key.
        if self.status().await?["Regions"][0]["Approvals"] != true {
            let site = if self.node(US, 1).running().is_some() {
                US
            } else {
                EU
            };
            self.retry(&format!(
                "kmsctl -c {site} -o json access-keys create 111122223333 holder-{n} --new-administrator --secret-out - |
                    grep -o 'AKIA[A-Z0-9]*' | head -1 > revoked-{n}.id
                kmsctl -c {site} access-keys disable $(cat revoked-{n}.id)"
            ))
            .await?;
        }
        self.backups_catch_up().await
    }

    /// As in a production region, a change must be in a backup store before its loss is a fault.
    pub(super) async fn backups_catch_up(&self) -> anyhow::Result<()> {
        until("the backups to catch up", WITHIN, || async {
            let status = self.status().await?;
            let regions = status["Regions"].as_array().context("no regions")?.iter();
            let mut sites =
                regions.filter(|region| region["Witness"] != true && region["NodesReachable"] != 0);
            ensure!(sites.all(|region| region["BackupLagMs"] == 0), "{status}");
            Ok(())
        })
        .await
    }

    /// Recovers, and checks that this ends at OK with nothing left to do and nothing lost.
    pub(super) async fn recover(&self, options: &str) -> anyhow::Result<String> {
        let printed = self
            .expect(&format!("recover --yes {options}"), 0, "\nOK")
            .await?;
        let status = self.status().await?;
        ensure!(status["Plan"] == serde_json::json!([]), "{}", status["Plan"]);

        for n in 1..=self.used {
            self.run(&format!(
                "test \"$(kmsctl decrypt < {n}.ciphertext)\" = 'message {n}'
                kmsctl keys describe $(cat disabled-{n}.arn) | grep Disabled
                test ! -e revoked-{n}.id || kmsctl access-keys list | grep $(cat revoked-{n}.id) | grep Inactive"
            ))
            .await?;
        }
        for region in status["Regions"].as_array().context("no regions")? {
            self.run(&format!("kmsctl -c {} audit verify", region["Region"]))
                .await?;
        }
        Ok(printed)
    }

    pub(super) fn passed(mut self) {
        self.scratch.passed();
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        for (region, id) in &self.nodes {
            // The node may have exited already.
            drop(self.kill(region, &[*id]));
        }
    }
}
