//! Compares a load with its baseline in alternating rounds, by rate and by processor time.

use crate::bench::report::{Figure, median};
use crate::bench::run::Settings;
use crate::bench::scale::processor_seconds;
use kms_harness::cluster::Cluster;
use kms_harness::load::LoadResult;

/// The result of one load.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sample {
    per_second: f64,
    /// The processor time of all nodes for each call.
    microseconds: f64,
}

impl Sample {
    /// Runs `load`, and charges it with the processor time that the cluster's nodes use meanwhile.
    pub(super) async fn of(
        cluster: &Cluster,
        load: impl Future<Output = anyhow::Result<LoadResult>>,
    ) -> anyhow::Result<Self> {
        let before = processor_seconds(cluster, &cluster.nodes())?;
        let result = load.await?.without_failures()?;
        let used = processor_seconds(cluster, &cluster.nodes())? - before;
        Ok(Self {
            per_second: result.per_second(),
            microseconds: 1e6 * used / result.succeeded as f64,
        })
    }
}

/// The results of alternating loads. Each round has those of the subject and of its baseline.
pub(super) struct Rounds(Vec<[Sample; 2]>);

impl Rounds {
    /// Passes the subject and the baseline to `sample` in turn. The first round is only a warm-up.
    pub(super) async fn alternate<S>(
        sides: [&S; 2],
        settings: &Settings,
        sample: impl AsyncFn(&S) -> anyhow::Result<Sample>,
    ) -> anyhow::Result<Self> {
        let mut rounds = Vec::new();
        for round in 0..=settings.repetitions {
            let mut samples = [Sample::default(); 2];
            for side in [round % 2, 1 - round % 2] {
                samples[side] = Box::pin(sample(sides[side])).await?;
            }
            rounds.extend((round > 0).then_some(samples));
        }
        Ok(Self(rounds))
    }

    /// Returns the subject's calls per second.
    pub(super) fn rate(&self, name: &str, baseline: &str) -> Figure {
        self.figure(name, "1/s", baseline, |sample| sample.per_second)
    }

    /// Returns the subject's processor time for each call.
    pub(super) fn cost(&self, name: &str, baseline: &str) -> Figure {
        let name = format!("{name}, processor time");
        self.figure(&name, "µs", baseline, |sample| sample.microseconds)
    }

    /// Returns the subject's median, with the median of its ratios to the baseline.
    fn figure(&self, name: &str, unit: &'static str, baseline: &str, value: fn(Sample) -> f64) -> Figure {
        let values: Vec<f64> = self.0.iter().map(|round| value(round[0])).collect();
        let ratios: Vec<f64> = self
            .0
            .iter()
            .map(|round| value(round[0]) / value(round[1]))
            .collect();
        Figure::plain(name, median(&values), unit).by(baseline, median(&ratios))
    }
}
