//! Installs the runbooks' three regions by hand, with the `sh` blocks of docs/operations/setup.md as printed.
//! Only the topology is adapted: each region keeps its first node, on loopback.

use super::Nodes;
use super::runbooks::ADD_REGION;
use anyhow::Context;
use kms_harness::interop::python;
use kms_harness::ports::PortBlock;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::binaries;

const PAGE: &str = include_str!("../../../../docs/operations/setup.md");
const RUNBOOKS: &str = include_str!("../../../../docs/runbooks/README.md");

/// Returns the language and the text of each fenced block of a page.
pub(crate) fn code_blocks(page: &str) -> impl Iterator<Item = (&str, &str)> {
    page.split("```")
        .skip(1)
        .step_by(2)
        .filter_map(|block| block.split_once('\n'))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn manual_sets_up_three_regions_and_adds_a_fourth() -> anyhow::Result<()> {
    let (ports, programs) = (PortBlock::take()?, binaries()?);
    let mut scratch = Scratch::new("setup-manual")?;
    let folder = scratch.path().to_owned();
    let backups = folder.join("backups");
    std::fs::create_dir(&backups)?;
    std::fs::create_dir(folder.join("audit"))?;
    let mut nodes = Nodes::default();
    let mut topology = "mode = \"development\"\ndata_dir = \"data\"\n".to_owned();
    let (mut port, mut exports, mut output, mut commands) = (ports.base(), String::new(), String::new(), 0);
    let (_, rest) = PAGE.split_once("### 2. Generate").context("no second step")?;
    let (steps, rest) = rest.split_once("## Before you go").context("no checklist")?;
    let (_, rest) = rest.split_once("## Root keys").context("no root keys")?;
    let (_, conventions) = RUNBOOKS.split_once("## Conventions").context("no conventions")?;
    let mut all_output = String::new();
    for (language, text) in [conventions, steps, ADD_REGION, rest]
        .into_iter()
        .flat_map(code_blocks)
    {
        match language {
            "toml" => {
                assert!(commands <= 4, "three regions took {commands} commands");
                for line in text.replace("/mnt", &folder.display().to_string()).lines() {
                    if line.starts_with("1 = ") {
                        port += 10;
                        topology += &format!("1 = \"localhost:{port}\"\n");
                    } else if !line.contains("example.com") {
                        topology += &format!("{line}\n");
                    }
                }
                std::fs::write(folder.join("topology.toml"), &topology)?;
            }
            "sh" => {
                commands += text.lines().count();
                output = shell(&folder, &format!("{exports}{text}")).await?;
                all_output += &output;
                exports.extend(
                    text.split_inclusive('\n')
                        .filter(|line| line.starts_with("export ")),
                );
                nodes.start_all(&programs, &folder.join("prod"))?;
            }
            // The expected output of the preceding block, in which "..." stands for a part that varies.
            "text" => {
                for part in text.lines().flat_map(|line| line.split("...")) {
                    assert!(output.contains(part), "{part:?} is not in:\n{output}");
                }
            }
            _ => {}
        }
    }
    for step in [
        "bootstrapped ap-southeast-1",
        "connected eu-west-1 and us-east-1",
        "gave a vote on failovers to ap-southeast-1, eu-west-1, us-east-1",
    ] {
        assert!(all_output.contains(step), "{all_output}");
    }
    let council = shell(&folder, &format!("{exports}kmsctl -c us-east-1 council status")).await?;
    assert!(council.contains("sa-east-1"), "{council}");
    assert!(
        std::fs::read_dir(&backups)?.next().is_some(),
        "no backup was written"
    );

    if python().is_some() {
        let aws = code_blocks(PAGE)
            .find(|(_, text)| text.contains("$ aws "))
            .context("no AWS example")?;
        let script = aws
            .1
            .replace("$ ", "")
            .replace("prod-us-east-1", "prod-sa-east-1");
        assert!(
            shell(&folder, &script)
                .await?
                .contains("arn:aws:kms:sa-east-1:111122223333:key/")
        );
    } else {
        skipped(
            "the AWS profiles of kmsctl setup apply",
            "CONCORD_PYTHON names no Python",
        );
    }
    drop(nodes);
    scratch.passed();
    Ok(())
}
