//! Gives the regions of a test cluster seals, as an operator would. A new cluster has one seal, named `file`.

use crate::calls::{SETTLED, any_kms, create_key, encrypt, kmsctl_json};
use crate::cluster::{ACCOUNT, Cluster, Endpoint};
use crate::files::write_private;
use crate::ledger::decrypt;
use crate::names::NodeName;
use crate::softhsm::{PIN, SoftHsm};
use crate::test_cluster::{TestCluster, append_config};
use crate::wait::until;
use anyhow::{Context, ensure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::task::JoinSet;

pub const REGION: &str = "us-east-1";
pub const OTHER_REGION: &str = "eu-west-1";

/// Starts `REGION` with three nodes, and `OTHER_REGION` with one.
pub async fn two_regions(test: &str) -> anyhow::Result<TestCluster> {
    TestCluster::start_with(test, &[REGION, OTHER_REGION], 2, |plan| {
        plan.regions.insert(REGION.to_owned(), [1, 2, 3].into());
        plan.regions.insert(OTHER_REGION.to_owned(), [1].into());
    })
    .await
}

/// Runs `kmsctl seal` in a region.
pub fn seal(cluster: &Cluster, region: &str, arguments: &[&str]) -> anyhow::Result<String> {
    cluster.kmsctl(&[&["--context", region, "seal"], arguments].concat())
}

/// Asserts that a command has failed with all of `words` in its error.
#[track_caller]
pub fn assert_fails(result: anyhow::Result<String>, words: &[&str]) {
    let error = format!("{:#}", result.unwrap_err());
    // An error of kmsctl starts with the arguments, which must not satisfy the check.
    let printed = match error.split_once("): ") {
        Some((_, printed)) if error.starts_with("kmsctl ") => printed,
        _ => error.as_str(),
    };
    assert!(
        words.iter().all(|word| printed.contains(word)),
        "{words:?} is not in: {printed}"
    );
}

/// Appends a table to the configuration of every node in a region.
pub fn configure(cluster: &Cluster, region: &str, toml: &str) -> anyhow::Result<()> {
    cluster
        .nodes_of(region)
        .iter()
        .try_for_each(|node| append_config(cluster, node, toml))
}

/// Returns the configuration of a `pkcs11` seal, and writes its PIN file.
pub fn pkcs11_entry(cluster: &Cluster, name: &str, hsm: &SoftHsm) -> anyhow::Result<String> {
    let (member, pin_file) = (hsm.member(), cluster.folder().join(format!("{name}.pin")));
    write_private(&pin_file, PIN.as_bytes())?;
    let variables: Vec<String> = member
        .environment
        .iter()
        .map(|(name, value)| format!("{name} = {value:?}"))
        .collect();
    Ok(format!(
        "[seal.{name}]\nprovider = \"pkcs11\"\nmodule = {:?}\ntoken_label = {:?}\npin_file = {pin_file:?}\n\
         environment = {{ {} }}",
        member.module,
        member.token_label,
        variables.join(", ")
    ))
}

pub fn add_pkcs11(cluster: &Cluster, region: &str, name: &str, hsm: &SoftHsm) -> anyhow::Result<()> {
    configure(cluster, region, &pkcs11_entry(cluster, name, hsm)?)?;
    seal(cluster, region, &["add", name]).map(drop)
}

/// Adds a `file` seal, with the file `NAME.key` in each node's folder.
pub fn add_file(cluster: &Cluster, region: &str, name: &str) -> anyhow::Result<()> {
    configure(
        cluster,
        region,
        &format!("[seal.{name}]\nprovider = \"file\"\npath = \"{name}.key\""),
    )?;
    seal(cluster, region, &["add", name]).map(drop)
}

/// Adds a `kms` seal with a new key in `other_region`.
pub async fn add_kms(cluster: &Cluster, region: &str, name: &str, other_region: &str) -> anyhow::Result<()> {
    // A user can have only two access keys, so all seals share one.
    let file = cluster.folder().join("seal-credentials");
    if !file.exists() {
        let credentials = cluster.create_administrator(ACCOUNT).await?;
        let (id, secret) = (credentials.access_key_id, credentials.secret_access_key);
        let profile = format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n");
        write_private(&file, profile.as_bytes())?;
    }
    let key_id = create_key(&mut any_kms(cluster, other_region)?, false).await?;
    let endpoint = cluster.address(&cluster.nodes_of(other_region)[0], Endpoint::Http);
    let entry = format!(
        "[seal.{name}]\nprovider = \"kms\"\nkey_id = {key_id:?}\nregion = {other_region:?}\n\
         credentials_file = {file:?}\nendpoint = {endpoint:?}"
    );
    configure(cluster, region, &entry)?;
    seal(cluster, region, &["add", name]).map(drop)
}

/// Returns the folder into which [`add_shamir`] writes the shares.
pub fn shares_folder(cluster: &Cluster, region: &str, name: &str) -> PathBuf {
    cluster.folder().join(format!("{region}-{name}-shares"))
}

/// Adds a `shamir` seal that two of its three shares open, and returns the share files in order.
pub fn add_shamir(cluster: &Cluster, region: &str, name: &str) -> anyhow::Result<Vec<PathBuf>> {
    let folder = shares_folder(cluster, region, name);
    let options = [
        "--provider",
        "shamir",
        "--shares",
        "3",
        "--threshold",
        "2",
        "--shares-out",
        text(&folder),
    ];
    seal(cluster, region, &[&["add", name][..], &options].concat())?;
    files_in(&folder)
}

/// Adds a `passphrase` seal, and returns the file with the passphrase.
pub fn add_passphrase(cluster: &Cluster, region: &str, name: &str) -> anyhow::Result<PathBuf> {
    let file = cluster.folder().join(format!("{region}-{name}.passphrase"));
    write_private(&file, b"correct horse battery staple\n")?;
    seal(
        cluster,
        region,
        &[
            "add",
            name,
            "--provider",
            "passphrase",
            "--passphrase-file",
            text(&file),
        ],
    )?;
    Ok(file)
}

pub fn remove(cluster: &Cluster, region: &str, name: &str) -> anyhow::Result<String> {
    seal(cluster, region, &["remove", name, "--yes"])
}

/// Runs `kmsctl seal unseal` with share files.
pub fn unseal(cluster: &Cluster, region: &str, shares: &[PathBuf]) -> anyhow::Result<String> {
    let options = shares.iter().flat_map(|file| ["--share-file", text(file)]);
    seal(
        cluster,
        region,
        &["unseal"].into_iter().chain(options).collect::<Vec<_>>(),
    )
}

/// Kills and starts nodes.
pub fn restart(cluster: &Cluster, nodes: &[NodeName]) -> anyhow::Result<()> {
    cluster.kill_all(nodes)?;
    nodes.iter().try_for_each(|node| cluster.start(node))
}

pub fn restart_all(cluster: &Cluster, region: &str) -> anyhow::Result<()> {
    restart(cluster, &cluster.nodes_of(region))
}

/// Waits until a node is sealed for a reason that contains `words`, and returns the reason.
pub async fn sealed_reason(cluster: &Cluster, node: &NodeName, words: &str) -> anyhow::Result<String> {
    until(
        &format!("{node} to be sealed with {words:?}"),
        SETTLED,
        || async {
            let status = cluster.status(node).await?;
            let reason = status.not_serving_reason.unwrap_or_default();
            let is_sealed = status.seals.is_some_and(|seals| seals.sealed) && reason.starts_with("sealed: ");
            ensure!(is_sealed && reason.contains(words), "its reason is {reason:?}");
            Ok(reason)
        },
    )
    .await
}

/// Waits until every node of a region is sealed.
pub async fn all_sealed(cluster: &Cluster, region: &str) -> anyhow::Result<()> {
    for node in cluster.nodes_of(region) {
        sealed_reason(cluster, &node, "").await?;
    }
    Ok(())
}

/// Returns the names of each node's seals in `REGION`.
pub fn seal_names(cluster: &Cluster) -> anyhow::Result<Vec<Vec<String>>> {
    let status = kmsctl_json(cluster, REGION, &["seal", "status"])?;
    let names = |node: &Value| {
        node["Seals"]
            .as_array()
            .unwrap()
            .iter()
            .map(|seal| seal["Name"].as_str().unwrap().to_owned())
            .collect()
    };
    Ok(status["Nodes"]
        .as_array()
        .context("no nodes")?
        .iter()
        .map(names)
        .collect())
}

/// Waits until the problems of `kmsctl status` in `REGION`, apart from backups, councils and free space, are
/// exactly `codes`. Returns them.
pub async fn problems(cluster: &Cluster, codes: &[&str]) -> anyhow::Result<Vec<Value>> {
    until(&format!("the problems {codes:?}"), SETTLED, || async {
        let mut command = Command::new(&cluster.binaries().kmsctl);
        command.arg("--config").arg(cluster.kmsctl_config());
        let output = command
            .args(["status", "--output", "json", "--timeout", "10s"])
            .output()?;
        let report: Value = serde_json::from_slice(&output.stdout)?;
        let mut found = report["Problems"].as_array().context("no problems")?.clone();
        let unrelated = ["backup_not_configured", "no_council", "disk_low"];
        found.retain(|problem| {
            problem["Region"] == REGION && !unrelated.iter().any(|code| problem["Code"] == *code)
        });
        ensure!(
            found.iter().map(|problem| &problem["Code"]).eq(codes.iter()),
            "{report:#}"
        );
        Ok(found)
    })
    .await
}

/// Returns the paths in a folder, in order.
pub fn files_in(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = folder
        .read_dir()?
        .map(|entry| Ok(entry?.path()))
        .collect::<anyhow::Result<Vec<_>>>()?;
    files.sort();
    Ok(files)
}

pub fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// A ciphertext that shows whether a region still has its keys.
pub struct Witness {
    region: String,
    key_id: String,
    ciphertext: Vec<u8>,
}

impl Witness {
    pub async fn create(cluster: &Cluster, region: &str) -> anyhow::Result<Self> {
        let mut kms = any_kms(cluster, region)?;
        let key_id = create_key(&mut kms, false).await?;
        Ok(Self {
            ciphertext: encrypt(&mut kms, &key_id, b"kept").await?,
            region: region.to_owned(),
            key_id,
        })
    }

    /// Waits until every node of the region decrypts the ciphertext.
    pub async fn check(&self, cluster: &Cluster) -> anyhow::Result<()> {
        for node in cluster.nodes_of(&self.region) {
            let decrypting = || async { decrypt(&mut cluster.kms(&node)?, &self.ciphertext).await };
            ensure!(until(&format!("{node} to decrypt"), SETTLED, decrypting).await? == b"kept");
        }
        Ok(())
    }

    /// Runs `work` while every node receives calls without retries. Fails if one call fails, and otherwise
    /// returns the result of `work` and the number of calls.
    pub async fn under_load<T>(
        &self,
        cluster: &Cluster,
        work: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<(T, usize)> {
        let (stop, mut callers) = (Arc::new(AtomicBool::new(false)), JoinSet::new());
        for node in cluster.nodes_of(&self.region) {
            let (mut kms, key_id, stop) = (cluster.kms(&node)?, self.key_id.clone(), Arc::clone(&stop));
            callers.spawn(async move {
                let mut calls = 0;
                while calls == 0 || !stop.load(Ordering::Relaxed) {
                    let key_id = if calls % 50 == 0 {
                        create_key(&mut kms, false).await?
                    } else {
                        key_id.clone()
                    };
                    encrypt(&mut kms, &key_id, b"load").await?;
                    calls += 1;
                    // This sets the rate, and leaves processor time for the seals.
                    tokio::time::sleep(std::time::Duration::from_millis(20)).await;
                }
                anyhow::Ok(calls)
            });
        }
        let result = work.await;
        stop.store(true, Ordering::Relaxed);
        let calls = callers
            .join_all()
            .await
            .into_iter()
            .sum::<anyhow::Result<usize>>();
        Ok((result?, calls.context("a call failed")?))
    }
}
