//! Takes two sites and a witness through a scenario, with all cases at once.

use super::calls::Site;
use super::cases::{Case, Mode, run_step};
use super::script::{Library, Line, Variables, first_word};
use anyhow::{Context, bail, ensure};
use kms_harness::aws_client::{Credentials, signer};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::continuous_backup::{in_folder, region_store, wait_until_covered};
use kms_harness::failover::{LOST, SUCCESSOR, THIRD};
use kms_harness::kmip;
use kms_harness::names::NodeName;
use kms_harness::restore::{kmsd, plan_first};
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::xks_proxy::{self, TestProxy};
use std::fs;
use std::rc::Rc;
use std::time::Instant;
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, LocalSet};

/// The scenario ends when this many of its own steps have failed, because later ones depend on them.
const FAILED_STEPS_MAX: usize = 3;

/// Runs a scenario, and then reports all its failures.
pub(super) async fn run(name: &str) -> anyhow::Result<()> {
    let mut library = Library::read()?;
    let lines = library
        .scenarios
        .remove(name)
        .context("there is no such scenario")?;
    let mut scenario = Scenario::start(name, library).await?;

    let began = Instant::now();
    let mut failed_steps = 0;
    for line in &lines {
        eprintln!("{:5.1} s  {line}", began.elapsed().as_secs_f32());
        if let Err(error) = Box::pin(scenario.step(line)).await {
            scenario.fail(line, &error);
            failed_steps += 1;
        }
        if failed_steps == FAILED_STEPS_MAX {
            break;
        }
    }

    let failures = scenario.failures;
    ensure!(
        failures.is_empty(),
        "{} failed:\n\n{}",
        failures.len(),
        failures.join("\n\n")
    );
    scenario.cluster.passed();
    Ok(())
}

struct Scenario {
    cluster: TestCluster,
    proxy: TestProxy,
    administrator: Credentials,
    variables: Variables,
    /// The cases that have not failed.
    cases: Vec<Case>,
    latest_output: String,
    failures: Vec<String>,
}

impl Scenario {
    async fn start(name: &str, library: Library) -> anyhow::Result<Self> {
        let cluster = TestCluster::make(
            &format!("revocations-{name}"),
            &[LOST, SUCCESSOR, THIRD],
            1,
            |_| (),
        )
        .await?;
        let proxy = TestProxy::start(cluster.folder(), "xks.test").await?;
        for node in cluster.nodes() {
            configure(&cluster, &node, &proxy)?;
        }

        cluster.bring_up().await?;
        let administrator = signer(cluster.create_administrator_at_home(ACCOUNT).await?);

        let mut variables = library.variables;
        variables.set("home", LOST);
        variables.set("partner", SUCCESSOR);
        variables.set("account", ACCOUNT);
        variables.set("proxy_uri", proxy.uri());
        variables.set("proxy_id", xks_proxy::ACCESS_KEY_ID);
        variables.set("proxy_secret", xks_proxy::SECRET);

        let mut cases = library.cases;
        for (number, case) in cases.iter_mut().enumerate() {
            case.variables = variables.clone();
            case.variables.set("number", format!("{number:03}"));
        }

        Ok(Self {
            cluster,
            proxy,
            administrator,
            variables,
            cases,
            latest_output: String::new(),
            failures: Vec::new(),
        })
    }

    async fn step(&mut self, line: &Line) -> anyhow::Result<()> {
        let region = match line.keyword.as_str() {
            "home" => LOST,
            "partner" => SUCCESSOR,
            "witness" => THIRD,
            other => bail!("{other} is not a site"),
        };
        let site = Site {
            cluster: self.cluster.clone(),
            region,
            administrator: self.administrator.clone(),
            turns: Semaphore::new(self.variables.expand("$concurrent_calls")?.parse()?),
        };

        match first_word(&line.text) {
            ("cases", stage) => self.run_cases(site, line, stage).await,
            ("kill", "") => self.cluster.kill_all(&self.cluster.nodes_of(region))?,
            ("start", "") => self.cluster.bring_up_region(region).await?,
            ("restore", arguments) => self.restore(region, arguments).await?,
            ("await-replication", "") => kmip::wait_for_coverage(&self.cluster).await?,
            ("await-backup", "") => {
                wait_until_covered(&self.cluster, region).await?;
                self.variables.set("backup_time", jiff::Timestamp::now());
            }
            _ => {
                let outcome = run_step(&site, &line.text, Mode::Eventually, &mut self.variables).await?;
                self.latest_output = outcome.text;
            }
        }
        Ok(())
    }

    /// Runs `STAGE [if LABEL] [unless LABEL…]`. A case that fails takes no part in later stages.
    async fn run_cases(&mut self, site: Site, line: &Line, text: &str) {
        let (text, excluded) = text.split_once(" unless ").unwrap_or((text, ""));
        let (stage, required) = text.split_once(" if ").unwrap_or((text, ""));
        let site = Rc::new(site);

        let local = LocalSet::new();
        let mut running = JoinSet::new();
        for mut case in std::mem::take(&mut self.cases) {
            let is_included = required.is_empty() || case.has_label(required);
            let is_excluded = excluded.split_whitespace().any(|label| case.has_label(label));
            if !is_included || is_excluded {
                self.cases.push(case);
                continue;
            }

            let site = site.clone();
            let stage = stage.to_owned();
            let listing = self.latest_output.clone();
            let task = async move {
                let result = case.run_stage(&site, &stage, &listing).await;
                let name = case.variables.expand("$name")?;
                result.with_context(|| format!("{} ({name})", case.head))?;
                anyhow::Ok(case)
            };
            running.spawn_local_on(task, &local);
        }

        for result in local.run_until(running.join_all()).await {
            match result {
                Ok(case) => self.cases.push(case),
                Err(error) => self.fail(line, &error),
            }
        }
    }

    /// Replaces the region's node with one that `kmsd restore` has filled.
    async fn restore(&mut self, region: &str, arguments: &str) -> anyhow::Result<()> {
        let node = plan_first(&mut self.cluster, region)?;
        configure(&self.cluster, &node, &self.proxy)?;

        let config = self.cluster.node(&node).config().display().to_string();
        let arguments = self.variables.expand(arguments)?;
        let mut command = vec!["restore", "--config", &config];
        command.extend(arguments.split_whitespace());
        eprintln!("{}", kmsd(&self.cluster, &command)?);

        self.cluster.start(&node)?;
        self.cluster.region_ready(region).await
    }

    fn fail(&mut self, line: &Line, error: &anyhow::Error) {
        let causes = Vec::from_iter(error.chain().map(ToString::to_string));
        eprintln!("         failed: {error}");
        self.failures.push(format!("{line}\n  {}", causes.join("\n  ")));
    }
}

fn configure(cluster: &Cluster, node: &NodeName, proxy: &TestProxy) -> anyhow::Result<()> {
    if node.region == THIRD {
        let path = cluster.node(node).config();
        return Ok(fs::write(
            &path,
            format!("witness = true\n{}", fs::read_to_string(&path)?),
        )?);
    }

    if node.region == LOST {
        append_config(cluster, node, &in_folder(&region_store(cluster, LOST))?)?;
        append_config(cluster, node, &proxy.configuration())?;
    }

    append_config(
        cluster,
        node,
        &format!("[stand_in]\nregions = [{LOST:?}, {SUCCESSOR:?}]"),
    )?;
    kmip::enable(cluster, node)
}
