//! Compares the configuration reference with the keys that `kmsd` and `kmsctl` accept.
//!
//! The error for an unknown key lists all valid keys of its table, so the tests query the binaries.

use super::files;
use super::markdown::{assert_lists_exactly, code_spans, sections};
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::binaries;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

const PAGE: &str = "docs/reference/configuration.md";

/// Returns the dotted name and the default of each key in the part of the page with the heading `file`.
fn documented(file: &str) -> anyhow::Result<Vec<(String, String)>> {
    let page = files::read(PAGE)?;
    let part = page.split("\n## ").find(|part| part.starts_with(file));
    let mut keys = Vec::new();
    for section in sections(part.unwrap_or_default()) {
        // A heading can name several tables that have the same keys, or none for the top level.
        let mut prefixes: Vec<String> = code_spans(section.heading)
            .map(|table| format!("{}.", table.trim_matches(['[', ']'])))
            .collect();
        if prefixes.is_empty() {
            prefixes.push(String::new());
        }
        for row in section.rows() {
            let (key, default) = (row[0].trim_matches('`'), row[2].trim_matches('`'));
            keys.extend(
                prefixes
                    .iter()
                    .map(|prefix| (format!("{prefix}{key}"), default.to_owned())),
            );
        }
    }
    Ok(keys)
}

/// A command that loads a configuration file.
struct Loader<'a> {
    binary: &'a Path,
    arguments: &'a [&'a str],
    file: &'a Path,
}

impl Loader<'_> {
    /// Returns the valid keys of `table`, or nothing if it is not a table with fixed keys.
    fn keys_of(&self, table: &str) -> anyhow::Result<Vec<String>> {
        let header = match table {
            "" => String::new(),
            // The provider selects the other keys, and the error lists only those.
            "seal" => {
                let mut keys = vec!["provider".to_owned(), "allow_new_secrets".to_owned()];
                for provider in ["file", "shamir", "pkcs11", "kms"] {
                    keys.extend(self.keys_after(format!("[seal]\nprovider = \"{provider}\"\n"))?);
                }
                return Ok(keys);
            }
            "hsm_clusters" | "previous_kms" | "xks_endpoints" => format!("[[{table}]]\n"),
            "hsm_clusters.members" => "[[hsm_clusters]]\n[[hsm_clusters.members]]\n".to_owned(),
            _ => format!("[{table}]\n"),
        };
        self.keys_after(header)
    }

    /// Returns the keys that may follow `header`.
    fn keys_after(&self, header: String) -> anyhow::Result<Vec<String>> {
        std::fs::write(self.file, header + "probe = 1\n")?;
        let mut command = Command::new(self.binary);
        let output = command
            .args(self.arguments)
            .arg("--config")
            .arg(self.file)
            .output()?;
        let error = String::from_utf8(output.stderr)?;
        let expected = error
            .lines()
            .find_map(|line| line.split_once("unknown field `probe`"));
        let keys = code_spans(expected.unwrap_or_default().1);
        Ok(keys.map(str::to_owned).collect())
    }

    /// Adds the dotted names of all keys at or below `name`, which is empty for the top level.
    fn collect_keys(&self, name: &str, found: &mut BTreeSet<String>) -> anyhow::Result<()> {
        let name = if name == "contexts" { "contexts.NAME" } else { name };
        let keys = self.keys_of(name)?;
        if keys.is_empty() {
            found.insert(name.to_owned());
        }
        for key in keys {
            self.collect_keys(format!("{name}.{key}").trim_start_matches('.'), found)?;
        }
        Ok(())
    }
}

fn assert_keys_match(file: &str, binary: &Path, arguments: &[&str]) -> anyhow::Result<()> {
    let mut scratch = Scratch::new(&file.replace('.', "-"))?;
    let loader = Loader {
        binary,
        arguments,
        file: &scratch.path().join(file),
    };
    let mut accepted = BTreeSet::new();
    loader.collect_keys("", &mut accepted)?;
    let listed = documented(file)?.into_iter().map(|(key, _)| key).collect();
    assert_lists_exactly(PAGE, listed, &accepted);
    scratch.passed();
    Ok(())
}

#[test]
fn kmsd_keys_match_the_binary() -> anyhow::Result<()> {
    assert_keys_match("kmsd.toml", &binaries()?.kmsd, &["check-config"])
}

#[test]
fn kmsctl_keys_match_the_binary() -> anyhow::Result<()> {
    assert_keys_match("kmsctl.toml", &binaries()?.kmsctl, &["context", "list"])
}

/// A unit test of the server checks that the example shows these two tables at their defaults.
#[test]
fn consensus_and_limit_defaults_match_the_example() -> anyhow::Result<()> {
    let example = files::read("cluster-configs/single-node/node-1.toml")?;
    for (name, default) in documented("kmsd.toml")? {
        if let Some(("consensus" | "limits", key)) = name.split_once('.') {
            let setting = format!("{key} = {default}");
            assert!(
                example.lines().any(|line| line == setting),
                "the default of {name} is not {default}"
            );
        }
    }
    Ok(())
}

/// Covers Concord's own variables. The others on the page are standard ones, which libraries also read.
#[test]
fn environment_variables_match_the_sources() -> anyhow::Result<()> {
    let is_variable = |text: &&str| {
        (text.starts_with("KMSD_") || text.starts_with("KMSCTL_"))
            && text.chars().all(|c| c.is_ascii_uppercase() || c == '_')
    };
    let (sources, page) = (files::rust_sources("crates")?, files::read(PAGE)?);
    let listed = sections(&page)
        .iter()
        .flat_map(|section| section.rows())
        .flat_map(|row| code_spans(row[0]))
        .filter(is_variable)
        .collect();
    assert_lists_exactly(PAGE, listed, &sources.split('"').filter(is_variable).collect());
    Ok(())
}
