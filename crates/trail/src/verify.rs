//! Whether trails are whole: line after line, each against the one before it, what is signed, and what others have seen.

use crate::event::Note;
use crate::line::digest_of;
use crate::{Checkpoint, Digest, Event, Link, NOTE, link_of};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

/// Lines of which a checkpoint can speak. More are not written between a node's look at its trail and its signature.
const RECENT_MAX: usize = 1 << 20;

/// A node that has written on for so long behind a call has had many turns to sign it, in milliseconds.
const UNSIGNED_MS_MAX: u64 = 60_000;

/// Whose a trail is: a region, and a node of it.
type Place = (String, u64);

/// Something that is wrong, and where.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The region and node of the trail.
    pub trail: Place,
    /// The line, by its number.
    pub sequence: u64,
    /// What is wrong.
    pub problem: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (region, node) = &self.trail;
        write!(f, "{region}/{node}, line {}: {}", self.sequence, self.problem)
    }
}

/// What was found of one node's trail.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeReport {
    /// The first line and the last.
    pub first: u64,
    /// As above.
    pub last: u64,
    /// The times of both, in milliseconds since the Unix epoch.
    pub first_ms: u64,
    /// As above.
    pub last_ms: u64,
    /// The last line that is signed; 0 if there is none.
    pub signed: u64,
    /// Lines of calls behind it.
    pub unsigned: usize,
    /// The keys that have signed it, as hexadecimal digits.
    pub keys: BTreeSet<String>,
}

/// What was found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Each trail, by region and node.
    pub trails: BTreeMap<Place, NodeReport>,
    /// What is wrong, in order.
    pub findings: Vec<Finding>,
}

/// One trail, as far as it was read.
#[derive(Default)]
struct Reading {
    report: NodeReport,
    last: Digest,
    /// What the first line names as the one before it.
    before_first: Digest,
    /// Digests of the last lines, of which the last has the number `report.last`.
    recent: VecDeque<Digest>,
    /// Where it was signed.
    signed: BTreeMap<u64, Digest>,
    /// What it says to have removed.
    removed: BTreeMap<u64, Digest>,
    /// Numbers and times of the calls that no signature covers yet.
    unsigned: VecDeque<(u64, u64)>,
    /// The first signature by another key since the last one by the trusted key.
    signed_by_another: Option<u64>,
    /// When its node last began again to write.
    resumed_ms: u64,
    /// No later line but a signature makes up for that.
    was_overdue: bool,
    overlap: Overlap,
}

/// Exports that follow each other have lines in common.
#[derive(Default, Clone, Copy)]
enum Overlap {
    #[default]
    None,
    /// Another file has begun.
    Possible,
    /// It has repeated lines up to this one.
    UpTo(u64, Digest),
}

impl Reading {
    /// Whether a line that an earlier file has is the same; none if it is a new one. The last that both have vouches for the chain before it.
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

    /// Notes a signature that fits. It covers nothing if its line was not read.
    fn sign(&mut self, at: u64, checkpoint: &Checkpoint, trusted: Option<&str>) {
        let (head, key) = (&checkpoint.head, Digest(checkpoint.key.0).to_string());
        let is_read = self.digest(head.sequence).is_some();
        if trusted.is_some_and(|trusted| !trusted.eq_ignore_ascii_case(&key)) {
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

    /// From where on the trusted key does not vouch for it, although it should.
    fn unvouched(&self) -> Option<(u64, &'static str)> {
        let overdue = self
            .unsigned
            .front()
            .filter(|_| self.was_overdue || self.is_overdue());
        let foreign = self
            .signed_by_another
            .map(|at| (at, "it is signed with another key than the region's"));
        foreign.or(overdue.map(|(call, _)| (*call, "from here on nothing is signed")))
    }

    /// The digest of a line that was signed, or is among the last.
    fn digest(&self, sequence: u64) -> Option<&Digest> {
        let back = usize::try_from(self.report.last.checked_sub(sequence)?).ok()?;
        self.recent.iter().nth_back(back).or(self.signed.get(&sequence))
    }
}

/// Reads lines of any number of trails, each in its order.
#[derive(Default)]
pub struct Verifier {
    trails: BTreeMap<Place, Reading>,
    findings: Vec<Finding>,
    /// All that others have seen of each trail, and who was first. The newest alone would vouch for a trail that was written anew before.
    seen: BTreeMap<Place, BTreeMap<(u64, Digest), Arc<Place>>>,
    /// Of which trail the last line was.
    current: Place,
    /// The only key whose signatures count, as hexadecimal digits.
    trusted: Option<String>,
}

impl Verifier {
    /// One that has read nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// One for which signatures count only if they are by this key: anybody can sign with another.
    pub fn trusting(key: &str) -> Self {
        Self {
            trusted: Some(key.to_owned()),
            ..Self::default()
        }
    }

    /// Holds the trails of a region that are read from now on against what those of another region have seen of them. Says whether that is anything.
    pub fn hear(&mut self, witness: &Self, region: &str) -> bool {
        for (trail, sights) in witness.seen.iter().filter(|((of, _), _)| of == region) {
            self.seen.entry(trail.clone()).or_default().extend(sights.clone());
        }
        !self.seen.is_empty() && witness.trails.keys().all(|(of, _)| of != region)
    }

    /// The next file may begin with lines that this one has.
    pub fn end_file(&mut self) {
        for (trail, reading) in &mut self.trails {
            if let Overlap::UpTo(sequence, _) = std::mem::replace(&mut reading.overlap, Overlap::Possible) {
                self.findings.push(Finding {
                    trail: trail.clone(),
                    sequence,
                    problem: "a file ends there, and the one before it goes on: give the oldest first"
                        .to_owned(),
                });
            }
        }
    }

    /// Reads the next line, without its end.
    pub fn line(&mut self, line: &[u8]) {
        let Some(link) = link_of(line) else {
            let after = self
                .trails
                .get(&self.current)
                .map_or(0, |reading| reading.report.last);
            let problem = "what stands there is no line of a trail".to_owned();
            self.find(after.saturating_add(1), problem);
            return;
        };
        let Ok(event) = serde_json::from_slice::<Event<'_>>(line) else {
            self.find(link.sequence, "it cannot be read".to_owned());
            return;
        };
        self.current = (event.aws_region.to_string(), link.node);
        let is_first = !self.trails.contains_key(&self.current);
        let reading = self.trails.entry(self.current.clone()).or_default();
        let digest = digest_of(line);
        match reading.repeats(&link, digest) {
            Some(true) => return,
            Some(false) => {
                return self.find(
                    link.sequence,
                    "the file before has other lines up to there".to_owned(),
                );
            }
            None => {}
        }
        reading.was_overdue |= reading.is_overdue();
        let expected = reading.report.last.saturating_add(1);
        let mut problem = None;
        if is_first {
            reading.report.first = link.sequence;
            reading.report.first_ms = link.ms;
            reading.before_first = link.previous;
        } else if link.sequence > expected {
            problem = Some(match link.sequence - expected {
                1 => format!("line {expected} is missing before it"),
                _ => format!("lines {expected} to {} are missing before it", link.sequence - 1),
            });
            reading.recent.clear();
        } else if link.sequence < expected {
            problem = Some(format!("it stands behind line {}", reading.report.last));
        } else if link.previous != reading.last {
            problem = Some("the line before it was changed".to_owned());
        }
        if link.sequence >= expected || is_first {
            reading.report.last = link.sequence;
            reading.report.last_ms = link.ms;
            reading.last = digest;
            if reading.recent.len() >= RECENT_MAX {
                reading.recent.pop_front();
            }
            reading.recent.push_back(digest);
            if event.event_type != NOTE || event.user_identity.is_some() {
                reading.unsigned.push_back((link.sequence, link.ms));
            }
        }
        if let Some(problem) = problem {
            self.find(link.sequence, problem);
        }
        if event.event_type == NOTE {
            self.note(link.sequence, &event);
        }
    }

    /// The last line of a trail of which the others speak; 0 if they do not. It has to be read that far.
    pub fn seen_up_to(&self, region: &str, node: u64) -> u64 {
        let sights = self.seen.get(&(region.to_owned(), node));
        sights
            .and_then(|sights| sights.keys().next_back())
            .map_or(0, |(sequence, _)| *sequence)
    }

    fn find(&mut self, sequence: u64, problem: String) {
        self.findings.push(Finding {
            trail: self.current.clone(),
            sequence,
            problem,
        });
    }

    fn note(&mut self, sequence: u64, event: &Event<'_>) {
        let details = event.service_event_details.as_ref();
        let note = details.and_then(|details| serde_json::from_str(details.get()).ok());
        let Some(reading) = self.trails.get_mut(&self.current) else {
            return;
        };
        match note {
            Some(Note::LinesRemoved { through, digest }) => drop(reading.removed.insert(through, digest)),
            Some(Note::NodeStarted { .. } | Note::WritingResumed { .. }) => {
                reading.resumed_ms = reading.report.last_ms
            }
            Some(Note::Checkpoint(checkpoint)) => {
                let head = &checkpoint.head;
                let own = reading.digest(head.sequence.min(reading.report.last));
                let is_own = (&head.region, head.node) == (&self.current.0, self.current.1);
                let holds = is_own && checkpoint.is_signed() && own.is_none_or(|own| *own == head.digest);
                if holds {
                    reading.sign(sequence, &checkpoint, self.trusted.as_deref());
                }
                let witness = Arc::new(self.current.clone());
                for seen in checkpoint.seen {
                    let sights = self.seen.entry((seen.region, seen.node)).or_default();
                    sights
                        .entry((seen.sequence, seen.digest))
                        .or_insert_with(|| Arc::clone(&witness));
                }
                if !holds {
                    self.find(
                        sequence,
                        format!("its signature does not fit line {}", head.sequence),
                    );
                }
            }
            _ => {}
        }
    }

    /// What all of it says together.
    pub fn finish(mut self) -> Report {
        self.end_file();
        for (trail, reading) in &mut self.trails {
            reading.report.unsigned = reading.unsigned.len();
            if let Some((sequence, problem)) = reading.unvouched().filter(|_| self.trusted.is_some()) {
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
            if first > 1 && !is_named {
                self.findings.push(Finding {
                    trail: trail.clone(),
                    sequence: first,
                    problem: format!(
                        "lines 1 to {} are missing, and the trail does not say why",
                        first - 1
                    ),
                });
            }
        }
        self.compare_with_seen();
        self.findings.sort();
        let trails = self.trails.into_iter();
        Report {
            trails: trails.map(|(trail, reading)| (trail, reading.report)).collect(),
            findings: self.findings,
        }
    }

    /// Each trail against what others have seen of it: the first sight that does not fit is named.
    fn compare_with_seen(&mut self) {
        for (trail, sights) in &self.seen {
            let reading = self.trails.get(trail);
            // Another region's trails are checked where they are.
            if !self.trails.keys().any(|(known, _)| *known == trail.0) {
                continue;
            }
            self.findings
                .extend(sights.iter().find_map(|((sequence, digest), witness)| {
                    let (region, node) = &**witness;
                    let problem = match reading {
                        None => format!("the whole trail is missing, and {region}/{node} has seen this line"),
                        Some(reading) if *sequence > reading.report.last => format!(
                            "the trail ends at line {}, and {region}/{node} has seen this one",
                            reading.report.last
                        ),
                        Some(reading) if *sequence < reading.report.first => return None,
                        Some(reading) if reading.digest(*sequence) == Some(digest) => return None,
                        Some(_) => format!("{region}/{node} has seen another line there"),
                    };
                    Some(Finding {
                        trail: trail.clone(),
                        sequence: *sequence,
                        problem,
                    })
                }));
        }
    }
}
