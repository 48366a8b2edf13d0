//! Drives one chaos run, from starting the load to building the report.

use crate::chaos::faults::FaultInjector;
use crate::chaos::history::{Finding, History};
use crate::chaos::plan::{FaultKind, Plan};
use crate::chaos::report::{Checks, Report, missing_calls};
use crate::chaos::restore::restore_and_decrypt;
use crate::chaos::roster::{Roster, roster};
use crate::chaos::sampler::Sampler;
use crate::chaos::settle::{decrypt_all, enable_all, heal, observe, read_trails};
use crate::chaos::traffic::callers::Load;
use crate::chaos::traffic::keys::Keys;
use crate::chaos::traffic::kmip::KmipLoad;
use crate::chaos::traffic::protected::ProtectedLoad;
use crate::chaos::validate::observed::Observed;
use crate::chaos::validate::{audit_counts, convergence, disabled_keys, lost_changes, primaries, readiness};
use crate::chaos::watch::Watch;
use kms_harness::cluster::Cluster;
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

const CONVERGED_WITHIN: Duration = Duration::from_secs(90);

/// How long after its return a region that was declared lost may fail to decrypt what others encrypted.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(60);

/// How much longer the load runs if it has made too few calls for a conclusive result.
const EXTRA_LOAD_MAX: Duration = Duration::from_secs(120);

/// Executes a plan on a running cluster.
///
/// # Errors
/// Fails only if the harness itself fails. Violations by the cluster are listed in the report.
pub async fn run(
    cluster: &mut Cluster,
    plan: Plan,
    began: Instant,
    out: &mut (impl Write + Send),
) -> anyhow::Result<Report> {
    let (publisher, roster) = roster(cluster)?;
    let history = Arc::new(History::default());
    let keys = Arc::new(Keys::default());
    let mut injector = FaultInjector::for_plan(cluster, publisher, &plan).await?;
    let (kmip, kmip_clients) = KmipLoad::start(injector.cluster(), plan.seed, &history, &roster).await?;
    let (protected, protected_callers) = ProtectedLoad::start(injector.cluster(), &roster).await?;
    let load = Load::start(&plan, &history, &keys, &roster);
    let watch = Watch::start(plan.seed, &history, &keys, &roster);
    let sampler = Sampler::start(injector.cluster(), &history, &roster);
    let (mut done, mut not_done) = (Vec::new(), Vec::new());
    for (number, step) in (1..).zip(&plan.steps) {
        let is_declared_lost = matches!(
            step.fault.kind,
            FaultKind::PromoteNeedlessly | FaultKind::PromoteCutOff
        );
        if is_declared_lost {
            history.left_behind(&step.fault.region, Duration::MAX);
        }
        let injected = Box::pin(injector.inject(step)).await;
        if is_declared_lost {
            history.left_behind(&step.fault.region, CAUGHT_UP_WITHIN);
        }
        match injected {
            Ok(result) => {
                writeln!(
                    out,
                    "{:>6.1} s  {number:>2}/{} {}: {}",
                    began.elapsed().as_secs_f64(),
                    plan.steps.len(),
                    result.fault,
                    result.detail
                )?;
                if let Some(problems) = &result.not_recovered {
                    writeln!(out, "          NOT RECOVERED: {problems}")?;
                    history.finding(Finding::new(
                        "the cluster recovers from every fault",
                        format!("{}: {problems}", result.fault),
                    ));
                }
                done.push(result);
            }
            Err(error) => {
                writeln!(out, "          NOT INJECTED: {}: {error:#}", step.fault)?;
                not_done.push(format!("{}: {error:#}", step.fault));
            }
        }
    }
    tokio::time::sleep(plan.quiet_at_the_end).await;
    wait_for_enough_calls(&plan, &history).await;
    drop((kmip_clients, protected_callers));
    load.stop().await?;
    let (untruthful, health) = readiness::check(&sampler.stop().await?);
    writeln!(
        out,
        "{:>6.1} s  load stopped; waiting for the cluster to converge",
        began.elapsed().as_secs_f64()
    )?;
    let mut checks = Checks {
        health,
        ..Checks::default()
    };
    let (mut found, observed) = check_end_state(injector.cluster(), &roster, &history, &mut checks).await;
    for region in roster.regions() {
        (checks.kmip_keys, checks.kmip_lists) = kmip.check_region(&roster, &region).await;
    }
    let (protected_keys, unserved) = protected.check().await;
    checks.protected_keys = protected_keys;
    found.extend(unserved);
    checks.watched = watch.stop().await;
    drop(injector);
    let damaged = plan
        .steps
        .iter()
        .rfind(|step| step.fault.kind == FaultKind::DamageBackup);
    if let Some(step) = damaged.or(plan.steps.last()) {
        match Box::pin(restore_and_decrypt(
            cluster,
            &step.fault.region,
            &history,
            observed,
            &kmip,
        ))
        .await
        {
            Ok((decrypted, failures)) => {
                checks.restored_ciphertexts = decrypted;
                found.extend(failures);
            }
            Err(error) => found.push(Finding::broken("the backup store restores the region", &error)),
        }
    }
    checks.claims = u64::try_from(history.all_claims().len()).unwrap_or(u64::MAX);
    let mut findings = history.findings();
    findings.extend(found);
    findings.extend(untruthful);
    findings.extend(primaries::contradictions(&history.all_claims()));
    Ok(Report {
        plan,
        events: history.events(),
        done,
        not_done,
        findings,
        checks,
        took: began.elapsed(),
    })
}

/// Lets a slow machine reach the plan's minimum numbers of calls. The report lists any that it still misses.
async fn wait_for_enough_calls(plan: &Plan, history: &History) {
    let deadline = Instant::now() + EXTRA_LOAD_MAX;
    while Instant::now() < deadline {
        let events = history.events();
        let (_, disabled) = disabled_keys::late_uses(&events);
        if missing_calls(plan, &events, disabled).is_empty() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Waits for the cluster to converge, then checks its end state against the history.
async fn check_end_state(
    cluster: &Cluster,
    roster: &Roster,
    history: &History,
    checks: &mut Checks,
) -> (Vec<Finding>, Observed) {
    let mut findings = Vec::new();
    if let Err(error) = heal(cluster, roster, CONVERGED_WITHIN).await {
        findings.push(Finding::broken("regions converge after recovery", &error));
    }
    let events = history.events();
    let (late, tested) = disabled_keys::late_uses(&events);
    checks.disabled = tested;
    findings.extend(late);
    match read_trails(roster).await {
        Ok(trails) => {
            let (miscounted, checked) = audit_counts::miscounted(&history.batches(), &trails);
            checks.audited_items = checked;
            findings.extend(miscounted);
        }
        Err(error) => findings.push(Finding::broken("every audit trail can be read", &error)),
    }
    let observed = match observe(roster).await {
        Ok(observed) => observed,
        Err(error) => {
            findings.push(Finding::broken("the recovered cluster serves requests", &error));
            return (findings, Observed::new());
        }
    };
    findings.extend(convergence::disagreements(&observed));
    let (lost, changes) = lost_changes::check(&events, &history.rotations(), &observed);
    checks.changes = changes;
    findings.extend(lost);
    if let Err(error) = enable_all(roster, &observed).await {
        findings.push(Finding::broken("the recovered cluster serves requests", &error));
    }
    let (decrypted, failures) = decrypt_all(roster, history, &observed).await;
    checks.ciphertexts = decrypted;
    findings.extend(failures);
    (findings, observed)
}
