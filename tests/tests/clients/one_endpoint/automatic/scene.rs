//! An installation with automatic failover, its application, and what `kmsctl status` says about it.

use super::super::WITHIN;
use super::super::applications::{Program, python_command};
use super::super::site::{Layout, Site};
use anyhow::{Context, ensure};
use kms_harness::wait::until;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tokio::time::sleep;

pub(super) const US: &str = "us-east-1";
pub(super) const EU: &str = "eu-west-1";
pub(super) const AP: &str = "ap-southeast-1";

/// A failback waits for three delays first.
const FAILBACK_WITHIN: Duration = Duration::from_secs(240);

/// A line of `one_endpoint_tenants.py`.
#[derive(Debug, Deserialize)]
pub(super) struct Report {
    pub(super) key: Option<String>,
    pub(super) tenants: u64,
    /// The calls of Decrypt that have failed.
    pub(super) failures: Vec<String>,
    pub(super) pause_s: f64,
}

pub(super) struct Scene {
    pub(super) site: Site,
    application: Option<Program>,
    first_resolution: u64,
}

impl Scene {
    pub(super) async fn start(nodes: u16, delay_s: u64) -> anyhow::Result<Self> {
        let mut scene = Self::without_balancer(nodes, delay_s).await?;
        scene.site.start_haproxy("prod")?;
        scene.site.heal().await?;
        Ok(scene)
    }

    pub(super) async fn without_balancer(nodes: u16, delay_s: u64) -> anyhow::Result<Self> {
        let mut site = Site::generate_for(Layout {
            nodes,
            ..Layout::TWO_SITES
        })
        .await?;
        site.add_protection().await?;
        let backups = site.folder().join("backups");
        std::fs::create_dir(&backups)?;
        site.add_setting(&format!(
            "failover.automatic_after_s = {delay_s}\nbackup.folder = '{}'",
            backups.display()
        ))
        .await?;
        site.apply().await?;
        Self::of(site).await
    }

    pub(super) async fn of(site: Site) -> anyhow::Result<Self> {
        let mut scene = Self {
            site,
            application: None,
            first_resolution: 0,
        };
        scene.first_resolution = scene.resolution().await?;
        Ok(scene)
    }

    /// Sends a command to the application, which starts with the first.
    pub(super) async fn tenants(&mut self, line: &str) -> anyhow::Result<Report> {
        let application = match self.application.take() {
            Some(application) => application,
            None => {
                let mut command = python_command("one_endpoint_tenants.py")?;
                command
                    .env("AWS_CONFIG_FILE", "prod/aws/config")
                    .env("AWS_SHARED_CREDENTIALS_FILE", "prod/aws/credentials");
                Program::start(&mut command, self.site.folder())?
            }
        };
        Ok(serde_json::from_str(
            &self.application.insert(application).run(line).await?,
        )?)
    }

    pub(super) async fn await_new_tenants(&mut self) -> anyhow::Result<()> {
        let (began, before) = (Instant::now(), self.tenants("report").await?.tenants);
        while self.tenants("report").await?.tenants < before + 3 {
            ensure!(began.elapsed() < WITHIN, "the application adds no tenant");
            sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }

    pub(super) async fn repair_links(&self) -> anyhow::Result<()> {
        self.site.run("nft flush table inet site").await.map(drop)
    }

    async fn status(&self) -> anyhow::Result<Value> {
        // These tests wait for minutes, and should not keep a processor busy meanwhile.
        sleep(Duration::from_millis(300)).await;
        let printed = self.site.run("kmsctl -o json status || true").await?;
        Ok(serde_json::from_str(&printed)?)
    }

    /// Waits until status says this about a failover of us-east-1.
    pub(super) async fn answers(&self, words: &str) -> anyhow::Result<()> {
        until(words, WITHIN, || async {
            let status = self.status().await?;
            let answers = &find(&status["Regions"], "Region", US)?["Answers"];
            let text = &find(answers, "Question", "failover")?["Text"];
            ensure!(text.to_string().contains(words), "{text}");
            Ok(())
        })
        .await
    }

    pub(super) async fn has_problem(&self, code: &str) -> anyhow::Result<()> {
        until(code, WITHIN, || async {
            find(&self.status().await?["Problems"], "Code", code).map(drop)
        })
        .await
    }

    /// Waits until status has nothing to recover or to fail, and us-east-1 manages its account.
    pub(super) async fn await_all_at_home(&self) -> anyhow::Result<()> {
        until("the failback", FAILBACK_WITHIN, || async {
            let status = self.status().await?;
            ensure!(status["Plan"] == json!([]), "{status}");

            // The stand-in reports its calls for another minute.
            let mut problems = status["Problems"].as_array().context("no problems")?.iter();
            ensure!(
                problems.all(|problem| problem["Code"] == "standing_in"),
                "{}",
                status["Problems"]
            );
            self.site
                .run("kmsctl accounts list | grep us-east-1")
                .await
                .map(drop)
        })
        .await
    }

    /// The number of the newest resolution.
    pub(super) async fn resolution(&self) -> anyhow::Result<u64> {
        let printed = self
            .site
            .retry("kmsctl -c eu-west-1 -o json council status")
            .await?;
        serde_json::from_str::<Value>(&printed)?["Council"]["Resolution"]
            .as_u64()
            .context(printed)
    }

    /// Lets some seconds pass, and checks that the council has decided nothing since the start.
    pub(super) async fn passes_no_resolution(&self, seconds: u64) -> anyhow::Result<()> {
        sleep(Duration::from_secs(seconds)).await;
        ensure!(
            self.resolution().await? == self.first_resolution,
            "a resolution has passed"
        );
        Ok(())
    }

    /// The failovers and the failbacks that the metrics of eu-west-1 count.
    pub(super) async fn steps(&self) -> anyhow::Result<[u64; 2]> {
        let series = |step| format!("kms_automatic_steps_total{{step=\"{step}\"");
        Ok([
            self.site.stand_in_metric(&series("failover")).await?,
            self.site.stand_in_metric(&series("failback")).await?,
        ])
    }
}

fn find<'v>(list: &'v Value, member: &str, value: &str) -> anyhow::Result<&'v Value> {
    let mut items = list.as_array().into_iter().flatten();
    items
        .find(|item| item[member] == value)
        .with_context(|| format!("no {value} in {list}"))
}
