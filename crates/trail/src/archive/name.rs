//! The paths of the archive's objects. A path describes its object, so that readers can skip most objects.

use jiff::Timestamp;
use std::fmt;

pub(super) const HOUR_MS: u64 = 3_600_000;

const EXTENSION: &str = ".jsonl.gz";

/// The objects of one node. A region that is created again may reuse node ids, but never an incarnation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stream {
    /// The incarnation of the node's region.
    pub incarnation: String,
    /// The node's id.
    pub node: u64,
}

impl Stream {
    /// Parses the name of a folder inside an incarnation's.
    pub(super) fn parse(incarnation: &str, folder: &str) -> Option<Self> {
        let node: u64 = folder.strip_prefix("node-")?.parse().ok()?;
        (folder == format!("node-{node}")).then(|| Self {
            incarnation: incarnation.to_owned(),
            node,
        })
    }

    pub(crate) fn path(&self, name: &Name) -> String {
        format!("{self}/{}/{name}", hour_of(name.until_ms))
    }
}

/// Formats the stream's folder.
impl fmt::Display for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/node-{}", self.incarnation, self.node)
    }
}

/// The name of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    /// The object's number in its stream, starting at 1.
    pub(crate) number: u64,
    /// The sequence number of its first line.
    pub(crate) first: u64,
    /// The number of lines, which are consecutive. An idle node uploads objects without any.
    pub(crate) lines: u64,
    /// The time of the earliest line, in milliseconds since the Unix epoch. It is in the hour of `until_ms`.
    pub(crate) earliest_ms: u64,
    /// The stream has every call that the node answered before this time. No line of this object is later.
    pub(crate) until_ms: u64,
}

impl Name {
    /// Parses the name of an object in the folder `hour`. Each object has only one valid path.
    pub(crate) fn parse(hour: &str, text: &str) -> Option<Self> {
        let mut numbers = text.strip_suffix(EXTENSION)?.split('-');
        let mut next = || numbers.next()?.parse::<u64>().ok();
        let name = Self {
            number: next()?,
            first: next()?,
            lines: next()?,
            earliest_ms: next()?,
            until_ms: next()?,
        };
        (name.to_string() == text && hour_of(name.until_ms) == hour).then_some(name)
    }

    /// Returns the sequence number that follows the object's last line.
    pub(super) const fn next(&self) -> u64 {
        self.first.saturating_add(self.lines)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:010}-{}-{}-{}-{}{EXTENSION}",
            self.number, self.first, self.lines, self.earliest_ms, self.until_ms
        )
    }
}

/// Converts milliseconds since the Unix epoch to a time in whole seconds.
pub(super) fn time_of(ms: u64) -> Timestamp {
    let seconds = i64::try_from(ms / 1_000).unwrap_or(i64::MAX);
    Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX)
}

/// Returns the folder for a time, such as `2027-01-31T06`. These names sort by time.
pub(super) fn hour_of(ms: u64) -> String {
    time_of(ms).strftime("%Y-%m-%dT%H").to_string()
}

/// Returns the first and the last millisecond of an hour's folder, or `None` if that is not its name.
pub(super) fn times_of(hour: &str) -> Option<(u64, u64)> {
    let start: Timestamp = format!("{hour}:00:00Z").parse().ok()?;
    let start_ms = u64::try_from(start.as_millisecond()).ok()?;
    Some((start_ms, start_ms + HOUR_MS - 1))
}
