//! `kmsctl audit verify`, `export` and `acknowledge-loss`: read complete trails and report altered or missing
//! records.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use kms_proto::admin::v1::{
    AcknowledgeAuditTrailLossRequest, GetRegionIdentityRequest, ReadAuditTrailRequest,
    ReadAuditTrailResponse, RegionStatusRequest, RegionStatusResponse,
};
use kms_trail::{Finding, Report, Verifier, link_of, node_id_of, node_of, trail_name, writer_id};
use serde_json::{Value, json};

use super::{ANSWER_BYTES_MAX, TIMEOUT};
use crate::confirm::confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{Column, Format};
use crate::output_file::{cannot_write, start_large};
use crate::session::Session;
use crate::{json as message, output, pages};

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
pub(crate) struct Sources {
    /// Skip a node that is down or lost, such as us-east-1/2; may be repeated, and may name a witness node
    #[arg(long, value_name = "REGION/NODE", value_parser = node_of_region)]
    without: Vec<(String, u64)>,
    /// Compare with the trail positions that this peer region recorded, to detect a rollback of all disks
    #[arg(long, value_name = "CONTEXT")]
    pub(super) witness: Option<String>,
}

fn node_of_region(text: &str) -> Result<(String, u64), &'static str> {
    let parts = text.split_once('/');
    let named = parts.and_then(|(region, node)| Some((region.to_owned(), node.parse().ok()?)));
    named.ok_or("expected REGION/NODE, such as us-east-1/2")
}

impl Sources {
    pub(super) fn includes(&self, region: &str, trail: u64) -> bool {
        !self.without.contains(&(region.to_owned(), node_id_of(trail)))
    }

    /// Removes the findings about nodes that `--without` excludes.
    fn filter(&self, mut report: Report) -> Report {
        for findings in [
            &mut report.findings,
            &mut report.losses,
            &mut report.acknowledged_losses,
        ] {
            findings.retain(|finding| self.includes(&finding.trail.0, finding.trail.1));
        }
        report
    }
}

/// The range of a trail's lines that remains to be read, and the node that stores them.
struct Unread {
    holder: u64,
    from: u64,
    last: u64,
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

/// Records the loss of every trail that `verify` reports as lost, and returns their number. Nodes that do not respond are
/// left out.
pub(crate) async fn acknowledge_all_losses(
    session: &Session,
    silent: Vec<(String, u64)>,
    reason: &str,
) -> Result<usize, Failure> {
    let sources = Sources {
        without: silent,
        witness: None,
    };
    let report = check_trails(session, &sources, &mut |_| Ok(())).await?;
    let lost = writers_of(&report, report.losses.iter());
    let count = lost.len();
    acknowledge(session, lost, reason).await.map(|()| count)
}

/// Returns the writers of those lost trails that belong to the verified region.
fn writers_of<'a>(report: &Report, losses: impl Iterator<Item = &'a Finding>) -> BTreeSet<u64> {
    losses
        .filter(|loss| report.trails.keys().any(|(own, _)| *own == loss.trail.0))
        .map(|loss| node_of(loss.trail.1))
        .collect()
}

async fn acknowledge(session: &Session, writers: BTreeSet<u64>, reason: &str) -> Result<(), Failure> {
    let connection = session.admin(TIMEOUT)?;
    let mut unapproved = Vec::new();
    for node_id in writers {
        let request = AcknowledgeAuditTrailLossRequest {
            node_id,
            reason: reason.to_owned(),
        };
        match connection.call(request).await {
            Err(Failure::ApprovalRequired(requests)) => unapproved.extend(requests),
            result => result.map(drop)?,
        }
    }
    if !unapproved.is_empty() {
        return Err(Failure::ApprovalRequired(unapproved));
    }
    Ok(())
}

/// Verifies the trails of all nodes of the region.
pub(super) async fn verify_region(session: &Session, sources: &Sources) -> Result<(), Failure> {
    print_report(
        session.format(),
        &check_trails(session, sources, &mut |_| Ok(())).await?,
    )
}

/// Returns the JSON of `kmsctl audit verify` without printing it, also if it has findings.
pub(crate) async fn verification_report(
    session: &Session,
    witness: Option<String>,
    without: Vec<(String, u64)>,
) -> Result<Value, Failure> {
    let report = check_trails(session, &Sources { without, witness }, &mut |_| Ok(())).await?;
    Ok(report_json(&report))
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

/// Verifies the trails of the region and of its witness. Passes each of the region's lines to `on_line`.
async fn check_trails(
    session: &Session,
    sources: &Sources,
    on_line: &mut dyn FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<Report, Failure> {
    // Read the witness first. Otherwise it could refer to lines that were written after the region's trails
    // were read.
    let witness = match &sources.witness {
        Some(context) => {
            let connection = session.admin_of(context, TIMEOUT)?;
            Some(read_all(&connection, sources, None, &mut |_| Ok(())).await?)
        }
        None => None,
    };
    let mut report = read_all(&session.admin(TIMEOUT)?, sources, witness.as_ref(), on_line)
        .await?
        .finish();
    if let Some(witness) = witness.map(Verifier::finish) {
        report.findings.extend(witness.findings);
        report.losses.extend(witness.losses);
    }
    Ok(sources.filter(report))
}

/// Feeds the trails of a region's nodes to a verifier, up to the lengths they had when reading started.
async fn read_all(
    connection: &Connection,
    sources: &Sources,
    witness: Option<&Verifier>,
    on_line: &mut dyn FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<Verifier, Failure> {
    let status = connection.call(RegionStatusRequest {}).await?;
    let mut verifier = region_verifier(connection, &status, witness).await?;
    let mut left = find_trails(connection, &status, sources).await?;

    while let Some((place, Unread { holder, from, last })) =
        left.iter_mut().find(|(_, unread)| unread.from <= unread.last)
    {
        let response = read(connection, *holder, place.1, *from).await?;
        for line in response.lines.split(|byte| *byte == b'\n') {
            // Ignore lines written since reading started, including this command's own audit records.
            if !line.is_empty() && link_of(line).is_none_or(|link| link.sequence <= *last) {
                verifier.line(line);
                on_line(line)?;
            }
        }

        *from = response.next.min(last.saturating_add(1));
        if response.lines.is_empty() {
            let ended = *place;
            left.remove(&ended);
        }

        // One node's trail may refer to lines that another node wrote later. Read those too, or the other
        // trail would appear truncated.
        for ((_, trail), unread) in &mut left {
            unread.last = verifier.seen_up_to(&status.region, *trail).max(unread.last);
        }
    }
    Ok(verifier)
}

/// Creates a verifier that knows the region's signing key, its members, and what `witness` has recorded.
async fn region_verifier(
    connection: &Connection,
    status: &RegionStatusResponse,
    witness: Option<&Verifier>,
) -> Result<Verifier, Failure> {
    let identity = connection.call(GetRegionIdentityRequest {}).await?;
    let key = identity.identity.unwrap_or_default().signing_public_key;
    let key = base16ct::lower::encode_string(&key);

    let mut verifier = Verifier::trusting(&key);
    let region = &status.region;
    if let Some(witness) = witness {
        let knows_region = verifier.add_witness(witness, region);
        if !knows_region {
            return Err(Failure::Usage(format!(
                "the witness has no record of the audit trails of {region}: choose another region that is \
                 paired with it"
            )));
        }
    }
    verifier.set_members(region, writers(status).collect());
    Ok(verifier)
}

/// Returns the ids under which the members write their trails.
pub(super) fn writers(status: &RegionStatusResponse) -> impl Iterator<Item = u64> {
    let members = status.members.iter();
    members.map(|member| writer_id(member.node_id, member.generation))
}

/// A trail's place in the order of reading: its node if that is a former member, and the trail's id.
type Place = (Option<Reverse<u64>>, u64);

/// Finds the longest copy of each trail that `sources` selects.
async fn find_trails(
    connection: &Connection,
    status: &RegionStatusResponse,
    sources: &Sources,
) -> Result<BTreeMap<Place, Unread>, Failure> {
    let region = &status.region;
    let members = writers(status);
    // Read current members first, then former nodes from newest to oldest: a trail may name the key that
    // signed older ones.
    let order = |trail: u64, holder: u64| {
        let former = (node_of(trail) != holder).then_some(Reverse(node_of(trail)));
        (former, trail)
    };

    let mut left: BTreeMap<_, Unread> = BTreeMap::new();
    for holder in members.filter(|node| sources.includes(region, *node)) {
        let own = read(connection, holder, holder, u64::MAX).await?;
        let mut trails = vec![(holder, own.last)];
        for trail in own
            .other_trails
            .into_iter()
            .filter(|trail| sources.includes(region, *trail))
        {
            trails.push((trail, read(connection, holder, trail, u64::MAX).await?.last));
        }

        for (trail, last) in trails {
            // An interrupted removal may have left a shorter copy on another member.
            if left
                .get(&order(trail, holder))
                .is_none_or(|other| other.last < last)
            {
                left.insert(
                    order(trail, holder),
                    Unread {
                        holder,
                        from: 1,
                        last,
                    },
                );
            }
        }
    }
    Ok(left)
}

pub(super) async fn read(
    connection: &Connection,
    node_id: u64,
    trail: u64,
    from: u64,
) -> Result<ReadAuditTrailResponse, Failure> {
    let trail = (trail != node_id).then_some(trail);
    connection
        .call_large(ReadAuditTrailRequest { node_id, from, trail }, ANSWER_BYTES_MAX)
        .await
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

fn texts(findings: &[Finding]) -> Vec<String> {
    findings.iter().map(ToString::to_string).collect()
}

fn report_json(report: &Report) -> Value {
    let trails = report.trails.iter().map(|(place, trail)| {
        json!({
            "Trail": trail_name(place),
            "Lines": format!("{} to {}", trail.first, trail.last),
            "From": time(trail.first_ms),
            "To": time(trail.last_ms),
            "SignedUpTo": trail.signed,
            "UnsignedCalls": trail.unsigned,
            "SignedBy": trail.keys,
        })
    });
    json!({
        "Trails": trails.collect::<Vec<_>>(),
        "Findings": texts(&report.findings),
        "Losses": texts(&report.losses),
        "AcknowledgedLosses": texts(&report.acknowledged_losses),
    })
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

pub(crate) fn time(ms: u64) -> String {
    let seconds = i64::try_from(ms / 1_000).unwrap_or(i64::MAX);
    message::time(seconds, i32::try_from(ms % 1_000 * 1_000_000).unwrap_or_default())
}
