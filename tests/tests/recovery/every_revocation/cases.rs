//! Runs the steps of one case, and compares their outcomes with what the case expects.

use super::calls::{Outcome, Site};
use super::script::{Line, Variables, first_word};
use anyhow::{Context, bail, ensure};
use kms_harness::calls::SETTLED;
use std::time::{Duration, Instant};

/// The pause between attempts. It is longer than that of `wait::until`, because all cases poll at once.
const PAUSE: Duration = Duration::from_millis(300);

const KEYWORDS: [&str; 8] = [
    "only-in",
    "label",
    "given",
    "revoke",
    "probe",
    "bystander",
    "edit",
    "edited",
];

/// How a step is judged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// The first attempt must have the expected outcome.
    Once,
    /// The step is repeated until it has the expected outcome.
    Eventually,
    /// The same, but no attempt may have the opposite outcome.
    Already,
    /// The step is repeated until it has the opposite outcome, as a probe has before the revocation.
    Opposite,
}

/// Returns true for the expected outcome, false for its opposite, and nothing for an unrelated failure.
fn compare(expectation: &str, outcome: &Outcome) -> anyhow::Result<Option<bool>> {
    let (kind, alternatives) = first_word(expectation);
    let has_text = alternatives.split('|').any(|text| outcome.text.contains(text));

    Ok(match (kind, outcome.succeeded) {
        ("shows", true) => Some(has_text),
        ("lacks", true) => Some(!has_text),
        ("shows" | "lacks", false) => None,
        ("fails", true) => Some(false),
        ("fails", false) => (has_text || outcome.hides_cause).then_some(true),
        ("mentions", _) => Some(has_text),
        _ => bail!("{kind} is not an expectation"),
    })
}

/// Runs a step of the form `CALL` or `CALL => EXPECTATION`.
pub(super) async fn run_step(
    site: &Site,
    step: &str,
    mode: Mode,
    variables: &mut Variables,
) -> anyhow::Result<Outcome> {
    let step = variables.expand(step)?;
    let (call, expectation) = step.split_once(" => ").unwrap_or((&step, "shows"));
    let wanted = mode != Mode::Opposite;
    let deadline = Instant::now() + SETTLED;

    loop {
        let output = match Box::pin(site.call(call, variables)).await {
            Ok(outcome) => match compare(expectation, &outcome)? {
                Some(found) if found == wanted => return Ok(outcome),
                Some(_) if mode == Mode::Already => bail!("the access is back: {}", outcome.text),
                _ => outcome.text,
            },
            Err(error) => format!("{error:#}"),
        };

        ensure!(mode != Mode::Once && Instant::now() < deadline, "{output}");
        tokio::time::sleep(PAUSE).await;
    }
}

/// One revocation, with rows that no other case uses.
pub(super) struct Case {
    pub(super) operation: String,
    pub(super) head: Line,
    pub(super) variables: Variables,
    lines: Vec<Line>,
}

impl Case {
    pub(super) fn new(head: &Line, lines: Vec<Line>) -> anyhow::Result<Self> {
        for line in &lines {
            ensure!(
                KEYWORDS.contains(&line.keyword.as_str()),
                "{line}: unknown keyword"
            );

            let is_site = matches!(line.text.as_str(), "$home" | "$partner");
            ensure!(line.keyword != "only-in" || is_site, "{line}: unknown site");
        }

        let has = |keyword: &str| lines.iter().any(|line| line.keyword == keyword);
        ensure!(
            has("revoke") && has("probe"),
            "{head}: a case needs `revoke` and `probe`"
        );

        Ok(Self {
            operation: first_word(&head.text).0.to_owned(),
            head: head.clone(),
            variables: Variables::default(),
            lines,
        })
    }

    pub(super) fn has_label(&self, label: &str) -> bool {
        self.lines
            .iter()
            .any(|line| line.keyword == "label" && line.text == label)
    }

    /// Runs one stage of a scenario. `listing` is the output of the scenario's latest call.
    pub(super) async fn run_stage(&mut self, site: &Site, stage: &str, listing: &str) -> anyhow::Result<()> {
        let (keyword, mode) = match stage {
            "prepare" => ("given", Mode::Eventually),
            "revoke" => ("revoke", Mode::Once),
            "edit" => ("edit", Mode::Eventually),
            "have access" => ("probe", Mode::Opposite),
            "become revoked" => ("probe", Mode::Eventually),
            "are revoked" => ("probe", Mode::Already),
            "are revoked or listed" if self.is_listed(listing)? => return Ok(()),
            "are revoked or listed" => ("probe", Mode::Once),
            "have their edits" => ("edited", Mode::Eventually),
            "serve bystanders" => ("bystander", Mode::Eventually),
            _ => bail!("there is no such stage"),
        };

        let tests_access = matches!(keyword, "probe" | "bystander");
        if tests_access && !self.applies_in(site.region)? {
            return Ok(());
        }

        for line in &self.lines {
            if line.keyword != keyword {
                continue;
            }

            let result = run_step(site, &line.text, mode, &mut self.variables).await;
            let outcome = result.with_context(|| line.to_string())?;
            if keyword == "given" {
                outcome.capture(&mut self.variables);
            }
        }
        Ok(())
    }

    fn applies_in(&self, region: &str) -> anyhow::Result<bool> {
        match self.lines.iter().find(|line| line.keyword == "only-in") {
            Some(line) => Ok(self.variables.expand(&line.text)? == region),
            None => Ok(true),
        }
    }

    fn is_listed(&self, listing: &str) -> anyhow::Result<bool> {
        let subjects = self.variables.expand("$subject")?;
        Ok(subjects.split('|').any(|subject| listing.contains(subject)))
    }
}
