//! Verifies an archive: each object, the order of each stream, and the trails in them.

use super::catalog::last_name;
use super::name::{HOUR_MS, hour_of, time_of};
use super::source::Reader;
use super::{Catalog, Name, Object, Source, Stream};
use crate::Verifier;
use std::collections::BTreeMap;

/// A node that other nodes saw working this long after its stream ended has lost more than the usual delay
/// explains. It is twice the longest interval between uploads.
const DELAY_MS_MAX: u64 = 120_000;

/// The extent of a verification.
pub struct Checks<'a> {
    /// Objects that end before this time are not read, and need not exist.
    pub since_ms: u64,
    /// The last line that each running node has uploaded, as reported before the catalog was loaded.
    pub uploaded: BTreeMap<Stream, u64>,
    /// Whether a stream is left out.
    pub skips: &'a dyn Fn(&Stream) -> bool,
}

/// A summary of one stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamReport {
    /// The stream.
    pub stream: Stream,
    /// The number of intact objects that were read. It is 0 if the stream ends before the time range.
    pub objects: u64,
    /// The sequence number of the first line that was read.
    pub first: u64,
    /// The sequence number of the last line.
    pub last: u64,
    /// The time of the first line that was read, in milliseconds since the Unix epoch.
    pub from_ms: u64,
    /// The stream has every call that its node answered before this time, except as reported.
    pub until_ms: u64,
    /// How many later lines are known to have existed, because other nodes have witnessed them.
    pub unarchived: u64,
}

/// The result of a verification.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchiveReport {
    /// The streams, oldest incarnation first.
    pub streams: Vec<StreamReport>,
    /// The signs of damage or tampering.
    pub findings: Vec<String>,
    /// Records that are not in the archive, perhaps because they never reached it.
    pub losses: Vec<String>,
    /// The findings about trails that were rolled back. They hide no record, because both continuations are archived.
    pub rollbacks: Vec<String>,
}

/// Verifies an archive, and passes each line of its intact objects to `on_line`.
///
/// # Errors
/// Fails if the archive cannot be reached.
pub async fn verify<S: Source>(
    source: &S,
    catalog: &Catalog,
    checks: &Checks<'_>,
    on_line: impl FnMut(&Stream, &[u8]),
) -> Result<ArchiveReport, S::Error> {
    let mut incarnations: BTreeMap<&str, Vec<StreamReport>> = BTreeMap::new();
    // A stream that is read later may have witnessed lines that were uploaded after an earlier one was read.
    // Witnesses therefore count only up to this time.
    let mut listed_ms = 0;
    for (stream, hours) in catalog.hours.iter().filter(|(stream, _)| !(checks.skips)(stream)) {
        let last = last_name(source, stream, hours).await?;
        listed_ms = last.map_or(0, |last| last.until_ms).max(listed_ms);
        let streams = incarnations.entry(&stream.incarnation).or_default();
        streams.push(StreamReport::unread(stream, last, checks.since_ms));
    }

    let mut verification = Verification {
        source,
        catalog,
        checks,
        on_line,
        listed_ms,
        report: ArchiveReport::default(),
    };
    for (incarnation, streams) in incarnations {
        verification.verify_incarnation(incarnation, streams).await?;
    }

    let mut report = verification.report;
    check_uploaded(checks, &mut report);
    check_restores(catalog, checks, &mut report);

    let since_ms = |stream: &Stream| Some(catalog.origins.get(&stream.incarnation)?.since_ms);
    report.streams.sort_by_key(|summary| since_ms(&summary.stream));
    Ok(report)
}

/// A verification in progress.
struct Verification<'a, S, F> {
    source: &'a S,
    catalog: &'a Catalog,
    checks: &'a Checks<'a>,
    on_line: F,
    /// The time at which the newest object ended when the streams were first listed.
    listed_ms: u64,
    report: ArchiveReport,
}

impl<S: Source, F: FnMut(&Stream, &[u8])> Verification<'_, S, F> {
    /// Verifies the streams of one incarnation together, because their nodes witness each other.
    async fn verify_incarnation(
        &mut self,
        incarnation: &str,
        mut streams: Vec<StreamReport>,
    ) -> Result<(), S::Error> {
        let origin = self.catalog.origins.get(incarnation).cloned().unwrap_or_default();
        let mut verifier = Verifier::of_parts(&origin.key, self.listed_ms);
        for summary in &mut streams {
            self.read_stream(summary, &mut verifier).await?;
        }

        let report = &mut self.report;
        for (node, witnessed) in verifier.witnessed(&origin.region) {
            let incarnation = incarnation.to_owned();
            let stream = Stream { incarnation, node };
            if !(self.checks.skips)(&stream) {
                report.losses.extend(check_end(&mut streams, &stream, witnessed));
            }
        }

        if streams.iter().any(|stream| stream.objects > 0) {
            let untrusted = self.catalog.untrusted().filter(|(of, _)| *of == incarnation);
            report.findings.extend(untrusted.map(|(_, text)| text));
        }

        let findings = verifier.finish().findings.into_iter();
        report.findings.extend(findings.map(|found| {
            let node = found.trail.1;
            let line = found.sequence;
            format!("{incarnation}/node-{node}, line {line}: {}", found.problem)
        }));
        report.streams.append(&mut streams);
        Ok(())
    }

    /// Checks a stream's objects and their order, and passes the lines of the intact ones to `verifier`.
    async fn read_stream(
        &mut self,
        summary: &mut StreamReport,
        verifier: &mut Verifier,
    ) -> Result<(), S::Error> {
        let report = &mut self.report;
        let since_ms = self.checks.since_ms;
        let stream = summary.stream.clone();
        let names = list(self.source, self.catalog, &stream, since_ms, report).await?;

        let mut reader = Reader::new(self.source, names.into_iter().map(|name| (&stream, name)));
        let mut order = Order::default();
        while let Some((_, name, object)) = reader.read().await? {
            match object.and_then(|object| self.catalog.accept(&stream, object)) {
                Ok(object) => {
                    let is_consecutive = order.check(&stream, name, &object, since_ms, report);
                    if !is_consecutive {
                        verifier.allow_jump();
                    }

                    for line in object.lines() {
                        verifier.line(line);
                        (self.on_line)(&stream, line);
                    }

                    summary.add(name);
                    order.previous = Some((name, object.text));
                }
                Err(problem) => {
                    report.findings.push(format!("{}: {problem}", stream.path(&name)));
                    order.damaged.push(name.number);
                }
            }
        }
        Ok(())
    }
}

impl StreamReport {
    /// Describes a stream by the name of its last object, if that precedes the time range.
    fn unread(stream: &Stream, last: Option<Name>, since_ms: u64) -> Self {
        let last = last.filter(|last| last.until_ms < since_ms);
        Self {
            stream: stream.clone(),
            objects: 0,
            first: 0,
            last: last.map_or(0, |last| last.next().saturating_sub(1)),
            from_ms: 0,
            until_ms: last.map_or(0, |last| last.until_ms),
            unarchived: 0,
        }
    }

    const fn add(&mut self, name: Name) {
        if self.objects == 0 {
            self.first = name.first;
            self.from_ms = name.earliest_ms;
        }
        self.objects += 1;
        self.last = name.next().saturating_sub(1);
        self.until_ms = name.until_ms;
    }
}

/// Returns the names of a stream's objects from `since_ms` on, in order, and reports any other object.
async fn list<S: Source>(
    source: &S,
    catalog: &Catalog,
    stream: &Stream,
    since_ms: u64,
    report: &mut ArchiveReport,
) -> Result<Vec<Name>, S::Error> {
    // A clock that went back may have put an object into the previous hour.
    let first_hour = hour_of(since_ms.saturating_sub(HOUR_MS));
    let hours = catalog.hours.get(stream).map_or(&[][..], Vec::as_slice);
    let mut names = Vec::new();
    for hour in hours.iter().filter(|hour| **hour >= first_hour) {
        for text in source.objects(&format!("{stream}/{hour}")).await? {
            match Name::parse(hour, &text) {
                Some(name) => names.push(name),
                None => report.findings.push(format!(
                    "{stream}/{hour}/{text}: no node wrote an object with this path"
                )),
            }
        }
    }
    names.sort_unstable();
    let earlier = names.iter().take_while(|name| name.until_ms < since_ms).count();
    names.drain(..earlier);
    Ok(names)
}

/// Checks that each intact object of a stream continues the one before it.
#[derive(Default)]
struct Order {
    /// The last intact object, with its lines.
    previous: Option<(Name, Vec<u8>)>,
    /// The numbers of the objects since then, which are already reported.
    damaged: Vec<u64>,
}

impl Order {
    /// Reports what lies between the previous object and this one. Returns whether their lines are
    /// consecutive.
    fn check(
        &mut self,
        stream: &Stream,
        name: Name,
        object: &Object,
        since_ms: u64,
        report: &mut ArchiveReport,
    ) -> bool {
        let number = name.number;
        let damaged = std::mem::take(&mut self.damaged);
        let are_reported = |from: u64| (from..number).all(|number| damaged.binary_search(&number).is_ok());

        let Some((previous, text)) = &self.previous else {
            if object.manifest.after_ms >= since_ms && !are_reported(1) {
                report.findings.push(format!(
                    "{stream}: objects before number {number} are missing. If a lifecycle rule has expired \
                     them, verify with --since {}",
                    time_of(object.manifest.after_ms.saturating_add(1_000))
                ));
            }
            return false;
        };

        let following = previous.number.saturating_add(1);
        if number == previous.number {
            // The upload of a node that was killed can arrive after the restarted node has repeated it.
            if name.first != previous.first || !object.text.starts_with(text) {
                let text = format!("{stream}: two different objects have the number {number}");
                report.findings.push(text);
            }
        } else if number > following {
            if !are_reported(following) {
                let objects = match number - following {
                    1 => format!("object {following} is"),
                    _ => format!("objects {following} to {} are", number - 1),
                };
                report.findings.push(format!(
                    "{stream}: {objects} missing, from {} to {}",
                    time_of(previous.until_ms),
                    time_of(object.manifest.after_ms)
                ));
            }
        } else if name.first < previous.next() {
            let text = format!(
                "{}: the node's trail was rolled back, and continues differently from line {}",
                stream.path(&name),
                name.first
            );
            report.rollbacks.push(text.clone());
            report.findings.push(text);
        } else if name.first > previous.next() {
            report.losses.push(format!(
                "{stream}: lines {} to {} were deleted on the node before they could be archived",
                previous.next(),
                name.first - 1
            ));
        }

        name.first == previous.next()
    }
}

/// Compares a stream's end with the newest line that another node has witnessed, and when it did.
fn check_end(streams: &mut [StreamReport], stream: &Stream, (line, ms): (u64, u64)) -> Option<String> {
    let Some(summary) = streams.iter_mut().find(|summary| summary.stream == *stream) else {
        return Some(format!(
            "{stream}: the archive has no object of this node, whose trail reached line {line}"
        ));
    };
    summary.unarchived = line.saturating_sub(summary.last);
    let is_late = summary.unarchived > 0 && ms > summary.until_ms.saturating_add(DELAY_MS_MAX);
    is_late.then(|| {
        format!(
            "{stream}: the archive ends at line {}, but the trail reached line {line} by {}. The uploads \
             failed, or the newest objects were removed",
            summary.last,
            time_of(ms)
        )
    })
}

/// Reports streams that end before a line that their running node has uploaded.
fn check_uploaded(checks: &Checks<'_>, report: &mut ArchiveReport) {
    for (stream, uploaded) in &checks.uploaded {
        let summary = report.streams.iter().find(|summary| summary.stream == *stream);
        let last = summary.map_or(0, |summary| summary.last);
        if last < *uploaded && !(checks.skips)(stream) {
            report.findings.push(format!(
                "{stream}: the newest objects are missing: the archive ends at line {last}, but the node \
                 has uploaded line {uploaded}"
            ));
        }
    }
}

/// Reports the members of a restored state that have no stream.
fn check_restores(catalog: &Catalog, checks: &Checks<'_>, report: &mut ArchiveReport) {
    let restores = catalog
        .origins
        .values()
        .filter_map(|origin| origin.restore.as_ref());
    for restore in restores.filter(|restore| restore.ms >= checks.since_ms) {
        let mut origins = catalog.origins.iter();
        let former = origins.find(|(_, origin)| origin.key == restore.former_key);
        for node in &restore.former_nodes {
            let stream = Stream {
                incarnation: former.map(|(name, _)| name.clone()).unwrap_or_default(),
                node: *node,
            };
            if !catalog.hours.contains_key(&stream) && !(checks.skips)(&stream) {
                report.losses.push(format!(
                    "the archive has no object of node {node}, which was a member before the restore at {}",
                    time_of(restore.ms)
                ));
            }
        }
    }
}
