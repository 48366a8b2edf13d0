//! Reads from `/proc` how much processor time processes and the whole machine have used.

use anyhow::Context;
use kms_harness::wait::until;
use nix::time::{ClockId, clock_getcpuclockid};
use nix::unistd::Pid;
use std::fs::read_to_string;
use std::time::Duration;

/// The unit of the times in `/proc` (USER_HZ).
const TICKS_PER_SECOND: f64 = 100.0;

/// Processes are idle if together they use less than this share of one processor.
const IDLE_SHARE_MAX: f64 = 0.15;

const IDLE_WITHIN: Duration = Duration::from_secs(3_600);

/// The processor time that a process has used since it started.
#[derive(Debug, Clone, Copy)]
pub struct ProcessorTime {
    /// Seconds in user mode.
    pub user_seconds: f64,
    /// Seconds in the kernel.
    pub system_seconds: f64,
}

impl ProcessorTime {
    /// Reads the time of all threads of a process.
    ///
    /// # Errors
    /// Fails if the process does not exist.
    pub fn of(pid: u32) -> anyhow::Result<Self> {
        let path = format!("/proc/{pid}/stat");
        let stat = read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
        // The command name, in parentheses, may contain spaces.
        let fields = stat.rsplit_once(')').map_or("", |(_, fields)| fields);
        let seconds = |index: usize| -> anyhow::Result<f64> {
            let ticks = fields.split_whitespace().nth(index);
            Ok(ticks
                .with_context(|| format!("{path} is too short"))?
                .parse::<f64>()?
                / TICKS_PER_SECOND)
        };
        Ok(Self {
            user_seconds: seconds(11)?,
            system_seconds: seconds(12)?,
        })
    }
}

/// Returns the processor time that the processes have used in total, in seconds.
///
/// # Errors
/// Fails if a process does not exist.
pub fn total_seconds(pids: &[u32]) -> anyhow::Result<f64> {
    // This clock has a resolution of nanoseconds, whereas `/proc` counts ticks.
    let seconds = |pid: u32| {
        let clock = clock_getcpuclockid(Pid::from_raw(pid.cast_signed()));
        let time = clock
            .and_then(ClockId::now)
            .with_context(|| format!("cannot read the processor time of {pid}"))?;
        Ok(Duration::from(time).as_secs_f64())
    };
    pids.iter().copied().map(seconds).sum()
}

/// Returns the voluntary and involuntary context switches of a process, except those of threads that have
/// exited.
///
/// # Errors
/// Fails if the process does not exist.
pub fn context_switches(pid: u32) -> anyhow::Result<u64> {
    let mut switches = 0;
    for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        // A thread may exit after it was listed.
        let status = read_to_string(thread?.path().join("status")).unwrap_or_default();
        for (_, count) in status
            .lines()
            .filter_map(|line| line.split_once("_ctxt_switches:"))
        {
            switches += count.trim().parse::<u64>()?;
        }
    }
    Ok(switches)
}

/// Returns the bytes that a process has caused to be written to disks.
///
/// # Errors
/// Fails if the process does not exist. A node forbids tracing, so only root can read this.
pub fn written_bytes(pid: u32) -> anyhow::Result<u64> {
    io_counter(pid, "write_bytes")
}

/// Returns the bytes that a process has passed to write calls, for files and sockets. [`written_bytes`] can be far
/// higher, because it counts a whole folio of the page cache, which may have megabytes, when one byte of it changes.
///
/// # Errors
/// As for [`written_bytes`].
pub fn write_call_bytes(pid: u32) -> anyhow::Result<u64> {
    io_counter(pid, "wchar")
}

fn io_counter(pid: u32, name: &str) -> anyhow::Result<u64> {
    let path = format!("/proc/{pid}/io");
    let counters = read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let written = counters
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    Ok(written
        .with_context(|| format!("{path} has no {name}"))?
        .parse()?)
}

/// Waits until the processes have been idle for the length of `window`.
///
/// # Errors
/// Fails if a process exits or stays busy for an hour.
pub async fn wait_until_quiet(pids: &[u32], window: Duration) -> anyhow::Result<()> {
    until("the servers to become idle", IDLE_WITHIN, || async {
        let used = async {
            let before = total_seconds(pids)?;
            tokio::time::sleep(window).await;
            anyhow::Ok(total_seconds(pids)? - before)
        };
        match used.await {
            Ok(used) if used >= IDLE_SHARE_MAX * window.as_secs_f64() => {
                anyhow::bail!("they used {used:.2} s of processor time in {window:?}")
            }
            // Waiting longer would not bring back a process that has exited.
            outcome => Ok(outcome.map(drop)),
        }
    })
    .await?
}

/// The time of all processors since the machine started, in ticks.
#[derive(Debug, Clone, Copy)]
pub struct MachineTime {
    /// All time.
    pub total: f64,
    /// Time without work, including waits for the disk.
    pub idle: f64,
    /// Time that the hypervisor gave to other machines.
    pub stolen: f64,
}

impl MachineTime {
    /// Reads the current totals.
    ///
    /// # Errors
    /// Fails if `/proc/stat` cannot be read.
    pub fn now() -> anyhow::Result<Self> {
        let stat = read_to_string("/proc/stat")?;
        let fields = stat.split_whitespace().skip(1).take(8).map(str::parse);
        let ticks: Vec<f64> = fields.collect::<Result<_, _>>()?;
        let [_user, _nice, _system, idle, iowait, _irq, _softirq, stolen] = ticks[..] else {
            anyhow::bail!("/proc/stat is too short");
        };
        Ok(Self {
            total: ticks.iter().sum(),
            idle: idle + iowait,
            stolen,
        })
    }

    /// Returns the idle share of the time since `before`, in percent.
    pub fn idle_percent_since(self, before: Self) -> f64 {
        100.0 * (self.idle - before.idle) / (self.total - before.total)
    }

    /// Returns the stolen share of the time since `before`, in percent.
    pub fn stolen_percent_since(self, before: Self) -> f64 {
        100.0 * (self.stolen - before.stolen) / (self.total - before.total)
    }
}

/// Describes this machine's processors and memory.
///
/// # Errors
/// Fails if `/proc` cannot be read.
pub fn describe_machine() -> anyhow::Result<String> {
    let field = |path: &str, name: &str| -> anyhow::Result<Option<String>> {
        let text = read_to_string(path)?;
        let mut fields = text.lines().filter_map(|line| line.split_once(':'));
        let found = fields.find(|(found, _)| found.trim() == name);
        Ok(found.map(|(_, value)| value.trim().to_owned()))
    };
    let processors = std::thread::available_parallelism()?;
    let model = field("/proc/cpuinfo", "model name")?.unwrap_or_else(|| std::env::consts::ARCH.to_owned());
    let memory = field("/proc/meminfo", "MemTotal")?.context("/proc/meminfo has no MemTotal")?;
    let gib = memory.trim_end_matches(" kB").parse::<u64>()? >> 20;
    Ok(format!("{processors} processors ({model}), {gib} GiB of memory"))
}
