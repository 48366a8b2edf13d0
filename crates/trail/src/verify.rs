//! Verifies trails. Each line is checked against its predecessor, the region's signatures, and the heads that
//! other nodes have recorded.

mod finish;
mod notes;
mod parts;

use crate::changes::node_of;
use crate::event::Note;
use crate::former_nodes::FormerNodes;
use crate::line::digest_of;
use crate::writers::{generation_of, node_id_of};
use crate::{Checkpoint, Digest, Event, Link, NOTE, link_of};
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
    let mut name = format!("{region}/{}", node_id_of(*trail));
    if let generation @ 1.. = generation_of(*trail) {
        name = format!("{name} (generation {generation})");
    }
    if node_of(*trail) != *trail {
        name += " (changes)";
    }
    name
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

    /// Starts the trail at its first line, which has no predecessor to compare with.
    fn begin_at(&mut self, link: &Link) {
        self.report.first = link.sequence;
        self.report.first_ms = link.ms;
        self.before_first = link.previous;
    }

    /// Returns the sequence number that the next line should have.
    fn expected(&self) -> u64 {
        self.report.last.saturating_add(1)
    }

    /// Returns the reason why a line is not the successor of the last one, or `None` if it is.
    fn link_problem(&self, link: &Link) -> Option<String> {
        let expected = self.expected();
        if link.sequence > expected {
            return Some(match link.sequence - expected {
                1 => format!("line {expected} is missing before it"),
                _ => format!("lines {expected} to {} are missing before it", link.sequence - 1),
            });
        }
        if link.sequence < expected {
            return Some(format!(
                "this line is repeated or out of order: it follows line {}",
                self.report.last
            ));
        }
        if link.previous != self.last {
            return Some("the line before it was changed".to_owned());
        }
        None
    }

    /// Makes a line the last one of the trail.
    fn advance_to(&mut self, link: &Link, digest: Digest) {
        self.report.last = link.sequence;
        self.report.last_ms = link.ms;
        self.last = digest;

        if self.recent.len() >= RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(digest);
    }

    /// Records a valid signature. It covers nothing if the signed line was not read.
    fn sign(&mut self, at: u64, checkpoint: &Checkpoint, is_trusted: impl Fn(&str) -> bool) {
        let head = &checkpoint.head;
        let key = Digest(checkpoint.key.0).to_string();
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
        if let Some(at) = self.signed_by_another {
            return Some((at, "the signature was not made with the region's key"));
        }

        let (call, _) = self.unsigned.front()?;
        let is_overdue = self.was_overdue || self.is_overdue();
        is_overdue.then_some((*call, "this line and all later ones are unsigned"))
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
            let overlap = std::mem::replace(&mut reading.overlap, Overlap::Possible);
            if let Overlap::UpTo(sequence, _) = overlap {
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
        let Some((link, event)) = self.parse(line) else {
            return;
        };
        self.current = (event.aws_region.to_string(), link.node);
        let digest = digest_of(line);

        let is_repeated = self.check_overlap(&link, digest);
        if is_repeated {
            return;
        }

        self.extend_chain(&link, digest, &event);
        if event.event_type == NOTE {
            self.read_note(link.sequence, &event);
        }
        self.former.read_call(&event);
    }

    /// Parses a line, or reports why that is impossible.
    fn parse<'l>(&mut self, line: &'l [u8]) -> Option<(Link, Event<'l>)> {
        let Some(link) = link_of(line) else {
            let after = self
                .trails
                .get(&self.current)
                .map_or(0, |reading| reading.report.last);
            let problem = "this is not an audit record".to_owned();
            self.add_finding(after.saturating_add(1), problem);
            return None;
        };

        let Ok(event) = serde_json::from_slice::<Event<'_>>(line) else {
            self.add_finding(link.sequence, "the record cannot be parsed".to_owned());
            return None;
        };
        Some((link, event))
    }

    /// Returns whether the line lies in the overlap with the previous file, and reports if the files differ.
    fn check_overlap(&mut self, link: &Link, digest: Digest) -> bool {
        let Some(reading) = self.trails.get_mut(&self.current) else {
            return false;
        };
        let Some(files_agree) = reading.repeats(link, digest) else {
            return false;
        };

        if !files_agree {
            self.add_finding(
                link.sequence,
                "the previous file has different lines up to here".to_owned(),
            );
        }
        true
    }

    /// Checks a line against its predecessor, and makes it the trail's last line unless it is out of order.
    fn extend_chain(&mut self, link: &Link, digest: Digest, event: &Event<'_>) {
        let is_first = !self.trails.contains_key(&self.current);
        let reading = self.trails.entry(self.current.clone()).or_default();
        reading.was_overdue |= reading.is_overdue();

        let expected = reading.expected();
        let jumps = match &mut self.parts {
            Some(parts) => parts.take_jump(),
            None => false,
        };
        let mut problem = None;
        if is_first {
            reading.begin_at(link);
        } else if jumps {
            reading.recent.clear();
            reading.unsigned.clear();
        } else {
            problem = reading.link_problem(link);
            if link.sequence > expected {
                // Recent digests are found by their distance from the last line, so they cannot span a gap.
                reading.recent.clear();
            }
        }

        if link.sequence >= expected || is_first || jumps {
            reading.advance_to(link, digest);

            let heads = self.seen.get(&self.current);
            let is_witnessed = heads.is_some_and(|heads| heads.contains_key(&(link.sequence, digest)));
            if is_witnessed {
                reading.signed.insert(link.sequence, digest);
            }

            let needs_signature = event.event_type != NOTE || event.user_identity.is_some();
            if needs_signature {
                reading.unsigned.push_back((link.sequence, link.ms));
            }
        }

        if let Some(problem) = problem {
            self.add_finding(link.sequence, problem);
        }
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
}
