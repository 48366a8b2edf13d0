//! Runs `kmsctl status`, and does what it says until it reports no problem.

use super::installation::{APPLY, RECOVER};
use super::operator::{Operator, SHARES};
use super::plan::Delay;
use super::printed_status::{PlannedStep, Problem, Region, Report, query};
use anyhow::{bail, ensure};
use kms_harness::packet_filter::start_all_nodes;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const USUAL_DELAY: Duration = Duration::from_secs(5);
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the operator lets a problem last before acting on it, and before acting again.
const PATIENCE: Duration = Duration::from_secs(3);
const OK_WITHIN: Duration = Duration::from_secs(240);

/// The code of the problem that stands for a plan with steps left.
const PLAN: &str = "plan";

/// Status offers these commands as a last resort, and says what they give up.
const LAST_RESORTS: [&str; 3] = ["backup require off", "backup adopt", "--break-glass"];

/// How much the callers had stored when status began to report no problem. The claims cover that much.
#[derive(Clone, Copy)]
pub(super) struct Covered {
    pub(super) messages: usize,
    pub(super) kmip_keys: usize,
}

/// Tracks whether status has had the time to report what happened before.
struct Notice {
    delay: Delay,
    began: Instant,
    /// The rehearsals that have ended since then, and the age of the last one.
    rehearsals: u32,
    proof_age_s: u64,
}

impl Notice {
    fn has_passed(&mut self, regions: &[Region]) -> bool {
        match self.delay {
            Delay::Usual => true,
            Delay::FileCheck => self.began.elapsed() >= FILE_CHECK_INTERVAL + USUAL_DELAY,
            Delay::Rehearsal(site) => {
                let found = regions.iter().find(|region| region.region == site);
                if let Some(age_s) = found.and_then(|region| region.restore_proof_age_s) {
                    self.rehearsals += u32::from(age_s < self.proof_age_s);
                    self.proof_age_s = age_s;
                }
                // The first may have read the files before their damage.
                self.rehearsals >= 2
            }
        }
    }
}

/// Returns once status has reported no problem for its usual delay, and `delay` has passed.
pub(super) async fn await_ok(operator: &mut Operator, delay: Delay) -> anyhow::Result<Covered> {
    let began = Instant::now();
    let mut notice = Notice {
        delay,
        began,
        rehearsals: 0,
        proof_age_s: 0,
    };
    let mut ok_since: Option<(Instant, Covered)> = None;
    let mut due_at: BTreeMap<(String, String), Instant> = BTreeMap::new();
    loop {
        let Report {
            regions, problems, ..
        } = report(operator).await?;
        let has_had_time = notice.has_passed(&regions);
        due_at.retain(|(code, region), _| {
            problems
                .iter()
                .any(|problem| (&problem.code, &problem.region) == (code, region))
        });
        if problems.is_empty() {
            let (since, covered) = *ok_since.get_or_insert_with(|| {
                operator.journal.note("status: OK");
                let covered = Covered {
                    messages: operator.application.messages().len(),
                    kmip_keys: operator.kmip.as_ref().map_or(0, |kmip| kmip.key_count()),
                };
                (Instant::now(), covered)
            });
            if since.elapsed() >= USUAL_DELAY && has_had_time {
                return Ok(covered);
            }
            ensure!(
                has_had_time || began.elapsed() < OK_WITHIN,
                "no restore is rehearsed"
            );
        }
        for problem in &problems {
            ok_since = None;
            if began.elapsed() > OK_WITHIN {
                bail!(
                    "after {OK_WITHIN:?}, status reports {}: {}",
                    problem.code,
                    problem.summary
                );
            }
            let due = due_at.entry((problem.code.clone(), problem.region.clone()));
            let due = due.or_insert_with(|| {
                operator
                    .journal
                    .note(&format!("status: {}: {}", problem.code, problem.summary));
                Instant::now() + PATIENCE
            });
            if Instant::now() >= *due {
                // The history has the error. What counts is whether the problem ends.
                drop(Box::pin(follow(operator, problem)).await);
                *due = Instant::now() + PATIENCE;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn report(operator: &Operator) -> anyhow::Result<Report> {
    let mut report = query(&operator.terminal).await?;

    // Nodes that are down are started first, so that no site is failed over needlessly.
    let needs_nodes = report.plan.iter().any(|step| step.action == "by_hand");
    if let Some(step) = report.plan.first().filter(|_| !needs_nodes) {
        report.problems.push(Problem {
            code: PLAN.to_owned(),
            severity: "warning".to_owned(),
            region: step.region.clone(),
            summary: step.description.replace('`', ""),
            commands: Vec::new(),
        });
    }
    Ok(report)
}

/// Returns the steps that `kmsctl recover` would take.
pub(super) async fn plan(operator: &Operator) -> anyhow::Result<Vec<PlannedStep>> {
    Ok(report(operator).await?.plan)
}

/// Runs the commands that status prints for a problem, and then follows its advice.
async fn follow(operator: &mut Operator, problem: &Problem) -> anyhow::Result<()> {
    let region = problem.region.as_str();
    let quoted = problem
        .summary
        .split('`')
        .filter(|part| part.starts_with("kmsctl -c "));
    for command in problem.commands.iter().map(String::as_str).chain(quoted) {
        let is_recovery = command.contains(" recover") || command.contains(" disaster ");
        if is_recovery || LAST_RESORTS.iter().any(|words| command.contains(words)) {
            continue;
        }
        // These two prompt for secrets.
        let line = match problem.code.as_str() {
            "rotation_waiting" => operator.continue_rotation(region).await?,
            "seal_untested" => {
                let (id, _) = operator.root_key_ids(region).await?;
                command.to_owned() + &operator.safe(region).share_files(&id).unwrap_or_default()
            }
            _ => command.to_owned(),
        };
        drop(operator.terminal.run(&line).await);
    }

    let cluster = operator.installation.cluster();
    let lines = match problem.code.as_str() {
        "node_down" | "region_unreachable" | "failed_over" | "no_quorum" => {
            operator.journal.note("starting all nodes that are down");
            return start_all_nodes(&cluster);
        }
        "restart_would_fail" | "topology_differs" => {
            operator
                .journal
                .note(&format!("installing the folders of {region}"));
            for node in cluster.nodes_of(region) {
                operator.installation.install(&node)?;
            }
            operator.installation.update_clients()?;
            Vec::from_iter((problem.code == "topology_differs").then(|| APPLY.to_owned()))
        }
        "seal_failing" => {
            operator
                .journal
                .note(&format!("installing the root key of {region}"));
            for node in cluster.nodes_of(region) {
                operator.installation.install_file(&node, Path::new("root.key"))?;
            }
            return Ok(());
        }
        "seal_reinstated" => vec![format!("kmsctl -c {region} seal add {SHARES} --keep")],
        "seals_differ" => vec![operator.add_shares(region)],
        "revocation_missing" => vec!["kmsctl certificates revoke topology.toml --out prod".to_owned()],
        "protection_incomplete" if !problem.summary.contains('`') => vec![APPLY.to_owned()],
        PLAN => vec![RECOVER.to_owned()],
        _ => Vec::new(),
    };
    for line in lines {
        operator.terminal.run(&line).await?;
    }
    Ok(())
}
