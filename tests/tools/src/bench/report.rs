//! The benchmark report: each measurement, its ratio to a baseline and, in a full run, whether it met its
//! threshold.

use crate::bench::ceilings::Appends;
use crate::bench::runs::range;
use kms_harness::load::LoadResult;
use serde::Serialize;
use std::fmt::Write;

/// A lower or upper limit for a measurement.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Threshold {
    /// The value must be at least this.
    AtLeast(f64),
    /// The value must be at most this.
    AtMost(f64),
    /// The value must be below this.
    Below(f64),
}

impl Threshold {
    /// Returns whether `figure` is within the limit.
    pub fn met_by(self, figure: f64) -> bool {
        match self {
            Self::AtLeast(least) => figure >= least,
            Self::AtMost(most) => figure <= most,
            Self::Below(limit) => figure < limit,
        }
    }
}

/// Latencies in microseconds.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Latency {
    /// The median.
    pub p50_us: u64,
    /// The 99th percentile.
    pub p99_us: u64,
    /// The 99.9th percentile.
    pub p999_us: u64,
    /// The maximum.
    pub max_us: u64,
}

impl Latency {
    /// Summarizes a histogram of microseconds.
    pub fn of(histogram: &hdrhistogram::Histogram<u64>) -> Self {
        Self {
            p50_us: histogram.value_at_quantile(0.5),
            p99_us: histogram.value_at_quantile(0.99),
            p999_us: histogram.value_at_quantile(0.999),
            max_us: histogram.max(),
        }
    }
}

/// One measurement in the report.
#[derive(Debug, Clone, Serialize)]
pub struct Figure {
    /// The name of the measurement.
    pub name: String,
    /// The measured value.
    pub value: f64,
    /// The unit of the value.
    pub unit: &'static str,
    /// The latency distribution, if one was recorded.
    pub latency: Option<Latency>,
    /// The name of the baseline that the value is compared with.
    pub ceiling: Option<String>,
    /// The value divided by the baseline. With several rounds, the median of their ratios.
    pub ratio: Option<f64>,
    /// The value of each run, of which `value` is the median.
    pub values: Vec<f64>,
    /// The ratio of each run, of which `ratio` is the median.
    pub ratios: Vec<f64>,
    /// The limit for either the ratio or the value.
    pub threshold: Option<Threshold>,
    /// Whether the limit is for the ratio.
    pub limits_ratio: bool,
    /// Whether the threshold was met. `None` if there is no threshold, and in a smoke run.
    pub met: Option<bool>,
    /// The number of failed calls.
    pub failed: u64,
    /// The error message of the first failure.
    pub first_failure: Option<String>,
}

impl Figure {
    /// Creates a measurement without a baseline.
    pub fn plain(name: impl Into<String>, value: f64, unit: &'static str) -> Self {
        Self {
            name: name.into(),
            value,
            unit,
            latency: None,
            ceiling: None,
            ratio: None,
            values: Vec::new(),
            ratios: Vec::new(),
            threshold: None,
            limits_ratio: false,
            met: None,
            failed: 0,
            first_failure: None,
        }
    }

    /// Creates a measurement from the throughput and latency of a load run.
    pub fn rate(name: impl Into<String>, measured: &LoadResult) -> Self {
        Self {
            latency: Some(Latency::of(&measured.latency_us)),
            failed: measured.failed,
            first_failure: measured.first_failure.clone(),
            ..Self::plain(name, measured.per_second(), "1/s")
        }
    }

    /// Creates a measurement from the rate of durable appends. The latency is that of one sync.
    pub fn appends(name: impl Into<String>, appends: &Appends) -> Self {
        Self {
            latency: Some(Latency::of(&appends.sync_us)),
            ..Self::plain(name, appends.records_per_second, "records/s")
        }
    }

    /// Sets the baseline's name and the ratio to it.
    #[must_use]
    pub fn by(mut self, ceiling: &str, ratio: f64) -> Self {
        self.ceiling = Some(ceiling.to_owned());
        self.ratio = Some(ratio);
        self
    }

    /// Sets a threshold for the ratio.
    #[must_use]
    pub fn ratio_must_be(mut self, threshold: Threshold) -> Self {
        self.limits_ratio = true;
        self.must_be(threshold)
    }

    /// Sets a threshold for the value.
    #[must_use]
    pub fn must_be(mut self, threshold: Threshold) -> Self {
        self.threshold = Some(threshold);
        self.met = self.meets_threshold();
        self
    }

    pub(super) fn meets_threshold(&self) -> Option<bool> {
        let limited = if self.limits_ratio {
            self.ratio?
        } else {
            self.value
        };
        Some(self.threshold?.met_by(limited))
    }

    /// Sets a threshold for the value if `applies` is true.
    #[must_use]
    pub fn must_be_if(self, applies: bool, threshold: Threshold) -> Self {
        if applies { self.must_be(threshold) } else { self }
    }
}

/// All measurements of a run.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// `full` or `smoke`.
    pub form: &'static str,
    /// The machine's processors and memory.
    pub machine: String,
    /// The name and version of another product that was measured in the same run.
    pub compared_with: Option<String>,
    /// The number of runs, each with new clusters.
    pub runs: usize,
    /// The number of rounds in each run.
    pub repetitions: usize,
    /// The duration of one load.
    pub load_seconds: f64,
    /// The measurements.
    pub figures: Vec<Figure>,
}

impl Report {
    /// Returns the measurements in which no call succeeded.
    pub fn broken(&self) -> Vec<&Figure> {
        let silent = |figure: &&Figure| figure.latency.is_some() && figure.value <= 0.0;
        self.figures.iter().filter(silent).collect()
    }

    /// Formats the report as a table.
    ///
    /// # Errors
    /// Never fails, because it writes to a `String`.
    pub fn text(&self) -> Result<String, std::fmt::Error> {
        let mut text = format!("\n{}\n", self.machine);
        let width = self
            .figures
            .iter()
            .map(|figure| figure.name.len())
            .max()
            .unwrap_or(0);
        writeln!(
            text,
            "{:<width$} {:>10} {:<9} {:>8} {:>8} {:>8}  {:>6} {:<30} THRESHOLD",
            "MEASUREMENT", "VALUE", "UNIT", "P50 US", "P99 US", "P99.9 US", "RATIO", "BASELINE"
        )?;
        for figure in &self.figures {
            let latency = |of: fn(&Latency) -> u64| {
                figure
                    .latency
                    .as_ref()
                    .map_or_else(String::new, |latency| of(latency).to_string())
            };
            let ratio = figure
                .ratio
                .map_or_else(String::new, |ratio| format!("{ratio:.2}"));
            let threshold = match (figure.threshold, figure.met) {
                (Some(threshold), Some(met)) => {
                    format!("{} ({threshold:?})", if met { "met" } else { "MISSED" })
                }
                _ => String::new(),
            };
            let line = format!(
                "{:<width$} {:>10.1} {:<9} {:>8} {:>8} {:>8}  {ratio:>6} {:<30} {threshold}",
                figure.name,
                figure.value,
                figure.unit,
                latency(|l| l.p50_us),
                latency(|l| l.p99_us),
                latency(|l| l.p999_us),
                figure.ceiling.as_deref().unwrap_or_default(),
            );
            writeln!(text, "{}", line.trim_end())?;
            if self.runs > 1 {
                let (lowest, highest) = range(&figure.values);
                write!(text, "    {} runs: {lowest:.1} to {highest:.1}", self.runs)?;
                if figure.ratio.is_some() {
                    let (lowest, highest) = range(&figure.ratios);
                    write!(text, "; ratio {lowest:.2} to {highest:.2}")?;
                }
                writeln!(text)?;
            }
            if figure.failed > 0 {
                let error = figure.first_failure.as_deref().unwrap_or_default();
                writeln!(
                    text,
                    "    failed requests: {}; first error: {error}",
                    figure.failed
                )?;
            }
        }
        Ok(text)
    }
}

/// Returns the median, or 0 for an empty slice.
pub fn median(of: &[f64]) -> f64 {
    let mut sorted = of.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => 0.0,
        count => f64::midpoint(sorted[(count - 1) / 2], sorted[count / 2]),
    }
}
