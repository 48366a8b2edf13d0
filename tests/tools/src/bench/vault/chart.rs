//! Turns the saved results of the comparison into the chart and the table of the performance page.

use super::{CASES, Case, Side};
use crate::bench::runs::range;
use anyhow::Context;
use serde::Deserialize;
use std::fmt::Write;

const WIDTH: usize = 720;
const MARGIN: usize = 20;
const HEADER_HEIGHT: usize = 84;
const CASE_HEIGHT: usize = 90;
const ROW_HEIGHT: usize = 19;
const BAR_LEFT: usize = 160;
const BAR_WIDTH_MAX: f64 = 470.0;

/// The chart has its own background, so it is readable even if the page and the browser prefer different
/// colour schemes.
const STYLE: &str = "\
text{font:13px system-ui,sans-serif;fill:#1f2328}.title{font-size:16px;font-weight:600}.case{font-weight:600}\
.note{fill:#59636e}.card{fill:#fff;stroke:#d1d9e0}.bar0{fill:#0969da}.bar1{fill:#59636e}.bar2{fill:#a5aeb8}\
@media(prefers-color-scheme:dark){text{fill:#f0f6fc}.note{fill:#a5aeb8}.card{fill:#0d1117;stroke:#3d444d}\
.bar0{fill:#4493f8}.bar1{fill:#a5aeb8}.bar2{fill:#656c76}}";

/// The parts of a saved [`Report`](crate::bench::report::Report) that the chart and the table show.
#[derive(Debug, Deserialize)]
pub struct Results {
    form: String,
    machine: String,
    compared_with: Option<String>,
    runs: usize,
    figures: Vec<SavedFigure>,
}

#[derive(Debug, Deserialize)]
struct SavedFigure {
    name: String,
    value: f64,
    ceiling: Option<String>,
    ratio: Option<f64>,
    #[serde(default)]
    ratios: Vec<f64>,
}

impl Results {
    /// Parses the JSON that `scripts/bench vault` has written.
    ///
    /// # Errors
    /// Fails for anything else, including the results of a smoke run.
    pub fn parse(json: &str) -> anyhow::Result<Self> {
        let results: Self = serde_json::from_str(json)?;
        anyhow::ensure!(
            results.form == "full" && results.compared_with.is_some(),
            "these are not the results of a full run of `scripts/bench vault`"
        );
        Ok(results)
    }

    /// Draws the rates as SVG. Each case has its own scale, which starts at zero.
    ///
    /// # Errors
    /// Fails if a case is missing from the results.
    pub fn chart(&self) -> anyhow::Result<String> {
        let height = HEADER_HEIGHT + CASES.len() * CASE_HEIGHT;
        let other = escape(self.compared_with.as_deref().unwrap_or_default());
        let title = format!("Throughput of Concord and {other} (longer is better)");
        let (machine, runs) = (escape(&self.machine), self.runs);
        let mut svg = format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" role="img">
<title>{title}</title>
<style>{STYLE}</style>
<rect class="card" x="0.5" y="0.5" width="{}" height="{}" rx="6"/>
<text class="title" x="{MARGIN}" y="30">{title}</text>
<text class="note" x="{MARGIN}" y="50">Three nodes each, on {machine}.</text>
<text class="note" x="{MARGIN}" y="68">Medians of {runs} runs. Each case has its own scale.</text>
"#,
            WIDTH - 1,
            height - 1
        );
        for (index, case) in CASES.iter().enumerate() {
            self.draw_case(case, HEADER_HEIGHT + index * CASE_HEIGHT, &mut svg)?;
        }
        Ok(svg + "</svg>\n")
    }

    fn draw_case(&self, case: &Case, top: usize, svg: &mut String) -> anyhow::Result<()> {
        let rates = Side::ALL
            .iter()
            .map(|side| Ok(self.find(case, *side, None)?.value));
        let rates: Vec<f64> = rates.collect::<anyhow::Result<_>>()?;
        let highest = rates.iter().copied().fold(1.0, f64::max);
        let mut baseline = top + 14;
        writeln!(
            svg,
            r#"<text x="{MARGIN}" y="{baseline}"><tspan class="case">{}</tspan> <tspan class="note">({})</tspan></text>"#,
            case.name,
            case.unit()
        )?;
        for (side, rate) in Side::ALL.into_iter().zip(rates) {
            baseline += ROW_HEIGHT;
            let width = BAR_WIDTH_MAX * rate / highest;
            writeln!(
                svg,
                r#"<text class="note" x="{MARGIN}" y="{baseline}">{}</text>"#,
                side.name()
            )?;
            writeln!(
                svg,
                r#"<rect class="bar{}" x="{BAR_LEFT}" y="{}" width="{width:.1}" height="14"/>"#,
                side as usize,
                baseline - 12
            )?;
            writeln!(
                svg,
                r#"<text x="{:.1}" y="{baseline}">{}</text>"#,
                BAR_LEFT as f64 + width + 6.0,
                format_rate(rate)
            )?;
        }
        Ok(())
    }

    /// Formats the ratios of Concord's rates to Vault's as a Markdown table.
    ///
    /// # Errors
    /// Fails if a case is missing from the results.
    pub fn table(&self) -> anyhow::Result<String> {
        let mut table =
            "| Case | Beside Vault with its audit device | Beside Vault without it |\n|---|---|---|\n"
                .to_owned();
        for case in &CASES {
            let cell = |vault: Side| {
                let figure = self.find(case, Side::Concord, Some(vault))?;
                let median = figure.ratio.context("a ratio is missing")?;
                let (lowest, highest) = range(&figure.ratios);
                anyhow::Ok(format!("{median:.1} ({lowest:.1} to {highest:.1})"))
            };
            let (audited, unaudited) = (cell(Side::AuditedVault)?, cell(Side::UnauditedVault)?);
            writeln!(table, "| {} | {audited} | {unaudited} |", case.name)?;
        }
        Ok(table)
    }

    fn find(&self, case: &Case, side: Side, beside: Option<Side>) -> anyhow::Result<&SavedFigure> {
        let name = case.figure_name(side);
        let found = self.figures.iter().find(|figure| {
            figure.name == name && beside.is_none_or(|vault| figure.ceiling.as_deref() == Some(vault.name()))
        });
        found.with_context(|| format!("the results have no measurement named \"{name}\""))
    }
}

/// Formats a rate with three significant digits and thousands separators.
fn format_rate(rate: f64) -> String {
    let step = 10_f64.powf((rate.log10().floor() - 2.0).max(0.0));
    let mut text = format!("{:.0}", (rate / step).round() * step);
    for at in (1..text.len().saturating_sub(2)).rev().step_by(3) {
        text.insert(at, ',');
    }
    text
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reference(name: &str) -> String {
        let path = format!("{}/../../docs/reference/{name}", env!("CARGO_MANIFEST_DIR"));
        std::fs::read_to_string(&path).expect(&path)
    }

    #[test]
    fn published_chart_and_table_match_the_results() -> anyhow::Result<()> {
        let results = Results::parse(&reference("vault-comparison.json"))?;
        let advice = "run `scripts/bench chart docs/reference/vault-comparison.json`";
        assert!(results.chart()? == reference("vault-comparison.svg"), "{advice}");
        let table = results.table()?;
        assert!(
            reference("performance.md").contains(&table),
            "the page must contain:\n{table}"
        );
        Ok(())
    }

    #[test]
    fn smoke_and_incomplete_results_are_rejected() -> anyhow::Result<()> {
        let json = r#"{"form": "full", "machine": "", "compared_with": "Vault", "runs": 1, "figures": []}"#;
        let error = Results::parse(json)?.chart().unwrap_err().to_string();
        assert!(error.contains("Encrypt 1 KiB: Concord"), "{error}");
        assert!(Results::parse(&json.replace("full", "smoke")).is_err());
        Ok(())
    }

    #[test]
    fn rates_have_three_significant_digits() {
        let formatted = [0.0, 7.4, 615.5, 999.7, 21_649.0, 146_500.1, 1_234_567.0].map(format_rate);
        assert_eq!(
            formatted,
            ["0", "7", "616", "1,000", "21,600", "147,000", "1,230,000"]
        );
    }
}
