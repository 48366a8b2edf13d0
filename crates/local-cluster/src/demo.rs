//! The demo of `scripts/local-cluster up`: replicate a key, kill its primary region, and watch the failover and the
//! failback. An application of that region keeps using an ordinary key throughout.

mod application;

use crate::cluster::{ACCOUNT, Cluster};
use crate::files::{read_text, write_private};
use crate::hsm::HSMS;
use crate::wait::until;
use anyhow::Context;
use application::Application;
use serde_json::Value;
use std::io::Write;
use std::time::{Duration, Instant};

const SETTLED_WITHIN: Duration = Duration::from_secs(60);
const MESSAGE: &str = "attack at dawn";

/// Gives each region of a new cluster a backup store. Lets the first two stand in for each other, and all of three or
/// more fail over after the shortest delay. Call it before the nodes start.
///
/// # Errors
/// If a configuration cannot be read or written.
pub fn configure(cluster: &Cluster) -> anyhow::Result<()> {
    let partners = cluster.regions().get(..2).unwrap_or_default();
    for node in cluster.nodes() {
        let path = cluster.node(&node).config();
        let mut text = read_text(&path)?;
        text += "\n[backup]\nfolder = \"../backups\"\n";
        if partners.contains(&node.region) {
            text += &format!("\n[stand_in]\nregions = {partners:?}\nforward_plaintexts = true\n");
        }
        if cluster.regions().len() > 2 {
            text += "\n[failover]\nautomatic_after_s = 5\n";
        }
        write_private(&path, text.as_bytes())?;
    }
    Ok(())
}

/// Runs the demo and leaves every node running. Failover needs three regions. With two, the demo shows an
/// outage and a planned move of the primary. With one, it shows only the loss of a node. If the cluster has
/// HSMs, it also stops one of them.
///
/// # Errors
/// At the first step that fails.
pub async fn run(cluster: &Cluster, out: &mut (impl Write + Send)) -> anyhow::Result<()> {
    // An interrupted run may have left a region down.
    cluster.bring_up().await?;
    let started = Instant::now();
    let mut demo = Demo {
        cluster,
        out,
        step: 0,
        key: String::new(),
        application: None,
    };
    let result = Box::pin(demo.run()).await;
    result.and(cluster.start_all())?;
    writeln!(
        out,
        "\nThe demo succeeded in {:.1} s.\n",
        started.elapsed().as_secs_f64()
    )?;
    Ok(())
}

/// Returns commands to try next, with this cluster's paths.
pub fn next_steps(cluster: &Cluster) -> String {
    let config = cluster.kmsctl_config();
    let kmsctl = cluster.binaries().kmsctl.display();
    let config = config.display();
    let region = cluster.regions().first().map_or("", String::as_str);
    let state = cluster.folder().display();
    let console = cluster.console_url(region).map(|url| {
        format!(
            "\n\nWeb console: {url}\n  Sign in with the first access key in {state}/aws-credentials.\n  \
             For the operator console, run: {kmsctl} --config {config} console"
        )
    });
    format!(
        "Next steps:\n  export KMSCTL_CONFIG={config}\n  {kmsctl} status\n  {kmsctl} keys list\n  \
         export AWS_CONFIG_FILE={state}/aws-config AWS_SHARED_CREDENTIALS_FILE={state}/aws-credentials\n  \
         AWS_PROFILE=concord-{region} aws kms list-keys\n  \
         scripts/local-cluster --state {state} kill {region}/1\n  scripts/local-cluster --state {state} down\n\
         The endpoints of all nodes are in {state}/endpoints.json{}",
        console.unwrap_or_default(),
    )
}

struct Demo<'a, W: Write> {
    cluster: &'a Cluster,
    out: &'a mut W,
    step: u32,
    /// The id of the demo's key.
    key: String,
    application: Option<Application>,
}

impl<W: Write> Demo<'_, W> {
    async fn run(&mut self) -> anyhow::Result<()> {
        let regions = self.cluster.regions();
        let survivor = regions.first().context("the cluster has no region")?;
        let primary = regions.get(1).unwrap_or(survivor);

        if regions.len() >= 2 {
            self.heading("Form the council, whose majority decides a failover")?;
            self.kmsctl(survivor, &["council", "form"])?;
        }

        self.create_key(primary).await?;
        self.heading(&format!("Encrypt in {primary} and decrypt in {survivor}"))?;
        self.encrypt(primary)?;
        self.decrypt(survivor)?;

        self.heading("Rotate the key. Older ciphertexts still decrypt")?;
        self.rotate(primary, regions).await?;
        self.decrypt(survivor)?;

        if regions.len() >= 2 {
            self.start_application(primary, survivor).await?;
        }
        match regions.len() {
            1 => self.lose_node(primary).await?,
            2 => self.outage(primary, survivor).await?,
            _ => self.failover(primary, survivor).await?,
        }
        if let Some(application) = &self.application {
            application.switch_back();
            self.heading(&format!("Send the application's calls to {primary} again"))?;
            self.show_application().await?;
            self.application = None;
        }

        if self.cluster.has_hsms() {
            self.lose_hsm(survivor).await?;
        }
        self.status().await
    }

    async fn create_key(&mut self, primary: &str) -> anyhow::Result<()> {
        self.heading(&format!("Create a multi-Region key in {primary}"))?;
        let created = self.kmsctl(
            primary,
            &["keys", "create", "--multi-region", "--description", "demo"],
        )?;
        let key = created["KeyMetadata"]["KeyId"]
            .as_str()
            .context("`keys create` returned no KeyId")?;
        self.key = key.to_owned();
        self.detail(key)?;
        for region in self.cluster.regions().iter().filter(|region| *region != primary) {
            self.kmsctl(primary, &["replicate", key, region])?;
        }
        self.wait_for_primary(primary, self.cluster.regions()).await
    }

    async fn start_application(&mut self, region: &str, stand_in: &str) -> anyhow::Result<()> {
        self.heading(&format!(
            "Start an application that keeps using an ordinary key in {region}"
        ))?;
        if !application::has_stand_in(self.cluster, stand_in)? {
            return self.detail("Skipping it: this cluster has no [stand_in]. Create a new one to see it.");
        }

        let cluster = self.cluster;
        for own in [region, stand_in] {
            let protect = ["accounts", "protect", ACCOUNT];
            self.show_command(own, &protect)?;
            until("the protection", SETTLED_WITHIN, || async {
                kmsctl_json(cluster, own, &protect)
            })
            .await?;
        }

        let created = self.kmsctl(region, &["keys", "create", "--description", "application"])?;
        let key = created["KeyMetadata"]["KeyId"]
            .as_str()
            .context("`keys create` returned no KeyId")?;
        until("the key's copy", SETTLED_WITHIN, || async {
            anyhow::ensure!(
                describe(cluster, region, key)?["Protected"] == true,
                "{stand_in} lacks it"
            );
            Ok(())
        })
        .await?;

        self.application = Some(Application::start(cluster, region, stand_in, key)?);
        self.detail("Its region name, access key and key ARN never change.")?;
        self.detail("The demo sends each call to a working node. In production, HAProxy does that.")?;
        self.show_application().await
    }

    async fn show_application(&mut self) -> anyhow::Result<()> {
        let Some(application) = &self.application else {
            return Ok(());
        };
        let report = application.report().await?;
        self.detail(&report)
    }

    async fn failover(&mut self, lost: &str, survivor: &str) -> anyhow::Result<()> {
        let cluster = self.cluster;
        let is_automatic = is_first_automatic_failover(cluster, lost, survivor).await?;

        self.kill_region(lost, survivor).await?;
        self.heading(&format!(
            "{survivor} takes over, and its replica becomes the primary"
        ))?;
        self.await_step(is_automatic, survivor, survivor).await?;
        let remaining: Vec<String> = cluster
            .regions()
            .iter()
            .filter(|region| *region != lost)
            .cloned()
            .collect();
        self.wait_for_primary(survivor, &remaining).await?;

        self.heading("Decrypt the old message, then rotate and encrypt with the new primary")?;
        self.decrypt(survivor)?;
        self.rotate(survivor, &remaining).await?;
        self.encrypt(survivor)?;

        self.heading(&format!("Restart {lost}. It catches up, and gets its keys back"))?;
        cluster.bring_up_region(lost).await?;
        self.await_step(is_automatic, survivor, lost).await?;
        self.wait_for_primary(lost, cluster.regions()).await?;

        self.heading(&format!("Decrypt in {lost} what was encrypted while it was down"))?;
        self.decrypt(lost)
    }

    /// Waits until `primary` has taken the key's primary role, in a failover to `survivor` or in the failback.
    async fn await_step(&mut self, is_automatic: bool, survivor: &str, primary: &str) -> anyhow::Result<()> {
        let cluster = self.cluster;
        if is_automatic {
            self.detail("Nobody runs a command.")?;
        } else {
            self.detail("Only a new cluster's first failover is automatic here, because each later failback waits longer.")?;
            self.show_command(survivor, &["recover", "--yes"])?;
        }

        until("the primary to move", SETTLED_WITHIN, || async {
            // The command also fails if one of the user's keys cannot move, so only the demo's key counts.
            let result = if is_automatic {
                Ok(String::new())
            } else {
                cluster.kmsctl(&["--context", survivor, "recover", "--yes"])
            };
            check_primary(cluster, primary, &self.key, primary).or_else(|error| result.and(Err(error)))
        })
        .await
    }

    async fn outage(&mut self, lost: &str, survivor: &str) -> anyhow::Result<()> {
        self.kill_region(lost, survivor).await?;
        self.detail("Skipping failover: one of two regions is no majority. Use three --regions to see it.")?;
        self.heading(&format!(
            "Restart {lost}, and move the primary to {survivor} while both are up"
        ))?;
        self.cluster.bring_up_region(lost).await?;
        let key = self.key.clone();
        self.kmsctl(lost, &["promote", &key, survivor])?;
        self.wait_for_primary(survivor, self.cluster.regions()).await?;
        self.decrypt(lost)
    }

    async fn lose_node(&mut self, region: &str) -> anyhow::Result<()> {
        let cluster = self.cluster;
        let leader = cluster.leader(region).await?;
        self.heading(&format!("Kill the Raft leader, {leader}, with kill -9"))?;
        cluster.kill(&leader)?;
        if cluster.nodes_of(region).len() >= 3 {
            cluster.region_ready(region).await?;
            self.detail("The other nodes have elected a new leader.")?;
            self.decrypt(region)?;
        }
        self.detail("Skipping failover: there is no other region. Use three --regions to see it.")?;

        self.heading(&format!("Restart {leader}"))?;
        cluster.start(&leader)?;
        cluster.region_ready(region).await?;
        self.decrypt(region)
    }

    async fn lose_hsm(&mut self, region: &str) -> anyhow::Result<()> {
        let cluster = self.cluster;
        let [stopped, other] = HSMS;
        let store = cluster.connect_key_store().await?;
        self.heading(&format!(
            "Create a key in {stopped} and {other}, and encrypt with it"
        ))?;
        let create = [
            "keys",
            "create",
            "--origin",
            "AWS_CLOUDHSM",
            "--custom-key-store-id",
            &store,
        ];
        let created = self.kmsctl(region, &create)?;
        let key = created["KeyMetadata"]["KeyId"].as_str();
        key.context("`keys create` returned no KeyId")?
            .clone_into(&mut self.key);
        self.encrypt(region)?;

        self.heading(&format!(
            "Stop {stopped}. The key still decrypts and encrypts in {other}"
        ))?;
        cluster.stop_hsm(stopped)?;
        cluster.wait_for_hsm(stopped, false).await?;
        self.detail(&format!("Every node has taken {stopped} out of service."))?;
        self.decrypt(region)?;
        self.encrypt(region)?;

        self.heading(&format!(
            "Start {stopped}. The nodes use it again without a restart"
        ))?;
        cluster.start_hsm(stopped)?;
        cluster.wait_for_hsm(stopped, true).await?;
        self.decrypt(region)
    }

    async fn kill_region(&mut self, lost: &str, survivor: &str) -> anyhow::Result<()> {
        self.heading(&format!(
            "Kill every node of {lost} with kill -9. {survivor} still decrypts"
        ))?;
        self.cluster.kill_all(&self.cluster.nodes_of(lost))?;
        self.decrypt(survivor)?;
        self.show_application().await
    }

    /// Rotates the key and waits until all of `regions` encrypt with the new material.
    async fn rotate(&mut self, primary: &str, regions: &[String]) -> anyhow::Result<()> {
        let cluster = self.cluster;
        let key = self.key.clone();
        let before = describe(cluster, primary, &key)?["CurrentKeyMaterialId"].take();
        self.kmsctl(primary, &["rotation", "rotate-now", &key])?;
        for region in regions {
            until(
                &format!("the rotation to reach {region}"),
                SETTLED_WITHIN,
                || async {
                    let current = describe(cluster, region, &key)?["CurrentKeyMaterialId"].take();
                    anyhow::ensure!(current != before, "it still uses the old key material");
                    Ok(())
                },
            )
            .await?;
        }
        Ok(())
    }

    async fn wait_for_primary(&mut self, primary: &str, regions: &[String]) -> anyhow::Result<()> {
        let cluster = self.cluster;
        let key = &self.key;
        for region in regions {
            let goal = format!("{region} to report {primary} as the primary");
            until(&goal, SETTLED_WITHIN, || async {
                check_primary(cluster, region, key, primary)
            })
            .await?;
        }
        self.detail(&format!(
            "The key is enabled in {}. Its primary is in {primary}.",
            regions.join(", ")
        ))
    }

    fn encrypt(&mut self, region: &str) -> anyhow::Result<()> {
        let plaintext = self.path("demo-message.txt");
        let ciphertext = self.path("demo-message.kms");
        write_private(plaintext.as_ref(), MESSAGE.as_bytes())?;
        let key = self.key.clone();
        self.kmsctl(
            region,
            &["encrypt", &key, "--in", &plaintext, "--out", &ciphertext],
        )
        .map(drop)
    }

    /// Decrypts the newest ciphertext and checks the result.
    fn decrypt(&mut self, region: &str) -> anyhow::Result<()> {
        let arguments = ["decrypt", "--in", &self.path("demo-message.kms")];
        self.show_command(region, &arguments)?;
        let plaintext = self
            .cluster
            .kmsctl(&[&["--context", region], &arguments[..]].concat())?;
        anyhow::ensure!(
            plaintext == MESSAGE,
            "{region} decrypted {plaintext:?} instead of {MESSAGE:?}"
        );
        self.detail(&plaintext)
    }

    async fn status(&mut self) -> anyhow::Result<()> {
        let cluster = self.cluster;
        self.heading("Check all regions")?;
        self.detail("$ kmsctl status")?;
        let status = until("a healthy status", SETTLED_WITHIN, || async {
            cluster.kmsctl(&["status"])
        })
        .await?;
        status.lines().try_for_each(|line| self.detail(line))
    }

    /// Prints and runs a `kmsctl` command, and returns its JSON output.
    fn kmsctl(&mut self, region: &str, arguments: &[&str]) -> anyhow::Result<Value> {
        self.show_command(region, arguments)?;
        kmsctl_json(self.cluster, region, arguments)
    }

    fn show_command(&mut self, region: &str, arguments: &[&str]) -> anyhow::Result<()> {
        // The files are in the cluster's folder, whose long path would hide the command.
        let command = arguments.join(" ").replace(&self.path(""), "");
        self.detail(&format!("$ kmsctl -c {region} {command}"))
    }

    fn path(&self, name: &str) -> String {
        self.cluster.folder().join(name).display().to_string()
    }

    fn heading(&mut self, text: &str) -> anyhow::Result<()> {
        self.step += 1;
        writeln!(self.out, "{:>2}. {text}", self.step)?;
        Ok(self.out.flush()?)
    }

    fn detail(&mut self, text: &str) -> anyhow::Result<()> {
        writeln!(self.out, "    {text}")?;
        Ok(self.out.flush()?)
    }
}

/// Whether `survivor` would take over from `lost` automatically, and has never done so.
async fn is_first_automatic_failover(cluster: &Cluster, lost: &str, survivor: &str) -> anyhow::Result<bool> {
    let status = cluster.status(&cluster.leader(survivor).await?).await?;
    let health = status.health.context("the node has reported no health")?;

    let is_on = health
        .automatic_failover
        .is_some_and(|settings| settings.after_s.is_some() && settings.suspended_s.is_none());
    let mut peers = health.peers.iter();
    Ok(is_on && peers.all(|peer| peer.region != lost || peer.automatic_failovers == 0))
}

/// Checks that the key is enabled in `region`, and that this region considers `primary` its primary.
fn check_primary(cluster: &Cluster, region: &str, key: &str, primary: &str) -> anyhow::Result<()> {
    let key = describe(cluster, region, key)?;
    let state = &key["KeyState"];
    let actual = &key["MultiRegionConfiguration"]["PrimaryKey"]["Region"];
    anyhow::ensure!(
        *state == "Enabled" && *actual == primary,
        "the key is {state}, with primary {actual}"
    );
    Ok(())
}

fn describe(cluster: &Cluster, region: &str, key: &str) -> anyhow::Result<Value> {
    Ok(kmsctl_json(cluster, region, &["keys", "describe", key])?["KeyMetadata"].take())
}

fn kmsctl_json(cluster: &Cluster, region: &str, arguments: &[&str]) -> anyhow::Result<Value> {
    let text = cluster.kmsctl(&[&["--context", region, "--output", "json"], arguments].concat())?;
    serde_json::from_str(&text).with_context(|| format!("kmsctl printed invalid JSON: {text}"))
}
