//! Compares Concord with Vault Transit: three Raft nodes each, plain HTTP and one load generator.
//!
//! Both clusters run throughout. In each round, Concord's load runs between Vault's loads with and without
//! its audit device. Concord always writes its audit trail.

pub mod chart;
mod cluster;
pub mod production;
pub mod service;

pub use cluster::find_program;

use crate::bench::operations::{CALLERS, Fixture};
use crate::bench::report::{Figure, Report, Threshold, median};
use crate::bench::run::{Settings, report};
use crate::bench::scale::pids;
use crate::bench::tenants::{RequestPool, Workload};
use crate::bench::usage::wait_until_quiet;
use anyhow::Context;
use cluster::VaultCluster;
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::load::LoadResult;
use kms_harness::names::NodeName;
use service::{Service, Work};
use std::io::Write;
use std::time::Duration;

/// How long all six nodes must be idle before a load, so that neither cluster's background work slows the
/// other.
const QUIET_WINDOW: Duration = Duration::from_millis(300);

/// The number of callers in a smoke run, whose unoptimized nodes could not finish 64 batches in time.
const SMOKE_CALLERS: usize = 4;

/// One row of the comparison.
struct Case {
    name: &'static str,
    work: Work,
    callers: usize,
    /// The least acceptable ratio of Concord's rate to that of Vault with its audit device.
    ratio_min: f64,
}

/// CreateKey is last, so that the other cases do not depend on how many keys each side has created.
const CASES: [Case; 6] = [
    Case::new("Encrypt 1 KiB", Work::Encrypt, CALLERS, 12.0),
    Case::new("Decrypt 1 KiB", Work::Decrypt, CALLERS, 12.0),
    Case::new("GenerateDataKey", Work::GenerateDataKey, CALLERS, 12.0),
    Case::new("Encrypt 1 KiB, one caller", Work::Encrypt, 1, 2.5),
    Case::new(
        "Encrypt 32 bytes in batches of 100",
        Work::BatchEncrypt,
        CALLERS,
        3.0,
    ),
    Case::new("CreateKey", Work::CreateKey, CALLERS, 6.0),
];

impl Case {
    const fn new(name: &'static str, work: Work, callers: usize, ratio_min: f64) -> Self {
        Self {
            name,
            work,
            callers,
            ratio_min,
        }
    }

    const fn unit(&self) -> &'static str {
        if self.work.items() > 1 {
            "items/s"
        } else {
            "calls/s"
        }
    }

    fn rate(&self, result: &LoadResult) -> f64 {
        result.per_second() * f64::from(self.work.items())
    }

    fn figure_name(&self, side: Side) -> String {
        format!("{}: {}", self.name, side.name())
    }

    /// Summarizes rounds, whose results are in the order of [`Side::ALL`].
    fn figures(&self, rounds: &[Vec<LoadResult>; 3]) -> anyhow::Result<[Figure; 4]> {
        let rates =
            |side: Side| -> Vec<f64> { rounds[side as usize].iter().map(|run| self.rate(run)).collect() };
        let figure = |side: Side| {
            anyhow::Ok(Figure {
                value: median(&rates(side)),
                unit: self.unit(),
                ..Figure::rate(self.figure_name(side), &LoadResult::sum(&rounds[side as usize])?)
            })
        };
        let beside = |vault: Side, ratio_min: f64| {
            let pairs = rates(Side::Concord).into_iter().zip(rates(vault));
            let ratios: Vec<f64> = pairs.map(|(concord, vault)| concord / vault).collect();
            let compared = figure(Side::Concord)?.by(vault.name(), median(&ratios));
            anyhow::Ok(compared.ratio_must_be(Threshold::AtLeast(ratio_min)))
        };
        Ok([
            figure(Side::AuditedVault)?,
            figure(Side::UnauditedVault)?,
            beside(Side::AuditedVault, self.ratio_min)?,
            beside(Side::UnauditedVault, 1.0)?,
        ])
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    Concord,
    AuditedVault,
    UnauditedVault,
}

impl Side {
    const ALL: [Self; 3] = [Self::Concord, Self::AuditedVault, Self::UnauditedVault];

    const fn name(self) -> &'static str {
        match self {
            Self::Concord => "Concord, audited",
            Self::AuditedVault => "Vault, audited",
            Self::UnauditedVault => "Vault, not audited",
        }
    }
}

struct Comparison<'a> {
    cluster: &'a Cluster,
    leader: &'a NodeName,
    settings: &'a Settings,
    vault: VaultCluster,
    clients: Clients,
}

/// The requests for the two services.
enum Clients {
    /// One caller's requests for one key.
    Single { concord: Service, transit: Service },
    /// The GenerateDataKey calls of many callers for many keys.
    Tenants { concord: Workload, transit: RequestPool },
}

impl Clients {
    async fn load(
        &self,
        side: Side,
        work: Work,
        callers: usize,
        duration: Duration,
    ) -> anyhow::Result<LoadResult> {
        let service = match (self, side) {
            (Self::Single { concord, .. }, Side::Concord) => concord,
            (Self::Single { transit, .. }, _) => transit,
            (Self::Tenants { concord, .. }, Side::Concord) => {
                return concord.pool(duration)?.load(callers, duration).await;
            }
            (Self::Tenants { transit, .. }, _) => return transit.load(callers, duration).await,
        };

        let (result, samples) = service.load(work, callers, duration).await?;
        service.verify(work, &samples).await?;
        Ok(result)
    }
}

/// Starts Vault beside a running region whose HTTP listeners have no TLS, and measures every case.
///
/// # Errors
/// Fails if Vault does not start, any request fails, a result is wrong, or either cluster changes its leader.
pub async fn compare(
    cluster: &Cluster,
    leader: &NodeName,
    settings: &Settings,
    out: &mut (impl Write + Send),
) -> anyhow::Result<Report> {
    let vault = VaultCluster::start(&find_program()?, cluster.folder().join("vault"), None).await?;
    let version = vault.version().await?;
    writeln!(out, "comparing with Vault {version}")?;
    let clients = Clients::Single {
        concord: Service::Concord {
            port: cluster.port(leader, Endpoint::Http),
            region: leader.region.clone(),
            credentials: cluster.create_administrator_at_home(ACCOUNT).await?,
            key_id: Fixture::make(&mut cluster.kms(leader)?).await?.key_id,
        },
        transit: Service::Vault {
            port: vault.active_port(),
            token: vault.enable_transit().await?,
        },
    };
    let comparison = Comparison {
        clients,
        cluster,
        leader,
        settings,
        vault,
    };
    let mut figures = Vec::new();
    for case in &CASES {
        figures.extend(comparison.measure(case, out).await?);
    }
    Ok(Report {
        compared_with: Some(format!("Vault {version}")),
        ..report(settings, figures)?
    })
}

impl Comparison<'_> {
    async fn measure(&self, case: &Case, out: &mut (impl Write + Send)) -> anyhow::Result<[Figure; 4]> {
        let Settings {
            load, repetitions, ..
        } = *self.settings;
        // Longer loads include more of the background work that new keys cause.
        let duration = if case.work == Work::CreateKey {
            2 * load
        } else {
            load
        };
        for side in [Side::Concord, Side::AuditedVault] {
            self.run(case, side, load / 4)
                .await
                .context("the warm-up failed")?;
        }
        let mut rounds: [Vec<LoadResult>; 3] = Default::default();
        let mut order = [Side::AuditedVault, Side::Concord, Side::UnauditedVault];
        for round in 1..=repetitions {
            for side in order {
                let result = self.run(case, side, duration).await;
                let result = result.with_context(|| case.figure_name(side))?;
                let (name, rate) = (case.figure_name(side), case.rate(&result));
                writeln!(
                    out,
                    "  {round}/{repetitions} {name:<55} {rate:>9.0} {}",
                    case.unit()
                )?;
                rounds[side as usize].push(result);
            }
            // A steady drift of the machine's speed then favours neither side.
            order.reverse();
        }
        case.figures(&rounds)
    }

    async fn run(&self, case: &Case, side: Side, duration: Duration) -> anyhow::Result<LoadResult> {
        if side == Side::AuditedVault {
            self.vault.enable_audit().await?;
        }
        let callers = if self.settings.smoke {
            case.callers.min(SMOKE_CALLERS)
        } else {
            let mut servers = pids(self.cluster, &self.cluster.nodes())?;
            servers.extend(self.vault.pids());
            wait_until_quiet(&servers, QUIET_WINDOW).await?;
            case.callers
        };
        let result = self.clients.load(side, case.work, callers, duration).await?;
        if side == Side::AuditedVault {
            self.vault.disable_audit().await?;
        }
        self.vault.check_active().await?;
        let leader = self.cluster.leader(&self.leader.region).await?;
        anyhow::ensure!(leader == *self.leader, "Concord's leader changed to {leader}");
        Ok(result)
    }
}
