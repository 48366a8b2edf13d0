//! Measures what a node needs for a number of keys, and how that grows with more keys.

use crate::bench::grpc::GrpcBench;
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::{Settings, report};
use crate::bench::scale::{fill, folder_bytes, follower_of, mib, peak_during, restart};
use crate::bench::stalls;
use kms_harness::load::LoadResult;
use kms_harness::memory::memory;
use std::io::Write;
use std::time::Duration;

/// The number of keys up to which the thresholds for a restart apply. A larger region is compared with this
/// size.
pub(super) const BASE_KEYS: u64 = 100_000;

/// The number of keys up to which the threshold for peak memory applies.
const PEAK_KEYS: u64 = 1_000_000;

/// How often disk use is sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// The measurements at one size.
struct Stage {
    keys: u64,
    peak_memory_mib: f64,
    restart: Restart,
    encrypt_per_second: f64,
    /// The rate of Encrypt as a share of the echo server's, which cancels the drift of the machine's speed.
    encrypt_ratio: f64,
}

/// Measures the region at [`BASE_KEYS`] keys or fewer, including snapshots and backups. If `settings` has
/// more keys, creates those and measures the growth.
pub(super) async fn measure(
    bench: &mut GrpcBench<'_>,
    settings: &Settings,
    out: &mut (impl Write + Send),
) -> anyhow::Result<Vec<Figure>> {
    let (base_keys, keys) = if settings.smoke {
        (20, 200)
    } else {
        (settings.keys.min(BASE_KEYS), settings.keys)
    };
    let mut figures = Vec::new();
    writeln!(out, "measuring with {base_keys} keys")?;
    let base = measure_stage(bench, settings, base_keys, &mut figures).await?;
    writeln!(out, "measuring snapshots and backups")?;
    let half_rate = (base.encrypt_per_second / 2.0).max(1.0);
    figures.extend(stalls::measure(bench, settings, base.keys, half_rate).await?);
    if keys > base_keys {
        // The second size takes minutes, so show what is known.
        write!(out, "{}", report(settings, figures.clone())?.text()?)?;
        writeln!(out, "measuring with {keys} keys")?;
        let large = measure_stage(bench, settings, keys, &mut figures).await?;
        figures.extend(growth(&base, &large));
    }
    Ok(figures)
}

async fn measure_stage(
    bench: &mut GrpcBench<'_>,
    settings: &Settings,
    wanted_keys: u64,
    figures: &mut Vec<Figure>,
) -> anyhow::Result<Stage> {
    let cluster = bench.cluster;
    let nodes = cluster.nodes_of(&bench.leader_name.region);
    let disk = || {
        nodes.iter().try_fold(0, |most: u64, node| {
            anyhow::Ok(most.max(folder_bytes(&cluster.node(node).data())?))
        })
    };
    let filling = async {
        let keys = fill(
            cluster,
            &bench.leader_name,
            &bench.leader,
            &bench.fixture,
            wanted_keys,
        )
        .await?;
        // The last snapshot of the new keys belongs to their creation.
        bench.wait_until_idle(settings).await?;
        anyhow::Ok(keys)
    };
    let (keys, peak_disk) = peak_during(filling, SAMPLE_INTERVAL, disk).await?;
    let mut peak_memory_mib = 0.0_f64;
    for node in &nodes {
        peak_memory_mib = peak_memory_mib.max(mib(memory(cluster, node)?.peak_bytes));
    }
    let peak = Figure::plain(
        format!("peak memory while creating {keys} keys"),
        peak_memory_mib,
        "MiB",
    );
    figures.extend([
        peak.must_be_if(wanted_keys <= PEAK_KEYS, Threshold::AtMost(2_560.0)),
        Figure::plain(
            format!("peak disk use while creating {keys} keys"),
            mib(peak_disk),
            "MiB",
        ),
        Figure::plain(format!("disk with {keys} keys"), mib(disk()?), "MiB"),
    ]);

    let restart = Restart::measure(bench, settings).await?;
    figures.extend(restart.figures(keys, wanted_keys));

    bench.wait_until_idle(settings).await?;
    let (runs, ratios) = bench.encrypt_beside_echo(settings).await?;
    let (encrypt, encrypt_ratio) = (LoadResult::sum(&runs)?, median(&ratios));
    figures.push(Figure::rate(format!("Encrypt 1 KiB with {keys} keys"), &encrypt).by("echo", encrypt_ratio));
    Ok(Stage {
        keys,
        peak_memory_mib,
        restart,
        encrypt_per_second: encrypt.per_second(),
        encrypt_ratio,
    })
}

/// Compares two sizes. A value that grows linearly has at most the ratio 1 to the growth of the keys.
fn growth(base: &Stage, large: &Stage) -> [Figure; 4] {
    let keys = large.keys as f64 / base.keys as f64;
    let linear = |what: &str, value: fn(&Stage) -> f64| {
        let factor = value(large) / value(base);
        Figure::plain(format!("growth of {what}"), factor, "times")
            .by("growth of the keys", factor / keys)
            .ratio_must_be(Threshold::AtMost(1.0))
    };
    let kept = large.encrypt_ratio / base.encrypt_ratio;
    [
        linear("peak memory", |stage| stage.peak_memory_mib),
        linear("memory after a restart", |stage| stage.restart.resident_mib),
        linear("restart time", |stage| stage.restart.seconds),
        Figure::plain("share of its rate that Encrypt keeps", 100.0 * kept, "%")
            .must_be(Threshold::AtLeast(90.0)),
    ]
}

/// Several restarts of a follower.
pub(super) struct Restart {
    /// The median time until it serves requests.
    seconds: f64,
    /// Its largest memory at that moment.
    resident_mib: f64,
}

impl Restart {
    pub(super) async fn measure(bench: &mut GrpcBench<'_>, settings: &Settings) -> anyhow::Result<Self> {
        bench.find_leader().await?;
        let follower = follower_of(bench.cluster, &bench.leader_name)?;
        let (mut seconds, mut resident_bytes) = (Vec::new(), 0);
        for _ in 0..settings.repetitions {
            seconds.push(restart(bench.cluster, &follower).await?.as_secs_f64());
            resident_bytes = resident_bytes.max(memory(bench.cluster, &follower)?.resident_bytes);
        }
        Ok(Self {
            seconds: median(&seconds),
            resident_mib: mib(resident_bytes),
        })
    }

    /// `wanted_keys` selects the thresholds. The region has `keys`, which may be slightly more.
    pub(super) fn figures(&self, keys: u64, wanted_keys: u64) -> [Figure; 2] {
        let is_limited = wanted_keys <= BASE_KEYS;
        [
            Figure::plain(format!("restart of a node with {keys} keys"), self.seconds, "s")
                .must_be_if(is_limited, Threshold::Below(10.0)),
            Figure::plain(
                format!("restarted node with {keys} keys, resident"),
                self.resident_mib,
                "MiB",
            )
            .must_be_if(is_limited, Threshold::AtMost(200.0)),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stage(keys: u64, memory: f64, seconds: f64, encrypt_ratio: f64) -> Stage {
        Stage {
            keys,
            peak_memory_mib: memory,
            restart: Restart {
                seconds,
                resident_mib: memory,
            },
            encrypt_per_second: 1.0,
            encrypt_ratio,
        }
    }

    #[test]
    fn growth_beyond_linear_misses_its_threshold() {
        let base = stage(100, 10.0, 1.0, 0.8);
        let met = |large| growth(&base, &large).map(|figure| figure.met == Some(true));
        assert_eq!(met(stage(1_000, 100.0, 11.0, 0.75)), [true, true, false, true]);
        assert_eq!(met(stage(1_000, 101.0, 9.0, 0.7)), [false, false, true, false]);
    }
}
