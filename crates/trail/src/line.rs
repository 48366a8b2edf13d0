//! Writes and parses a line's position in the hash chain.

use aws_lc_rs::digest::{SHA256, digest};
use jiff::Timestamp;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

/// The start of a line's last member, which holds its position. Quotes inside JSON strings are escaped, so a
/// caller's text cannot imitate it.
const CHAIN: &[u8] = b",\"chain\":";

/// The member that replaces [`CHAIN`] in the copy of a line.
const COPY_OF: &str = ",\"copyOf\":";

/// The SHA-256 of a line without its newline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Digest(pub [u8; 32]);

/// A line's position in the chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The node that wrote the line.
    pub node: u64,
    /// The line's number in the node's trail, starting at 1.
    pub sequence: u64,
    /// The cluster time at which the line was written, in milliseconds since the Unix epoch.
    pub ms: u64,
    /// The digest of the previous line, or zeros in the first line.
    pub previous: Digest,
}

/// Returns the digest of a line. `line` must not include the newline.
pub fn digest_of(line: &[u8]) -> Digest {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest(&SHA256, line).as_ref());
    Digest(bytes)
}

/// Returns a line's position, or `None` if the line is incomplete or not part of a trail.
pub fn link_of(line: &[u8]) -> Option<Link> {
    let at = chain_at(line)?;
    let chain = line.get(at + CHAIN.len()..)?.strip_suffix(b"}")?;
    serde_json::from_slice(chain).ok()
}

fn chain_at(line: &[u8]) -> Option<usize> {
    line.windows(CHAIN.len()).rposition(|window| window == CHAIN)
}

/// Turns a line into an event for another chain, keeping its original place as `copyOf`.
pub(crate) fn as_copy(line: &[u8]) -> Option<Vec<u8>> {
    let (event, chain) = line.split_at_checked(chain_at(line)?)?;
    Some([event, COPY_OF.as_bytes(), chain.get(CHAIN.len()..)?].concat())
}

/// Restores the original line from its copy, byte for byte.
pub(crate) fn original_of(copy: &str) -> Option<String> {
    let (event, link) = copy.get(..chain_at(copy.as_bytes())?)?.rsplit_once(COPY_OF)?;
    Some(format!("{event},\"chain\":{link}}}"))
}

/// Writes consecutive lines with the same time. The text that they share is formatted once.
pub(crate) struct LineWriter {
    /// The position of the next line.
    pub(crate) next: Link,
    event_time: String,
    before_sequence: String,
    before_previous: String,
}

impl LineWriter {
    pub(crate) fn new(next: Link) -> Self {
        let time = i64::try_from(next.ms / 1_000).unwrap_or(i64::MAX);
        let time = Timestamp::from_second(time).unwrap_or(Timestamp::MAX);
        Self {
            next,
            event_time: format!("\"eventTime\":\"{time}\","),
            before_sequence: format!("{{\"node\":{},\"sequence\":", next.node),
            before_previous: format!(",\"ms\":{},\"previous\":\"", next.ms),
        }
    }

    /// Appends a line to `out`: the time, the members of the JSON object `event`, the position and a newline.
    /// An event that has its own `eventTime` keeps it. Returns the line's digest.
    pub(crate) fn write(&mut self, out: &mut Vec<u8>, event: &[u8]) -> Digest {
        let start = out.len();
        let members = event
            .strip_prefix(b"{")
            .and_then(|event| event.strip_suffix(b"}"));
        out.push(b'{');
        if !event.starts_with(b"{\"eventTime\":") {
            out.extend_from_slice(self.event_time.as_bytes());
        }
        out.extend_from_slice(members.unwrap_or_default());

        out.extend_from_slice(CHAIN);
        out.extend_from_slice(self.before_sequence.as_bytes());
        // Writing to memory does not fail.
        let _ = serde_json::to_writer(&mut *out, &self.next.sequence);
        out.extend_from_slice(self.before_previous.as_bytes());
        let mut digits = [0; 64];
        out.extend_from_slice(
            base16ct::lower::encode(&self.next.previous.0, &mut digits).unwrap_or_default(),
        );
        out.extend_from_slice(b"\"}}");

        let digest = digest_of(out.get(start..).unwrap_or_default());
        out.push(b'\n');

        self.next.sequence += 1;
        self.next.previous = digest;
        digest
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(base16ct::lower::encode_str(&self.0, &mut [0; 64])?)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Digest {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut digest = [0; 32];
        read_hex(text, &mut digest).ok_or("a digest is 64 digits of a-f and 0-9")?;
        Ok(Self(digest))
    }
}

/// Decodes lower-case hexadecimal digits that fill `into` exactly.
pub(crate) fn read_hex(text: &str, into: &mut [u8]) -> Option<()> {
    if text.len() != 2 * into.len() {
        return None;
    }
    base16ct::lower::decode(text, into).ok()?;
    Some(())
}

impl Serialize for Digest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::{Digest, LineWriter, link_of};
    use crate::Event;

    #[test]
    fn lines_of_a_release_are_written_again_byte_for_byte() {
        let path = "/../../tests/releases/76a2c35/us-east-1-audit.jsonl";
        let released = std::fs::read_to_string([env!("CARGO_MANIFEST_DIR"), path].concat()).unwrap();
        assert!(!released.is_empty());
        for line in released.lines() {
            let event: Event<'_> = serde_json::from_str(line).unwrap();
            let mut written = Vec::new();
            LineWriter::new(link_of(line.as_bytes()).unwrap()).write(&mut written, &event.to_json());
            assert_eq!(String::from_utf8(written).unwrap(), format!("{line}\n"));
        }
    }

    #[test]
    fn digest_is_exactly_64_lower_case_hex_digits() {
        for (pair, byte) in [("00", 0), ("0a", 0x0a), ("f9", 0xf9)] {
            assert_eq!(pair.repeat(32).parse(), Ok(Digest([byte; 32])));
            assert_eq!(Digest([byte; 32]).to_string(), pair.repeat(32));
        }
        for end in ["", "0", "000", "0000", "0A", "+a", " a", "0g", "é"] {
            let text = "00".repeat(31) + end;
            assert!(text.parse::<Digest>().is_err(), "{text}");
        }
    }
}
