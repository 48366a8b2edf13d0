//! Restores a site from a copy of its objects in the bucket and the operator's secret, while the site keeps running.
//!
//! The copy has the installation's CAs for callers and operators, but its own for replication, so it reaches no peer.

use super::installation::{BACKUPS, SETUP, common_topology, link_credentials};
use super::operator::Operator;
use super::status::Covered;
use super::terminal::Terminal;
use crate::chaos::roster::roster;
use anyhow::Context;
use futures_util::{StreamExt, TryStreamExt, stream};
use kms_harness::calls::SETTLED;
use kms_harness::cluster::{Cluster, Endpoint, Plan};
use kms_harness::files::{private_folder, write_private};
use kms_harness::names::NodeName;
use kms_harness::wait::until;
use kms_object_store::{ErrorKind, Store};
use std::fs;
use std::path::Path;

/// A restored node needs an id above all that its region has used.
const NODE_ID: u64 = 100;
const PORT_BASE: u16 = 7_601;
const DOWNLOADS_AT_ONCE: usize = 16;
const OBJECTS_MAX: usize = 100_000;

/// Returns the number of ciphertexts that the restored site has decrypted.
pub(super) async fn restore(
    operator: &mut Operator,
    site: &'static str,
    covered: Covered,
) -> anyhow::Result<usize> {
    let folder = operator.installation.folder().join("copy");
    let mut plan = Plan::new("prod", &[site], 1, PORT_BASE);
    plan.regions.insert(site.to_owned(), [NODE_ID].into());
    plan.mode = "production".to_owned();
    let copy = Cluster::of_files(&folder.join("prod"), operator.installation.binaries.clone(), plan);
    let node = NodeName::new(site, NODE_ID);

    operator
        .journal
        .note(&format!("claim: restoring a copy of {site}"));
    let result = async {
        download(
            &operator.installation.s3.store(BACKUPS)?,
            site,
            &folder.join(BACKUPS),
        )
        .await?;
        Box::pin(start(operator, &folder, &copy, &node)).await?;
        Box::pin(use_keys(operator, site, &copy, &node, covered)).await
    };
    let result = result.await;
    copy.kill(&node)?;
    let decrypted = result?;
    fs::remove_dir_all(folder)?;
    Ok(decrypted)
}

/// Lists a site's backups and the objects in its folders, each in order.
pub(super) async fn objects_of(store: &Store, site: &str) -> anyhow::Result<Vec<String>> {
    let mut names = Vec::new();
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        let path = |name: String| format!("{folder}/{name}").trim_start_matches('/').to_owned();
        let entries = store.list(&folder, None, OBJECTS_MAX).await?;
        names.extend(entries.into_iter().map(|entry| path(entry.name)));
        let below = store.folders(&folder).await?.into_iter().map(path);
        folders.extend(below.filter(|name| name.contains(site)));
    }
    names.retain(|name| name.contains(site));
    Ok(names)
}

async fn download(store: &Store, site: &str, folder: &Path) -> anyhow::Result<()> {
    let copy = |name: String| async move {
        let file = folder.join(&name);
        private_folder(file.parent().context("the object has no folder")?)?;
        match store.get(&name, u64::MAX).await {
            // The leader deletes old backups.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            bytes => Ok(fs::write(file, bytes?)?),
        }
    };
    let names = stream::iter(objects_of(store, site).await?).map(anyhow::Ok);
    names.try_for_each_concurrent(DOWNLOADS_AT_ONCE, copy).await
}

/// Restores the node, with the shares alone if the site has any, and lifts its fence.
async fn start(operator: &Operator, folder: &Path, copy: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let authorities = folder.join("prod/authorities");
    private_folder(&authorities)?;
    for listener in ["admin", "client", "kmip"] {
        for file in [format!("{listener}-ca.pem"), format!("{listener}-ca-key.pem")] {
            fs::copy(
                operator.installation.prod("authorities").join(&file),
                authorities.join(&file),
            )?;
        }
    }
    let topology = common_topology(copy, &operator.installation.operators)
        + &format!(
            "backup = {{ folder = {:?}, create_folder = false }}\n",
            folder.join(BACKUPS)
        );
    fs::write(folder.join("topology.toml"), topology)?;
    let mut terminal = Terminal::new(folder, copy.binaries(), &operator.journal, 0);
    terminal.run_as("alice", SETUP).await?;
    link_credentials(copy, copy.folder())?;

    let files = copy.node(node);
    let (root_key_id, _) = operator.root_key_ids(&node.region).await?;
    let safe = operator.safe(&node.region);
    let shares = if operator.has_shares(&node.region).await? {
        fs::remove_file(files.folder.join("root.key"))?;
        Some(
            safe.share_files(&root_key_id)
                .context("the operator never got the shares")?,
        )
    } else {
        let key = safe
            .key_file(&root_key_id)
            .context("the operator never got the root key")?;
        write_private(&files.folder.join("root.key"), &fs::read(key)?)?;
        None
    };
    let line = format!(
        "kmsd restore --config {} --raft-address localhost:{} --from-newest{}",
        files.config().display(),
        copy.port(node, Endpoint::Raft),
        shares.as_deref().unwrap_or_default()
    );
    terminal.run_as("alice", &line).await?;
    copy.start(node)?;
    until("the copy to start", SETTLED, || copy.status(node)).await?;
    if let Some(shares) = shares {
        terminal
            .run_as("alice", &format!("kmsctl seal unseal{shares}"))
            .await?;
    }
    copy.region_ready(&node.region).await?;

    let unfence = "kmsctl region unfence --yes --break-glass";
    let request = terminal.json(unfence).await?;
    let approval = request["Approval"]
        .as_str()
        .context("there is no approval code")?;
    terminal
        .run_as("bob", &format!("{unfence} {approval}"))
        .await
        .map(drop)
}

async fn use_keys(
    operator: &Operator,
    site: &'static str,
    copy: &Cluster,
    node: &NodeName,
    covered: Covered,
) -> anyhow::Result<usize> {
    let application = &operator.application;
    let caller = application.caller_at(copy.port(node, Endpoint::Http), site, &application.credentials)?;
    let messages = application.messages()[..covered.messages].to_vec();
    let decrypted = caller.decrypt(&messages).await?;

    if let Some(kmip) = &operator.kmip {
        kmip.find_first(covered.kmip_keys, &roster(copy)?.1, site).await?;
    }
    for credential in &operator.revoked {
        Box::pin(credential.ensure_rejected(copy, node, application)).await?;
    }
    Ok(decrypted)
}
