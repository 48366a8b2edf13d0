//! Verifies trails. Each line is checked against its predecessor, the region's signatures, and the heads that
//! other nodes have recorded.

mod parts;

use crate::changes::node_of;
use crate::event::Note;
use crate::former_nodes::{Absence, FormerNodes};
use crate::line::digest_of;
use crate::{Checkpoint, Digest, Event, Head, Link, NOTE, link_of};
use parts::Parts;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

/// How many recent digests are kept for checking checkpoints. A node never writes this many lines between
/// reading its head and writing the checkpoint.
const RECENT_MAX: usize = 1 << 20;

/// A call is overdue for a signature once its node has kept writing for this many milliseconds after it.
/// The time starts again when the node restarts or resumes writing.
const UNSIGNED_MS_MAX: u64 = 60_000;

/// Identifies a trail by region and node id.
pub(crate) type TrailId = (String, u64);

/// Names a trail for people: `us-east-1/2`, or `us-east-1/2 (changes)` for that node's chain of changes.
pub fn trail_name((region, trail): &TrailId) -> String {
    match node_of(*trail) {
        node if node == *trail => format!("{region}/{node}"),
        node => format!("{region}/{node} (changes)"),
    }
}

/// A problem at one line of a trail.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The region and node of the trail.
    pub trail: TrailId,
    /// The sequence number of the line.
    pub sequence: u64,
    /// A description of the problem.
    pub problem: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trail = trail_name(&self.trail);
        write!(f, "{trail}, line {}: {}", self.sequence, self.problem)
    }
}

/// A summary of one node's trail.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeReport {
    /// The sequence number of the first line.
    pub first: u64,
    /// The sequence number of the last line.
    pub last: u64,
    /// The time of the first line, in milliseconds since the Unix epoch.
    pub first_ms: u64,
    /// The time of the last line.
    pub last_ms: u64,
    /// The last line that is signed; 0 if there is none.
    pub signed: u64,
    /// The number of calls after the last signed line.
    pub unsigned: usize,
    /// The keys that have signed it, as hexadecimal digits.
    pub keys: BTreeSet<String>,
}

/// The result of a verification.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Each trail, by region and node.
    pub trails: BTreeMap<TrailId, NodeReport>,
    /// The signs of damage or tampering, ordered by trail and line.
    pub findings: Vec<Finding>,
    /// Trails that were lost with the disks of former nodes, wholly or from some line on.
    pub losses: Vec<Finding>,
    /// Trails that were lost with the disks of former nodes, and whose loss an operator has acknowledged.
    pub acknowledged_losses: Vec<Finding>,
}

/// The verifier's progress through one trail.
#[derive(Default)]
struct TrailProgress {
    report: NodeReport,
    last: Digest,
    /// The digest that the first line gives for its predecessor.
    before_first: Digest,
    /// The digests of the most recent lines, ending with line `report.last`.
    recent: VecDeque<Digest>,
    /// The digests of lines that were signed, or that another trail refers to.
    signed: BTreeMap<u64, Digest>,
    /// The last line and digest of each deletion that the trail has recorded.
    removed: BTreeMap<u64, Digest>,
    /// Numbers and times of the calls that no signature covers yet.
    unsigned: VecDeque<(u64, u64)>,
    /// The first signature by another key since the last one by the trusted key.
    signed_by_another: Option<u64>,
    /// The time at which the node last started or resumed writing.
    resumed_ms: u64,
    /// Set once a call is overdue for a signature. Only a signature clears it, not a later restart.
    was_overdue: bool,
    overlap: Overlap,
    /// Notes about former nodes, by line, that wait for a signature.
    unsigned_notes: Vec<(u64, Note)>,
}

/// Tracks the lines that consecutive export files have in common.
#[derive(Default, Clone, Copy)]
enum Overlap {
    #[default]
    None,
    /// A new file has started, and may repeat lines.
    Possible,
    /// The new file has repeated lines up to this one.
    UpTo(u64, Digest),
}

impl TrailProgress {
    /// If an earlier file already had this line, returns whether the two agree. Returns `None` for a new
    /// line. Comparing the last common line is enough, because its digest covers the chain before it.
    fn repeats(&mut self, link: &Link, digest: Digest) -> Option<bool> {
        let is_known = link.sequence <= self.report.last;
        let follows = match std::mem::take(&mut self.overlap) {
            Overlap::UpTo(_, before) => is_known && link.previous == before,
            Overlap::Possible if is_known => true,
            Overlap::Possible | Overlap::None => return None,
        };
        if link.sequence < self.report.last {
            self.overlap = Overlap::UpTo(link.sequence, digest);
            return Some(follows);
        }
        Some(follows && digest == self.last)
    }

    /// Records a valid signature. It covers nothing if the signed line was not read.
    fn sign(&mut self, at: u64, checkpoint: &Checkpoint, is_trusted: impl Fn(&str) -> bool) {
        let (head, key) = (&checkpoint.head, Digest(checkpoint.key.0).to_string());
        let is_read = self.digest(head.sequence).is_some();
        if !is_trusted(&key) {
            self.signed_by_another.get_or_insert(at);
        } else if is_read {
            self.signed_by_another = None;
            self.report.signed = head.sequence;
            let covered = self.unsigned.partition_point(|(call, _)| *call <= head.sequence);
            self.unsigned.drain(..covered);
            self.was_overdue &= covered == 0;
        }
        self.report.keys.insert(key);
        if is_read {
            self.signed.insert(head.sequence, head.digest);
        }
    }

    fn is_overdue(&self) -> bool {
        let since = self.unsigned.front().map(|(_, ms)| self.resumed_ms.max(*ms));
        since.is_some_and(|ms| self.report.last_ms.saturating_sub(ms) > UNSIGNED_MS_MAX)
    }

    /// Returns the first line that lacks a signature by the trusted key although it should have one, with the
    /// reason.
    fn first_unsigned(&self) -> Option<(u64, &'static str)> {
        let overdue = self
            .unsigned
            .front()
            .filter(|_| self.was_overdue || self.is_overdue());
        let foreign = self
            .signed_by_another
            .map(|at| (at, "the signature was not made with the region's key"));
        foreign.or(overdue.map(|(call, _)| (*call, "this line and all later ones are unsigned")))
    }

    /// Returns the digest of a signed or recent line.
    fn digest(&self, sequence: u64) -> Option<&Digest> {
        let back = usize::try_from(self.report.last.checked_sub(sequence)?).ok()?;
        self.recent.iter().nth_back(back).or(self.signed.get(&sequence))
    }
}

/// Verifies any number of trails. The lines of each trail must be supplied in order.
#[derive(Default)]
pub struct Verifier {
    trails: BTreeMap<TrailId, TrailProgress>,
    findings: Vec<Finding>,
    /// Every head of each trail that another trail has recorded, with the first witness. Checking only the
    /// newest head would miss a trail that was rewritten before that head was recorded.
    seen: BTreeMap<TrailId, BTreeMap<(u64, Digest), Arc<TrailId>>>,
    /// The trail of the most recent line.
    current: TrailId,
    /// The only key whose signatures count, as hexadecimal digits.
    trusted: Option<String>,
    former: FormerNodes,
    /// Set if the trails may begin late and end early.
    parts: Option<Parts>,
}

impl Verifier {
    /// Returns a verifier that accepts signatures by any key.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a verifier that accepts only signatures by this key. Without it, a forger could sign with a
    /// key of their own.
    pub fn trusting(key: &str) -> Self {
        Self {
            trusted: Some(key.to_owned()),
            ..Self::default()
        }
    }

    /// Adds the heads of `region`'s trails that `witness` found in another region's trails. Lines that are
    /// read afterwards are checked against them. Returns whether there are any.
    pub fn add_witness(&mut self, witness: &Self, region: &str) -> bool {
        for (trail, heads) in witness.seen.iter().filter(|((of, _), _)| of == region) {
            self.seen.entry(trail.clone()).or_default().extend(heads.clone());
        }
        !self.seen.is_empty() && witness.trails.keys().all(|(of, _)| of != region)
    }

    /// Names a region's present members. Without them, only the trails show which nodes have left.
    pub fn set_members(&mut self, region: &str, members: BTreeSet<u64>) {
        self.former.members.insert(region.to_owned(), members);
    }

    /// Marks the end of a file. The next file may start with lines that this one has.
    pub fn end_file(&mut self) {
        for (trail, reading) in &mut self.trails {
            if let Overlap::UpTo(sequence, _) = std::mem::replace(&mut reading.overlap, Overlap::Possible) {
                self.findings.push(Finding {
                    trail: trail.clone(),
                    sequence,
                    problem:
                        "a file ends here, but the previous file has later lines: list the oldest file first"
                            .to_owned(),
                });
            }
        }
    }

    /// Checks the next line, given without its newline.
    pub fn line(&mut self, line: &[u8]) {
        let Some(link) = link_of(line) else {
            let after = self
                .trails
                .get(&self.current)
                .map_or(0, |reading| reading.report.last);
            let problem = "this is not an audit record".to_owned();
            self.add_finding(after.saturating_add(1), problem);
            return;
        };
        let Ok(event) = serde_json::from_slice::<Event<'_>>(line) else {
            self.add_finding(link.sequence, "the record cannot be parsed".to_owned());
            return;
        };
        self.current = (event.aws_region.to_string(), link.node);
        let is_first = !self.trails.contains_key(&self.current);
        let reading = self.trails.entry(self.current.clone()).or_default();
        let digest = digest_of(line);
        match reading.repeats(&link, digest) {
            Some(true) => return,
            Some(false) => {
                return self.add_finding(
                    link.sequence,
                    "the previous file has different lines up to here".to_owned(),
                );
            }
            None => {}
        }
        reading.was_overdue |= reading.is_overdue();
        let expected = reading.report.last.saturating_add(1);
        let mut problem = None;
        let jumps = self.parts.as_mut().is_some_and(Parts::take_jump);
        if is_first {
            reading.report.first = link.sequence;
            reading.report.first_ms = link.ms;
            reading.before_first = link.previous;
        } else if jumps {
            reading.recent.clear();
            reading.unsigned.clear();
        } else if link.sequence > expected {
            problem = Some(match link.sequence - expected {
                1 => format!("line {expected} is missing before it"),
                _ => format!("lines {expected} to {} are missing before it", link.sequence - 1),
            });
            reading.recent.clear();
        } else if link.sequence < expected {
            problem = Some(format!(
                "this line is repeated or out of order: it follows line {}",
                reading.report.last
            ));
        } else if link.previous != reading.last {
            problem = Some("the line before it was changed".to_owned());
        }
        if link.sequence >= expected || is_first || jumps {
            reading.report.last = link.sequence;
            reading.report.last_ms = link.ms;
            reading.last = digest;
            if reading.recent.len() >= RECENT_MAX {
                reading.recent.pop_front();
            }
            reading.recent.push_back(digest);
            let heads = self.seen.get(&self.current);
            if heads.is_some_and(|heads| heads.contains_key(&(link.sequence, digest))) {
                reading.signed.insert(link.sequence, digest);
            }
            if event.event_type != NOTE || event.user_identity.is_some() {
                reading.unsigned.push_back((link.sequence, link.ms));
            }
        }
        if let Some(problem) = problem {
            self.add_finding(link.sequence, problem);
        }
        if event.event_type == NOTE {
            self.note(link.sequence, &event);
        }
        self.former.read_call(&event);
    }

    /// Returns the last line of a trail that another trail refers to, or 0. The trail must be read at least
    /// that far.
    pub fn seen_up_to(&self, region: &str, node: u64) -> u64 {
        let heads = self.seen.get(&(region.to_owned(), node));
        heads
            .and_then(|heads| heads.keys().next_back())
            .map_or(0, |(sequence, _)| *sequence)
    }

    fn add_finding(&mut self, sequence: u64, problem: String) {
        self.findings.push(Finding {
            trail: self.current.clone(),
            sequence,
            problem,
        });
    }

    /// Remembers how far another trail went according to the current one.
    fn record_witness(&mut self, head: Head, witness: &Arc<TrailId>) {
        let heads = self.seen.entry((head.region, head.node)).or_default();
        heads
            .entry((head.sequence, head.digest))
            .or_insert_with(|| Arc::clone(witness));
    }

    fn note(&mut self, sequence: u64, event: &Event<'_>) {
        let details = event.service_event_details.as_ref();
        let note = details.and_then(|details| serde_json::from_str(details.get()).ok());
        let Some(reading) = self.trails.get_mut(&self.current) else {
            return;
        };
        let witness = Arc::new(self.current.clone());
        match note {
            Some(Note::LinesRemoved {
                through,
                digest,
                changes,
                ..
            }) => {
                reading.removed.insert(through, digest);
                if let Some(changes) = changes {
                    self.record_witness(changes, &witness);
                }
            }
            Some(Note::LinesDamaged { lines }) if node_of(self.current.1) != self.current.1 => {
                self.add_finding(
                    sequence,
                    format!(
                        "a file was already damaged when records were copied from it (damaged lines: {lines})"
                    ),
                );
            }
            Some(Note::TrailCopied(head)) => {
                let copied = self
                    .former
                    .copied
                    .entry((head.region.clone(), head.node))
                    .or_default();
                *copied = head.sequence.max(*copied);
                self.record_witness(head, &witness);
            }
            Some(
                note @ (Note::RegionRestored { .. }
                | Note::LossAcknowledged { .. }
                | Note::CopyExpired { .. }),
            ) => {
                reading.unsigned_notes.push((sequence, note));
            }
            Some(Note::NodeStarted { .. } | Note::WritingResumed { .. }) => {
                reading.resumed_ms = reading.report.last_ms
            }
            Some(Note::Checkpoint(checkpoint)) => {
                let head = &checkpoint.head;
                let own = reading.digest(head.sequence.min(reading.report.last));
                let is_own = (&head.region, head.node) == (&self.current.0, self.current.1);
                let holds = is_own && checkpoint.is_signed() && own.is_none_or(|own| *own == head.digest);
                if holds {
                    reading.sign(sequence, &checkpoint, |key| {
                        self.trusted
                            .as_ref()
                            .is_none_or(|trusted| trusted.eq_ignore_ascii_case(key))
                            || self.former.had_key(&self.current, key)
                    });
                    let signed = reading.report.signed;
                    for (_, note) in reading.unsigned_notes.extract_if(.., |(at, _)| *at <= signed) {
                        self.former.read_signed(&self.current, note);
                    }
                }
                if let Some(parts) = &mut self.parts {
                    parts.record(&checkpoint.seen, reading.report.last_ms);
                }
                for seen in checkpoint.seen {
                    self.record_witness(seen, &witness);
                }
                if !holds {
                    self.add_finding(
                        sequence,
                        format!("the signature does not match line {}", head.sequence),
                    );
                }
            }
            _ => {}
        }
    }

    /// Runs the checks that need all lines, and returns the report.
    pub fn finish(mut self) -> Report {
        self.end_file();
        for (trail, reading) in &mut self.trails {
            reading.report.unsigned = reading.unsigned.len();
            if let Some((sequence, problem)) = reading.first_unsigned().filter(|_| self.trusted.is_some()) {
                self.findings.push(Finding {
                    trail: trail.clone(),
                    sequence,
                    problem: problem.to_owned(),
                });
            }
            let first = reading.report.first;
            let named = reading.removed.range(first.saturating_sub(1)..).next();
            let is_named =
                named.is_some_and(|(through, digest)| *through >= first || *digest == reading.before_first);
            if first > 1 && !is_named && self.parts.is_none() {
                self.findings.push(Finding {
                    trail: trail.clone(),
                    sequence: first,
                    problem: format!(
                        "lines 1 to {} are missing, and the trail has no record of their deletion",
                        first - 1
                    ),
                });
            }
        }
        let mut report = Report::default();
        for (finding, absence) in self
            .compare_with_seen()
            .into_iter()
            .chain(self.absent_since_restore())
        {
            match absence {
                Absence::Unexplained => self.findings.push(finding),
                Absence::Lost => report.losses.push(finding),
                Absence::Acknowledged => report.acknowledged_losses.push(finding),
                Absence::Expired => {}
            }
        }
        self.findings.sort();
        let trails = self.trails.into_iter();
        Report {
            trails: trails.map(|(trail, reading)| (trail, reading.report)).collect(),
            findings: self.findings,
            ..report
        }
    }

    /// Compares each trail with the heads that others have recorded, and reports the first mismatch.
    fn compare_with_seen(&self) -> Vec<(Finding, Absence)> {
        let mut found = Vec::new();
        for (trail, heads) in &self.seen {
            let reading = self.trails.get(trail);
            // The trails of other regions are verified in those regions.
            if !self.trails.keys().any(|(known, _)| *known == trail.0) {
                continue;
            }
            let last = reading.map_or(0, |reading| reading.report.last);
            found.extend(heads.iter().find_map(|((sequence, digest), witness)| {
                if self.parts.is_some() {
                    reading?.digest(*sequence)?;
                }
                let witness = || trail_name(witness);
                let problem = match reading {
                    None => format!(
                        "the whole trail is missing, but {} has recorded this line",
                        witness()
                    ),
                    Some(_) if *sequence > last => {
                        format!(
                            "the trail ends at line {last}, but {} has recorded this line",
                            witness()
                        )
                    }
                    Some(reading) if *sequence < reading.report.first => return None,
                    Some(reading) if reading.digest(*sequence) == Some(digest) => return None,
                    Some(_) => format!("{} has recorded a different digest for this line", witness()),
                };
                let finding = Finding {
                    trail: trail.clone(),
                    sequence: *sequence,
                    problem,
                };
                Some(match *sequence > last {
                    true => (finding, self.former.absence(trail, last)),
                    false => (finding, Absence::Unexplained),
                })
            }));
        }
        found
    }

    /// Finds the members from before a restore whose trails are gone and that no other trail refers to.
    fn absent_since_restore(&self) -> Vec<(Finding, Absence)> {
        let nodes = self.former.restored.iter().filter(|_| self.parts.is_none());
        let absent = nodes.filter(|node| !self.trails.contains_key(*node) && !self.seen.contains_key(*node));
        let findings = absent.map(|node| {
            let finding = Finding {
                trail: node.clone(),
                sequence: 1,
                problem: "the whole trail is missing since the region was restored".to_owned(),
            };
            (finding, self.former.absence(node, 0))
        });
        findings.collect()
    }
}
