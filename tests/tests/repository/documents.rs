//! What documents say of the code is there.

use std::collections::BTreeSet;
use std::path::Path;

/// The shortest name of a test that says what it shows.
const NAME_BYTES_MIN: usize = 24;

/// All Rust sources below a folder, as one text.
fn sources(folder: &Path, text: &mut String) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            sources(&path, text)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            text.push_str(&std::fs::read_to_string(&path)?);
        }
    }
    Ok(())
}

#[test]
fn every_test_that_the_page_on_attacks_names_exists() -> anyhow::Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let page = std::fs::read_to_string(root.join("docs/internals/threats.md"))?;
    let quoted = page.split('`').skip(1).step_by(2);
    let is_name = |text: &&str| text.len() >= NAME_BYTES_MIN && !text.contains([' ', '/', '.']);
    let named: BTreeSet<&str> = quoted.filter(is_name).collect();
    assert!(named.len() > 30, "only {} tests are named", named.len());
    let mut text = String::new();
    for folder in ["crates", "tests"] {
        sources(&root.join(folder), &mut text)?;
    }
    let missing: Vec<_> = named
        .iter()
        .filter(|name| !text.contains(&format!("fn {name}(")))
        .collect();
    assert!(missing.is_empty(), "no tests of these names: {missing:?}");
    Ok(())
}

#[test]
fn every_script_builds_the_program_that_it_runs() -> anyhow::Result<()> {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts");
    let mut programs = BTreeSet::new();
    for entry in std::fs::read_dir(scripts)? {
        let path = entry?.path();
        let Some(script) = path
            .is_file()
            .then(|| std::fs::read_to_string(&path))
            .transpose()?
        else {
            continue;
        };
        let Some((_, run)) = script.split_once("exec \"$target/") else {
            continue;
        };
        // PROFILE/PROGRAM"
        let program = run.split(['/', '"']).nth(1).unwrap_or_default().to_owned();
        let built = script.split_whitespace().collect::<Vec<_>>();
        let is_built = built.windows(2).any(|words| words == ["--bin", program.as_str()]);
        assert!(is_built, "{} does not build {program}", path.display());
        programs.insert(program);
    }
    assert!(
        programs.contains("local-cluster") && programs.contains("soak"),
        "{programs:?}"
    );
    Ok(())
}
