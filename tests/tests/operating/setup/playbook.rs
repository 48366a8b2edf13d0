//! The playbook's own checks and its steps on the operator's machine. The node is a folder here, and scripts stand for
//! its programs. `packages/first_day.rs` runs the whole playbook on real hosts.

use super::write_plan;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::seals::assert_fails;
use kms_harness::summary::skipped;
use std::ffi::OsString;
use std::fs;

const PLAYBOOK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/ansible");

/// Installs the node's folder in `etc`, and points a copy of the playbook there.
const PREPARE: &str = r#"
kmsctl setup plan.toml --out prod
cp -Rp prod/us-east-1/node-1 etc
cp -R "$playbook" playbook
sed -i "s|/etc/concord|$PWD/etc|g; s|owner: kmsd|owner: $(id -un)|; s|group: kmsd|group: $(id -gn)|; s|runuser -u kmsd -- ||" playbook/tasks/*.yml

mkdir -p bin prod/group_vars prod/host_vars
script() { printf '#!/bin/sh\n%s\n' "$2" > bin/$1; chmod +x bin/$1; }
script sudo 'echo "sudo has run" >&2; exit 1'
script kmsctl 'echo "{\"Restart\": true, \"Member\": true}"'
script systemctl 'printf "LoadState=loaded\nActiveState=active\n"'

echo 'ansible_become: true' > prod/group_vars/all.yml
sed -i 's/"localhost"/"node"/' prod/inventory.json
printf 'ansible_become: false\nansible_connection: local\nansible_python_interpreter: "{{ ansible_playbook_python }}"\n' > prod/host_vars/node.yml
"#;

const STEPS: &str = "
- hosts: concord_nodes
  gather_facts: false
  tasks:
    - import_tasks: tasks/files.yml
      tags: files
    - import_tasks: tasks/restart.yml
";

const SETUP: &str = "kmsctl setup plan.toml --out";

struct Playbook {
    ansible: OsString,
    scratch: Scratch,
}

impl Playbook {
    /// Returns `None` after reporting a skip.
    async fn prepare() -> anyhow::Result<Option<Self>> {
        let Some(ansible) = std::env::var_os("CONCORD_ANSIBLE") else {
            skipped(
                "the playbook's local steps",
                "CONCORD_ANSIBLE names no ansible-playbook",
            );
            return Ok(None);
        };
        let scratch = Scratch::new("playbook")?;
        let folder = scratch.path();
        // No node is started, so the ports stay unused.
        write_plan(&folder.join("plan.toml"), 7_100, 1)?;
        shell(folder, &format!("playbook={PLAYBOOK:?}{PREPARE}")).await?;
        fs::write(folder.join("playbook/steps.yml"), STEPS)?;
        Ok(Some(Self { ansible, scratch }))
    }

    async fn run(&self, script: &str) -> anyhow::Result<String> {
        shell(self.scratch.path(), script).await
    }

    async fn play(&self, arguments: &str) -> anyhow::Result<String> {
        let ansible = &self.ansible;
        self.run(&format!(
            "LC_ALL=C.UTF-8 PATH=$PWD/bin:$PATH {ansible:?} {arguments}"
        ))
        .await
    }

    /// Installs the node's files from the output folder `out`.
    async fn install(&self, out: &str) -> anyhow::Result<String> {
        // Setup restores the node's host name whenever it runs.
        self.run(&format!(
            "sed -i 's/\"localhost\"/\"node\"/' {out}/inventory.json"
        ))
        .await?;
        self.play(&format!(
            "-i {out}/inventory.json playbook/steps.yml --tags files"
        ))
        .await
    }

    /// Checks that the node has exactly the files of `prod`, apart from its own root key.
    async fn assert_current(&self) -> anyhow::Result<()> {
        let script = "diff -r -x root.key -x 'kmsd.toml.*' -x '.kmsd.toml.*' prod/us-east-1/node-1 etc
            cmp rotated.key etc/root.key";
        self.run(script).await.map(drop)
    }
}

#[tokio::test]
#[ignore = "long tier"]
async fn local_steps_use_no_sudo() -> anyhow::Result<()> {
    let Some(mut playbook) = Playbook::prepare().await? else {
        return Ok(());
    };

    let printed = playbook.play("-i prod/inventory.json playbook/steps.yml").await?;
    assert_eq!(printed.matches("ok: [node -> localhost]").count(), 3, "{printed}");

    let forced = "-i prod/inventory.json playbook/site.yml --check -e ansible_become=true";
    assert_fails(playbook.play(forced).await, &["Omit -e ansible_become"]);
    playbook.scratch.passed();
    Ok(())
}

#[tokio::test]
#[ignore = "long tier"]
async fn older_copy_restores_no_key_and_no_secret() -> anyhow::Result<()> {
    const NODE: &str = "us-east-1/node-1";
    const OUTDATED: &[&str] = &["files from a later run"];
    let Some(mut playbook) = Playbook::prepare().await? else {
        return Ok(());
    };
    let rotate =
        format!("{SETUP} other\ncp -p other/{NODE}/root.key rotated.key\ncp rotated.key etc/root.key");
    playbook.run(&rotate).await?;

    // The older copy changes as often as the current one, and then more often.
    playbook
        .run(&format!(
            "cp -Rp prod old\nrm prod/{NODE}/tls/raft-key.pem\n{SETUP} prod"
        ))
        .await?;
    playbook.install("prod").await?;
    for listener in ["admin", "client"] {
        playbook
            .run(&format!("rm old/{NODE}/tls/{listener}-key.pem\n{SETUP} old"))
            .await?;
        assert_fails(playbook.install("old").await, OUTDATED);
    }
    playbook.assert_current().await?;

    // A new file needs no run of setup, but its replacement does.
    playbook.run(&format!("echo first > prod/{NODE}/pin")).await?;
    playbook.install("prod").await?;
    playbook.assert_current().await?;
    playbook
        .run(&format!("cp -Rp prod before\necho second > prod/{NODE}/pin"))
        .await?;
    assert_fails(playbook.install("prod").await, &["pin has changed since"]);

    playbook.run(&format!("{SETUP} prod\n{SETUP} before")).await?;
    playbook.install("prod").await?;
    assert_fails(playbook.install("before").await, OUTDATED);
    playbook.assert_current().await?;

    let printed = playbook.install("prod").await?;
    assert!(printed.contains("changed=0"), "{printed}");
    playbook.scratch.passed();
    Ok(())
}
