//! Combines the reports of several runs, without choosing among them.

use crate::bench::report::{Figure, Latency, Report, median};
use anyhow::Context;

/// Returns a report in which each value, ratio and latency is the median of the runs. It also lists the value
/// and the ratio of every run.
///
/// # Errors
/// Fails if there is no run, or if the runs have different numbers of figures.
pub fn combine(runs: &[Report]) -> anyhow::Result<Report> {
    let first = runs.first().context("there was no run")?;
    anyhow::ensure!(
        runs.iter().all(|run| run.figures.len() == first.figures.len()),
        "the runs have measured different things"
    );
    let figures = (0..first.figures.len()).map(|index| {
        let of_runs: Vec<&Figure> = runs.iter().map(|run| &run.figures[index]).collect();
        combine_figure(&of_runs)
    });
    Ok(Report {
        runs: runs.len(),
        figures: figures.collect(),
        ..first.clone()
    })
}

fn combine_figure(runs: &[&Figure]) -> Figure {
    let first = runs[0];
    let values: Vec<f64> = runs.iter().map(|figure| figure.value).collect();
    let ratios: Vec<f64> = runs.iter().filter_map(|figure| figure.ratio).collect();
    let latency = |of: fn(Latency) -> u64| {
        let mut all: Vec<u64> = runs.iter().filter_map(|figure| figure.latency.map(of)).collect();
        all.sort_unstable();
        all[all.len() / 2]
    };
    let mut combined = Figure {
        value: median(&values),
        ratio: first.ratio.map(|_| median(&ratios)),
        latency: first.latency.map(|_| Latency {
            p50_us: latency(|run| run.p50_us),
            p99_us: latency(|run| run.p99_us),
            p999_us: latency(|run| run.p999_us),
            max_us: latency(|run| run.max_us),
        }),
        failed: runs.iter().map(|figure| figure.failed).sum(),
        first_failure: runs.iter().find_map(|figure| figure.first_failure.clone()),
        values,
        ratios,
        ..first.clone()
    };
    // A smoke run judges nothing.
    combined.met = first.met.and(combined.meets_threshold());
    combined
}

/// Returns the lowest and the highest of the values.
pub fn range(values: &[f64]) -> (f64, f64) {
    let lowest = values.iter().copied().fold(f64::INFINITY, f64::min);
    let highest = values.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    (lowest, highest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::report::Threshold;
    use crate::bench::run::{Settings, report};

    #[test]
    fn threshold_applies_to_the_median_of_all_runs() -> anyhow::Result<()> {
        let run = |ratio: f64| {
            let figure = Figure::plain("Encrypt", 100.0 * ratio, "1/s").by("Vault", ratio);
            let of_ratio = figure.clone().ratio_must_be(Threshold::AtLeast(12.0));
            let of_value = figure.must_be(Threshold::AtLeast(900.0));
            report(&Settings::full(0), vec![of_ratio, of_value])
        };
        let combined = combine(&[run(13.0)?, run(8.0)?, run(10.0)?])?;
        let [of_ratio, of_value] = &combined.figures[..] else {
            anyhow::bail!("two figures were expected");
        };
        assert_eq!((of_ratio.ratio, of_ratio.met), (Some(10.0), Some(false)));
        assert_eq!(of_value.met, Some(true));
        let text = combined.text()?;
        assert!(
            text.contains("3 runs: 800.0 to 1300.0; ratio 8.00 to 13.00"),
            "{text}"
        );
        Ok(())
    }
}
