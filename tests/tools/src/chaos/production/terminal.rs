//! Runs commands as the operator Alice, whose requests Bob approves.

use super::journal::Journal;
use super::plan::Mishap;
use anyhow::{Context, bail, ensure};
use kms_harness::cluster::Binaries;
use kms_harness::programs;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// In a command, this stands for a number that differs in each attempt, so that no file is overwritten.
pub(super) const ATTEMPT: &str = "{attempt}";

const COMMAND_WITHIN: Duration = Duration::from_secs(180);
const SUCCESS_WITHIN: Duration = Duration::from_secs(180);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// `kmsctl setup apply` needs the most rounds of approvals.
const ROUNDS_MAX: usize = 8;

/// Ends an outage.
pub(super) type Repair = Box<dyn FnOnce() -> anyhow::Result<()> + Send + Sync>;

/// The error of a task that the operator has forgotten.
#[derive(Debug)]
pub(super) struct Abandoned;

impl fmt::Display for Abandoned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the command was killed")
    }
}

impl std::error::Error for Abandoned {}

/// A terminal in a folder that has `prod`, the output of `kmsctl setup`.
pub(super) struct Terminal {
    folder: PathBuf,
    binaries: Binaries,
    journal: Journal,
    random: SmallRng,
    attempts: u64,
    mishap: Mishap,
    repair: Option<Repair>,
}

impl Terminal {
    pub(super) fn new(folder: &Path, binaries: &Binaries, journal: &Journal, seed: u64) -> Self {
        Self {
            folder: folder.to_owned(),
            binaries: binaries.clone(),
            journal: journal.clone(),
            random: SmallRng::seed_from_u64(seed),
            attempts: 0,
            mishap: Mishap::None,
            repair: None,
        }
    }

    /// Lets a mishap disturb [`Self::insist`].
    pub(super) fn begin_mishap(&mut self, mishap: Mishap) {
        self.mishap = mishap;
    }

    /// Sets what [`Self::insist`] does if a command keeps failing.
    pub(super) fn repair_if_needed(&mut self, repair: Repair) {
        self.repair = Some(repair);
    }

    /// Returns the repair, unless a command has needed it.
    pub(super) fn end_mishap(&mut self) -> Option<Repair> {
        self.mishap = Mishap::None;
        self.repair.take()
    }

    /// Runs a command until it succeeds, and returns its output.
    pub(super) async fn insist(&mut self, line: &str) -> anyhow::Result<String> {
        self.insist_unless(line, &[]).await
    }

    /// Like [`Self::insist`], but also accepts an error with one of these texts, which an earlier attempt can cause.
    pub(super) async fn insist_unless(&mut self, line: &str, done: &[&str]) -> anyhow::Result<String> {
        let deadline = Instant::now() + SUCCESS_WITHIN;
        for failures in 0.. {
            let is_killed = matches!(self.mishap, Mishap::Interrupt | Mishap::Abandon) && failures == 0;
            // Most commands take between ten milliseconds and a second.
            let kill_after = is_killed.then(|| 10_f64.powf(self.random.random_range(-1.7..0.0)));
            let error = match self.attempt(line, kill_after.map(Duration::from_secs_f64)).await {
                Ok(output) if self.mishap == Mishap::Repeat => {
                    drop(self.run(line).await);
                    return Ok(output);
                }
                Ok(output) => return Ok(output),
                Err(error) => error,
            };
            if done.iter().any(|text| error.to_string().contains(text)) {
                break;
            }
            if Instant::now() > deadline || (self.mishap == Mishap::Abandon && error.is::<Abandoned>()) {
                return Err(error);
            }
            if let Some(repair) = self.repair.take_if(|_| failures > 0) {
                self.journal.note("ending the outage");
                repair()?;
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(String::new())
    }

    /// Like [`Self::insist`], for a command of `kmsctl` whose JSON is needed.
    pub(super) async fn json(&mut self, line: &str) -> anyhow::Result<Value> {
        let output = self.insist(&format!("{line} --output json")).await?;
        Ok(serde_json::from_str(&output)?)
    }

    /// Runs a command once, with the confirmation and the approvals that it asks for.
    pub(super) async fn run(&mut self, line: &str) -> anyhow::Result<String> {
        self.attempt(line, None).await
    }

    /// Runs a command, and kills it if it is still running after this time.
    pub(super) async fn interrupt(&mut self, line: &str, after: Duration) {
        // The journal has the outcome.
        drop(self.attempt(line, Some(after)).await);
    }

    async fn attempt(&mut self, line: &str, kill_after: Option<Duration>) -> anyhow::Result<String> {
        self.attempts += 1;
        let line = line.replace(ATTEMPT, &format!("{:05}", self.attempts));
        let (mut options, mut approvals) = (String::new(), 0);
        for _ in 0..ROUNDS_MAX {
            let shown = format!("$ {line}{}", " --approval …".repeat(approvals));
            let command = line.clone() + &options;
            let running = self.output("alice", &command);
            let limit = kill_after.unwrap_or(Duration::MAX);
            let Ok(output) = timeout(limit, running).await else {
                self.journal.note(&format!("{shown}: killed after {limit:.0?}"));
                return Err(Abandoned.into());
            };
            let output = output?;
            if output.status.success() {
                self.journal.note(&shown);
                return Ok(String::from_utf8(output.stdout)?);
            }

            let errors = String::from_utf8_lossy(&output.stderr);
            let codes = request_codes(&errors);
            if errors.contains("add --yes") {
                options += " --yes";
            } else if codes.is_empty() {
                self.journal
                    .note(&format!("{shown}: {}\n{errors}", output.status));
                bail!("`{line}` failed: {errors}");
            } else {
                options += &self.approve("bob", &codes).await?;
                approvals += codes.len();
            }
        }
        bail!("`{line}` keeps asking for approvals")
    }

    /// Returns the options that pass a person's approvals.
    pub(super) async fn approve(&self, person: &str, codes: &[String]) -> anyhow::Result<String> {
        let line = format!("kmsctl approve --yes --output json {}", codes.join(" "));
        let response: Value = serde_json::from_str(&self.run_as(person, &line).await?)?;
        let approvals = response["Approvals"]
            .as_array()
            .context("no approvals were printed")?;
        let tokens = approvals.iter().filter_map(|one| one["ApprovalToken"].as_str());
        Ok(tokens.map(|token| format!(" --approval {token}")).collect())
    }

    /// Runs a command that must succeed at once. The history omits it unless it fails.
    pub(super) async fn run_as(&self, person: &str, line: &str) -> anyhow::Result<String> {
        let output = self.output(person, line).await?;
        let errors = String::from_utf8_lossy(&output.stderr);
        if !output.status.success() {
            self.journal.note(&format!("{person}'s command failed: {errors}"));
        }
        ensure!(output.status.success(), "{person}'s command failed: {errors}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs `kmsctl` or `kmsd`. No argument may contain white space.
    pub(super) async fn output(&self, person: &str, line: &str) -> anyhow::Result<Output> {
        let mut words = line.split_whitespace();
        let mut command = programs::command(match words.next() {
            Some("kmsctl") => &self.binaries.kmsctl,
            Some("kmsd") => &self.binaries.kmsd,
            _ => bail!("`{line}` is no command of kmsctl or kmsd"),
        });
        command
            .args(words)
            .current_dir(&self.folder)
            .env("KMSCTL_CONFIG", format!("prod/operators/{person}/kmsctl.toml"))
            .env("AWS_SHARED_CREDENTIALS_FILE", "prod/aws/credentials")
            .env("AWS_PROFILE", super::installation::PROFILE);
        let output = timeout(COMMAND_WITHIN, command.output()).await;
        Ok(output.with_context(|| format!("`{line}` did not exit"))??)
    }
}

/// Returns the codes that a command's error asks to have approved, in text or in JSON.
pub(super) fn request_codes(errors: &str) -> Vec<String> {
    let printed = errors
        .lines()
        .filter_map(|line| line.trim().strip_prefix("kmsctl approve "))
        .flat_map(str::split_whitespace);
    let json: Value = serde_json::from_str(errors).unwrap_or_default();
    let listed = json["Error"]["RequestCodes"].as_array().into_iter().flatten();
    let codes = printed.chain(listed.filter_map(Value::as_str));
    codes.map(str::to_owned).collect()
}
