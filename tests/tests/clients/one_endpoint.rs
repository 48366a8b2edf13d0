//! Applications with default settings keep working through the HAProxy configuration of `kmsctl setup`, over TLS.

mod applications;
mod automatic;
mod caller;
mod maintenance;
mod protected_account;
mod revocations;
mod site;
mod storm;
mod successor;
mod upgrade;

use anyhow::{Context, ensure};
use applications::{Applications, Report};
use kms_harness::namespace::isolated;
use kms_harness::summary::{figure, skipped};
use nix::sys::signal::Signal;
use site::{Layout, Site};
use std::time::{Duration, Instant};

const GUARANTEE: &str = "one endpoint";
const WITHIN: Duration = Duration::from_secs(120);
/// The profiles that `one_endpoint_account.py` writes.
const CREDENTIALS: [&str; 3] = ["access-key", "role", "web-identity"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    KilledNode,
    KilledRegion,
    BlackHole,
    FrozenRegion,
    KilledMajorityWithCallers,
    KilledMajorityWithoutCallers,
    PartitionedNodes,
}

impl Fault {
    async fn inject(self, site: &Site) -> anyhow::Result<()> {
        let nodes = site.nodes_by_connections().await?;
        match self {
            Self::KilledNode => site.signal(&nodes[..1], Signal::SIGKILL),
            Self::KilledRegion => site.signal(&nodes, Signal::SIGKILL),
            Self::BlackHole => site.cut_off().await,
            Self::FrozenRegion => site.signal(&nodes, Signal::SIGSTOP),
            Self::KilledMajorityWithCallers => site.signal(&nodes[..2], Signal::SIGKILL),
            Self::KilledMajorityWithoutCallers => site.signal(&nodes[1..], Signal::SIGKILL),
            Self::PartitionedNodes => site.partition().await,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Region {
    Addressed,
    StandIn,
}

/// Runs a test in its own network namespace, or reports a skip if HAProxy or a client is missing.
async fn isolated_with_tools(body: impl AsyncFnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let missing = ["CONCORD_HAPROXY", "CONCORD_PYTHON", "CONCORD_NODE_MODULES"]
        .into_iter()
        .find(|name| std::env::var_os(name).is_none());
    if let Some(name) = missing {
        skipped(GUARANTEE, &format!("{name} is not set"));
        return Ok(());
    }
    isolated(body).await
}

/// Repeats a command of the applications until `region` has served it without a failed call.
async fn serve(
    site: &Site,
    applications: &mut Applications,
    command: &str,
    region: Region,
) -> anyhow::Result<()> {
    let started = Instant::now();
    loop {
        let before = site.stand_in_requests().await?;
        let has_succeeded = applications.run(command).await?;
        let has_stood_in = site.stand_in_requests().await? > before;
        if has_succeeded && has_stood_in == (region == Region::StandIn) {
            return Ok(());
        }
        ensure!(
            started.elapsed() < WITHIN,
            "{region:?} did not serve {command:?}: {:?}",
            applications.take_report()
        );
    }
}

/// Ends all faults. The addressed region then decrypts everything that was encrypted in the meantime.
async fn bring_back(site: &Site, applications: &mut Applications) -> anyhow::Result<()> {
    site.heal().await?;
    serve(site, applications, "decrypt", Region::Addressed).await?;
    serve(site, applications, "forget", Region::Addressed).await
}

fn ensure_no_failures(fault: &str, outage: &Report, recovery: &Report) -> anyhow::Result<()> {
    ensure!(
        outage.unavailable.is_empty() && recovery.unavailable.is_empty(),
        "calls failed in {fault}: {outage:#?}\nand in the recovery: {recovery:#?}"
    );
    figure(
        GUARANTEE,
        &format!(
            "{fault}: none of {} calls failed; the longest took {:.1} s, and {:.1} s in the recovery",
            outage.calls + recovery.calls,
            outage.longest_s,
            recovery.longest_s
        ),
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn applications_and_source_ip_rules_follow_the_balancer() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::TWO_SITES).await?;
        let mut applications = Applications::start(&site, &CREDENTIALS)?;
        site.check_source_ip("AccessDeniedException").await?;
        warm_up(&site, &mut applications).await?;
        site.reports("lose us-east-1: applications continue at eu-west-1")
            .await?;
        site.reports("us-east-1 can stand in, but the http_endpoint is a single node")
            .await?;

        Fault::KilledRegion.inject(&site).await?;
        serve(&site, &mut applications, "continue", Region::StandIn).await?;
        serve(&site, &mut applications, "renew", Region::StandIn).await?;
        site.check_source_ip("DependencyTimeoutException").await?;
        site.reports("us-east-1 is down: eu-west-1 stands in, and serves its callers")
            .await?;
        let outage = applications.take_report();

        bring_back(&site, &mut applications).await?;
        ensure_no_failures("KilledRegion", &outage, &applications.take_report())?;

        drop(applications);
        status_follows_the_balancer(&mut site).await?;
        site.passed();
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn no_call_fails_in_any_fault_or_recovery() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::THREE_NODES).await?;
        let mut applications = Applications::start(&site, &CREDENTIALS)?;
        warm_up(&site, &mut applications).await?;
        for fault in [
            Fault::KilledNode,
            Fault::KilledRegion,
            Fault::BlackHole,
            Fault::FrozenRegion,
            Fault::KilledMajorityWithCallers,
            Fault::KilledMajorityWithoutCallers,
            Fault::PartitionedNodes,
        ] {
            ride_out(&site, &mut applications, fault)
                .await
                .with_context(|| format!("{fault:?}"))?;
        }

        // A restore ends sessions.
        applications = Applications::start(&site, &CREDENTIALS[..1])?;
        warm_up(&site, &mut applications).await?;
        site.run("kmsctl backup create --out region.backup").await?;
        Fault::KilledRegion.inject(&site).await?;
        serve(&site, &mut applications, "continue", Region::StandIn).await?;
        let outage = applications.take_report();
        site.restore("region.backup").await?;
        serve(&site, &mut applications, "continue", Region::StandIn).await?;
        site.readmit().await?;
        bring_back(&site, &mut applications).await?;
        ensure_no_failures("Restore", &outage, &applications.take_report())?;
        site.passed();
        Ok(())
    })
    .await
}

async fn status_follows_the_balancer(site: &mut Site) -> anyhow::Result<()> {
    site.haproxy.kill().await?;
    let stopped = Instant::now();
    site.reports("us-east-1: cannot connect to").await?;
    site.reports("balancer_silent").await?;
    site.reports("eu-west-1 can stand in, but no balancer checks both regions")
        .await?;
    figure(
        GUARANTEE,
        &format!(
            "status warned {} s after the balancer stopped",
            stopped.elapsed().as_secs()
        ),
    );

    site.start_haproxy("prod")?;
    site.reports("applications continue at eu-west-1").await?;
    site.retry("kmsctl status > status && ! grep balancer_silent status")
        .await
        .map(drop)
}

/// Keeps the first calls, which load the SDKs, out of the figures.
async fn warm_up(site: &Site, applications: &mut Applications) -> anyhow::Result<()> {
    serve(site, applications, "continue", Region::Addressed).await?;
    let report = applications.take_report();
    ensure!(
        report.unavailable.is_empty(),
        "calls failed without a fault: {report:#?}"
    );
    Ok(())
}

async fn ride_out(site: &Site, applications: &mut Applications, fault: Fault) -> anyhow::Result<()> {
    let region = if fault == Fault::KilledNode {
        Region::Addressed
    } else {
        Region::StandIn
    };
    fault.inject(site).await?;
    serve(site, applications, "continue", region).await?;
    // The sessions that the stand-in issues now are guest sessions after the recovery.
    serve(site, applications, "renew", region).await?;
    let outage = applications.take_report();
    bring_back(site, applications).await?;
    ensure_no_failures(&format!("{fault:?}"), &outage, &applications.take_report())
}
