//! `kmsctl setup apply` when it is interrupted, repeated, or pointed at a region that existed before.

use super::{HEADER, Nodes, WITHIN, kmsctl};
use anyhow::Context;
use kms_harness::cluster::Binaries;
use kms_harness::ports::PortBlock;
use kms_harness::process::NodeFiles;
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use nix::sys::signal::Signal;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

const REGIONS: [&str; 3] = ["us-east-1", "eu-west-1", "ap-southeast-1"];
const RUNBOOK: &str = "docs/runbooks/recover.md";

/// Started single-node regions that have not been applied yet.
struct Site {
    nodes: Nodes,
    programs: Binaries,
    scratch: Scratch,
    ports: PortBlock,
}

impl Site {
    fn start(regions: &[&str]) -> anyhow::Result<Self> {
        let mut site = Self {
            nodes: Nodes::default(),
            programs: binaries()?,
            scratch: Scratch::new("setup-apply")?,
            ports: PortBlock::take()?,
        };
        site.generate(regions)?;
        Ok(site)
    }

    /// Writes the topology, generates the files and starts the nodes.
    fn generate(&mut self, regions: &[&str]) -> anyhow::Result<()> {
        self.write_topology(regions)?;
        let [plan, out] = ["topology.toml", "out"].map(|name| self.path(name).display().to_string());
        kmsctl(&self.programs, &["setup", &plan, "--out", &out])?;
        self.start_nodes()
    }

    fn write_topology(&self, regions: &[&str]) -> anyhow::Result<()> {
        let mut text = HEADER.to_owned();
        for (index, region) in (1..).zip(REGIONS).filter(|(_, region)| regions.contains(region)) {
            text += &format!(
                "[regions.{region}]\n1 = \"localhost:{}\"\n",
                self.ports.base() + 10 * index
            );
        }
        Ok(std::fs::write(self.path("topology.toml"), text)?)
    }

    fn start_nodes(&mut self) -> anyhow::Result<()> {
        let out = self.path("out");
        self.nodes.start_all(&self.programs, &out)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    fn kill(&self, region: &str) -> anyhow::Result<NodeFiles> {
        let node = NodeFiles {
            folder: self.path(&format!("out/{region}/node-1")),
        };
        node.signal(Signal::SIGKILL)?;
        node.wait_gone(WITHIN)?;
        Ok(node)
    }

    fn lose_disk(&mut self, region: &str) -> anyhow::Result<()> {
        std::fs::remove_dir_all(self.kill(region)?.data())?;
        self.start_nodes()
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.programs.kmsctl);
        command
            .current_dir(self.scratch.path())
            .args(["setup", "apply", "topology.toml", "--out", "out"]);
        command
    }

    fn apply(&self) -> anyhow::Result<Value> {
        let output = self.command().args(["--output", "json"]).output()?;
        anyhow::ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// Checks that the command fails with this status and these message fragments, and performs no step.
    fn assert_stops(&self, status: i32, fragments: &[&str]) -> anyhow::Result<()> {
        let wait = if status == 6 { "2s" } else { "60s" };
        let output = self
            .command()
            .args(["--wait", wait, "--output", "json"])
            .output()?;
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(status), "{error}");
        assert!(
            fragments.iter().all(|fragment| error.contains(fragment)),
            "{error}"
        );
        let report: Value = serde_json::from_slice(&output.stdout)?;
        assert!(report["Ready"] == false && report["Changed"] == false, "{report}");
        Ok(())
    }

    fn kmsctl(&self, line: &str) -> anyhow::Result<String> {
        let config = self.path("out/operators/alice/kmsctl.toml").display().to_string();
        let arguments = ["--config", &config, "--output", "json"]
            .into_iter()
            .chain(line.split(' '));
        kmsctl(&self.programs, &arguments.collect::<Vec<_>>())
    }

    /// Returns the id of the only active access key, after checking that the credentials file has it.
    fn only_access_key(&self) -> anyhow::Result<String> {
        let list: Value = serde_json::from_str(&self.kmsctl("access-keys list")?)?;
        let keys = list["AccessKeys"].as_array().context("no list")?;
        let active: Vec<&Value> = keys.iter().filter(|key| key["Status"] == "Active").collect();
        assert_eq!(active.len(), 1, "{list}");
        let id = active[0]["AccessKeyId"].as_str().context("no id")?;
        let path = self.path("out/aws/credentials");
        assert!(std::fs::read_to_string(&path)?.contains(id));
        assert_eq!(std::fs::metadata(path)?.permissions().mode() & 0o777, 0o600);
        Ok(id.to_owned())
    }
}

#[test]
#[ignore = "long tier"]
fn interrupted_runs_end_with_exactly_one_access_key() -> anyhow::Result<()> {
    let mut site = Site::start(&REGIONS[..2])?;
    let misspelled = site.command().args(["--operator", "alcie"]).output()?;
    let error = String::from_utf8_lossy(&misspelled.stderr);
    assert_eq!(misspelled.status.code(), Some(2), "{error}");
    assert!(error.contains("operators are: alice"), "{error}");

    // Each run is killed as soon as it reports a change, which is while its next step is under way.
    for _ in 0..8 {
        let mut run = site.command().stdout(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(run.stdout.take().context("no output")?).lines();
        let has_changed = lines.any(|line| line.is_ok_and(|line| line.starts_with("done")));
        run.kill()?;
        run.wait()?;
        if !has_changed {
            break;
        }
    }
    site.apply()?;
    let first = site.only_access_key()?;
    assert_eq!(site.apply()?["Changed"], false);

    // The state after a crash between creating the key and saving its secret.
    std::fs::remove_file(site.path("out/aws/credentials"))?;
    std::fs::write(site.path("out/aws/access-key-pending"), "")?;
    site.apply()?;
    assert_ne!(site.only_access_key()?, first);

    // An operator who moves the credentials elsewhere keeps that key and gets no second one.
    std::fs::rename(site.path("out/aws"), site.path("vault"))?;
    assert_eq!(site.apply()?["Changed"], false);
    std::fs::rename(site.path("vault"), site.path("out/aws"))?;
    site.only_access_key()?;
    site.scratch.passed();
    Ok(())
}

#[test]
fn lone_region_with_lost_disks_is_not_bootstrapped_again() -> anyhow::Result<()> {
    let mut site = Site::start(&REGIONS[..1])?;
    site.apply()?;
    site.lose_disk("us-east-1")?;
    site.assert_stops(5, &["applied.toml", RUNBOOK])?;
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn region_known_to_a_peer_is_not_bootstrapped_or_repinned() -> anyhow::Result<()> {
    let mut site = Site::start(&REGIONS[..2])?;
    site.apply()?;
    let pinned = |site: &Site| -> anyhow::Result<Value> {
        let mut peers: Value = serde_json::from_str(&site.kmsctl("-c eu-west-1 region peers")?)?;
        Ok(peers["Pairs"][0]["Identity"]["Incarnation"].take())
    };
    let before = pinned(&site)?;
    // Without its record, only the peer remembers the region.
    std::fs::remove_file(site.path("out/us-east-1/applied.toml"))?;
    site.lose_disk("us-east-1")?;
    site.assert_stops(5, &["eu-west-1 already knows that region", RUNBOOK])?;

    site.kill("eu-west-1")?;
    site.assert_stops(6, &["node 1 in eu-west-1 is unreachable"])?;

    // A region that is left out of the topology might know the new one.
    site.generate(&REGIONS[1..])?;
    site.assert_stops(5, &["cannot tell whether ap-southeast-1 is new", "us-east-1"])?;

    site.generate(&REGIONS[..2])?;
    let bootstrap = format!(
        "-c us-east-1 region bootstrap --member 1=localhost:{}",
        site.ports.base() + 13
    );
    until("a bootstrap by hand", WITHIN, || async {
        site.kmsctl(&bootstrap)
    })
    .await?;
    site.assert_stops(5, &["under another identity", RUNBOOK])?;
    assert!(before.is_string() && pinned(&site)? == before);
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn dismissal_and_unpairing_by_an_operator_are_not_undone() -> anyhow::Result<()> {
    let mut site = Site::start(&REGIONS[..2])?;
    site.apply()?;
    site.kmsctl("-c eu-west-1 council dismiss us-east-1 --yes")?;
    let report = site.apply()?;
    assert!(
        report["Changed"] == false && report["Warnings"].to_string().contains("was dismissed"),
        "{report}"
    );

    until("the unpairing", WITHIN, || async {
        site.kmsctl("-c eu-west-1 region unpair us-east-1 --yes")
    })
    .await?;
    site.assert_stops(5, &["us-east-1 was unpaired from eu-west-1"])?;
    site.scratch.passed();
    Ok(())
}
