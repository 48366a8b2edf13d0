//! `kmsctl setup`: from one short file to a region that answers, and again when something is added.

use anyhow::Context;
use kms_tests::cluster::Binaries;
use kms_tests::ports::PortBlock;
use kms_tests::process::NodeFiles;
use kms_tests::scratch::Scratch;
use kms_tests::test_cluster::binaries;
use kms_tests::wait::until;
use nix::sys::signal::Signal;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(60);

pub(crate) fn kmsctl(programs: &Binaries, arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(&programs.kmsctl).args(arguments).output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(
        output.status.success(),
        "kmsctl {}: {errors}",
        arguments.join(" ")
    );
    Ok(String::from_utf8(output.stdout)?)
}

fn write_plan(path: &Path, ports: u16, nodes: u16) -> anyhow::Result<()> {
    let mut text =
        "cluster = \"paper\"\naccount = \"111122223333\"\noperators = [\"alice\", \"bob\"]\ndata_dir = \
                    \"data\"\nmode = \"development\"\n\n[regions.us-east-1]\n"
            .to_owned();
    for id in 1..=nodes {
        text += &format!("{id} = \"localhost:{}\"\n", ports + id * 10);
    }
    Ok(std::fs::write(path, text)?)
}

/// Started nodes, which end with this value.
pub(crate) struct Nodes(Vec<NodeFiles>);

impl Drop for Nodes {
    fn drop(&mut self) {
        for node in &self.0 {
            // It may have ended already.
            drop(node.signal(Signal::SIGKILL));
        }
    }
}

/// A region of three nodes in `folder`, made by these programs as `setup` says, word by word, and its first key. Gives its nodes and
/// what an operator's `kmsctl` needs.
pub(crate) async fn first_region(
    programs: &Binaries,
    folder: &Path,
    ports: u16,
) -> anyhow::Result<(Nodes, String)> {
    let (plan, out) = (folder.join("plan.toml"), folder.join("out"));
    let [plan_text, out_text] = [&plan, &out].map(|path| path.display().to_string());
    let setup = ["setup", &plan_text, "--out", &out_text, "--output", "json"];
    let missing = kmsctl(programs, &setup).unwrap_err().to_string();
    assert!(missing.contains("it looks like this"), "{missing}");
    write_plan(&plan, ports, 3)?;
    let done: serde_json::Value = serde_json::from_str(&kmsctl(programs, &setup)?)?;
    let nodes = (1..=3).map(|id| NodeFiles {
        folder: out.join(format!("us-east-1/node-{id}")),
    });
    let nodes = Nodes(nodes.collect());
    for node in &nodes.0 {
        node.start(&programs.kmsd, &[])?;
    }
    let next = done["Next"].as_str().context("what is next")?;
    let bootstrap = next.lines().find_map(|line| line.trim().strip_prefix("kmsctl "));
    let bootstrap: Vec<&str> = bootstrap.context("a command")?.split(' ').collect();
    let config = out.join("operators/alice/kmsctl.toml").display().to_string();
    let with_config = |arguments: &[&str]| kmsctl(programs, &[&["--config", &config], arguments].concat());
    until("the region to be formed", WITHIN, || async {
        with_config(&bootstrap)
    })
    .await?;
    let made = until("the first key", WITHIN, || async {
        with_config(&["keys", "create"])
    })
    .await?;
    assert!(made.contains("arn:aws:kms:us-east-1:111122223333:key/"), "{made}");
    Ok((nodes, config))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_file_becomes_a_region_and_grows() -> anyhow::Result<()> {
    let (ports, programs) = (PortBlock::take()?, binaries()?);
    let mut scratch = Scratch::new("setup")?;
    let (_nodes, config) = first_region(&programs, scratch.path(), ports.base()).await?;
    let kmsctl = |arguments: &[&str]| kmsctl(&programs, arguments);
    let with_config = |arguments: &[&str]| kmsctl(&[&["--config", &config], arguments].concat());
    let (plan, out) = (scratch.path().join("plan.toml"), scratch.path().join("out"));
    let [plan_text, out_text] = [&plan, &out].map(|path| path.display().to_string());
    let setup = ["setup", &plan_text, "--out", &out_text, "--output", "json"];
    let folder = |id: u64| out.join("us-east-1").join(format!("node-{id}"));

    // Again, for one node more: what is there stays.
    let kept: PathBuf = folder(1).join("tls/raft.pem");
    let before = std::fs::read(&kept)?;
    write_plan(&plan, ports.base(), 4)?;
    let done = kmsctl(&setup)?;
    assert_eq!(before, std::fs::read(&kept)?);
    assert!(
        done.contains("node-4/kmsd.toml") && done.contains("node-1/kmsd.toml.new"),
        "{done}"
    );
    let fourth = Nodes(vec![NodeFiles { folder: folder(4) }]);
    fourth.0[0].start(&programs.kmsd, &[])?;
    let address = format!("4=localhost:{}", ports.base() + 43);
    until("the new node to join", WITHIN, || async {
        with_config(&["region", "add-node", &address])
    })
    .await?;

    // What cannot be made again is asked for, and nothing is written.
    for (lost, asked) in [
        (out.join("authorities"), "--authorities"),
        (out.join("us-east-1/root.key"), "each node has it"),
    ] {
        let elsewhere = scratch.path().join("elsewhere");
        std::fs::rename(&lost, &elsewhere)?;
        let refusal = kmsctl(&setup).unwrap_err().to_string();
        assert!(refusal.contains(asked) && !lost.exists(), "{refusal}");
        std::fs::rename(&elsewhere, &lost)?;
    }
    // Nodes with another root key than the region's would open nothing of each other.
    let root_key = out.join("us-east-1/root.key");
    let right = std::fs::read(&root_key)?;
    std::fs::write(&root_key, "another")?;
    let refusal = kmsctl(&setup).unwrap_err().to_string();
    assert!(refusal.contains("is another root key than"), "{refusal}");
    std::fs::write(&root_key, right)?;
    let nothing_to_do: serde_json::Value = serde_json::from_str(&kmsctl(&setup)?)?;
    assert_eq!(
        nothing_to_do["Written"].as_array().map(Vec::len),
        Some(0),
        "{nothing_to_do}"
    );
    scratch.passed();
    Ok(())
}
