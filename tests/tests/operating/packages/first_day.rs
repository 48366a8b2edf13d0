//! Installs the manual's one node and its two sites as printed, and changes them with the Ansible playbook.

use super::hosts::{Hosts, SETTLED};
use anyhow::Context;
use kms_harness::documented_commands::fenced_blocks;
use kms_harness::namespace::isolated;
use kms_harness::wait::until;
use std::path::Path;

const GENERATE: &str = "kmsctl setup topology.toml --out prod";
const PLAYBOOK: &str =
    "ansible-playbook -i prod/inventory.json /usr/share/doc/concord-kms/examples/ansible/site.yml";
const CHANGE: &str = r#"printf '[region_settings.us-east-1]\nlog.format = "json"\n' >> topology.toml"#;

const INSTALL: &str = "## Install the sites";
const USE: &str = "## Use a key";

const TWO_SITES: &str = "\
10.0.1.1 us-1.example.com
10.0.1.2 us-2.example.com
10.0.1.3 us-3.example.com
10.0.2.1 eu-1.example.com
10.0.2.2 eu-2.example.com
10.0.2.3 eu-3.example.com
10.0.3.1 witness.example.com
10.0.9.1 lb-1.example.com kms.us.example.com
10.0.9.2 lb-2.example.com kms.us.example.com
10.0.9.3 lb-3.example.com kms.eu.example.com
10.0.9.4 lb-4.example.com kms.eu.example.com
";

fn read_page(path: &str) -> std::io::Result<String> {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(path))
}

fn block(page: &str, heading: &str, language: &str) -> anyhow::Result<String> {
    let found = fenced_blocks(page, heading)?
        .into_iter()
        .find(|block| block.0 == language);
    Ok(found
        .with_context(|| format!("{heading} has no {language} block"))?
        .1)
}

#[test]
fn two_sites_take_at_most_eight_commands() -> anyhow::Result<()> {
    let page = read_page("operations/two-sites.md")?;

    let mut commands = String::new();
    for (language, text) in [fenced_blocks(&page, INSTALL)?, fenced_blocks(&page, USE)?].concat() {
        if language != "text" {
            commands += &text.replace("\\\n", "");
        }
    }

    assert!(commands.lines().count() <= 8, "{commands}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn application_survives_its_site_after_the_printed_commands() -> anyhow::Result<()> {
    isolated(async || {
        let Some(hosts) = Hosts::start(TWO_SITES).await? else {
            return Ok(());
        };
        let page = read_page("operations/two-sites.md")?;
        hosts.write("topology.toml", &block(&page, "## Describe the sites", "toml")?)?;
        hosts.run("mkdir storage/backups storage/audit").await?;

        hosts.follow(&page, INSTALL).await?;
        hosts.follow(&page, USE).await?;
        assert!(!hosts.take_actions().await?.contains("restart"));

        let second = hosts.follow(&page, INSTALL).await?;
        assert!(second.contains("All files are up to date"), "{second}");
        assert_eq!(
            second.matches("changed=0").count(),
            TWO_SITES.lines().count(),
            "{second}"
        );
        assert!(!second.contains("\ndone "), "{second}");
        assert_eq!(hosts.take_actions().await?, "");

        check_rolling_restart(&hosts).await?;
        check_loss_of_site(&hosts, &page).await?;
        hosts.passed().await
    })
    .await
}

/// While one node is down, no other restarts. A later run has no file to change there, but restarts them.
async fn check_rolling_restart(hosts: &Hosts) -> anyhow::Result<()> {
    hosts
        .run(&format!(
            "{CHANGE}\n{GENERATE}\nssh us-3.example.com 'systemctl stop kmsd'"
        ))
        .await?;
    let without_third = format!("{PLAYBOOK} --limit 'region_us_east_1:!us-3.example.com' -e concord_wait=5s");
    hosts
        .expect_failure(&without_third, "would lose its quorum")
        .await?;
    assert_eq!(hosts.take_actions().await?, "stop kmsd us-3.example.com\n");

    hosts.run(&format!("{PLAYBOOK} --limit concord_nodes")).await?;
    assert_eq!(
        hosts.take_actions().await?,
        "start kmsd us-3.example.com\nrestart kmsd us-1.example.com\nrestart kmsd us-2.example.com\n"
    );
    Ok(())
}

/// The application of docs/guides/access.md survives too, with its own user and an alias.
async fn check_loss_of_site(hosts: &Hosts, page: &str) -> anyhow::Result<()> {
    const DECRYPT: &str = "(source ./orders.env
        aws kms decrypt --key-id alias/orders --ciphertext-blob fileb://order.kms \
            --encryption-context service=orders --query Plaintext --output text | base64 --decode)";
    let guide = read_page("guides/access.md")?;
    for heading in guide.lines().filter(|line| line.starts_with("### ")) {
        hosts.follow(&guide, heading).await?;
    }

    hosts.follow(page, "## Try the loss of a site").await?;
    assert_eq!(hosts.take_actions().await?.matches("stop kmsd us-").count(), 3);
    assert_eq!(hosts.run(DECRYPT).await?, "order 1\n");

    hosts.run(&format!("{PLAYBOOK} --limit region_us_east_1")).await?;
    until("the site to return", SETTLED, || hosts.run("aws kms create-key")).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn one_node_is_installed_by_hand_and_changed_by_the_playbook() -> anyhow::Result<()> {
    isolated(async || {
        let Some(hosts) = Hosts::start("10.0.1.1 us-1.example.com\n").await? else {
            return Ok(());
        };
        install_by_hand(&hosts).await?;
        hosts.take_actions().await?;
        check_guards(&hosts).await?;
        assert_eq!(hosts.take_actions().await?, "");

        hosts
            .run(&format!("{PLAYBOOK} -e concord_allow_outage=true"))
            .await?;
        assert_eq!(hosts.take_actions().await?, "restart kmsd us-1.example.com\n");
        hosts.run("kmsctl keys list").await?;
        hosts.passed().await
    })
    .await
}

async fn install_by_hand(hosts: &Hosts) -> anyhow::Result<()> {
    let page = read_page("operations/setup.md")?;
    hosts.write(
        "topology.toml",
        &block(&page, "### 1. Describe the installation", "toml")?,
    )?;
    hosts.follow(&page, "### 2. Generate the files").await?;

    let start = block(&page, "### 3. Copy the files and start the nodes", "console")?.replace("# ", "");
    let on_node = format!(
        "set -e; cd /mnt; apt install ./concord-kms_*.deb; install -d -o kmsd backups audit\n{start}"
    );
    hosts
        .run("cp -R concord-kms_*.deb prod/us-east-1/node-1 storage")
        .await?;
    hosts.run(&format!("ssh us-1.example.com '{on_node}'")).await?;

    hosts.follow(&page, "### 4. Apply the topology").await?;
    hosts.follow(&page, "### 5. Verify").await?;
    let created = hosts
        .run(&block(&page, "### 5. Verify", "console")?.replace("$ ", ""))
        .await?;
    assert!(
        created.contains("arn:aws:kms:us-east-1:111122223333:key/"),
        "{created}"
    );
    Ok(())
}

/// Each mistake stops the playbook before the restart that a changed setting needs.
async fn check_guards(hosts: &Hosts) -> anyhow::Result<()> {
    hosts
        .run(&format!("sed -i 's/^1 =/2 =/' topology.toml\n{GENERATE}"))
        .await?;
    hosts.expect_failure(PLAYBOOK, "belongs to another node").await?;
    hosts
        .run(&format!(
            "sed -i 's/^2 =/1 =/' topology.toml\n{CHANGE}\n{GENERATE}"
        ))
        .await?;

    hosts
        .run("ssh us-1.example.com 'echo [limits] >> /etc/concord/kmsd.toml'")
        .await?;
    hosts.expect_failure(PLAYBOOK, "may have been edited").await?;
    let replacing = format!("{PLAYBOOK} -e concord_replace_edits=true");
    hosts.expect_failure(&replacing, "would stop serving").await?;

    // The playbook must not bring back a root key file, which `kmsctl seal remove` also deletes.
    hosts
        .run("ssh us-1.example.com 'mv /etc/concord/root.key /root'")
        .await?;
    hosts
        .expect_failure(&format!("{PLAYBOOK} -e concord_allow_outage=true"), "failed=1")
        .await?;
    hosts
        .expect_failure(
            "kmsctl region check-restart 1 --allow-outage --allow-sealed",
            "no seal",
        )
        .await?;
    hosts
        .run("ssh us-1.example.com 'mv /root/root.key /etc/concord'")
        .await?;
    until("the seal to open again", SETTLED, || {
        hosts.run("kmsctl seal test")
    })
    .await?;
    Ok(())
}
