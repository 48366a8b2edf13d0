//! Checks that documents and scripts refer to tests, examples and binaries that exist.

use super::{files, markdown};
use std::collections::BTreeSet;

/// The minimum length of a code span that is treated as a test name. Shorter ones are other identifiers.
const NAME_BYTES_MIN: usize = 24;

#[test]
fn tests_cited_by_the_threats_page_exist() -> anyhow::Result<()> {
    let page = files::read("docs/internals/threats.md")?;
    let is_name = |text: &&str| text.len() >= NAME_BYTES_MIN && !text.contains([' ', '/', '.']);
    let cited: BTreeSet<&str> = markdown::code_spans(&page).filter(is_name).collect();
    assert!(cited.len() > 30, "the page cites only {} tests", cited.len());
    let sources = files::rust_sources("crates")? + files::rust_sources("tests")?.as_str();
    let missing: Vec<_> = cited
        .iter()
        .filter(|name| !sources.contains(&format!("fn {name}(")))
        .collect();
    assert!(missing.is_empty(), "these tests do not exist: {missing:?}");
    Ok(())
}

/// `getting_started_examples_run_as_printed` runs the blocks of that page, so the README must copy them.
#[test]
fn readme_example_equals_the_tested_one() -> anyhow::Result<()> {
    let (readme, page) = (files::read("README.md")?, files::read("docs/getting-started.md")?);
    let mut tested = markdown::shell_blocks(&page);
    // The README tells the reader to paste the variables from the server's output.
    tested.retain(|block| !block.starts_with("export "));
    let mut shown = markdown::shell_blocks(&readme);
    shown.retain(|block| !block.starts_with("scripts/"));
    assert!(shown.iter().any(|block| block.contains("aws kms encrypt")));
    assert_eq!(shown, tested);
    Ok(())
}

#[test]
fn scripts_build_the_binaries_that_they_run() -> anyhow::Result<()> {
    let mut binaries = BTreeSet::new();
    for path in files::list("scripts")? {
        let script = files::read(&path)?;
        let Some((_, command)) = script.split_once("exec \"$target/") else {
            continue;
        };
        // The command continues with `PROFILE/BINARY"`.
        let binary = command.split(['/', '"']).nth(1).unwrap_or_default().to_owned();
        let mut commands = script.clone();
        if script.contains("scripts/build") {
            commands += &files::read("scripts/build")?;
        }
        let words: Vec<_> = commands.split_whitespace().collect();
        let is_built = words.windows(2).any(|pair| pair == ["--bin", binary.as_str()]);
        assert!(is_built, "{} does not build {binary}", path.display());
        binaries.insert(binary);
    }
    assert!(
        binaries.contains("local-cluster") && binaries.contains("soak"),
        "{binaries:?}"
    );
    Ok(())
}
