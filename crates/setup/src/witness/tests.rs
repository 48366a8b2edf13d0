use super::{get, restrict, set, warnings};
use crate::files::read_toml;
use crate::topology::Topology;
use crate::write::{Paths, write};
use std::fs;
use std::path::PathBuf;
use tempfile::TempDir;
use toml::{Table, Value};

/// Every value that a witness must not get contains `of-sites`.
const SITES: &str = "cluster = 'prod'
account = '111122223333'
operators = ['alice']
approvals = true
kmip = true
backup = { url = 's3://backups-of-sites/kms', keep = 9 }
audit.archive = 's3://audit-of-sites/kms'
object_store = { region = 'r', endpoint = 'https://s3.test', credentials_file = 's3-of-sites' }
seal.hsm = { provider = 'pkcs11', module = 'm.so', token_label = 'a', pin_file = 'pin-of-sites' }
settings.log.format = 'json'
settings.http = { certificate = 'name-of-sites', key = 'key-of-sites' }
settings.previous_kms = [{ account = '111122223333', credentials_file = 'aws-of-sites' }]
settings.future_section.token = 'token-of-sites'
regions.east.1 = 'a'
regions.west.1 = 'b'
regions.third.1 = 'kms-0'
";

const WITNESS: &str = "regions.third.witness = true\n";
const SEAL: &str = "region_seal.third.provider = 'shamir'\n";

/// The addition to the topology, and the file with the witness's settings, on machines and on Kubernetes.
const PLATFORMS: [(&str, &str); 2] = [
    ("", "third/node-1/kmsd.toml"),
    ("kubernetes.third.namespace = 'kms'\n", "third/values.yaml"),
];

/// An output folder of setup.
struct Out(TempDir);

impl Out {
    fn new() -> anyhow::Result<Self> {
        let out = Self(tempfile::tempdir()?);
        // With this file, setup needs no `kmsd` to generate a root key.
        fs::create_dir(out.path("third"))?;
        fs::write(out.path("third/root.key"), "key")?;
        Ok(out)
    }

    fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    /// Runs setup with additions to the topology, and returns its warnings about witnesses.
    fn generate(&self, additions: &[&str]) -> anyhow::Result<String> {
        fs::write(self.path("topology.toml"), SITES.to_owned() + &additions.concat())?;
        let topology = Topology::read(&self.path("topology.toml"))?;
        let paths = Paths {
            out: self.0.path().to_owned(),
            authorities: self.path("authorities"),
            kmsd: "true".into(),
        };
        write(&topology, &paths)?;
        Ok(warnings(&topology, &paths.out)?.join("\n"))
    }
}

#[test]
fn new_witness_gets_no_secret_even_of_an_unknown_section() -> anyhow::Result<()> {
    for (platform, file) in PLATFORMS {
        let out = Out::new()?;
        for _ in 0..2 {
            assert_eq!(out.generate(&[platform, WITNESS])?, "");
        }

        let config = fs::read_to_string(out.path(file))?;
        assert!(!config.contains("of-sites"), "{config}");
        assert!(
            config.contains("json") && config.contains("approvals"),
            "{config}"
        );
        let site = fs::read_to_string(out.path("east/node-1/kmsd.toml"))?;
        assert_eq!(
            site.matches("of-sites").count(),
            SITES.matches("of-sites").count()
        );
    }
    Ok(())
}

#[test]
fn existing_witness_keeps_its_storage_until_that_is_turned_off() -> anyhow::Result<()> {
    for (platform, file) in PLATFORMS {
        // Release 0.5.0 gave a witness the settings of a site.
        let out = Out::new()?;
        out.generate(&[platform, SEAL])?;

        for _ in 0..2 {
            let warned = out.generate(&[platform, SEAL, WITNESS])?;
            for text in ["`backup = false`", "s3-of-sites", "aws-of-sites", "key-of-sites"] {
                assert!(warned.contains(text), "{text}: {warned}");
            }
            assert!(!warned.contains("tls/"), "{warned}");

            let config = fs::read_to_string(out.path(file))?;
            for text in ["shamir", "backups-of-sites", "audit-of-sites", "s3-of-sites"] {
                assert!(config.contains(text), "{text}: {config}");
            }
            assert_eq!(config.matches("of-sites").count(), 3, "{config}");
        }

        let off = "region_settings.third = { backup = false, audit.archive = false }\n";
        let warned = out.generate(&[platform, SEAL, WITNESS, off])?;
        assert!(
            warned.contains("s3-of-sites") && !warned.contains("keeps"),
            "{warned}"
        );
        let config = fs::read_to_string(out.path(file))?;
        assert!(
            !config.contains("of-sites") && !config.contains("false"),
            "{config}"
        );

        fs::remove_file(out.path("third/credentials-to-change.txt"))?;
        assert_eq!(out.generate(&[platform, SEAL, WITNESS])?, "");
    }
    Ok(())
}

#[test]
fn bucket_of_a_witness_needs_its_own_credential() -> anyhow::Result<()> {
    let out = Out::new()?;
    let bucket = "region_settings.third.backup.url = 's3://own/kms'\n";
    let error = out.generate(&[WITNESS, bucket]).unwrap_err().to_string();
    assert!(error.contains("object_store.credentials_file"), "{error}");

    let credential = "node_settings.third.1.object_store.credentials_file = 'own'\n";
    for _ in 0..2 {
        assert_eq!(out.generate(&[WITNESS, bucket, credential])?, "");
    }
    let config: Table = read_toml(&out.path("third/node-1/kmsd.toml"))?;
    assert_eq!(config["backup"]["keep"].as_integer(), Some(9));
    assert_eq!(
        config["object_store"]["endpoint"].as_str(),
        Some("https://s3.test")
    );
    assert!(!config.to_string().contains("of-sites"), "{config}");
    Ok(())
}

#[test]
fn kmip_clients_are_not_sent_to_a_witness() -> anyhow::Result<()> {
    let topology: Topology = toml::from_str(&format!("{SITES}{WITNESS}"))?;
    assert_eq!(
        Vec::from_iter(topology.kmip_endpoints()?.into_keys()),
        ["east", "west"]
    );
    Ok(())
}

/// Secrets are always in files, and the reference page has every setting. So this fails if a section that is
/// inherited as a whole gains a secret.
#[test]
fn inherited_paths_belong_to_the_node_itself() {
    let page = include_str!("../../../../docs/reference/configuration.md");
    let mut sections = Vec::new();
    let mut inherited = Vec::new();
    for line in page.lines() {
        if line.starts_with("### ") {
            sections = line
                .split('`')
                .skip(1)
                .step_by(2)
                .map(|name| name.trim_matches(['[', ']']))
                .collect();
        }
        let Some((key, _)) = line.trim_start_matches("| `").split_once("` | path") else {
            continue;
        };

        for section in sections.iter().filter(|section| **section != "seal") {
            let path = format!("{section}.{key}");
            let mut config = Table::new();
            set(&mut config, &path, &Value::from("file"));
            if get(&restrict(&config, &Table::new()), &path).is_some() {
                inherited.push(key);
            }
        }
    }

    inherited.dedup();
    assert_eq!(inherited, ["certificate", "key", "ca", "crl", "folder"]);
}
