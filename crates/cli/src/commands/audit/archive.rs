//! `kmsctl audit search --archive` and `verify --archive`. This program checks and filters the objects
//! itself, whether it reads them from the store or through a node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use kms_object_store::{Location, Settings, Store};
use kms_proto::admin::v1::{AuditEvent, RegionStatusResponse};
use kms_trail::Query;
use kms_trail::archive::{self, Checks, StoredArchive, Stream};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::checking;
use super::listing::Listing;
use crate::actions::audit::archive::Archive;
use crate::actions::audit::record::Record;
use crate::actions::audit::time;
use crate::actions::audit::trails::{self, Sources};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{self, Column, Format};
use crate::session::Session;
use crate::sites::peers::CALL_TIMEOUT;

/// How long a member has to report what it has uploaded.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(5);

const STREAMS: &[Column] = &[
    ("INCARNATION", "/Incarnation"),
    ("NODE", "/NodeId"),
    ("OBJECTS", "/Objects"),
    ("LINES", "/Lines"),
    ("FROM", "/From"),
    ("COMPLETE UNTIL", "/Until"),
    ("LATER LINES", "/LaterLines"),
    ("SIGNED BY", "/SignedBy"),
];

/// The options that select the audit archive.
#[derive(Args, Debug, Default)]
pub(crate) struct ArchiveOptions {
    /// Read only the region's own audit archive. A node reads it for you, unless you name the
    /// region's folder in it: s3://BUCKET/PREFIX/CLUSTER/REGION, or a path
    #[arg(long, value_name = "LOCATION", num_args = 0..=1)]
    archive: Option<Option<Location>>,
    /// TOML file whose `object_store` section says how to reach the bucket of --archive, such as a kmsd.toml
    #[arg(long, requires = "archive", value_name = "FILE")]
    object_store: Option<PathBuf>,
}

impl ArchiveOptions {
    pub(super) const fn is_selected(&self) -> bool {
        self.archive.is_some()
    }

    /// Whether the archive is read without a region.
    pub(super) const fn is_direct(&self) -> bool {
        matches!(self.archive, Some(Some(_)))
    }

    pub(super) fn open(&self, session: Option<&Session>) -> Result<Archive, Failure> {
        let location = self.archive.as_ref().and_then(Option::as_ref);
        if location.is_some_and(Location::is_bucket) != self.object_store.is_some() {
            return Err(Failure::Usage(
                "--archive s3://... and --object-store FILE must be used together".to_owned(),
            ));
        }
        let Some(location) = location else {
            let session = session.ok_or_else(|| Failure::Usage("--archive needs a location".to_owned()))?;
            return Ok(Archive::Region(session.admin(CALL_TIMEOUT)?));
        };
        let usage = |error: kms_object_store::Error| Failure::Usage(error.to_string());
        let settings = self.object_store.as_deref().map(Settings::load);
        let settings = settings.transpose().map_err(usage)?;
        let store = Store::open(location, settings.as_ref()).map_err(usage)?;
        Ok(Archive::Direct(Box::new(StoredArchive::new(
            store,
            String::new(),
        ))))
    }
}

/// Prints the matching events. Fails afterwards if an object was skipped because it is not intact.
pub(super) async fn search(
    source: &Archive,
    keys: &[String],
    query: &Query<'_>,
    mut listing: Listing,
) -> Result<(), Failure> {
    let region = source.region().await?;
    let catalog = source.catalog(keys, region.as_ref(), None).await?;
    for (_, warning) in catalog.untrusted() {
        output::print_stderr(&format!("warning: {warning}"));
    }

    let mut shown = 0;
    let on_found = |found: Vec<archive::Found>| {
        shown += found.len();
        found.into_iter().try_for_each(|found| {
            listing.add(&Record::new(AuditEvent {
                node_id: kms_trail::node_id_of(found.node),
                record: found.text,
            }))
        })
    };
    let problems = Box::pin(archive::search(source, &catalog, query, on_found)).await?;
    listing.finish(&[], shown == query.limit)?;

    if problems.is_empty() {
        Ok(())
    } else {
        Err(Failure::Damaged(format!(
            "these objects were not searched:\n{}",
            problems.join("\n")
        )))
    }
}

/// Returns the last line that each member has uploaded, which reveals the removal of its newest objects.
/// The archive of a member that is down must still be verifiable, so that causes only a warning.
async fn uploaded(
    connection: &Connection,
    region: &RegionStatusResponse,
    sources: &Sources,
) -> BTreeMap<Stream, u64> {
    let mut uploaded = BTreeMap::new();
    let members = trails::writers(region);
    for node in members.filter(|node| sources.includes(&region.region, *node)) {
        let incarnation = region.incarnation.clone();
        match timeout(MEMBER_TIMEOUT, trails::read(connection, node, node, u64::MAX)).await {
            Ok(Ok(trail)) => drop(uploaded.insert(Stream { incarnation, node }, trail.archived)),
            _ => output::print_stderr(&format!(
                "warning: node {node} does not respond, so the archive is not compared with its uploads"
            )),
        }
    }
    uploaded
}

fn archives_to_bucket(region: &RegionStatusResponse) -> bool {
    let status = region
        .audit_trail
        .as_ref()
        .and_then(|trail| trail.archive.as_ref());
    let location = status.and_then(|status| status.location.parse::<Location>().ok());
    location.is_some_and(|location| location.is_bucket())
}

/// Verifies the archive from `since_ms` on, and prints the report.
pub(super) async fn verify(
    source: &Archive,
    keys: &[String],
    since_ms: u64,
    sources: &Sources,
    format: Format,
) -> Result<(), Failure> {
    if sources.witness.is_some() {
        return Err(Failure::Usage(
            "--witness cannot be used with --archive".to_owned(),
        ));
    }

    let region = source.region().await?;
    let uploaded = match (source, &region) {
        (Archive::Region(connection), Some(region)) => uploaded(connection, region, sources).await,
        _ => BTreeMap::new(),
    };
    if region.as_ref().is_some_and(archives_to_bucket) {
        for (stream, line) in &uploaded {
            Box::pin(archive::await_listed(source, stream, *line, 0)).await?;
        }
    }

    let catalog = source.catalog(keys, region.as_ref(), None).await?;
    let origins = catalog.origins();

    let skips = |stream: &Stream| {
        origins
            .values()
            .any(|origin| !sources.includes(&origin.region, stream.node))
    };
    let checks = Checks {
        since_ms,
        uploaded,
        skips: &skips,
    };
    let mut report = Box::pin(archive::verify(source, &catalog, &checks, |_, _| ())).await?;
    report.streams.retain(|summary| summary.objects > 0);
    if report.streams.is_empty() {
        report
            .losses
            .push("the archive has no intact object to verify".to_owned());
    }

    let streams = report.streams.iter().map(|summary| {
        json!({
            "Incarnation": summary.stream.incarnation,
            "NodeId": summary.stream.node,
            "Objects": summary.objects,
            "Lines": (summary.first <= summary.last).then(|| format!("{} to {}", summary.first, summary.last)),
            "From": time(summary.from_ms),
            "Until": time(summary.until_ms),
            "LaterLines": summary.unarchived,
            "SignedBy": origins.get(&summary.stream.incarnation).map(|origin| &origin.key),
        })
    });
    let streams: Vec<Value> = streams.collect();
    let response = json!({ "Streams": streams, "Findings": report.findings, "Losses": report.losses });
    output::print(format, &response, || output::list(&streams, STREAMS))?;

    let problems = [report.findings.as_slice(), &report.losses].concat().join("\n");
    match (report.findings.is_empty(), report.losses.is_empty()) {
        (true, _) if keys.is_empty() && region.is_none() => Err(checking::unknown_signer()),
        (true, true) => Ok(()),
        (true, false) => Err(Failure::ArchiveIncomplete(problems)),
        (false, _) => Err(Failure::Damaged(problems)),
    }
}
