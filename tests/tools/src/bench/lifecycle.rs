//! Times what an operator does with a large protected account, in two sites of one node each and a witness.
//!
//! Each step runs once. Figures are printed as they arrive, because a run with a million keys is long.

mod failover;
mod store;

use crate::bench::protection::wait_for_copies;
use crate::bench::report::{Figure, Threshold};
use crate::bench::run::Settings;
use crate::bench::scale::{folder_bytes, mib, restart, wait_until_idle};
use crate::bench::sites::{self, OWNER, PARTNER, REGIONS};
use crate::bench::tenants::{Scale, create_keys, create_roles};
use crate::bench::usage::{write_call_bytes, written_bytes};
use anyhow::{Context, bail, ensure};
use kms_domain::limits::KEYS_PER_ACCOUNT_MAX;
use kms_harness::calls::status;
use kms_harness::cluster::Endpoint;
use kms_harness::continuous_backup::wait_until_proved;
use kms_harness::memory::{memory, pid};
use kms_harness::names::NodeName;
use kms_harness::replacement::{remove_node, start_new_node};
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use store::Store;

const STEP_WITHIN: Duration = Duration::from_secs(3_600);

/// How often a command is run until it succeeds. The work of a command that times out usually continues.
const ATTEMPTS_MAX: u32 = 30;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The length of each of the two measurements of an idle node.
const IDLE_WINDOW: Duration = Duration::from_secs(60);

/// The options of `bench lifecycle`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Folder in which to save the sites once they have their keys. A later run starts from them, and creates only the
    /// keys that are missing.
    #[arg(long, value_name = "FOLDER")]
    pub store: Option<PathBuf>,
    /// Run only these steps after the creation, separated by commas.
    #[arg(long, value_delimiter = ',')]
    steps: Vec<Step>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Step {
    /// Restart the owner's node.
    Restart,
    /// Measure what the nodes write without any calls.
    Idle,
    /// Add a second node to the owner, and remove it again.
    NewNode,
    /// Write a full backup, and wait for its rehearsal.
    Backup,
    /// Kill the owner, fail over, and fail back.
    Failover,
}

struct Run<'a> {
    cluster: TestCluster,
    owner: NodeName,
    partner: NodeName,
    settings: &'a Settings,
    /// A time before any node started.
    began: Instant,
    figures: Vec<Figure>,
}

/// Creates `settings.keys` keys, and runs the steps.
///
/// # Errors
/// Fails if a step does not finish.
pub async fn measure(options: &Options, settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    // The failover step creates one more key, which the account's quota must allow.
    let keys = Scale::of(settings)?.keys.min(KEYS_PER_ACCOUNT_MAX - 1);
    let store = options.store.as_deref().map(Store::new).transpose()?;
    let cluster = match &store {
        Some(store) => store.open()?,
        None => TestCluster::make("bench-lifecycle", &REGIONS, 1, |_| ()).await?,
    };
    let mut run = Run {
        cluster,
        owner: NodeName::new(OWNER, 1),
        partner: NodeName::new(PARTNER, 1),
        settings,
        began: Instant::now(),
        figures: Vec::new(),
    };

    if store.as_ref().is_some_and(Store::has_cluster) {
        run.start_all().await?;
    } else {
        Box::pin(sites::bring_up(&run.cluster)).await?;
        create_roles(&run.cluster, &run.owner).await?;
    }
    Box::pin(run.create(keys, store.as_ref())).await?;

    let steps = <Step as clap::ValueEnum>::value_variants().iter();
    for step in steps.filter(|step| options.steps.is_empty() || options.steps.contains(step)) {
        // The writes of an idle node are measured soon after its restart.
        if *step != Step::Idle {
            run.wait_until_idle().await?;
        }
        match step {
            Step::Restart => run.restart().await?,
            Step::Idle => run.idle().await?,
            Step::NewNode => Box::pin(run.add_node()).await?,
            Step::Backup => Box::pin(run.back_up()).await?,
            Step::Failover => Box::pin(run.fail_over_and_back()).await?,
        }
    }

    run.cluster.passed();
    Ok(run.figures)
}

impl Run<'_> {
    /// Creates the keys that are missing, and then saves the sites in `store`.
    async fn create(&mut self, keys: usize, store: Option<&Store>) -> anyhow::Result<()> {
        let existing = usize::try_from(status(&self.cluster, &self.owner).await?.key_count)?;
        self.record(Figure::plain("keys", existing.max(keys) as f64, "keys"))?;
        if existing >= keys {
            return Ok(());
        }

        let began = Instant::now();
        create_keys(&self.cluster, &self.owner, existing..keys).await?;
        wait_for_copies(&self.cluster, &self.owner).await?;
        self.record_time(&format!("creation of {} keys", keys - existing), began.elapsed())?;

        self.wait_until_idle().await?;
        self.record_memory_of_sites("after the creation")?;
        let disk = folder_bytes(&self.cluster.node(&self.owner).data())?;
        self.record(Figure::plain(format!("disk of {}", self.owner), mib(disk), "MiB"))?;

        if let Some(store) = store {
            tokio::task::block_in_place(|| self.cluster.stop_all())?;
            tokio::task::block_in_place(|| store.save())?;
            self.start_all().await?;
        }
        Ok(())
    }

    async fn restart(&mut self) -> anyhow::Result<()> {
        let took = restart(&self.cluster, &self.owner).await?;
        self.record_time("restart", took)?;
        self.record_memory("after a restart", &self.owner.clone())
    }

    async fn idle(&mut self) -> anyhow::Result<()> {
        let nodes = [self.owner.clone(), self.partner.clone()];
        let pids = [pid(&self.cluster, &nodes[0])?, pid(&self.cluster, &nodes[1])?];
        if let Err(error) = written_bytes(pids[0]) {
            skipped("the writes of an idle node", &format!("{error:#}"));
            return Ok(());
        }

        let window = if self.settings.smoke {
            self.settings.rest
        } else {
            IDLE_WINDOW
        };
        let counters = |pid| anyhow::Ok([write_call_bytes(pid)?, written_bytes(pid)?]);
        let written = || anyhow::Ok([counters(pids[0])?, counters(pids[1])?]);
        for period in ["first", "second"] {
            let before = written()?;
            tokio::time::sleep(window).await;
            let after = written()?;

            for (index, node) in nodes.iter().enumerate() {
                for (counter, what) in ["writes", "dirtied page cache"].into_iter().enumerate() {
                    let kib = (after[index][counter] - before[index][counter]) as f64 / 1_024.0;
                    let name = format!("{what} of idle {node}, {period} {window:?}");
                    self.record(Figure::plain(name, kib / window.as_secs_f64(), "KiB/s"))?;
                }
            }
        }
        Ok(())
    }

    async fn add_node(&mut self) -> anyhow::Result<()> {
        let node = start_new_node(&mut self.cluster, OWNER).await?;
        let address = format!(
            "{}=127.0.0.1:{}",
            node.id,
            self.cluster.port(&node, Endpoint::Raft)
        );
        self.time_command("new node", OWNER, &["region", "add-node", &address])
            .await?;
        self.wait_until_serving(&node).await?;
        self.record_memory("as a new node", &node)?;

        remove_node(&self.cluster, &node).await?;
        self.cluster.kill(&node)?;
        self.cluster.forget_node(&node)
    }

    async fn back_up(&mut self) -> anyhow::Result<()> {
        // A node rehearses when it starts, which must not be mistaken for the rehearsal of the new backup.
        self.wait_until_rehearsed(self.began).await?;

        let began = Instant::now();
        self.time_command("backup", OWNER, &["backup", "create", "--to-store"])
            .await?;
        let written = Instant::now();
        self.wait_until_rehearsed(began).await?;
        self.record_time("rehearsal", written.elapsed())?;
        self.record_memory("after the rehearsal", &self.owner.clone())
    }

    /// Times a `kmsctl` command. If it needs more than one attempt, it misses its threshold.
    async fn time_command(&mut self, name: &str, region: &str, arguments: &[&str]) -> anyhow::Result<()> {
        let mut command = vec!["--context", region];
        command.extend_from_slice(arguments);

        let began = Instant::now();
        let mut attempts = 1;
        while let Err(error) = tokio::task::block_in_place(|| self.run_kmsctl(&command)) {
            // A failover that has finished since the last attempt is refused.
            if attempts > 1 && error.to_string().contains("nothing is left to do") {
                break;
            }
            if attempts == ATTEMPTS_MAX {
                bail!("{name} failed {attempts} times: {error:#}");
            }

            writeln!(std::io::stdout(), "  attempt {attempts}: {error:#}")?;
            attempts += 1;
            tokio::time::sleep(RETRY_PAUSE).await;
        }

        self.record_time(name, began.elapsed())?;
        let figure = Figure::plain(format!("{name}: runs of kmsctl"), f64::from(attempts), "runs");
        self.record(figure.must_be(Threshold::AtMost(1.0)))
    }

    /// Runs `kmsctl`, and prints its progress as it arrives.
    fn run_kmsctl(&self, arguments: &[&str]) -> anyhow::Result<()> {
        let mut kmsctl = Command::new(&self.cluster.binaries().kmsctl)
            .arg("--config")
            .arg(self.cluster.kmsctl_config())
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?;

        let mut lines = Vec::new();
        for line in BufReader::new(kmsctl.stderr.take().context("kmsctl has no standard error")?).lines() {
            let line = line?;
            writeln!(std::io::stdout(), "    {line}")?;
            lines.push(line);
        }

        let status = kmsctl.wait()?;
        ensure!(status.success(), "kmsctl failed ({status}): {}", lines.join("\n"));
        Ok(())
    }

    async fn start_all(&self) -> anyhow::Result<()> {
        self.cluster.start_all()?;
        for node in self.cluster.nodes() {
            self.wait_until_serving(&node).await?;
        }
        Ok(())
    }

    async fn wait_until_serving(&self, node: &NodeName) -> anyhow::Result<()> {
        until(&format!("{node} to serve requests"), STEP_WITHIN, || {
            self.cluster.answers(node)
        })
        .await
    }

    async fn wait_until_rehearsed(&self, since: Instant) -> anyhow::Result<()> {
        until("a rehearsal", STEP_WITHIN, || {
            wait_until_proved(&self.cluster, OWNER, since)
        })
        .await
    }

    /// Waits until the background work of the previous step has ended.
    async fn wait_until_idle(&self) -> anyhow::Result<()> {
        if !self.settings.smoke {
            wait_until_idle(&self.cluster, OWNER).await?;
            wait_until_idle(&self.cluster, PARTNER).await?;
        }
        Ok(())
    }

    fn record(&mut self, figure: Figure) -> anyhow::Result<()> {
        writeln!(
            std::io::stdout(),
            "  {}: {:.1} {}",
            figure.name,
            figure.value,
            figure.unit
        )?;
        self.figures.push(figure);
        Ok(())
    }

    fn record_time(&mut self, name: &str, took: Duration) -> anyhow::Result<()> {
        self.record(Figure::plain(name, took.as_secs_f64(), "s"))
    }

    /// Records a node's memory, and its peak since it started.
    fn record_memory(&mut self, when: &str, node: &NodeName) -> anyhow::Result<()> {
        let used = memory(&self.cluster, node)?;
        self.record(Figure::plain(
            format!("memory of {node} {when}"),
            mib(used.resident_bytes),
            "MiB",
        ))?;
        self.record(Figure::plain(
            format!("peak of {node} {when}"),
            mib(used.peak_bytes),
            "MiB",
        ))
    }

    fn record_memory_of_sites(&mut self, when: &str) -> anyhow::Result<()> {
        self.record_memory(when, &self.owner.clone())?;
        self.record_memory(when, &self.partner.clone())
    }
}
