//! Formats a report for a terminal of 80 columns. Commands are never wrapped, so that they can be pasted.

mod answers;

use std::collections::{BTreeMap, BTreeSet};

use kms_diagnosis::{
    Action, AuditState, BackupState, DiskState, Problem, Reachability, RegionSummary, Report, Severity, Step,
    short_duration,
};
use kms_text::{count, escape_for_terminal};
use serde_json::{Value, json};

const WIDTH: usize = 80;
const INDENT: &str = "  ";
const UNKNOWN: &str = "?";

const HEADINGS: [&str; 12] = [
    "REGION", "UP", "QUORUM", "DISK", "AUDIT", "FENCED", "SPLIT", "LAG", "BACKUP", "CERT", "CLOCK", "VERSION",
];

/// Any outages, the table of regions, the answers, the problems, and a last line with the verdict.
pub(crate) fn report(report: &Report) -> String {
    let mut lines = vec![table(&report.regions)];
    lines.extend(commits(&report.regions));
    lines.extend(protections(&report.regions));

    let mut blocks = vec![
        answers::outages(&report.regions),
        lines,
        answers::forecasts(&report.regions),
    ];
    blocks.retain(|lines| !lines.is_empty());
    let summary = blocks.join(&String::new()).join("\n");

    // No leader takes a step such as a restore, even if it fails over meanwhile.
    let is_failover = |step: &Step| matches!(step.action, Action::FailOver { .. } | Action::ByHand);
    let is_automatic = report.regions.iter().any(|region| region.is_failover_scheduled)
        && report.plan.iter().all(is_failover);
    let plan = match report.plan.as_slice() {
        [] => String::new(),
        steps if is_automatic => format!(
            "The failover is automatic, and needs no command. The plan only starts it sooner.\n{}\n\n",
            plan(steps)
        ),
        steps => format!("{}\n\n", plan(steps)),
    };
    if report.problems.is_empty() {
        return format!("{summary}\n\n{plan}OK: no problems found.");
    }
    let all = report.problems.iter();
    let failing = all
        .filter(|problem| problem.severity == Severity::Failing)
        .count();
    let warnings = count(report.problems.len() - failing, "warning");
    let verdict = match failing {
        0 => format!("OK, with {warnings}."),
        _ => format!("FAILING: {}, and {warnings}.", count(failing, "problem")),
    };
    format!(
        "{summary}\n\n{}\n\n{plan}{verdict}",
        problems(&report.problems, None)
    )
}

/// Lists the steps back to health, each with the option that makes its decision.
pub(crate) fn plan(steps: &[Step]) -> String {
    let mut lines = vec!["The plan of `kmsctl recover`:".to_owned()];
    for (index, step) in steps.iter().enumerate() {
        let remark = match (&step.action, step.decision) {
            (Action::ByHand, _) => " (by hand)".to_owned(),
            (_, Some(decision)) => format!(" (your decision: {})", decision.option()),
            (Action::FailOver { .. }, None) => {
                " (not needed if you can start its nodes soon, even without their disks)".to_owned()
            }
            (_, None) => String::new(),
        };
        let number = format!("{:>3}. ", index + 1);
        lines.extend(wrap_after(
            &number,
            "     ",
            &format!("{}{remark}", step.description),
        ));
    }
    lines.join("\n")
}

fn table(regions: &[RegionSummary]) -> String {
    let mut rows = vec![HEADINGS.map(str::to_owned)];
    rows.extend(
        regions
            .iter()
            .map(|region| row(region, display_name(region, regions))),
    );
    let width = |column: usize| {
        rows.iter()
            .map(|row| row[column].chars().count())
            .max()
            .unwrap_or(0)
    };
    let lines = rows.iter().map(|row| {
        let cells = row.iter().enumerate();
        let padded: Vec<String> = cells
            .map(|(column, cell)| format!("{cell:0$}", width(column)))
            .collect();
        padded.join(" ").trim_end().to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Names the regions that run each commit. The table has no room for another column.
fn commits(regions: &[RegionSummary]) -> Vec<String> {
    let mut regions_by_commit: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for region in regions {
        for commit in region.builds.iter().filter_map(|build| build.commit.as_deref()) {
            regions_by_commit
                .entry(commit)
                .or_default()
                .insert(&region.region);
        }
    }
    regions_by_commit
        .into_iter()
        .flat_map(|(commit, names)| wrap(&format!("commit {commit}: {}", Vec::from_iter(names).join(", "))))
        .collect()
}

/// One line for each protection that no answer covers. These are choices, not problems.
fn protections(regions: &[RegionSummary]) -> Vec<String> {
    let line = |title: &str, describe: fn(&RegionSummary) -> Option<String>| {
        let values: Vec<_> = regions
            .iter()
            .filter_map(|region| Some((&region.region, describe(region)?)))
            .collect();
        let Some((_, first)) = values.first() else {
            return Vec::new();
        };
        if regions.len() > 1 && values.iter().filter(|(_, value)| value == first).count() == regions.len() {
            return wrap(&format!("{title}: {first}"));
        }
        let named: Vec<_> = values
            .iter()
            .map(|(region, value)| format!("{region} {value}"))
            .collect();
        wrap(&format!("{title}: {}", named.join(", ")))
    };
    [
        line("approvals", |region| {
            Some(if region.approvals? { "on" } else { "off" }.to_owned())
        }),
        line("audit records last", |region| {
            let archive = if region.audit_archived? { " (archived)" } else { "" };
            Some(format!("{}{archive}", short_duration(region.audit_retention_s?)))
        }),
    ]
    .concat()
}

/// The name of a region, with its cluster if the report has several.
fn display_name(region: &RegionSummary, all: &[RegionSummary]) -> String {
    let clusters: BTreeSet<_> = all.iter().filter_map(|other| other.cluster.as_ref()).collect();
    match &region.cluster {
        Some(cluster) if clusters.len() > 1 => format!("{cluster}/{}", region.region),
        _ => region.region.clone(),
    }
}

/// The cells of one region. Values that need attention are in upper case.
fn row(region: &RegionSummary, name: String) -> [String; 12] {
    let up = match region.reachability {
        Reachability::Reachable | Reachability::Unreachable => {
            Some(format!("{}/{}", region.nodes_reachable, region.nodes_queried))
        }
        Reachability::Denied => Some("DENIED".to_owned()),
        Reachability::NoCredentials | Reachability::NoContext => None,
    };
    let flag = |is_set| if is_set { "YES" } else { "no" };
    let disk = |state| match state {
        DiskState::Ok => "ok",
        DiskState::Low => "LOW",
        DiskState::Full => "FULL",
    };
    let audit = |state| match state {
        AuditState::Ok => "ok",
        AuditState::Low => "LOW",
        AuditState::Damaged => "GAPS",
        AuditState::Failing => "FAIL",
    };
    let backup = region.backup.and_then(|state| match state {
        // Without an archived log, the newest backup is the recovery point.
        BackupState::Ok | BackupState::Old => region
            .backup_lag_ms
            .map(|ms| ms / 1_000)
            .or(region.backup_age_s)
            .map(short_duration),
        BackupState::Missing => Some("NONE".to_owned()),
        // A witness has nothing to back up.
        BackupState::NotConfigured if region.witness => Some("-".to_owned()),
        BackupState::NotConfigured => Some("OFF".to_owned()),
    });
    let certificate =
        |left_s: i64| u64::try_from(left_s).map_or_else(|_| "EXPIRED".to_owned(), short_duration);
    let clock = |offset_ms: i64| match offset_ms.unsigned_abs() {
        0..1_000 => "ok".to_owned(),
        ms => format!(
            "{}{}",
            if offset_ms < 0 { '-' } else { '+' },
            short_duration(ms / 1_000)
        ),
    };
    let version = match region.builds.as_slice() {
        [] => None,
        [only] => Some(only.version.as_str()),
        _ => Some("MIXED"),
    };
    let cells = [
        Some(name),
        up,
        region.quorum.map(|has| if has { "yes" } else { "NO" }.to_owned()),
        region.disk.map(disk).map(str::to_owned),
        region.audit.map(audit).map(str::to_owned),
        region.fenced.map(flag).map(str::to_owned),
        region.split_brain.map(flag).map(str::to_owned),
        region.replication_lag_ms.map(|ms| short_duration(ms / 1_000)),
        backup,
        region.certificate_expires_in_s.map(certificate),
        region.clock_offset_ms.map(clock),
        version.map(str::to_owned),
    ];
    cells.map(|cell| one_line(cell.as_deref().unwrap_or(UNKNOWN)))
}

/// One paragraph for each problem, shared by regions that need the same advice and no command. A suggestion
/// that ends with `running`, the command whose output the operator is reading, is left out.
pub(crate) fn problems<'a>(problems: impl IntoIterator<Item = &'a Problem>, running: Option<&str>) -> String {
    let problems: Vec<&Problem> = problems.into_iter().collect();
    let groups = problems.chunk_by(|a, b| {
        let is_alike =
            (a.code, a.severity, &a.effect, &a.advice) == (b.code, b.severity, &b.effect, &b.advice);
        is_alike && a.commands.is_empty() && b.commands.is_empty()
    });
    let paragraphs = groups.map(|group| paragraph(group, running));
    paragraphs.collect::<Vec<_>>().join("\n\n")
}

/// Formats a group of problems that have the same effect and advice.
fn paragraph(group: &[&Problem], running: Option<&str>) -> String {
    let problem = group[0];
    let severity = match problem.severity {
        Severity::Failing => "FAILING",
        Severity::Ok | Severity::Warning => "WARNING",
    };
    let regions: Vec<&str> = group.iter().map(|problem| problem.region.as_str()).collect();
    let heading = format!("{severity} {}: {}", regions.join(", "), problem.code.code());
    let mut lines = vec![one_line(&heading)];

    let summaries = group.iter().map(|problem| &problem.summary);
    lines.extend(
        summaries
            .chain([&problem.effect, &problem.advice])
            .flat_map(|text| wrap(text)),
    );

    let is_running = |command: &String| running.is_some_and(|running| command.ends_with(running));
    if !problem.commands.iter().all(is_running) {
        lines.extend(wrap(&problem.commands_intro));
        let commands = problem.commands.iter();
        lines.extend(commands.map(|command| format!("{INDENT}{INDENT}{}", one_line(command))));
    }
    lines.push(format!("{INDENT}See {}", problem.runbook));
    lines.join("\n")
}

/// Escapes text from a server, so that it can neither control the terminal nor start a line of its own.
fn one_line(text: &str) -> String {
    escape_for_terminal(&text.replace(['\n', '\r', '\t'], " ")).into_owned()
}

/// Breaks `text` into indented lines between words. A word that is longer than a line is left whole.
fn wrap(text: &str) -> Vec<String> {
    wrap_after(INDENT, INDENT, text)
}

/// Like [`wrap`], but starts the first line with `first`, and the others with `indent`.
fn wrap_after(first: &str, indent: &str, text: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in one_line(text).split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= WIDTH => {
                line.push(' ');
                line.push_str(word);
            }
            Some(_) => lines.push(format!("{indent}{word}")),
            None => lines.push(format!("{first}{word}")),
        }
    }
    lines
}

/// Returns the JSON that `kmsctl status` prints.
pub(crate) fn to_json(time: &str, report: &Report) -> Value {
    let mut value = json!(report);
    value["Time"] = json!(time);
    value
}

#[cfg(test)]
mod tests {
    use kms_diagnosis::{ContextObservation, NodeObservation, Observations, diagnose};
    use kms_proto::admin::v1::{AuditTrailStatus, Member, NodeHealth, RegionStatusResponse};

    use super::*;

    fn diagnose_node(not_serving_reason: Option<&str>) -> Report {
        let status = RegionStatusResponse {
            region: "ap-southeast-1".to_owned(),
            incarnation: "first".to_owned(),
            node_id: 1,
            leader_id: Some(1),
            members: vec![Member {
                node_id: 1,
                voter: true,
                ..Member::default()
            }],
            feature_level: 99,
            newest_feature_level: 99,
            software_version: "2.0.0".to_owned(),
            software_commit: "0123456789ab".to_owned(),
            clock_offset_ms: Some(3),
            not_serving_reason: not_serving_reason.map(str::to_owned),
            audit_trail: Some(AuditTrailStatus::default()),
            health: Some(NodeHealth {
                has_quorum: true,
                backup_interval_s: Some(86_400),
                backup_age_s: Some(7_300),
                ..NodeHealth::default()
            }),
            ..RegionStatusResponse::default()
        };
        diagnose(&Observations {
            contexts: vec![ContextObservation {
                name: "asia".to_owned(),
                nodes: vec![NodeObservation {
                    endpoint: "https://node-1".to_owned(),
                    result: Ok(status),
                }],
                ..ContextObservation::default()
            }],
            ..Observations::default()
        })
    }

    #[test]
    fn healthy_region_fits_one_line_of_80_columns() {
        let expected = "\
REGION         UP  QUORUM DISK AUDIT FENCED SPLIT LAG BACKUP CERT CLOCK VERSION
ap-southeast-1 1/1 yes    ok   ok    no     no    0s  2h     ?    ok    2.0.0
  commit 0123456789ab: ap-southeast-1
  approvals: ap-southeast-1 off

lose a node:         applications stop (the region has 1 node)
lose ap-southeast-1: applications stop (no stand-in)
lose all disks:      unknown (no recent rehearsal of a restore has succeeded)
restart:             unknown (the nodes report no seals)

OK: no problems found.";
        assert_eq!(report(&diagnose_node(None)), expected);
    }

    #[test]
    fn plan_needs_no_command_only_if_it_is_the_scheduled_failover() {
        let failover = Action::FailOver {
            lost: vec!["ap-southeast-1".to_owned()],
            to: "eu-west-1".to_owned(),
        };
        for (action, is_automatic) in [(failover, true), (Action::Restore { node_id: 1 }, false)] {
            let mut diagnosed = diagnose_node(None);
            diagnosed.regions[0].is_failover_scheduled = true;
            diagnosed.plan.push(Step {
                cluster: None,
                region: "ap-southeast-1".to_owned(),
                action,
                decision: None,
                description: "Do it.".to_owned(),
            });
            assert_eq!(report(&diagnosed).contains("needs no command"), is_automatic);
        }
    }

    #[test]
    fn witness_is_not_shown_as_lacking_backups() {
        let mut region = diagnose_node(None).regions.remove(0);
        region.backup = Some(BackupState::NotConfigured);
        assert!(row(&region, String::new()).contains(&"OFF".to_owned()));

        region.witness = true;
        assert!(!row(&region, String::new()).contains(&"OFF".to_owned()));
    }

    #[test]
    fn server_text_is_wrapped_and_cannot_forge_a_command() {
        let reason = format!(
            "{}\u{1b}[2J\n    kmsctl keys disable",
            "a long reason ".repeat(20)
        );
        let text = report(&diagnose_node(Some(&reason)));
        assert!(
            text.lines().all(|line| line.len() <= WIDTH) && !text.contains('\u{1b}'),
            "{text}"
        );
        let commands: Vec<&str> = text.lines().filter(|line| line.starts_with("    ")).collect();
        assert_eq!(commands, ["    kmsctl -c asia region status"]);
        assert!(text.ends_with("FAILING: 1 problem, and 0 warnings."), "{text}");
    }

    #[test]
    fn regions_with_the_same_advice_share_a_paragraph() {
        let mut first = diagnose_node(Some("it is starting")).problems.remove(0);
        first.commands.clear();
        let mut second = first.clone();
        second.region = "eu-west-1".to_owned();
        let text = problems([&first, &second], None);
        assert!(
            text.starts_with("FAILING ap-southeast-1, eu-west-1: node_not_serving\n"),
            "{text}"
        );
        assert_eq!(text.matches(first.runbook).count(), 1, "{text}");
    }

    #[test]
    fn running_command_is_not_suggested() {
        let text = problems(
            &diagnose_node(Some("it is starting")).problems,
            Some("-c asia region status"),
        );
        assert!(
            text.contains("it is starting") && !text.contains("kmsctl"),
            "{text}"
        );
    }
}
