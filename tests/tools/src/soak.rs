//! The soak test: applies bursts of load for a long time, and checks that nodes release memory and disk
//! space.
//!
//! Each burst opens many connections, and creates, uses and schedules the deletion of keys. It also changes
//! multi-Region keys while the link between the two regions is cut and repaired. The test then advances the
//! nodes' clocks past the waiting period, so that the keys are deleted, and leaves the nodes idle.

mod load;

use crate::bench::scale::folder_bytes;
use anyhow::Context;
use kms_harness::cluster::Cluster;
use kms_harness::faults;
use kms_harness::memory::memory;
use kms_harness::names::NodeName;
use kms_harness::region_links::RegionLinks;
use kms_harness::wait::until;
use load::{BurstStats, Load};
use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, Instant};

/// The regions of the test cluster. Only the first receives requests.
pub const REGIONS: [&str; 2] = ["us-east-1", "eu-west-1"];

/// How far a node's memory may exceed its baseline after a burst, in percent.
pub const MEMORY_GROWTH_PERCENT_MAX: u64 = 20;

/// The size limit of each node's audit trail, which is the lowest that can be configured.
pub const TRAIL_MIB_MAX: u64 = 64;

/// The maximum size of a node's data folder at any time, in bytes. The store reserves 64 MiB, and another 64
/// cover the log between two snapshots, the snapshots, and the image while it is rewritten. The trail
/// reserves an eighth of its limit.
pub const DISK_BYTES_MAX: u64 = (128 + TRAIL_MIB_MAX + TRAIL_MIB_MAX / 8) << 20;

/// The number of bursts before the baseline is taken. A node's caches take about this many to fill. Its
/// memory rises once more when the audit trail first evicts records, which can be several bursts later.
const WARM_UP_BURSTS: usize = 3;

/// The number of log entries between snapshots. Low enough that every burst causes snapshots.
pub const SNAPSHOT_EVERY_ENTRIES: u64 = 5_000;

/// How far the clocks advance in one step: more than the shortest waiting period for a deletion.
const CLOCK_STEP_MS: i64 = 8 * 86_400_000;

/// The maximum number of clock steps needed to delete the keys of one burst.
const CLOCK_STEPS_MAX: usize = 3;

/// How long deletion may take after a clock step. A region deletes 100 keys per Pulse, once a second.
const DELETED_WITHIN: Duration = Duration::from_secs(60);

/// How often memory and disk use are sampled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The parameters of a soak test.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// The time from the end of the warm-up after which no new burst starts.
    pub lasts: Duration,
    /// The duration of one burst.
    pub burst: Duration,
    /// The number of keys that each caller creates in a burst. A region deletes at most 100 keys a second.
    pub keys: u64,
    /// The longest idle time after a burst. Memory must return to its limit within this time.
    pub rest: Duration,
}

impl Plan {
    /// A plan that runs for about two minutes.
    pub fn short() -> Self {
        Self {
            lasts: Duration::from_secs(40),
            burst: Duration::from_secs(8),
            keys: 5,
            rest: Duration::from_secs(20),
        }
    }

    /// A plan with longer bursts that runs for `lasts`.
    pub fn long(lasts: Duration) -> Self {
        Self {
            lasts,
            burst: Duration::from_secs(45),
            keys: 20,
            rest: Duration::from_secs(60),
        }
    }
}

/// Memory and disk of one node, in bytes.
#[derive(Debug, Clone, Copy, Default)]
struct Size {
    memory: u64,
    disk: u64,
}

type Sizes = BTreeMap<NodeName, Size>;

/// Runs the soak test on a running cluster of [`REGIONS`]. Returns a description of each exceeded limit.
///
/// # Errors
/// Fails if the cluster cannot be used or measured.
pub async fn run(cluster: &Cluster, plan: Plan, out: &mut impl Write) -> anyhow::Result<Vec<String>> {
    let links = RegionLinks::between(cluster).await?;
    let load = Load::new(cluster).await?;
    writeln!(
        out,
        "idle, before the first request: {}",
        format_sizes(&sizes(cluster)?)
    )?;
    // Take the baseline after a warm-up, so that caches and threads that any load needs do not count as growth.
    let mut soak = Soak {
        cluster,
        links,
        load,
        clock_offset_ms: 0,
        most: Sizes::new(),
    };
    for _ in 0..WARM_UP_BURSTS {
        soak.burst(plan.burst, plan.keys).await?;
    }
    tokio::time::sleep(plan.rest / 2).await;
    let start = sizes(cluster)?;
    writeln!(out, "baseline, after the warm-up: {}", format_sizes(&start))?;
    let began = Instant::now();
    let mut findings = Vec::new();
    let mut number = 0;
    while number == 0 || began.elapsed() < plan.lasts {
        number += 1;
        let done = soak.burst(plan.burst, plan.keys).await?;
        let (after, rested) = soak.rest(&start, plan.rest).await?;
        let most = std::mem::take(&mut soak.most);
        writeln!(
            out,
            "{:>5} s  burst {number}: {done}\n         peak: {}\n         after {:.1} s idle: {}",
            began.elapsed().as_secs(),
            format_sizes(&most),
            rested.as_secs_f64(),
            format_sizes(&after),
        )?;
        findings
            .extend(violations(&start, &after, &most).map(|finding| format!("burst {number}: {finding}")));
    }
    Ok(findings)
}

/// Describes each exceeded limit. Memory is checked after the idle period, and disk use at its peak.
fn violations(start: &Sizes, after: &Sizes, most: &Sizes) -> impl Iterator<Item = String> {
    let grown = after.iter().filter_map(|(node, size)| {
        let (started, now) = (start.get(node)?.memory, size.memory);
        let (from, to) = (mebibytes(started), mebibytes(now));
        has_grown(started, now).then(|| format!("the memory of {node} grew from {from} to {to} MiB"))
    });
    let full = most.iter().filter(|(_, size)| size.disk > DISK_BYTES_MAX);
    grown.chain(full.map(|(node, size)| format!("{node} used {} MiB of disk", mebibytes(size.disk))))
}

/// The state of a running soak test.
struct Soak<'a> {
    cluster: &'a Cluster,
    links: RegionLinks,
    load: Load,
    /// How far the clocks have been advanced.
    clock_offset_ms: i64,
    /// Each node's peak usage since this field was last cleared.
    most: Sizes,
}

impl Soak<'_> {
    /// Runs one burst and waits until its keys are deleted.
    async fn burst(&mut self, lasts: Duration, keys_each: u64) -> anyhow::Result<BurstStats> {
        let keys = self.keys().await?;
        let mut running = self.load.start(self.cluster, lasts, keys_each);
        let began = Instant::now();
        let done = loop {
            // The link is cut for a third of the burst.
            let cut = (lasts / 3..lasts * 2 / 3).contains(&began.elapsed());
            if cut {
                self.links.cut_off(REGIONS[1]);
            } else {
                self.links.repair(REGIONS[1]);
            }
            tokio::select! {
                done = running.join() => break done?,
                () = tokio::time::sleep(POLL_INTERVAL) => self.sample_sizes()?,
            }
        };
        self.links.repair(REGIONS[1]);
        // Each failed request may have left a key behind.
        self.delete_down_to(keys + done.failed).await?;
        Ok(done)
    }

    /// Advances the clocks past the waiting period until at most `most` keys remain.
    ///
    /// Several steps may be needed. A waiting period starts at a Pulse, and one Pulse handles 100 keys, so
    /// some periods may start only after the clocks have moved.
    async fn delete_down_to(&mut self, most: u64) -> anyhow::Result<()> {
        let mut deleted = Ok(());
        for _ in 0..CLOCK_STEPS_MAX {
            self.clock_offset_ms += CLOCK_STEP_MS;
            for node in self.cluster.nodes() {
                faults::move_clock(self.cluster, &node, self.clock_offset_ms)?;
            }
            deleted = until("the burst's keys to be deleted", DELETED_WITHIN, || async {
                let left = self.keys().await?;
                anyhow::ensure!(left <= most, "key count is {left}, expected at most {most}");
                Ok(())
            })
            .await;
            if deleted.is_ok() {
                break;
            }
        }
        deleted
    }

    /// Waits until memory is back within its limit or `longest` has passed. Returns the sizes and the time
    /// waited.
    async fn rest(&mut self, start: &Sizes, longest: Duration) -> anyhow::Result<(Sizes, Duration)> {
        let began = Instant::now();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            self.sample_sizes()?;
            let now = sizes(self.cluster)?;
            if violations(start, &now, &Sizes::new()).next().is_none() || began.elapsed() >= longest {
                return Ok((now, began.elapsed()));
            }
        }
    }

    async fn keys(&self) -> anyhow::Result<u64> {
        let leader = self.cluster.leader(REGIONS[0]).await?;
        Ok(self.cluster.status(&leader).await?.key_count)
    }

    fn sample_sizes(&mut self) -> anyhow::Result<()> {
        for (node, size) in sizes(self.cluster)? {
            let most = self.most.entry(node).or_default();
            most.memory = most.memory.max(size.memory);
            most.disk = most.disk.max(size.disk);
        }
        Ok(())
    }
}

const fn has_grown(start: u64, now: u64) -> bool {
    now * 100 > start * (100 + MEMORY_GROWTH_PERCENT_MAX)
}

const fn mebibytes(bytes: u64) -> u64 {
    bytes >> 20
}

/// Measures the current memory and disk use of every node.
fn sizes(cluster: &Cluster) -> anyhow::Result<Sizes> {
    let nodes = cluster.nodes().into_iter();
    nodes
        .map(|node| {
            let size = Size {
                memory: memory(cluster, &node)?.resident_bytes,
                disk: folder_bytes(&cluster.node(&node).data())
                    .with_context(|| format!("cannot measure the data folder of {node}"))?,
            };
            Ok((node, size))
        })
        .collect()
}

fn format_sizes(sizes: &Sizes) -> String {
    let sizes = sizes.iter().map(|(node, size)| {
        let (memory, disk) = (mebibytes(size.memory), mebibytes(size.disk));
        format!("{node} {memory} MiB ({disk} on disk)")
    });
    sizes.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::{DISK_BYTES_MAX, Size, Sizes, violations};
    use crate::bench::scale::folder_bytes;
    use kms_harness::names::NodeName;
    use kms_harness::scratch::Scratch;

    #[test]
    fn only_usage_above_the_limits_is_a_violation() {
        let sizes = |memory, disk| Sizes::from([(NodeName::new("us-east-1", 1), Size { memory, disk })]);
        let found = |after, disk| violations(&sizes(100, 1), &sizes(after, 1), &sizes(900, disk)).count();
        assert_eq!(found(120, DISK_BYTES_MAX), 0);
        assert_eq!(found(121, DISK_BYTES_MAX), 1);
        assert_eq!(found(120, DISK_BYTES_MAX + 1), 1);
    }

    #[test]
    fn folder_bytes_includes_nested_files() {
        let mut scratch = Scratch::new("soak").expect("the folder should be created");
        let below = scratch.path().join("below");
        std::fs::create_dir(&below).expect("the folder should be created");
        std::fs::write(below.join("file"), vec![1; 100_000]).expect("the file should be written");
        std::fs::write(scratch.path().join("file"), vec![1; 50_000]).expect("the file should be written");
        let bytes = folder_bytes(scratch.path()).expect("the folder can be read");
        assert!((150_000..300_000).contains(&bytes), "{bytes}");
        scratch.passed();
    }
}
