//! Runs the procedures for a replaced node, a new region and a move as printed. The nodes run in their generated folders, on
//! loopback, which takes the place of the `console` blocks.

use super::{AS_ALICE, HEADER, Nodes, WITHIN};
use anyhow::{Context, ensure};
use kms_harness::continuous_backup::toggle_mount;
use kms_harness::documented_commands::{Block, blocks, check_output, runbook_blocks};
use kms_harness::ports::PortBlock;
use kms_harness::process::NodeFiles;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use nix::sys::signal::Signal;
use serde_json::Value;
use std::fs;

pub(super) const ADD_REGION: &str = include_str!("../../../../docs/operations/add-region.md");
const STEPS: &str = include_str!("../../../../docs/operations/recovery-steps.md");
const MOVE_REGION: &str = include_str!("../../../../docs/operations/move-region.md");

const SETUP: &str = "kmsctl setup topology.toml --out prod";
const APPLY: &str = "kmsctl setup apply topology.toml --out prod";
const APPROVALS: &str = "approvals = true\n";
const ONE_NODE: &str = "[regions.us-east-1]\n1 = \"us-1.example.com\"\n";

struct Site {
    nodes: Nodes,
    scratch: Scratch,
    ports: PortBlock,
}

impl Site {
    async fn start(topology: &str) -> anyhow::Result<Self> {
        let mut site = Self {
            nodes: Nodes::default(),
            scratch: Scratch::new("setup-runbook")?,
            ports: PortBlock::take()?,
        };
        site.write_topology(topology)?;
        site.run(SETUP).await?;
        site.start_nodes()?;
        Ok(site)
    }

    fn write_topology(&self, text: &str) -> anyhow::Result<()> {
        let mut text = format!("{HEADER}home_region = 'us-east-1'\n{text}");
        let hosts = [
            "us-1", "us-2", "us-3", "us-4", "sa-1", "sa-2", "sa-3", "new-1", "new-2", "new-3",
        ];
        for (index, host) in (1..).zip(hosts) {
            let address = format!("localhost:{}", self.ports.base() + 10 * index);
            text = text.replace(&format!("{host}.example.com"), &address);
        }
        Ok(fs::write(self.scratch.path().join("topology.toml"), text)?)
    }

    fn start_nodes(&mut self) -> anyhow::Result<()> {
        self.nodes
            .start_all(&binaries()?, &self.scratch.path().join("prod"))
    }

    async fn run(&self, script: &str) -> anyhow::Result<String> {
        let script = format!("{AS_ALICE}{script}");
        shell(self.scratch.path(), &script).await
    }

    async fn retry(&self, script: &str) -> anyhow::Result<String> {
        until(script, WITHIN, || self.run(script)).await
    }

    /// Follows a runbook from its first step to its verification. `kept` is the rest of the topology.
    async fn follow(&mut self, page: &str, kept: &str) -> anyhow::Result<()> {
        ensure!(!page.contains("\n## 6."), "the runbook has more than five steps");
        self.run_blocks(runbook_blocks(page)?, kept).await
    }

    async fn run_blocks(&mut self, steps: Vec<Block<'_>>, kept: &str) -> anyhow::Result<()> {
        let mut output = String::new();
        for block in steps {
            let text = &block.text;
            match block.language {
                "toml" => self.write_topology(&format!("{kept}{text}"))?,
                "console" if text.contains("systemctl enable") => self.start_nodes()?,
                // There is no terminal on which to confirm.
                "sh" if text.trim() == APPLY || text.contains("acknowledge-loss") => {
                    output = self.run(&format!("{} --yes", text.trim())).await?;
                }
                "sh" if block.is_repeated => output = self.retry(text).await?,
                "sh" => output = self.run(text).await?,
                "text" => {
                    check_output(&output, text)?;
                    // These runs also have the numbers of the example.
                    for part in text.lines().flat_map(|line| line.split("...")) {
                        ensure!(output.contains(part), "{part:?} is not in:\n{output}");
                    }
                }
                _ => {}
            }
        }
        let unmerged = self
            .run("find prod -name data -prune -o -name '*.new' -print")
            .await?;
        ensure!(unmerged.is_empty(), "{unmerged}");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_node_is_replaced_in_five_steps() -> anyhow::Result<()> {
    let mut site = Site::start(&format!(
        "{APPROVALS}{ONE_NODE}2 = 'us-2.example.com'\n3 = 'us-3.example.com'\n"
    ))
    .await?;
    site.run("mkdir people").await?;
    site.run(APPLY).await?;
    // A trail counts as lost only if another node has witnessed it.
    let create = format!(
        "kmsctl --endpoint https://localhost:{} keys create",
        site.ports.base() + 26
    );
    site.retry(&create).await?;
    site.retry(r#"grep -q '"seen":.*"node":2' prod/us-east-1/node-1/data/audit/*.jsonl"#)
        .await?;
    let lost = NodeFiles {
        folder: site.scratch.path().join("prod/us-east-1/node-2"),
    };
    lost.signal(Signal::SIGKILL)?;
    lost.wait_gone(WITHIN)?;
    fs::remove_dir_all(&lost.folder)?;

    let mut steps = blocks(STEPS, "## Replace a node with another machine")?;
    steps.extend(blocks(STEPS, "### Acknowledge a lost audit trail")?);
    site.run_blocks(steps, APPROVALS).await?;
    site.retry("kmsctl status").await?;
    site.retry("kmsctl status | grep 3/3").await?;
    let again = site.run(&format!("{APPLY} --yes")).await?;
    assert!(!again.contains("done  "), "{again}");
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn region_moves_to_new_nodes_with_its_keys() -> anyhow::Result<()> {
    let mut site = Site::start(&format!(
        "{ONE_NODE}2 = 'us-2.example.com'\n3 = 'us-3.example.com'\n"
    ))
    .await?;
    site.run(APPLY).await?;
    let created: Value = serde_json::from_str(&site.retry("kmsctl -o json keys create").await?)?;
    let key = created["KeyMetadata"]["KeyId"].as_str().context("no key id")?;
    site.run(&format!(
        "echo moved > plain; kmsctl encrypt {key} --in plain --out ciphertext"
    ))
    .await?;

    site.follow(MOVE_REGION, "").await?;
    for id in 1..=3 {
        let old = NodeFiles {
            folder: site.scratch.path().join(format!("prod/us-east-1/node-{id}")),
        };
        if old.running().is_some() {
            old.signal(Signal::SIGKILL)?;
            old.wait_gone(WITHIN)?;
        }
    }

    site.retry("kmsctl status | grep 3/3").await?;
    assert_eq!(
        site.retry("kmsctl decrypt --in ciphertext").await?.trim(),
        "moved"
    );
    site.scratch.passed();
    Ok(())
}

/// The node that leaves is the leader, and the output folder has no root key for the one that joins.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn running_leader_is_retired_only_after_confirmation() -> anyhow::Result<()> {
    let mut site = Site::start(ONE_NODE).await?;
    site.run(APPLY).await?;
    site.write_topology(&format!("{ONE_NODE}2 = 'us-2.example.com'\n"))?;
    let printed = site.run(&format!("rm prod/us-east-1/root.key\n{SETUP}")).await?;
    assert!(printed.contains("node-2 has no root key"), "{printed}");
    site.run("cp -p prod/us-east-1/node-{1,2}/root.key").await?;
    site.start_nodes()?;
    site.run(&format!("{APPLY} --yes")).await?;

    site.write_topology("regions.us-east-1.2 = 'us-2.example.com'\n")?;
    let printed = site.run(&format!("{SETUP}\n{APPLY}")).await?;
    assert!(printed.contains("Pass --yes to remove node 1"), "{printed}");
    let printed = site.run(&format!("{APPLY} --yes")).await?;
    assert!(
        printed.contains("removed node 1") && !printed.contains("not copied"),
        "{printed}"
    );
    site.retry("kmsctl audit verify").await?;
    let profiles = site.run("cat prod/aws/config").await?;
    assert!(
        profiles.contains(&format!("localhost:{}", site.ports.base() + 26)),
        "{profiles}"
    );
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn region_is_added_in_five_steps_without_other_root_keys() -> anyhow::Result<()> {
    // Status connects to the endpoint, so the test reserves a port that refuses connections.
    let endpoint = tokio::net::TcpSocket::new_v4()?;
    endpoint.bind("127.0.0.9:0".parse()?)?;
    let port = endpoint.local_addr()?.port();

    let kept = format!(
        "{APPROVALS}settings.limits.certificate_reload_s = 1\n\
         endpoints.us-east-1 = {{ host = '127.0.0.9', port = {port} }}\n{ONE_NODE}"
    );
    let mut site = Site::start(&kept).await?;
    site.run("mkdir people").await?;
    site.run(&format!("{APPLY}\nrm prod/us-east-1/root.key")).await?;
    site.follow(ADD_REGION, &kept).await?;
    site.retry("kmsctl -c sa-east-1 keys create").await?;
    assert!(!site.scratch.path().join("prod/us-east-1/root.key").exists());
    let profiles = site.run("cat prod/aws/config").await?;
    assert!(
        profiles.contains(&format!("https://127.0.0.9:{port}")),
        "{profiles}"
    );
    site.scratch.passed();
    Ok(())
}

/// The first round approves both pairings, and the second the first access key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn apply_with_approvals_needs_a_second_operator() -> anyhow::Result<()> {
    let topology = format!(
        "approvals = true\nviewers = ['vera']\n{ONE_NODE}[regions.sa-east-1]\n1 = 'sa-1.example.com'\n"
    );
    let mut site = Site::start(&topology).await?;
    let mut apply = APPLY.to_owned();
    for requests in [2, 1] {
        let error = site.run(&apply).await.unwrap_err().to_string();
        let codes = error
            .lines()
            .find_map(|line| line.trim().strip_prefix("kmsctl approve "))
            .with_context(|| error.clone())?;
        assert_eq!(codes.split(' ').count(), requests, "{error}");
        let approve = format!("kmsctl --config prod/operators/bob/kmsctl.toml approve --yes {codes}");
        let approved = site.run(&approve).await?;
        let start = approved.find("--approval ").with_context(|| approved.clone())?;
        apply = format!("{APPLY} {}", &approved[start..]);
    }
    let printed = site.run(&apply).await?;
    assert!(printed.contains("created access key"), "{printed}");
    site.retry("kmsctl --config prod/viewers/vera/kmsctl.toml status")
        .await?;
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn apply_adopts_a_changed_backup_store_but_not_an_emptied_one() -> anyhow::Result<()> {
    let topology = |folder| format!("backup.folder = '{folder}'\n{ONE_NODE}");
    let mut site = Site::start(&topology("first")).await?;
    site.run(APPLY).await?;
    site.retry("kmsctl status -o json | grep 'RestoreProofAgeS.: [0-9]'")
        .await?;
    toggle_mount(&site.scratch.path().join("prod/us-east-1/node-1/first"))?;
    assert!(!site.run(APPLY).await?.contains("adopted"));
    site.retry("kmsctl status | grep backup_store_unknown").await?;

    site.write_topology(&topology("second"))?;
    let printed = site.run(&format!("{SETUP}\n{APPLY}")).await?;
    assert!(printed.contains("Install the nodes' new files"), "{printed}");
    site.nodes = Nodes::default();
    site.start_nodes()?;
    let printed = site.run(APPLY).await?;
    assert!(
        printed.contains("second as the backup store of us-east-1"),
        "{printed}"
    );
    assert!(!site.run("kmsctl status").await?.contains("backup_store_unknown"));
    site.scratch.passed();
    Ok(())
}
