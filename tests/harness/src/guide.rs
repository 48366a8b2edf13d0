//! Follows an integration guide as a reader would: in Bash, with the real programs, one section at a time.

use crate::calls::{SETTLED, kmsctl_json};
use crate::cluster::{ACCOUNT, Cluster};
use crate::documented_commands::fenced_blocks;
use crate::failover::pair_as_stand_ins;
use crate::files::private_folder;
use crate::interop::python;
use crate::programs;
use crate::summary::skipped;
use crate::test_cluster::{TestCluster, long};
use crate::wait::until;
use anyhow::{Context, ensure};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::process::{Child, Command};

/// The regions in the guides.
pub const REGIONS: [&str; 2] = ["us-east-1", "eu-west-1"];

/// The first section of every guide that creates an access key.
pub const CREATE_USER: &str = "## 1. Create the key and the user";

/// The script that this section runs.
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/create-key-and-user");

/// The time limit of a script. Those of the long tier handle thousands of keys.
fn done_within() -> Duration {
    Duration::from_secs(if long() { 1_800 } else { 180 })
}

/// Returns whether the AWS CLI and these programs of `CONCORD_PROGRAMS` are installed. If not, reports
/// `topic` as skipped.
pub fn is_installed_or_skip(topic: &str, programs: &[&str]) -> bool {
    let folder = std::env::var_os("CONCORD_PROGRAMS").map(PathBuf::from);
    let exists = |name: &str| folder.as_ref().is_some_and(|folder| folder.join(name).is_file());
    if python().is_none() {
        skipped(topic, "CONCORD_PYTHON is not set");
    } else if let Some(name) = programs.iter().find(|name| !exists(name)) {
        skipped(topic, &format!("CONCORD_PROGRAMS has no {name}"));
    } else {
        return true;
    }
    false
}

/// Starts one node in each region, with TLS and a private CA for AWS clients.
pub async fn start_cluster(test: &str, regions: &[&str]) -> anyhow::Result<TestCluster> {
    TestCluster::start_with(test, regions, 1, |plan| plan.http_tls = true).await
}

/// Like [`start_cluster`] with both [`REGIONS`], but they are partners, and copy the account's ordinary keys.
pub async fn start_partners(test: &str) -> anyhow::Result<TestCluster> {
    let cluster = TestCluster::make(test, &REGIONS, 1, |plan| plan.http_tls = true).await?;
    pair_as_stand_ins(&cluster)?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;

    let [home, partner] = REGIONS;
    for command in [
        &["--context", home, "council", "form"][..],
        &["--context", home, "accounts", "protect", ACCOUNT],
        &["--context", partner, "accounts", "protect", ACCOUNT],
    ] {
        until(&command.join(" "), SETTLED, || async { cluster.kmsctl(command) }).await?;
    }
    Ok(cluster)
}

/// A guide, and the reader's working folder.
pub struct Guide<'a> {
    cluster: &'a Cluster,
    page: String,
    folder: PathBuf,
    /// Variables that the guide tells the reader to provide.
    pub environment: Vec<(&'static str, OsString)>,
}

impl<'a> Guide<'a> {
    /// Does what "Before you start" in docs/guides/integrations.md describes. The page's folders in `/etc`
    /// and `/run` become the working folder.
    pub async fn new(cluster: &'a Cluster, page: &str) -> anyhow::Result<Self> {
        cluster.create_aws_profiles().await?;
        let folder = cluster.folder().join("guide");
        private_folder(&folder)?;
        std::fs::copy(cluster.client_ca(), folder.join("ca.pem"))?;
        std::fs::copy(SCRIPT, folder.join("create-key-and-user"))?;
        let mut page = page.to_owned();
        for region in cluster.regions() {
            let endpoint = cluster.http_endpoint(region).context("the region has no node")?;
            page = page.replace(&format!("https://kms.{region}.internal:7106"), &endpoint);
        }
        for path in ["/etc/concord-kubernetes", "/run/concord-kubernetes"] {
            page = page.replace(path, &folder.display().to_string());
        }
        Ok(Self {
            cluster,
            page,
            folder,
            environment: Vec::new(),
        })
    }

    /// Returns the path of a file in the working folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Returns the section's first block in `language`.
    pub fn block(&self, heading: &str, language: &str) -> anyhow::Result<String> {
        let mut blocks = fenced_blocks(&self.page, heading)?.into_iter();
        let found = blocks.find(|(found, _)| *found == language);
        let (_, text) = found.with_context(|| format!("{heading:?} has no {language} block"))?;
        ensure!(!text.contains(".internal"), "a host was not replaced:\n{text}");
        Ok(text)
    }

    /// Saves the section's first block in `language` as the file `name`.
    pub fn save(&self, heading: &str, language: &str, name: &str) -> anyhow::Result<()> {
        Ok(std::fs::write(self.path(name), self.block(heading, language)?)?)
    }

    /// Runs a section as the account's administrator.
    pub async fn administer(&self, heading: &str) -> anyhow::Result<()> {
        self.administer_with(&self.block(heading, "sh")?).await
    }

    /// Runs commands as the account's administrator.
    pub async fn administer_with(&self, script: &str) -> anyhow::Result<()> {
        let mut command = self.shell(script)?;
        programs::with_profiles(&mut command, self.cluster);
        command
            .env("AWS_PROFILE", format!("concord-{}", REGIONS[0]))
            .env("AWS_CA_BUNDLE", self.cluster.client_ca())
            .env("KMSCTL_CONFIG", self.cluster.kmsctl_config());
        programs::run(script, &mut command, done_within()).await.map(drop)
    }

    /// Runs a section without the administrator's credentials. The output must have each line of the
    /// section's `text` block, apart from spacing.
    pub async fn run(&self, heading: &str) -> anyhow::Result<()> {
        let output = self.run_script(&self.block(heading, "sh")?).await?;
        let blocks = fenced_blocks(&self.page, heading)?;
        let expected = blocks.iter().filter(|(language, _)| *language == "text");
        for line in expected.flat_map(|(_, text)| text.lines()) {
            let is_same = |actual: &str| actual.split_whitespace().eq(line.split_whitespace());
            ensure!(
                output.lines().any(is_same),
                "{heading:?} shows {line:?}, but the output is:\n{output}"
            );
        }
        Ok(())
    }

    /// Runs commands without the administrator's credentials, and returns their output and errors.
    pub async fn run_script(&self, script: &str) -> anyhow::Result<String> {
        let done = programs::run(script, &mut self.shell(script)?, done_within()).await?;
        Ok(format!("{}\n{}", done.output, done.errors))
    }

    /// Starts a script whose last command is a server, which logs to the file `log`. The server replaces the
    /// shell, so dropping the result kills it.
    pub fn start(&self, script: &str, log: &str) -> anyhow::Result<Child> {
        let script = script.trim_end().replace("\\\n", " ");
        let (preparation, server) = script.rsplit_once('\n').unwrap_or(("", &script));
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.path(log))?;
        let mut command = self.shell(&format!("{preparation}\nexec {server}"))?;
        Ok(command.stdout(log.try_clone()?).stderr(log).spawn()?)
    }

    /// Checks in a region's audit trail that `user` has used the key `alias` with every action of the guide's
    /// policy, and was denied nothing. The policy is therefore sufficient and minimal.
    pub fn assert_policy_is_exact(&self, region: &str, user: &str, alias: &str) -> anyhow::Result<()> {
        let script = self.block(CREATE_USER, "sh")?;
        let actions = script
            .split_whitespace()
            .skip_while(|word| *word != "--allow")
            .nth(1);
        let allowed: BTreeSet<&str> = actions.context("the guide allows nothing")?.split(',').collect();
        let key = key_id(self.cluster, region, alias)?;
        let records = audit_records(self.cluster, region, user)?;
        let denied = records.iter().find(|record| {
            let code = record["errorCode"].as_str();
            code.is_some_and(|code| code.starts_with("AccessDenied"))
        });
        ensure!(denied.is_none(), "{denied:?}");
        let used: BTreeSet<&str> = records
            .iter()
            .filter(|record| record["errorCode"].is_null() && record["resources"].to_string().contains(&key))
            .filter_map(|record| record["eventName"].as_str())
            .collect();
        ensure!(
            !used.is_empty() && used == allowed,
            "{user} used {used:?}, but may use {allowed:?}"
        );
        Ok(())
    }

    fn shell(&self, script: &str) -> anyhow::Result<Command> {
        let python = PathBuf::from(python().context("CONCORD_PYTHON is not set")?);
        let beside = [python.parent(), self.cluster.binaries().kmsctl.parent()];
        let mut path: Vec<PathBuf> = beside.into_iter().flatten().map(Path::to_owned).collect();
        for variable in ["CONCORD_PROGRAMS", "CONCORD_KUBERNETES", "PATH"] {
            path.extend(std::env::var_os(variable).iter().flat_map(std::env::split_paths));
        }
        let mut command = programs::command("bash");
        command
            .args(["-euo", "pipefail", "-c", script])
            .current_dir(&self.folder)
            .env_clear()
            .env("PATH", std::env::join_paths(path)?)
            .env("HOME", &self.folder)
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("CHECKPOINT_DISABLE", "1")
            .envs(self.environment.iter().cloned());
        Ok(command)
    }
}

/// Returns the id of the key that `alias` names in `region`.
pub fn key_id(cluster: &Cluster, region: &str, alias: &str) -> anyhow::Result<String> {
    let key = kmsctl_json(cluster, region, &["keys", "describe", alias])?;
    let id = key["KeyMetadata"]["KeyId"].as_str();
    Ok(id.with_context(|| format!("no key id in {key}"))?.to_owned())
}

/// Returns the audit records of the calls that `user` made in `region`.
pub fn audit_records(cluster: &Cluster, region: &str, user: &str) -> anyhow::Result<Vec<Value>> {
    let search = [
        "--context",
        region,
        "audit",
        "search",
        "--user",
        user,
        "--lines",
        "--limit",
        "1000",
    ];
    let lines = cluster.kmsctl(&search)?;
    Ok(lines
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()?)
}

/// Returns whether `bytes` contain `text`.
pub fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}
