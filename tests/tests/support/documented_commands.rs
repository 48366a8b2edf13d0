//! Commands of a page for operators, run as they are printed there.

use crate::support::SETTLED;
use anyhow::Context;
use kms_tests::cluster::Cluster;
use kms_tests::wait::until;

/// The commands that follow `heading`: a line's beginning, up to which the page is skipped.
fn commands<'a>(page: &'a str, heading: &str) -> anyhow::Result<Vec<Vec<&'a str>>> {
    let (_, section) = page
        .split_once(&format!("\n{heading}"))
        .with_context(|| format!("there is no section {heading}"))?;
    let block = section
        .split("```sh\n")
        .nth(1)
        .and_then(|rest| rest.split("```").next());
    let lines = block.context("it has commands")?.lines();
    let words = lines.map(|line| {
        // What is quoted is one word.
        let mut words = Vec::new();
        for (index, part) in line.split('"').enumerate() {
            match index % 2 {
                0 => words.extend(part.split_whitespace()),
                _ => words.push(part),
            }
        }
        words
    });
    Ok(words.collect())
}

/// Runs the commands that follow a heading, each as soon as it is accepted, which may take some seconds.
pub(crate) async fn run(cluster: &Cluster, page: &str, heading: &str) -> anyhow::Result<String> {
    let mut shown = String::new();
    for command in commands(page, heading)? {
        let (program, arguments) = command.split_first().context("a command")?;
        assert_eq!(*program, "kmsctl");
        eprintln!("$ {}", command.join(" "));
        shown += &until(&command.join(" "), SETTLED, || async {
            cluster.kmsctl(arguments)
        })
        .await?;
    }
    Ok(shown)
}
