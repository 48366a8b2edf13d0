//! Formats the answers of a report.

use kms_diagnosis::{Question, RegionSummary};

use super::{INDENT, display_name, one_line, wrap_after};

/// Says for each region that is down whether a stand-in serves its callers.
pub(super) fn outages(regions: &[RegionSummary]) -> Vec<String> {
    answers_to(Question::Now, regions)
        .into_iter()
        .flat_map(|(name, text)| wrap_after("", INDENT, &format!("{name} is down: {text}")))
        .collect()
}

/// The questions in one column, and their answers in another.
pub(super) fn forecasts(regions: &[RegionSummary]) -> Vec<String> {
    let mut rows = grouped("lose a node:", Question::LoseNode, regions);
    for (name, text) in answers_to(Question::LoseRegion, regions) {
        rows.push((one_line(&format!("lose {name}:")), text.to_owned()));
    }
    rows.extend(grouped("failover:", Question::Failover, regions));
    rows.extend(grouped("lose all disks:", Question::LoseDisks, regions));
    rows.extend(grouped("restart:", Question::Restart, regions));

    let sites = regions.iter().filter(|region| !region.witness);
    for endpoint in sites.flat_map(|region| &region.http_endpoints) {
        if let Some(problem) = &endpoint.problem {
            let text = format!(
                "{}: cannot connect to {}: {problem}",
                endpoint.context, endpoint.url
            );
            rows.push(("http_endpoint:".to_owned(), text));
        }
    }

    let width = rows
        .iter()
        .map(|(label, _)| label.chars().count() + 1)
        .max()
        .unwrap_or(0);
    let indent = " ".repeat(width + INDENT.len());
    rows.iter()
        .flat_map(|(label, text)| wrap_after(&format!("{label:width$}"), &indent, text))
        .collect()
}

/// One row for each distinct answer. It names its regions, unless it holds for every site.
fn grouped(label: &str, question: Question, regions: &[RegionSummary]) -> Vec<(String, String)> {
    let mut groups: Vec<(Vec<String>, &str)> = Vec::new();
    for (name, text) in answers_to(question, regions) {
        match groups.iter_mut().find(|(_, other)| *other == text) {
            Some((names, _)) => names.push(name),
            None => groups.push((vec![name], text)),
        }
    }

    let covers_sites = regions
        .iter()
        .all(|region| region.witness || text_of(question, region).is_some());
    match groups.as_slice() {
        [(_, text)] if covers_sites => vec![(label.to_owned(), (*text).to_owned())],
        _ => groups
            .iter()
            .map(|(names, text)| (label.to_owned(), format!("{}: {text}", names.join(", "))))
            .collect(),
    }
}

/// The name and the answer of each region that has one.
fn answers_to(question: Question, regions: &[RegionSummary]) -> Vec<(String, &str)> {
    regions
        .iter()
        .filter_map(|region| Some((display_name(region, regions), text_of(question, region)?)))
        .collect()
}

fn text_of(question: Question, region: &RegionSummary) -> Option<&str> {
    let answer = region.answers.iter().find(|answer| answer.question == question)?;
    Some(&answer.text)
}
