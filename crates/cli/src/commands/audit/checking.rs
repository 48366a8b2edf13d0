//! `kmsctl audit verify`, `export` and `acknowledge-loss`: read complete trails and report altered or missing
//! records.

use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use kms_trail::{Finding, Report, Verifier, link_of, node_id_of, trail_name};

use crate::actions::audit::trails::{Sources, acknowledge, check_trails, writers_of};
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::output::trails::{report_json, texts};
use crate::output::{Column, Format};
use crate::output_file::{cannot_write, start_large};
use crate::session::Session;
use crate::{output, pages};

const TRAILS: &[Column] = &[
    ("TRAIL", "/Trail"),
    ("LINES", "/Lines"),
    ("FROM", "/From"),
    ("TO", "/To"),
    ("SIGNED UP TO LINE", "/SignedUpTo"),
    ("UNSIGNED CALLS", "/UnsignedCalls"),
    ("SIGNED BY", "/SignedBy"),
];

/// The options that select the nodes to read and the witness region to compare with.
#[derive(Args, Debug, Default)]
pub(crate) struct SourceArgs {
    /// Skip a node that is down or lost, such as us-east-1/2; may be repeated, and may name a witness node
    #[arg(long, value_name = "REGION/NODE", value_parser = node_of_region)]
    without: Vec<(String, u64)>,
    /// Compare with the trail positions that this peer region recorded, to detect a rollback of all disks
    #[arg(long, value_name = "CONTEXT")]
    witness: Option<String>,
}

impl SourceArgs {
    pub(super) fn selected(&self) -> Sources {
        Sources {
            without: self.without.clone(),
            witness: self.witness.clone(),
        }
    }
}

fn node_of_region(text: &str) -> Result<(String, u64), &'static str> {
    let parts = text.split_once('/');
    let named = parts.and_then(|(region, node)| Some((region.to_owned(), node.parse().ok()?)));
    named.ok_or("expected REGION/NODE, such as us-east-1/2")
}

/// Records that these former nodes' trails are lost. Fails unless `verify` reports each of them as lost.
pub(super) async fn acknowledge_loss(
    session: &Session,
    sources: &Sources,
    nodes: &[u64],
    reason: &str,
    yes: bool,
) -> Result<(), Failure> {
    let report = check_trails(session, sources, &mut |_| Ok(())).await?;
    let lost = writers_of(&report, report.losses.iter().chain(&report.acknowledged_losses));
    for node in nodes {
        if !lost.iter().any(|writer| node_id_of(*writer) == *node) {
            return Err(Failure::Usage(format!(
                "`kmsctl audit verify` does not report the trail of node {node} as lost; nothing was \
                 acknowledged"
            )));
        }
    }
    confirm(
        "The loss is recorded permanently, and `kmsctl audit verify` will no longer fail because of it.",
        yes,
    )?;

    let named = lost
        .into_iter()
        .filter(|writer| nodes.contains(&node_id_of(*writer)));
    acknowledge(session, named.collect(), reason).await?;
    output::done(session.format(), "the loss is acknowledged")
}

/// Verifies the trails of all nodes of the region.
pub(super) async fn verify_region(session: &Session, sources: &Sources) -> Result<(), Failure> {
    print_report(
        session.format(),
        &check_trails(session, sources, &mut |_| Ok(())).await?,
    )
}

/// Verifies exported files. This needs neither a region nor a configuration.
pub(super) fn verify_files(
    format: Format,
    files: &[PathBuf],
    key: Option<&str>,
    sources: &Sources,
) -> Result<(), Failure> {
    let mut verifier = key.map_or_else(Verifier::new, Verifier::trusting);
    for file in files {
        verify_file(file, &mut verifier)?;
        verifier.end_file();
    }
    let report = sources.filter(verifier.finish());
    match print_report(format, &report) {
        // A script that tolerates lost trails must not take these for verified.
        Ok(()) | Err(Failure::TrailLost(_)) if key.is_none() => return Err(unknown_signer()),
        printed => printed?,
    }

    if report.trails.values().any(|trail| trail.signed > 0) {
        Ok(())
    } else {
        Err(Failure::Damaged(
            "the files contain no audit trail that is signed with the --signed-by key".to_owned(),
        ))
    }
}

/// The failure of a verification that has found no damage, but had no key to trust.
pub(super) fn unknown_signer() -> Failure {
    Failure::Usage(
        "the records are not verified, because a forger could have signed them with a key of their own. Add \
         --signed-by with the region's key, which `kmsctl audit verify` prints under SIGNED BY while the region runs. \
         Do not take the key from these records"
            .to_owned(),
    )
}

pub(super) async fn export(session: &Session, sources: &Sources, out: &Path) -> Result<(), Failure> {
    let file = start_large(out)?;
    let mut writer = io::BufWriter::new(kms_backup::PeriodicSyncWriter::new(file.file()));
    let mut on_line = |line: &[u8]| {
        writer
            .write_all(line)
            .and_then(|()| writer.write_all(b"\n"))
            .map_err(cannot_write(out))
    };
    let report = check_trails(session, sources, &mut on_line).await?;
    writer
        .into_inner()
        .map_err(|error| cannot_write(out)(error.into_error()))?;
    file.create().map_err(cannot_write(out))?;
    print_report(session.format(), &report)
}

/// The most lines of a file that are reported as not being records. Each would be kept as a finding.
const FOREIGN_LINES_MAX: usize = 1_000;

fn verify_file(path: &Path, verifier: &mut Verifier) -> Result<(), Failure> {
    let cannot = || Failure::local(format!("cannot read {}", path.display()));
    let file = File::open(path).map_err(cannot())?;

    let mut foreign_lines = 0;
    for line in kms_text::lines(BufReader::new(file)) {
        let line = line.map_err(cannot())?;
        verifier.line(&line);

        foreign_lines += usize::from(link_of(&line).is_none());
        if foreign_lines > FOREIGN_LINES_MAX {
            let reason = format!("over {FOREIGN_LINES_MAX} of its lines are not audit records");
            return Err(cannot()(std::io::Error::other(reason)));
        }
    }
    Ok(())
}

/// Prints the report, and fails if it contains findings or unacknowledged losses.
fn print_report(format: Format, report: &Report) -> Result<(), Failure> {
    let response = report_json(report);
    output::print(format, &response, || {
        let notes = report
            .acknowledged_losses
            .iter()
            .map(|loss| format!("acknowledged as lost: {}", lost_trail(loss)));
        let table = output::list(pages::rows(&response, "Trails"), TRAILS);
        std::iter::once(table).chain(notes).collect::<Vec<_>>().join("\n")
    })?;
    let lost = report
        .losses
        .iter()
        .map(|loss| format!("audit trail lost with its disk: {}", lost_trail(loss)));
    let problems = texts(&report.findings)
        .into_iter()
        .chain(lost)
        .collect::<Vec<_>>()
        .join("\n");
    match (report.findings.is_empty(), report.losses.is_empty()) {
        (true, true) => Ok(()),
        (true, false) => Err(Failure::TrailLost(problems)),
        (false, _) => Err(Failure::Damaged(problems)),
    }
}

/// Names a lost trail, with the last line that is known to have existed.
fn lost_trail(loss: &Finding) -> String {
    let trail = trail_name(&loss.trail);
    match loss.sequence {
        0 | 1 => trail,
        line => format!("{trail} (it reached at least line {line})"),
    }
}
