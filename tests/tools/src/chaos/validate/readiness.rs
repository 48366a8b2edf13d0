//! Guarantee: health checks are accurate. A node's readiness never disagrees with its responses for more
//! than four seconds, and `kmsctl status` fails once a region has served nothing for that long.
//!
//! Only an unbroken series of samples counts as evidence, because anything may have happened during a gap.

use crate::chaos::history::{Finding, Moment, micros};
use kms_harness::names::NodeName;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a health check may be wrong.
pub const DISAGREEMENT_MAX: Duration = Duration::from_secs(4);

/// The longest time between the starts of two samples in an unbroken series.
const GAP_US_MAX: Moment = 1_000_000;

/// A sample that took longer has overrun its timeout, so the test itself was not running.
const SAMPLE_US_MAX: Moment = 2_500_000;

/// One read from a node, and the node's readiness at that time.
#[derive(Debug, Clone)]
pub struct Sample {
    /// The node.
    pub node: NodeName,
    /// The time just before the read was sent.
    pub began: Moment,
    /// The time just after the read ended or timed out.
    pub ended: Moment,
    /// The response of `/readyz`. `None` if there was none, or if it changed during the read.
    pub ready: Option<bool>,
    /// Whether the read succeeded in time.
    pub served: bool,
    /// When the read succeeded, even if that was after `ended`.
    pub succeeded_at: Option<Moment>,
}

impl Sample {
    fn disagrees(&self) -> bool {
        self.ready == Some(!self.served) && self.ended - self.began <= SAMPLE_US_MAX
    }
}

/// One run of `kmsctl status`.
#[derive(Debug, Clone, Copy)]
pub struct StatusRun {
    /// The time just before the program started.
    pub began: Moment,
    /// The time just after it exited.
    pub ended: Moment,
    /// Whether it exited with 0.
    pub succeeded: bool,
}

/// The results of the health checks during a run.
#[derive(Debug, Default)]
pub struct HealthRecord {
    /// The samples of all nodes, in any order.
    pub samples: Vec<Sample>,
    /// The runs of `kmsctl status`.
    pub status_runs: Vec<StatusRun>,
}

/// Counts of the health checks that were compared with responses.
#[derive(Debug, Clone, Copy, Default)]
pub struct HealthCounts {
    /// Samples with a response from `/readyz`.
    pub samples: usize,
    /// The longest disagreement between a node's readiness and its responses.
    pub longest: Duration,
    /// Runs of `kmsctl status` while a region definitely served nothing.
    pub status_runs: usize,
}

/// Finds the health checks that were wrong for too long.
pub fn check(record: &HealthRecord) -> (Vec<Finding>, HealthCounts) {
    let mut sorted: Vec<&Sample> = record.samples.iter().collect();
    sorted.sort_by_key(|sample| sample.began);
    let (mut findings, mut counts) = (Vec::new(), HealthCounts::default());
    let mut by_node: BTreeMap<&NodeName, Vec<&Sample>> = BTreeMap::new();
    let mut by_region: BTreeMap<&str, Vec<&Sample>> = BTreeMap::new();
    for sample in sorted {
        counts.samples += usize::from(sample.ready.is_some());
        by_node.entry(&sample.node).or_default().push(sample);
        by_region.entry(&sample.node.region).or_default().push(sample);
    }
    for (first, lasted) in by_node.values().flat_map(|samples| disagreements(samples)) {
        counts.longest = counts.longest.max(lasted);
        if lasted > DISAGREEMENT_MAX {
            let state = if first.served {
                "unready but served"
            } else {
                "ready but failed"
            };
            let what = format!(
                "{} was {state} every read for {lasted:.1?}, from {} us",
                first.node, first.began
            );
            findings.push(Finding::new("readiness agrees with responses", what));
        }
    }
    for run in &record.status_runs {
        let Some((region, _)) = by_region.iter().find(|(_, samples)| is_outage(samples, run)) else {
            continue;
        };
        counts.status_runs += 1;
        if run.succeeded {
            let what = format!(
                "it exited with 0 at {} us, while {region} served nothing",
                run.ended
            );
            findings.push(Finding::new("kmsctl status reports an outage", what));
        }
    }
    (findings, counts)
}

/// Returns the first sample and the duration of each series in which one node's readiness was wrong.
fn disagreements<'a>(samples: &[&'a Sample]) -> Vec<(&'a Sample, Duration)> {
    samples
        .chunk_by(|a, b| {
            a.disagrees() && b.disagrees() && a.served == b.served && b.began - a.began <= GAP_US_MAX
        })
        .filter_map(|series| {
            let (first, last) = (*series.first()?, series.last()?);
            first.disagrees().then(|| {
                let lasted = if first.served {
                    last.ended - first.began
                } else {
                    longest_without_success(samples, first.began, last.ended)
                };
                (first, Duration::from_micros(lasted))
            })
        })
        .collect()
}

/// Returns the longest part of a period in which no read succeeded. A node may stay ready while it lags a little.
fn longest_without_success(samples: &[&Sample], from: Moment, to: Moment) -> Moment {
    let successes = samples.iter().filter_map(|sample| sample.succeeded_at);
    let mut moments = Vec::from_iter(successes.filter(|at| (from..to).contains(at)).chain([from, to]));
    moments.sort_unstable();
    let gaps = moments.iter().zip(moments.iter().skip(1));
    gaps.map(|(earlier, later)| later - earlier).max().unwrap_or(0)
}

/// Returns whether a region's samples all failed, from [`DISAGREEMENT_MAX`] before `run` until after it.
fn is_outage(samples: &[&Sample], run: &StatusRun) -> bool {
    // The region may have recovered just before the program queried it, which only the next samples show.
    let (from, to) = (
        run.began.saturating_sub(micros(DISAGREEMENT_MAX)),
        run.ended + GAP_US_MAX,
    );
    let mut covered = from;
    for sample in samples
        .iter()
        .filter(|sample| sample.ended >= from && sample.began <= to)
    {
        if sample.served || sample.began > covered + GAP_US_MAX {
            return false;
        }
        covered = covered.max(sample.began);
    }
    covered >= run.ended
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds two samples per second. `s` is ready and serves, `u` is unready and fails, `F` is ready but
    /// fails, `S` is unready but serves, `-` does not respond, and a space is a gap.
    fn samples(id: u64, text: &str) -> Vec<Sample> {
        let letters = (0_u64..).zip(text.chars()).filter(|(_, letter)| *letter != ' ');
        letters
            .map(|(number, letter)| Sample {
                node: NodeName::new("us-east-1", id),
                began: number * 500_000,
                ended: number * 500_000 + 1_000,
                ready: (letter != '-').then_some(matches!(letter, 's' | 'F')),
                served: matches!(letter, 's' | 'S'),
                succeeded_at: matches!(letter, 's' | 'S').then_some(number * 500_000 + 1_000),
            })
            .collect()
    }

    fn found(samples: Vec<Sample>, status_runs: Vec<StatusRun>) -> usize {
        check(&HealthRecord { samples, status_runs }).0.len()
    }

    #[test]
    fn long_disagreement_is_found_in_either_direction() {
        for text in ["sFFFFFFFFFu", "uSSSSSSSSSs"] {
            assert_eq!(found(samples(1, text), Vec::new()), 1, "{text}");
        }
    }

    #[test]
    fn short_or_interrupted_disagreement_is_accepted() {
        for text in [
            "sFFFFFFFFuuuuuuuuuu",
            "FFFFFsFFFFF",
            "FFFFF-FFFFF",
            "FFFFF  FFFFF",
            "FFFFFSSSSS",
            "s----------s",
        ] {
            assert_eq!(found(samples(1, text), Vec::new()), 0, "{text}");
        }
        let two_nodes = [samples(1, "FFFFFF"), samples(2, "      FFFFFF")].concat();
        assert_eq!(found(two_nodes, Vec::new()), 0);
    }

    #[test]
    fn failures_count_from_the_last_slow_success() {
        for (text, expected) in [("FFFFFFFFFFFFF", 0), ("FFFFFFFFFFFFFF", 1)] {
            let mut slow = samples(1, text);
            slow[0].succeeded_at = Some(2_300_000);
            assert_eq!(found(slow, Vec::new()), expected, "{text}");
        }
    }

    #[test]
    fn sample_that_overran_its_timeout_is_ignored() {
        let mut stalled = samples(1, "FF");
        stalled[1].ended = 9_000_000;
        assert_eq!(found(stalled, Vec::new()), 0);
    }

    #[test]
    fn status_must_fail_only_during_a_definite_outage() {
        let at_five_seconds = |succeeded, first, second| {
            let run = StatusRun {
                began: 5_000_000,
                ended: 5_100_000,
                succeeded,
            };
            found([samples(1, first), samples(2, second)].concat(), vec![run])
        };
        assert_eq!(at_five_seconds(true, "suuuuuuuuuuuus", "s-------------"), 1);
        assert_eq!(at_five_seconds(false, "suuuuuuuuuuuus", "s-------------"), 0);
        assert_eq!(at_five_seconds(true, "suuuuuuuuuuuus", "ssssssssssssss"), 0);
        for doubtful in ["ssssuuuuuuuuuu", "suuuuuuuuuusss", "suuu   uuuuuuu", "suuuuuuuu"] {
            assert_eq!(at_five_seconds(true, doubtful, ""), 0, "{doubtful}");
        }
    }
}
