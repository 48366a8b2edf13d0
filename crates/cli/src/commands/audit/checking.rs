//! `kmsctl audit verify` and `export`: reading whole trails, and saying whether something is missing.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use kms_proto::admin::v1::admin_client::AdminClient;
use kms_proto::admin::v1::{
    GetRegionIdentityRequest, ReadAuditTrailRequest, ReadAuditTrailResponse, RegionStatusRequest,
};
use kms_trail::{Report, Verifier, link_of};
use serde_json::{Value, json};

use super::{ANSWER_BYTES_MAX, TIMEOUT};
use crate::connection::{Connection, Repeat};
use crate::failure::Failure;
use crate::output::{Column, Format};
use crate::session::Session;
use crate::whole_file::{WholeFile, cannot_write};
use crate::{json as message, output};

const TRAILS: &[Column] = &[
    ("TRAIL", "/Trail"),
    ("LINES", "/Lines"),
    ("FROM", "/From"),
    ("TO", "/To"),
    ("SIGNED UP TO LINE", "/SignedUpTo"),
    ("UNSIGNED CALLS", "/UnsignedCalls"),
    ("SIGNED BY", "/SignedBy"),
];

/// Which trails of a region are read, and what they are held against.
#[derive(Args, Debug, Default)]
pub(crate) struct Sources {
    /// Leave out a node that is down or gone, also one of the witness; may be repeated
    #[arg(long, value_name = "REGION/NODE", value_parser = node_of_region)]
    without: Vec<(String, u64)>,
    /// Hold them against what another region has seen of them: that finds it if all disks of this one were put back
    #[arg(long, value_name = "CONTEXT")]
    witness: Option<String>,
}

fn node_of_region(text: &str) -> Result<(String, u64), &'static str> {
    let parts = text.split_once('/');
    let named = parts.and_then(|(region, node)| Some((region.to_owned(), node.parse().ok()?)));
    named.ok_or("a node is written like us-east-1/2")
}

impl Sources {
    fn has(&self, region: &str, node: u64) -> bool {
        !self.without.contains(&(region.to_owned(), node))
    }
}

/// Checks the trails of all nodes.
pub(super) async fn verify_region(session: &Session, sources: &Sources) -> Result<(), Failure> {
    tell(
        session.format(),
        &checked(session, sources, &mut |_| Ok(())).await?,
    )
}

/// Checks files; needs neither a region nor a configuration.
pub(crate) fn verify_files(format: Format, files: &[PathBuf], key: Option<&str>) -> Result<(), Failure> {
    let mut verifier = key.map_or_else(Verifier::new, Verifier::trusting);
    for file in files {
        verify_file(file, &mut verifier)?;
        verifier.end_file();
    }
    let report = verifier.finish();
    tell(format, &report)?;
    match report
        .trails
        .values()
        .any(|trail| trail.signed > 0 || key.is_none())
    {
        true => Ok(()),
        false => Err(Failure::Damaged("there is no signed trail in it".to_owned())),
    }
}

/// What is found in the region's trails, and in those of its witness.
async fn checked(
    session: &Session,
    sources: &Sources,
    take: &mut dyn FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<Report, Failure> {
    // First, so that it has seen nothing that is written later than the others are read.
    let witness = match &sources.witness {
        Some(context) => {
            let connection = session.admin_of(context, TIMEOUT)?;
            Some(read_all(&connection, sources, None, &mut |_| Ok(())).await?)
        }
        None => None,
    };
    let mut report = read_all(&session.admin(TIMEOUT)?, sources, witness.as_ref(), take)
        .await?
        .finish();
    let findings = &mut report.findings;
    findings.extend(witness.into_iter().flat_map(|witness| witness.finish().findings));
    findings.retain(|finding| sources.has(&finding.trail.0, finding.trail.1));
    Ok(report)
}

/// Reads the trails of a region's nodes, line by line, up to where they went when it began.
async fn read_all(
    connection: &Connection,
    sources: &Sources,
    witness: Option<&Verifier>,
    take: &mut dyn FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<Verifier, Failure> {
    let send = async |channel, request| AdminClient::new(channel).region_status(request).await;
    let status = connection
        .call(Repeat::Reads, RegionStatusRequest {}, send)
        .await?;
    let send = async |channel, request| AdminClient::new(channel).get_region_identity(request).await;
    let identity = connection
        .call(Repeat::Reads, GetRegionIdentityRequest {}, send)
        .await?;
    let key = identity.identity.unwrap_or_default().signing_public_key;
    let key = base16ct::lower::encode_string(&key);
    let mut verifier = Verifier::trusting(&key);
    let region = &status.region;
    if witness.is_some_and(|witness| !verifier.hear(witness, region)) {
        return Err(Failure::Usage(format!(
            "the witness has seen nothing of {region}: name another region that is paired with it"
        )));
    }
    // Of each node the next line, and the last that is wanted.
    let mut left = BTreeMap::new();
    let nodes = status.members.iter().map(|member| member.node_id);
    for node in nodes.filter(|node| sources.has(region, *node)) {
        left.insert(node, (1, read(connection, node, 1).await?.last));
    }
    while let Some((node, (from, last))) = left.iter_mut().find(|(_, (from, last))| from <= last) {
        let answer = read(connection, *node, *from).await?;
        for line in answer.lines.split(|byte| *byte == b'\n') {
            // What is written meanwhile is none of it, this command's own traces among it.
            if !line.is_empty() && link_of(line).is_none_or(|link| link.sequence <= *last) {
                verifier.line(line);
                take(line)?;
            }
        }
        *from = answer.next.min(last.saturating_add(1));
        if answer.lines.is_empty() {
            let ended = *node;
            left.remove(&ended);
        }
        // A node that was asked later may have seen more of another: without those lines that would look cut off.
        for (node, (_, last)) in &mut left {
            *last = verifier.seen_up_to(region, *node).max(*last);
        }
    }
    Ok(verifier)
}

async fn read(connection: &Connection, node_id: u64, from: u64) -> Result<ReadAuditTrailResponse, Failure> {
    let send = async |channel, request| {
        let client = AdminClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        { client }.read_audit_trail(request).await
    };
    connection
        .call(Repeat::Reads, ReadAuditTrailRequest { node_id, from }, send)
        .await
}

pub(super) async fn export(session: &Session, sources: &Sources, out: &Path) -> Result<(), Failure> {
    let file = WholeFile::begin(out, ".audit-")?;
    let mut writer = io::BufWriter::new(file.writer());
    let mut take = |line: &[u8]| {
        writer
            .write_all(line)
            .and_then(|()| writer.write_all(b"\n"))
            .map_err(cannot_write(out))
    };
    let report = checked(session, sources, &mut take).await?;
    writer
        .into_inner()
        .map_err(|error| cannot_write(out)(error.into_error()))?;
    file.finish()?;
    tell(session.format(), &report)
}

fn verify_file(path: &Path, verifier: &mut Verifier) -> Result<(), Failure> {
    let cannot = || Failure::local(format!("cannot read {}", path.display()));
    let file = File::open(path).map_err(cannot())?;
    for line in kms_text::lines(BufReader::new(file)) {
        verifier.line(&line.map_err(cannot())?);
    }
    Ok(())
}

/// Shows what was found.
fn tell(format: Format, report: &Report) -> Result<(), Failure> {
    let trails = report.trails.iter().map(|((region, node), trail)| {
        json!({
            "Trail": format!("{region}/{node}"),
            "Lines": format!("{} to {}", trail.first, trail.last),
            "From": time(trail.first_ms),
            "To": time(trail.last_ms),
            "SignedUpTo": trail.signed,
            "UnsignedCalls": trail.unsigned,
            "SignedBy": trail.keys,
        })
    });
    let trails: Vec<Value> = trails.collect();
    let findings: Vec<String> = report.findings.iter().map(ToString::to_string).collect();
    let answer = json!({ "Trails": trails, "Findings": findings });
    output::print(format, &answer, || output::list(&trails, TRAILS))?;
    match findings.as_slice() {
        [] => Ok(()),
        findings => Err(Failure::Damaged(findings.join("\n"))),
    }
}

fn time(ms: u64) -> String {
    let seconds = i64::try_from(ms / 1_000).unwrap_or(i64::MAX);
    message::time(seconds, i32::try_from(ms % 1_000 * 1_000_000).unwrap_or_default())
}
