//! The playbook's own checks and its steps on the operator's machine. The node is a folder here, and scripts stand for
//! its programs. `packages/first_day.rs` runs the whole playbook on real hosts.

use super::write_plan;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use std::fs;

const PLAYBOOK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/ansible");

/// Installs the node's folder in `etc`, and points a copy of the playbook there.
const PREPARE: &str = r#"
kmsctl setup plan.toml --out prod
cp -Rp prod/us-east-1/node-1 etc
cp -R "$playbook" playbook
sed -i "s|/etc/concord|$PWD/etc|g" playbook/tasks/*.yml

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
      check_mode: true
    - import_tasks: tasks/restart.yml
";

const REPLACE_KEY: &str = "cp -Rp prod old
    rm prod/us-east-1/node-1/tls/raft-key.pem
    kmsctl setup plan.toml --out prod
    cp -Rp prod/us-east-1/node-1/. etc";

#[tokio::test]
#[ignore = "long tier"]
async fn local_steps_use_no_sudo_and_an_older_key_is_refused() -> anyhow::Result<()> {
    let Some(ansible) = std::env::var_os("CONCORD_ANSIBLE") else {
        skipped(
            "the playbook's local steps",
            "CONCORD_ANSIBLE names no ansible-playbook",
        );
        return Ok(());
    };
    let mut scratch = Scratch::new("playbook")?;
    let folder = scratch.path();
    // No node is started, so the ports stay unused.
    write_plan(&folder.join("plan.toml"), 7_100, 1)?;
    shell(folder, &format!("playbook={PLAYBOOK:?}{PREPARE}")).await?;
    fs::write(folder.join("playbook/steps.yml"), STEPS)?;
    let play = async |arguments: &str| {
        shell(
            folder,
            &format!("LC_ALL=C.UTF-8 PATH=$PWD/bin:$PATH {ansible:?} {arguments}"),
        )
        .await
    };

    let printed = play("-i prod/inventory.json playbook/steps.yml").await?;
    assert_eq!(printed.matches("ok: [node -> localhost]").count(), 3, "{printed}");

    let error = play("-i prod/inventory.json playbook/site.yml --check -e ansible_become=true")
        .await
        .unwrap_err();
    assert!(error.to_string().contains("Omit -e ansible_become"), "{error}");

    shell(folder, REPLACE_KEY).await?;
    let error = play("-i old/inventory.json playbook/steps.yml")
        .await
        .unwrap_err();
    assert!(error.to_string().contains("files from a later run"), "{error}");
    scratch.passed();
    Ok(())
}
