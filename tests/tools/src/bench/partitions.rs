//! Checks the time limits of a region whose packets are dropped, or whose leader has a stalled disk.

use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use anyhow::Context;
use kms_harness::block_device::Stall;
use kms_harness::faulty_region::observation::{Limits, Observation};
use kms_harness::faulty_region::{Disk, FaultyRegion, Trial};
use kms_harness::packet_filter;
use kms_harness::pattern::Pattern;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use std::io::Write;
use std::time::{Duration, SystemTime};

/// A slower call counts as failed.
const CALL_WITHIN: Duration = Duration::from_secs(1);

/// How long to wait for a recovery. A region that does not recover enters the figures with this time.
const RECOVERED_WITHIN: Duration = Duration::from_secs(15);

/// The times that are measured for each fault, and their limits in milliseconds.
const MEASURES: [(&str, f64); 3] = [
    ("majority serves", 5_000.0),
    ("failing node unready", 4_000.0),
    ("unready node holds a call", 500.0),
];

const STALLS: [(Stall, &[Disk]); 5] = [
    (Stall::Frozen, &[Disk::Data, Disk::Audit]),
    (Stall::Frozen, &[Disk::Data]),
    (Stall::Frozen, &[Disk::Audit]),
    (Stall::Crawling, &[Disk::Data]),
    (Stall::Crawling, &[Disk::Audit]),
];

/// A group of faults that share one cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Group {
    /// Every pattern of three nodes, up to symmetry.
    Three,
    /// Random patterns of five nodes.
    Five,
    /// Frozen and crawling disks of the leader.
    Disks,
}

/// The options of `scripts/bench partitions`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// The faults to inject, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "three,five,disks")]
    faults: Vec<Group>,
    /// Seed for the patterns of five nodes [default: random].
    #[arg(long)]
    seed: Option<u64>,
    /// Number of random patterns [default: 100], or of repetitions of `--pattern` [default: 1].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    count: Option<u16>,
    /// Inject only this pattern, with `--faults three` or `--faults five`. It lists the blocked directions,
    /// and `a` is the leader: in `ba,ca`, neither b nor c can connect to it.
    #[arg(long)]
    pattern: Option<String>,
}

impl Options {
    fn patterns(&self, nodes: u8, seed: u64, smoke: bool) -> anyhow::Result<Vec<Pattern>> {
        if let Some(text) = &self.pattern {
            return Ok(vec![Pattern::parse(nodes, text)?; self.count.unwrap_or(1).into()]);
        }
        if nodes == 3 && !smoke {
            return Ok(Pattern::all_of_three());
        }
        let mut random = SmallRng::seed_from_u64(seed);
        let count = self.count.unwrap_or(if smoke { 1 } else { 100 });
        Ok((0..count).map(|_| Pattern::random(nodes, &mut random)).collect())
    }
}

/// Injects the faults, and prints a line for each. Keeps the logs of a cluster that misses a limit.
///
/// # Errors
/// Fails if a node uses a disabled key, or if a region does not recover after a fault has ended.
pub async fn measure(
    options: &Options,
    settings: &Settings,
    out: &mut impl Write,
) -> anyhow::Result<Vec<Figure>> {
    anyhow::ensure!(
        options.pattern.is_none() || matches!(options.faults[..], [Group::Three | Group::Five]),
        "--pattern needs either --faults three or --faults five"
    );
    let seed = options.seed.unwrap_or_else(|| rand::random::<u32>().into());
    let limits = Limits {
        call: CALL_WITHIN,
        stable: settings.load,
        total: RECOVERED_WITHIN + settings.load,
    };
    let (mut figures, mut misses) = (Vec::new(), Vec::new());
    for group in &options.faults {
        let (name, nodes) = match group {
            Group::Three => ("three nodes", 3),
            Group::Five => ("five nodes", 5),
            Group::Disks => ("disks", 3),
        };
        writeln!(out, "\n{name}; seed {seed}; times in ms")?;
        writeln!(out, "END (UTC)  SERVES UNREADY    HELD  LEADER  FAULT")?;
        let mut series = Series::default();
        let region = if *group == Group::Disks {
            let stalls = if settings.smoke { &STALLS[..1] } else { &STALLS[..] };
            Box::pin(stall_disks(stalls, limits, &mut series, out)).await?
        } else {
            let patterns = options.patterns(nodes, seed, settings.smoke)?;
            Box::pin(drop_packets(nodes, &patterns, limits, &mut series, out)).await?
        };
        if series.misses.is_empty() || settings.smoke {
            region.passed()?;
        }
        figures.extend(series.figures(name));
        misses.extend(series.misses.iter().map(|miss| format!("{name}: {miss}")));
    }
    for miss in misses {
        writeln!(out, "MISSED: {miss}")?;
    }
    Ok(figures)
}

async fn drop_packets(
    nodes: u8,
    patterns: &[Pattern],
    limits: Limits,
    series: &mut Series,
    out: &mut impl Write,
) -> anyhow::Result<FaultyRegion> {
    let region = FaultyRegion::start("bench-partitions", nodes.into()).await?;
    for pattern in patterns {
        let (trial, majorities) = (region.prepare(None).await?, pattern.majorities());
        packet_filter::apply(&region.cluster, &trial.nodes, pattern)?;
        let observed = region.observe(&trial, &majorities, limits).await;
        let observed = observed.with_context(|| format!("pattern {pattern}"))?;
        series.record(
            &pattern.to_string(),
            &trial,
            !majorities.is_empty(),
            observed,
            out,
        )?;
        region.heal().await?;
    }
    Ok(region)
}

async fn stall_disks(
    stalls: &[(Stall, &[Disk])],
    limits: Limits,
    series: &mut Series,
    out: &mut impl Write,
) -> anyhow::Result<FaultyRegion> {
    let region = FaultyRegion::start_with_disks("bench-disks").await?;
    for (stall, disks) in stalls {
        let (trial, fault) = (
            region.prepare(Some(1)).await?,
            format!("{stall:?} {disks:?}").to_lowercase(),
        );
        let stalled = region.stall(disks, *stall)?;
        let observed = region.observe(&trial, &[vec![1, 2]], limits).await;
        drop(stalled);
        let mut observed = observed.with_context(|| fault.clone())?;
        if *stall == Stall::Crawling {
            // Such a node may rightly be ready, and merely respond later than `CALL_WITHIN`.
            observed.unready_after = None;
        }
        series.record(&fault, &trial, true, observed, out)?;
        region.wait_until_all_serve().await?;
    }
    Ok(region)
}

/// The results of one group of faults.
#[derive(Default)]
struct Series {
    /// The values of each of the [`MEASURES`].
    times_ms: [Vec<f64>; 3],
    misses: Vec<String>,
}

impl Series {
    fn record(
        &mut self,
        fault: &str,
        trial: &Trial,
        has_majority: bool,
        observed: Observation,
        out: &mut impl Write,
    ) -> anyhow::Result<()> {
        // The time of day locates the fault in the nodes' logs.
        let now_s = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
        write!(
            out,
            "{:02}:{:02}:{:02} ",
            now_s / 3_600 % 24,
            now_s / 60 % 60,
            now_s % 60
        )?;
        let served_after = observed.served_after.or(has_majority.then_some(RECOVERED_WITHIN));
        let times = [served_after, observed.unready_after, observed.held_for];
        let (leader, mut verdict) = (trial.nodes[0].id, "");
        for ((time, (name, limit_ms)), all) in times.into_iter().zip(MEASURES).zip(&mut self.times_ms) {
            let Some(ms) = time.map(|time| time.as_secs_f64() * 1_000.0) else {
                write!(out, "       -")?;
                continue;
            };
            let shown = if time == Some(RECOVERED_WITHIN) {
                "never".to_owned()
            } else {
                format!("{ms:.0}")
            };
            write!(out, "{shown:>8}")?;
            all.push(ms);
            if ms > limit_ms {
                verdict = "  MISSED";
                self.misses.push(format!(
                    "{fault}, led by node {leader}: {name}: {shown} (limit {limit_ms} ms)"
                ));
            }
        }
        Ok(writeln!(out, "{leader:>8}  {fault}{verdict}")?)
    }

    fn figures(&self, group: &str) -> Vec<Figure> {
        let mut figures = Vec::new();
        for ((name, limit_ms), all) in MEASURES.into_iter().zip(&self.times_ms) {
            if all.is_empty() {
                continue;
            }
            let figure = |which: &str, ms| {
                Figure::plain(format!("{group}: {name}, {which} of {}", all.len()), ms, "ms")
            };
            figures.extend([
                figure("fastest", all.iter().copied().fold(f64::MAX, f64::min)),
                figure("median", median(all)),
                figure("slowest", all.iter().copied().fold(0.0, f64::max))
                    .must_be(Threshold::AtMost(limit_ms)),
            ]);
        }
        figures
    }
}
