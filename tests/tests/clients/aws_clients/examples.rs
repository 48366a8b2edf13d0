//! Runs the code examples of docs/guides as printed, with only their ports replaced by the test cluster's.
//!
//! An example whose runtime is not available is reported as skipped. An example in an unknown language fails
//! the test.

use super::REGIONS;
use super::workplace::{Runtime, Workplace};
use anyhow::Context;
use kms_harness::cluster::ACCOUNT;
use kms_harness::interop::python;
use kms_harness::summary::{figure, skipped};
use std::collections::BTreeMap;
use tokio::process::Command;

/// The guides and their paths, in the order in which they run.
const GUIDES: [(&str, &str); 4] = [
    (
        "docs/guides/clients.md",
        include_str!("../../../../docs/guides/clients.md"),
    ),
    (
        "docs/guides/batches.md",
        include_str!("../../../../docs/guides/batches.md"),
    ),
    (
        "docs/guides/access.md",
        include_str!("../../../../docs/guides/access.md"),
    ),
    (
        "docs/guides/web-identity.md",
        include_str!("../../../../docs/guides/web-identity.md"),
    ),
];

/// The section whose examples configure their own AWS profiles. All other examples are given the cluster's.
const CONNECT_SECTION: &str = "## Connect a client";

/// The administrator's profile. In access.md, the reader selects it in a first step that cannot be run here.
const ADMIN_PROFILE: &str = "concord-us-east-1";

/// The languages of blocks that are not run: output, commands with placeholders, configuration and diagrams.
const NOT_RUN: [&str; 6] = ["", "text", "json", "toml", "yaml", "mermaid"];

/// The name of this test in the summary.
const SUMMARY_NAME: &str = "AWS clients, examples";

/// The source of the Rust example, which is compiled with the tests.
const RUST: &str = include_str!("../../../examples/aws_sdk_kms.rs");

/// The HTTP ports that the guides use, one for each of `REGIONS`.
const PORTS: [&str; 2] = [":7115", ":7215"];

/// A fenced code block in a guide.
#[derive(Debug, PartialEq, Eq)]
struct Example<'a> {
    document: &'static str,
    /// The line number of the opening fence, starting at 1.
    line: usize,
    /// The preceding level-2 heading, or an empty string if there is none.
    section: &'a str,
    language: &'a str,
    code: String,
}

/// The command that runs an example, or the reason for skipping it.
enum Plan {
    Run(Command),
    Skip(&'static str),
}

pub(super) async fn run(place: &Workplace<'_>) -> anyhow::Result<()> {
    // The examples depend on keys that are created with the AWS CLI, which needs Python.
    if python().is_none() {
        skipped(SUMMARY_NAME, Runtime::Python.absent());
        return Ok(());
    }
    let mut examples = Vec::new();
    for (document, text) in GUIDES {
        let mut found = parse_examples(document, text);
        found.retain(|example| !NOT_RUN.contains(&example.language));
        anyhow::ensure!(!found.is_empty(), "{document} has no examples");
        examples.extend(found);
    }
    anyhow::ensure!(
        examples.iter().any(|example| example.section == CONNECT_SECTION),
        "no guide has examples under `{CONNECT_SECTION}`"
    );
    let (mut run_counts, mut skip_reasons) = (BTreeMap::new(), BTreeMap::new());
    for example in &examples {
        let name = format!("{}:{}", example.document, example.line);
        match plan(place, example).await.with_context(|| name.clone())? {
            Plan::Skip(reason) => {
                skip_reasons.insert(example.language, reason);
            }
            Plan::Run(mut command) => {
                place.run(&name, &mut command).await?;
                *run_counts.entry(example.language).or_insert(0_usize) += 1;
            }
        }
    }
    let counts: Vec<String> = run_counts
        .iter()
        .map(|(language, count)| format!("{count} {language}"))
        .collect();
    figure(SUMMARY_NAME, &format!("run as printed: {}", counts.join(", ")));
    for (language, reason) in skip_reasons {
        skipped(&format!("{SUMMARY_NAME} in {language}"), reason);
    }
    Ok(())
}

async fn plan(place: &Workplace<'_>, example: &Example<'_>) -> anyhow::Result<Plan> {
    let mut code = example.code.clone();
    for (port, region) in PORTS.iter().zip(REGIONS) {
        code = code.replace(port, &format!(":{}", place.http_port(region)?));
    }
    let script = |runtime: Runtime, name: &str| -> anyhow::Result<Plan> {
        let file = place.folder().join(name);
        std::fs::write(&file, &code)?;
        Ok(place
            .script(runtime, &file)
            .map_or(Plan::Skip(runtime.absent()), Plan::Run))
    };
    match example.language {
        "sh" => {
            let mut command = place.shell(&code)?;
            if example.section != CONNECT_SECTION {
                place.with_profiles(&mut command);
                command.env("AWS_PROFILE", ADMIN_PROFILE);
            }
            Ok(Plan::Run(command))
        }
        "python" => script(Runtime::Python, "example.py"),
        "javascript" => script(Runtime::Node, "example.mjs"),
        "rust" => plan_rust(place, &example.code).await,
        "go" => Ok(Plan::Skip("the tests install no current AWS SDK for Go")),
        "java" => Ok(Plan::Skip("the tests install no current AWS SDK for Java")),
        other => anyhow::bail!("cannot run an example in {other}: add a runner, or list it in NOT_RUN"),
    }
}

/// Checks that `code` equals the compiled example below its header, and returns a command that runs it.
async fn plan_rust(place: &Workplace<'_>, code: &str) -> anyhow::Result<Plan> {
    let (_, text) = RUST.split_once("\n\n").context("aws_sdk_kms.rs has no header")?;
    anyhow::ensure!(
        code == text,
        "the example differs from tests/examples/aws_sdk_kms.rs"
    );
    let programs = place.cluster().binaries().kmsd.with_file_name("examples");
    let program = programs.join("aws_sdk_kms");
    anyhow::ensure!(program.is_file(), "{} has not been built", program.display());
    let credentials = place.cluster().create_administrator(ACCOUNT).await?;
    let mut command = place.command(program);
    command
        .env("AWS_ACCESS_KEY_ID", credentials.access_key_id)
        .env("AWS_SECRET_ACCESS_KEY", credentials.secret_access_key)
        .env("AWS_REGION", REGIONS[0])
        .env(
            "AWS_ENDPOINT_URL_KMS",
            format!("http://127.0.0.1:{}", place.http_port(REGIONS[0])?),
        );
    Ok(Plan::Run(command))
}

/// Returns all fenced code blocks of a Markdown document.
fn parse_examples<'a>(document: &'static str, text: &'a str) -> Vec<Example<'a>> {
    let (mut found, mut open, mut section) = (Vec::new(), None::<Example<'a>>, "");
    for (index, line) in text.lines().enumerate() {
        match (open.take(), line.strip_prefix("```")) {
            (Some(example), Some(_)) => found.push(example),
            (Some(mut example), None) => {
                example.code += line;
                example.code.push('\n');
                open = Some(example);
            }
            (None, Some(language)) => {
                open = Some(Example {
                    document,
                    line: index + 1,
                    section,
                    language,
                    code: String::new(),
                });
            }
            (None, None) if line.starts_with("## ") => section = line,
            (None, None) => {}
        }
    }
    found
}

#[test]
fn examples_are_parsed_with_their_line_and_section() {
    let text =
        "```sh\nbefore\n```\n## One\nwords\n```sh\n## comment\n\nls\n```\n### Two\n```sh\nafter\n```\n";
    let example = |line, section, code: &str| Example {
        document: "a.md",
        line,
        section,
        language: "sh",
        code: code.to_owned(),
    };
    let expected = [
        example(1, "", "before\n"),
        example(6, "## One", "## comment\n\nls\n"),
        example(12, "## One", "after\n"),
    ];
    assert_eq!(parse_examples("a.md", text), expected);
}
