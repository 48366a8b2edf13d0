//! `kmsctl setup` and `kmsctl setup apply`: from a topology file to a working installation.

mod apply;
mod certificates;
mod changes;
mod generated;
mod kmip;
pub(crate) mod manual;
mod playbook;
mod renewal;
mod retirement;
mod runbooks;
mod seals;

use anyhow::Context;
use kms_harness::cluster::Binaries;
use kms_harness::ports::PortBlock;
use kms_harness::process::NodeFiles;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use nix::sys::signal::Signal;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(60);

/// The start of a topology whose nodes all run on this machine.
const HEADER: &str = "cluster = \"paper\"\naccount = \"111122223333\"\noperators = [\"alice\", \"bob\"]\n\
                      data_dir = \"data\"\nmode = \"development\"\n";

/// Starts a script that runs as Alice. Once the folder `people` exists, the operators keep their keys only there, key
/// commands use the first access key, and Bob gives every approval.
const AS_ALICE: &str = r#"
export KMSCTL_CONFIG=$PWD/prod/operators/alice/kmsctl.toml
if [ -d people ]; then
    export KMSCTL_CONFIG=$PWD/people/alice/kmsctl.toml AWS_SHARED_CREDENTIALS_FILE=$PWD/prod/aws/credentials
    export AWS_PROFILE=$(sed -n 's/^\[\(.*\)\]$/\1/p' prod/aws/credentials 2> /dev/null | tail -1)
    kmsctl() {
        local status=0 errors codes approvals
        cp -Rp prod/operators/* people && rm -f prod/operators/*/*-key.pem
        { errors=$(command kmsctl "$@" 2>&1 >&3) || status=$?; } 3>&1
        codes=$(sed -n 's/^ *kmsctl approve //p' <<< "$errors")
        if [ -z "$codes" ]; then echo "$errors" >&2; return $status; fi
        approvals=$(command kmsctl --config people/bob/kmsctl.toml approve -y $codes | grep -o -- '--approval [^ ]*') &&
            kmsctl "$@" $approvals
    }
fi
"#;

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
    let mut text = format!("{HEADER}[regions.us-east-1]\n");
    for id in 1..=nodes {
        text += &format!("{id} = \"localhost:{}\"\n", ports + id * 10);
    }
    Ok(std::fs::write(path, text)?)
}

/// Started nodes, which are killed on drop.
#[derive(Default)]
pub(crate) struct Nodes(Vec<NodeFiles>);

impl Nodes {
    /// Starts every node below the output folder of `kmsctl setup` that is not running.
    fn start_all(&mut self, programs: &Binaries, out: &Path) -> anyhow::Result<()> {
        for region in std::fs::read_dir(out)? {
            for node in std::fs::read_dir(region?.path()).into_iter().flatten() {
                let node = NodeFiles { folder: node?.path() };
                if node.config().exists() && node.running().is_none() {
                    node.start(&programs.kmsd, &[])?;
                    self.0.push(node);
                }
            }
        }
        Ok(())
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for node in &self.0 {
            // The node may have exited already.
            drop(node.signal(Signal::SIGKILL).and_then(|()| node.wait_gone(WITHIN)));
        }
    }
}

/// Sets up a region of three nodes in `folder` with the printed `apply` command, and creates a key.
/// Returns the nodes and the path of an operator's `kmsctl.toml`.
pub(crate) async fn first_region(
    programs: &Binaries,
    folder: &Path,
    ports: u16,
) -> anyhow::Result<(Nodes, String)> {
    let (plan, out) = (folder.join("plan.toml"), folder.join("out"));
    let [plan_text, out_text] = [&plan, &out].map(|path| path.display().to_string());
    let setup = ["setup", &plan_text, "--out", &out_text, "--output", "json"];
    let missing = kmsctl(programs, &setup).unwrap_err().to_string();
    assert!(missing.contains("Create it from this example"), "{missing}");

    write_plan(&plan, ports, 3)?;
    let done: serde_json::Value = serde_json::from_str(&kmsctl(programs, &setup)?)?;
    assert!(done["Warnings"].to_string().contains("no backups"), "{done}");
    let mut nodes = Nodes::default();
    nodes.start_all(programs, &out)?;
    let next = done["Next"].as_str().context("no next steps")?;
    let apply = next.lines().find_map(|line| line.trim().strip_prefix("kmsctl "));
    kmsctl(
        programs,
        &apply.context("no command")?.split(' ').collect::<Vec<_>>(),
    )?;

    let config = out.join("operators/alice/kmsctl.toml").display().to_string();
    let key = kmsctl(programs, &["--config", &config, "keys", "create"])?;
    assert!(key.contains("arn:aws:kms:us-east-1:111122223333:key/"), "{key}");
    Ok((nodes, config))
}

#[tokio::test(flavor = "multi_thread")]
async fn region_grows_and_lost_secrets_are_never_regenerated() -> anyhow::Result<()> {
    let (ports, programs) = (PortBlock::take()?, binaries()?);
    let mut scratch = Scratch::new("setup")?;
    let (mut nodes, config) = first_region(&programs, scratch.path(), ports.base()).await?;
    let kmsctl = |arguments: &[&str]| kmsctl(&programs, arguments);
    let (plan, out) = (scratch.path().join("plan.toml"), scratch.path().join("out"));
    let [plan_text, out_text] = [&plan, &out].map(|path| path.display().to_string());
    let setup = ["setup", &plan_text, "--out", &out_text, "--output", "json"];

    // A configuration that differs only in its comments, as one from an earlier release does, is up to date.
    let node_config = out.join("us-east-1/node-1/kmsd.toml");
    std::fs::write(
        &node_config,
        format!("# A comment\n{}", std::fs::read_to_string(&node_config)?),
    )?;
    assert!(kmsctl(&setup)?.contains("\"Written\": []"));

    // Adding a node keeps the existing files, and `apply` prints the command that makes it a member.
    let certificate = out.join("us-east-1/node-1/tls/raft.pem");
    let before = std::fs::read(&certificate)?;
    write_plan(&plan, ports.base(), 4)?;
    let done = kmsctl(&setup)?;
    assert_eq!(before, std::fs::read(&certificate)?);
    assert!(
        done.contains("node-4/kmsd.toml") && !done.contains("kmsd.toml.new"),
        "{done}"
    );
    nodes.start_all(&programs, &out)?;
    let applied = kmsctl(&["setup", "apply", &plan_text, "--out", &out_text])?;
    let add_node = applied
        .lines()
        .find_map(|line| line.split_once("If it is new, run: kmsctl "));
    let add_node: Vec<&str> = add_node.context(applied.clone())?.1.split(' ').collect();
    until("the new node to join", WITHIN, || async {
        kmsctl(&[&["--config", &config], &add_node[..]].concat())
    })
    .await?;

    drop(nodes);
    for (lost, remedy) in [
        (out.join("authorities"), "--authorities"),
        (out.join("us-east-1"), "Copy root.key from"),
    ] {
        let elsewhere = scratch.path().join("elsewhere");
        std::fs::rename(&lost, &elsewhere)?;
        let error = kmsctl(&setup).unwrap_err().to_string();
        assert!(error.contains(remedy) && !lost.exists(), "{error}");
        std::fs::rename(&elsewhere, &lost)?;
    }

    let root_key = out.join("us-east-1/root.key");
    let original = std::fs::read(&root_key)?;
    std::fs::remove_file(&root_key)?;
    assert!(kmsctl(&setup)?.contains("\"Written\": []") && !root_key.exists());
    std::fs::write(&root_key, "another")?;
    let error = kmsctl(&setup).unwrap_err().to_string();
    assert!(error.contains("differs from the region's root key"), "{error}");
    std::fs::write(&root_key, original)?;

    assert!(kmsctl(&setup)?.contains("\"Written\": []"));
    scratch.passed();
    Ok(())
}

/// Two nodes of one region use Raft over IPv6, and the second region is paired with them over IPv6.
#[tokio::test(flavor = "multi_thread")]
async fn regions_with_ipv6_addresses_are_set_up_and_replicate() -> anyhow::Result<()> {
    if std::net::TcpListener::bind("[::1]:0").is_err() {
        kms_harness::summary::skipped("setup with IPv6", "the loopback interface has no IPv6 address");
        return Ok(());
    }
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("setup-ipv6")?;
    let folder = scratch.path();
    let mut plan = HEADER.to_owned();
    for (offset, node) in [(10, "eu-west-1.1"), (20, "eu-west-1.2"), (30, "us-east-1.1")] {
        plan += &format!("regions.{node} = \"[::1]:{}\"\n", ports.base() + offset);
    }
    std::fs::write(folder.join("plan.toml"), plan)?;
    shell(folder, "kmsctl setup plan.toml --out out").await?;
    let mut nodes = Nodes::default();
    nodes.start_all(&binaries()?, &folder.join("out"))?;
    let script = "kmsctl setup apply plan.toml --out out
        kmsctl --config out/operators/alice/kmsctl.toml --timeout 60s keys create --replica us-east-1
        kmsctl setup plan.toml --out out";
    let printed = shell(folder, script).await?;
    let (_, again) = printed
        .split_once("All files are up to date")
        .context("no second run")?;
    assert!(
        again.contains("--dry-run") && !again.contains("Copy"),
        "{printed}"
    );
    drop(nodes);
    scratch.passed();
    Ok(())
}
