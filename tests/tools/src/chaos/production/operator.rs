//! The operator's tasks, as the manual describes them, and the operator's mistakes.

use super::application::Application;
use super::credentials::{Credential, Grantee, kmip_ca};
use super::installation::{
    APPLY, BACKUPS, Installation, RECOVER, SETUP, SITES, link_credentials, other_site,
};
use super::journal::Journal;
use super::plan::{Delay, Step, Task};
use super::safe::Safe;
use super::status;
use super::terminal::Terminal;
use crate::chaos::history::History;
use crate::chaos::plan::one_of;
use crate::chaos::traffic::kmip::KmipLoad;
use anyhow::Context;
use kms_harness::calls::SETTLED;
use kms_harness::files::write_private;
use kms_harness::names::NodeName;
use kms_harness::packet_filter::{start_all_nodes, start_node};
use kms_harness::test_cluster::append_config;
use kms_harness::wait::until;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The name of the seal of shares.
pub(super) const SHARES: &str = "recovery";

/// The operator, and everything that the operator knows.
pub(super) struct Operator {
    pub(super) installation: Installation,
    pub(super) terminal: Terminal,
    pub(super) journal: Journal,
    pub(super) random: SmallRng,
    pub(super) application: Arc<Application>,
    /// `None` until the set-up is complete.
    pub(super) kmip: Option<Arc<KmipLoad>>,
    /// `None` until the set-up is complete.
    pub(super) grantee: Option<Grantee>,
    /// The credentials whose revocation was acknowledged.
    pub(super) revoked: Vec<Credential>,
    /// The number of names that credentials have used.
    pub(super) names: u64,
    /// The number of failovers after which the successor has created a key and a grant.
    pub(super) managed_failovers: usize,
    pub(super) flap_for: Duration,
}

impl Operator {
    /// Sets the installation up, and starts its callers. Dropping the tasks stops them.
    pub(super) async fn set_up(
        mut installation: Installation,
        journal: &Journal,
        history: &Arc<History>,
        seed: u64,
    ) -> anyhow::Result<(Self, JoinSet<()>)> {
        let mut terminal = Terminal::new(installation.folder(), &installation.binaries, journal, seed);
        terminal.run(SETUP).await?;
        let cluster = installation.cluster();
        link_credentials(&cluster, &installation.prod(""))?;
        for site in SITES {
            Safe::of(installation.folder(), site)
                .keep_first_key(&installation.prod(site).join("root.key"))?;
        }
        for node in cluster.nodes() {
            installation.install_new(&node)?;
        }
        start_all_nodes(&cluster)?;
        let roster = installation.roster()?;
        installation.update_clients()?;
        terminal.insist(APPLY).await?;

        let profile = format!("prod-{}", SITES[0]);
        let credentials =
            kms_client::read_aws_credentials(&installation.prod("aws/credentials"), Some(&profile))?;
        let mut operator = Self {
            application: Application::new(credentials, &cluster.client_ca()),
            installation,
            terminal,
            journal: journal.clone(),
            random: SmallRng::seed_from_u64(seed),
            kmip: None,
            grantee: None,
            revoked: Vec::new(),
            names: 0,
            managed_failovers: 0,
            flap_for: Duration::ZERO,
        };
        for site in SITES {
            let caller = operator.application.caller(site)?;
            let message = until("the first key", SETTLED, || caller.encrypt_under_new_key()).await?;
            operator.application.messages().push(message);
        }
        operator.grantee = Some(operator.add_grantee().await?);
        let files = operator.add_kmip_client("orders", "database").await?;
        let (kmip, mut tasks) = KmipLoad::start_as(kmip_ca(&cluster), files, seed, history, &roster).await?;
        operator.kmip = Some(kmip);
        operator.application.start(history, &mut tasks)?;
        status::await_ok(&mut operator, Delay::Usual).await?;
        Ok((operator, tasks))
    }

    /// Performs a task. `credential` is the result of [`Self::prepare`].
    pub(super) async fn perform(
        &mut self,
        step: &Step,
        credential: Option<Credential>,
    ) -> anyhow::Result<()> {
        let region = step.region;
        match step.task {
            Task::RenewCertificates => {
                self.insist("kmsctl certificates renew topology.toml --out prod --force")
                    .await
            }
            Task::ChangeSeals => {
                if self.has_shares(region).await? {
                    self.insist(&format!("kmsctl -c {region} seal remove {SHARES} --yes"))
                        .await
                } else {
                    self.insist(&self.add_shares(region)).await
                }
            }
            Task::RotateRootKey => self.rotate_root_key(region).await,
            Task::RotateWrappingKey => {
                self.insist(&format!("kmsctl -c {region} region rotate-wrapping-key"))
                    .await
            }
            Task::ReplaceNode => self.replace_node(region).await,
            Task::FailOver => self.fail_over(region).await,
            Task::Restore => self.restore(region).await,
            Task::Flap => Box::pin(self.flap(step)).await,
            Task::RevokeOperator
            | Task::RevokeKmipClient
            | Task::BlockAccessKey
            | Task::DeleteAccessKey
            | Task::DeletePolicy
            | Task::RevokeGrant
            | Task::DisableKey => {
                let credential = credential.context("there is nothing to revoke")?;
                // Deleting something twice is an error.
                let gone: &[&str] = match step.task {
                    Task::DeletePolicy => &["NoSuchEntity"],
                    Task::RevokeGrant | Task::DeleteAccessKey => &["NotFoundException"],
                    _ => &[],
                };
                self.terminal.insist_unless(&credential.revocation, gone).await?;
                self.revoked.push(credential);
                Ok(())
            }
            Task::OmitPrivateKey | Task::MistypeSetting | Task::LoseRootKeyFile => {
                self.damage_node(step).await
            }
            Task::AlterBackup | Task::DeleteBackupFile => self.damage_store(step).await,
        }
    }

    async fn insist(&mut self, line: &str) -> anyhow::Result<()> {
        self.terminal.insist(line).await.map(drop)
    }

    pub(super) fn some_node(&mut self, region: &str) -> anyhow::Result<NodeName> {
        let nodes = self.installation.cluster().nodes_of(region);
        one_of(&nodes, &mut self.random)
            .cloned()
            .context("the region has no nodes")
    }

    pub(super) fn safe(&self, region: &str) -> Safe {
        Safe::of(self.installation.folder(), region)
    }

    /// Runs a command that changes nothing, until it succeeds. No mishap disturbs it.
    async fn look_up(&self, line: &str) -> anyhow::Result<Value> {
        let line = format!("{line} --output json");
        let output = until(&line, SETTLED, || async {
            let result = self.terminal.run_as("alice", &line).await;
            if result.is_err() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            result
        });
        Ok(serde_json::from_str(&output.await?)?)
    }

    /// Returns the id of the region's root key, and that of the new one during a rotation.
    pub(super) async fn root_key_ids(&self, region: &str) -> anyhow::Result<(String, Option<String>)> {
        let keys = self
            .look_up(&format!("kmsctl -c {region} region key-hierarchy"))
            .await?;
        let id = |value: &Value| value.as_str().map(str::to_owned);
        Ok((
            id(&keys["RootKeyId"]).context("the region has no root key")?,
            id(&keys["RootKeyRotation"]["NewRootKeyId"]),
        ))
    }

    pub(super) async fn has_shares(&self, region: &str) -> anyhow::Result<bool> {
        let seals = self.look_up(&format!("kmsctl -c {region} seal status")).await?;
        Ok(seals.to_string().contains(&format!("{SHARES:?}")))
    }

    /// Returns the command that creates the seal of shares, or gives it to the nodes that lack it.
    pub(super) fn add_shares(&self, region: &str) -> String {
        format!(
            "kmsctl -c {region} seal add {SHARES} --provider shamir{}",
            self.safe(region).shares_out()
        )
    }

    /// Begins a rotation and continues it once. If it then waits, status must say so.
    async fn rotate_root_key(&mut self, region: &str) -> anyhow::Result<()> {
        let safe = self.safe(region);
        let mut line = format!("kmsctl -c {region} seal rotate --yes{}", safe.key_file_out());
        if self.has_shares(region).await? {
            line += &safe.shares_out();
        }
        self.terminal
            .insist_unless(&line, &["already in progress"])
            .await?;
        let line = self.continue_rotation(region).await?;
        let waiting = ["no progress", "waiting for", "no root key rotation"];
        self.terminal.insist_unless(&line, &waiting).await.map(drop)
    }

    /// Returns the command that presents a rotation's secrets, or cancels the rotation if they were not saved.
    pub(super) async fn continue_rotation(&self, region: &str) -> anyhow::Result<String> {
        let (current, new) = self.root_key_ids(region).await?;
        let (safe, id) = (self.safe(region), new.unwrap_or(current));
        let shares = if self.has_shares(region).await? {
            safe.share_files(&id)
                .filter(|options| options.matches("--share-file").count() >= 3)
        } else {
            Some(String::new())
        };
        Ok(match safe.key_file(&id).zip(shares) {
            Some((file, shares)) => format!(
                "kmsctl -c {region} seal rotate --resume --wait 5s --key-file {}{shares}",
                file.display()
            ),
            None => format!("kmsctl -c {region} seal rotate --cancel"),
        })
    }

    /// Gives setup's folder the current root key, as the manual demands after a rotation.
    pub(super) async fn file_root_key(&mut self, region: &str) -> anyhow::Result<()> {
        let (id, _) = self.root_key_ids(region).await?;
        let kept = self.safe(region).key_file(&id);
        let key = fs::read(kept.with_context(|| format!("the operator never got root key {id}"))?)?;
        let file = self.installation.prod(region).join("root.key");
        if fs::read(&file)? != key {
            write_private(&file, &key)?;
            for node in self.installation.cluster().nodes_of(region) {
                fs::remove_file(self.installation.generated(&node).join("root.key"))?;
            }
            self.terminal.run(SETUP).await?;
        }
        Ok(())
    }

    /// Recovers a node that has lost its disk, or replaces a running one with a new machine.
    async fn replace_node(&mut self, region: &str) -> anyhow::Result<()> {
        let (old, before) = (self.some_node(region)?, self.installation.cluster());
        if self.random.random() {
            self.journal.note(&format!("{old} has lost its disk"));
            before.kill(&old)?;
            fs::remove_dir_all(before.node(&old).data())?;
            start_node(&before, &old)?;
            return self.recover_from("add_node").await;
        }

        let new = self.installation.replace_in_topology(&old)?;
        self.journal.note(&format!("{new} replaces {old}"));
        self.insist(SETUP).await?;
        self.installation.install_new(&new)?;
        start_node(&self.installation.cluster(), &new)?;
        self.insist(APPLY).await?;
        self.installation.update_clients()?;
        before.kill(&old)?;
        Ok(fs::remove_dir_all(before.node(&old).data())?)
    }

    /// Waits until the plan has `action`. Then runs `kmsctl recover`, kills it at a random moment, and repeats it.
    async fn recover_from(&mut self, action: &str) -> anyhow::Result<()> {
        until(action, SETTLED, || async {
            let plan = status::plan(self).await?;
            anyhow::ensure!(
                plan.iter().any(|step| step.action == action),
                "the plan lacks {action}"
            );
            Ok(())
        })
        .await?;

        let moment = Duration::from_millis(self.random.random_range(50..6_000));
        self.terminal.interrupt(RECOVER, moment).await;

        // A problem that remains is left to the advice of status.
        let unhealthy = ["something is failing"];
        self.terminal.insist_unless(RECOVER, &unhealthy).await.map(drop)
    }

    /// Fails over from a site, and then rotates a key, creates a key and uses grants at the successor.
    async fn fail_over(&mut self, lost: &'static str) -> anyhow::Result<()> {
        let cluster = self.installation.cluster();
        self.journal.note(&format!("{lost} is down"));
        cluster.kill_all(&cluster.nodes_of(lost))?;
        let successor = other_site(lost);
        self.recover_from("fail_over").await?;

        let messages = self.application.messages().clone();
        let first = messages.iter().find(|message| message.owner == lost);
        let key = &first.context("the site has no key")?.key;
        let caller = self.application.caller(lost)?;
        until("a rotation at the partner", SETTLED, || {
            caller.call("RotateKeyOnDemand", json!({ "KeyId": key }))
        })
        .await?;
        let message = until("a call at the partner", SETTLED, || caller.encrypt(key)).await?;
        self.application.messages().push(message);

        let message = until("a new key at the successor", SETTLED, || {
            caller.encrypt_under_new_key()
        })
        .await?;
        self.application.messages().push(message.clone());

        let report = format!(
            "   {successor} has created {} and a grant, and the grants of {lost} work there",
            message.key
        );
        Box::pin(self.extend_grantee(message)).await?;
        self.journal.announce(&report);
        self.managed_failovers += 1;
        Ok(())
    }

    /// Fails over from a site, and starts its nodes again without their data.
    async fn restore(&mut self, region: &'static str) -> anyhow::Result<()> {
        self.fail_over(region).await?;
        self.journal.note(&format!("{region} has lost its disks"));
        let cluster = self.installation.cluster();
        for node in cluster.nodes_of(region) {
            fs::remove_dir_all(cluster.node(&node).data())?;
            start_node(&cluster, &node)?;
        }
        self.recover_from("restore").await
    }

    /// Changes a running node's files so that they would not start it.
    async fn damage_node(&mut self, step: &Step) -> anyhow::Result<()> {
        let (node, cluster) = (self.some_node(step.region)?, self.installation.cluster());
        self.journal.note(&format!("the mistake affects {node}"));
        let root_key = cluster.node(&node).folder.join("root.key");
        let first_key = fs::read(self.safe(step.region).first_key())?;
        match step.task {
            Task::OmitPrivateKey => {
                let listeners = ["admin", "client", "kmip", "raft", "replication"];
                let listener = one_of(&listeners, &mut self.random).context("there is no listener")?;
                let certificate = Path::new("tls").join(format!("{listener}.pem"));
                fs::remove_file(self.installation.generated(&node).join(&certificate))?;
                self.insist(SETUP).await?;
                self.installation.install_file(&node, &certificate)
            }
            Task::MistypeSetting => append_config(&cluster, &node, "[limits]\nkeys_per_acount = 1000"),
            _ if fs::read(&root_key)? == first_key => Ok(fs::remove_file(root_key)?),
            _ => write_private(&root_key, &first_key),
        }
    }

    async fn damage_store(&mut self, step: &Step) -> anyhow::Result<()> {
        let store = self.installation.s3.store(BACKUPS)?;
        let mut names = super::store_copy::objects_of(&store, step.region).await?;
        let newest = names.iter().rfind(|name| name.ends_with(".backup")).cloned();
        let newest = newest.context("the store has no backup")?;
        if step.task == Task::AlterBackup {
            let mut bytes = store.get(&newest, u64::MAX).await?.to_vec();
            let position = self.random.random_range(bytes.len() / 2..bytes.len());
            bytes[position] ^= 1;
            self.journal
                .note(&format!("altering byte {position} of {newest}"));
            return Ok(store.put(&newest, bytes.into()).await?);
        }
        names.retain(|name| name.ends_with(".segment"));
        let candidates = Vec::from_iter(names.into_iter().rev().take(3).chain([newest]));
        let name = one_of(&candidates, &mut self.random).context("the store is empty")?;
        self.journal.note(&format!("deleting {name}"));
        Ok(store.delete(name).await?)
    }
}
