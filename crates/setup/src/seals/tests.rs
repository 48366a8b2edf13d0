use super::{RegionSeals, read_values};
use crate::node_config::node_config;
use crate::record::RegionRecord;
use crate::topology::Topology;
use kms_seal::SealConfig;
use std::fs;
use std::path::Path;

const REGION: &str = "us-east-1";
const HSM: &str = "[seal.hsm]\nprovider = 'pkcs11'\nmodule = 'm.so'\ntoken_label = 'a'\npin_file = 'pin'\n";

fn topology(section: &str) -> Topology {
    let header = "cluster = 'prod'\naccount = '111122223333'\noperators = ['alice']";
    toml::from_str(&format!("{header}\n{section}\n[regions.{REGION}]\n1 = 'a'\n")).unwrap()
}

/// Writes the node's configuration as setup does, and returns the names of the seals that `kmsd` finds in it.
fn generate(out: &Path, section: &str) -> anyhow::Result<Vec<String>> {
    let topology = topology(section);
    let seals = RegionSeals::read(&topology, out, REGION)?;
    seals.check_keys_are_unchanged()?;
    seals.update_record(out, REGION)?;

    let text = node_config(&topology, &topology.nodes()?[0], seals.section(), &[])?;
    let folder = out.join(REGION).join("node-1");
    fs::create_dir_all(&folder)?;
    for name in ["kmsd.toml", ".kmsd.toml.generated"] {
        fs::write(folder.join(name), &text)?;
    }

    let config: toml::Table = toml::from_str(&text)?;
    let config: SealConfig = config["seal"].clone().try_into()?;
    Ok(config.entries.keys().map(ToString::to_string).collect())
}

#[test]
fn seal_keeps_its_settings_until_it_is_seen_unused() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let out = folder.path();
    assert_eq!(generate(out, "")?, ["file"]);
    assert_eq!(generate(out, "[seal]\nprovider = 'shamir'")?, ["file", "shamir"]);
    assert_eq!(generate(out, HSM)?, ["file", "hsm"]);

    let record = RegionRecord {
        unused_seals: ["file".to_owned()].into(),
        ..RegionRecord::default()
    };
    record.write(out, REGION)?;
    assert_eq!(generate(out, HSM)?, ["hsm"]);

    // Once the file is declared again, the old observation no longer counts.
    assert_eq!(generate(out, "")?, ["file", "hsm"]);
    assert_eq!(generate(out, HSM)?, ["file", "hsm"]);
    Ok(())
}

#[test]
fn existing_seal_cannot_move_to_another_token() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let out = folder.path();
    let moved = HSM.replace("'a'", "'b'");
    generate(out, &moved)?;
    generate(out, HSM)?;

    let record = RegionRecord {
        incarnation: Some("1".to_owned()),
        ..RegionRecord::default()
    };
    record.write(out, REGION)?;
    let error = generate(out, &moved).unwrap_err().to_string();
    assert!(error.contains("changes `token_label`"), "{error}");
    assert_eq!(
        generate(out, &moved.replace("seal.hsm", "seal.next"))?,
        ["hsm", "next"]
    );

    // Only the second seal is certainly new, so apply may add only that one.
    let seen = RegionRecord::read(out, REGION)?.seals;
    assert_eq!(seen, Some(["hsm".to_owned()].into()));
    Ok(())
}

#[test]
fn released_folders_keep_their_root_key_file() -> anyhow::Result<()> {
    for release in ["2e288734", "5ec3c94d"] {
        let out =
            Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../tests/releases/{release}/setup/out"));
        assert_eq!(RegionSeals::read(&topology(""), &out, REGION)?.section(), None);
        assert!(RegionSeals::read(&topology(HSM), &out, REGION)?.retains_root_key_file());
    }
    Ok(())
}

#[test]
fn helm_values_yield_their_seals_or_the_default() -> anyhow::Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    for (line, name) in [("", "file"), (r#"  seal: {"outer":{"provider":"kms"}}"#, "outer")] {
        fs::write(file.path(), format!("config:\n{line}\n"))?;
        let previous = read_values(file.path().to_owned())?.unwrap();
        assert_eq!(Vec::from_iter(previous.entries.into_keys()), [name]);
    }
    Ok(())
}
