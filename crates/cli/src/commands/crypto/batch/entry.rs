//! One line of a batch command: the parsing of its JSON, and the formatting of its result. No message quotes
//! a member's value, which may be secret.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use zeroize::Zeroizing;

use crate::input::{CIPHERTEXT, PLAINTEXT};

/// The size limit of a batch, and so of one entry. With the shared parameters, it fits the lowest
/// `limits.request_bytes_max` that a node can have, which is 64 KiB.
pub(super) const BATCH_BYTES_MAX: usize = 48 << 10;

/// An upper bound of the bytes that protobuf adds to a blob or to a pair of an encryption context.
const FRAMING_BYTES: usize = 12;

/// An upper bound of the bytes of a result's member names, line number and error code.
const MEMBER_NAMES_BYTES: usize = 128;

/// An encryption context.
pub(super) type Context = BTreeMap<String, String>;

/// The main content of a command's input lines.
pub(super) enum Content {
    Plaintext,
    Ciphertext,
    /// A ciphertext to re-encrypt, with the pairs of `--destination-encryption-context`.
    CiphertextAndDestination(Context),
    /// No blob, because each line requests a data key.
    Nothing,
}

/// How a command reads its input lines.
pub(super) struct LineFormat {
    pub(super) content: Content,
    /// Whether plaintexts are text instead of base64.
    pub(super) is_text: bool,
    /// The pairs of `--encryption-context`.
    pub(super) added_context: Context,
}

/// The part of a line that is sent to the service.
#[derive(Default)]
pub(super) struct Item {
    /// The plaintext or ciphertext; empty for a data key.
    pub(super) blob: Zeroizing<Vec<u8>>,
    pub(super) context: Context,
    /// The context of the new ciphertext. Only re-encryption has one.
    pub(super) destination_context: Option<Context>,
}

/// The blobs that the service returned for an item.
#[derive(Default)]
pub(super) struct Blobs {
    pub(super) plaintext: Option<Zeroizing<Vec<u8>>>,
    pub(super) ciphertext: Option<Vec<u8>>,
}

/// The reason why a line failed.
#[derive(Debug, Serialize)]
pub(super) struct LineError {
    /// The name of an AWS exception.
    #[serde(rename = "ErrorCode")]
    pub(super) code: String,
    #[serde(rename = "ErrorMessage", skip_serializing_if = "Option::is_none")]
    pub(super) message: Option<String>,
}

impl LineError {
    /// The error for a line that is not the JSON that the command reads.
    pub(super) fn malformed(message: impl Into<String>) -> Self {
        Self {
            code: "SerializationException".to_owned(),
            message: Some(message.into()),
        }
    }

    fn invalid(message: impl Into<String>) -> Self {
        Self {
            code: "ValidationException".to_owned(),
            message: Some(message.into()),
        }
    }
}

/// The result of one line.
pub(super) type Outcome = Result<Blobs, LineError>;

/// A non-blank line of the input.
pub(super) struct Entry {
    /// The line's number, starting at 1.
    pub(super) line: u64,
    /// The caller's id for the line, exactly as it was written.
    id: Option<Box<RawValue>>,
    pub(super) item: Item,
    /// The line's result. While the item has not been sent, it is `Ok` and has no blobs.
    pub(super) outcome: Outcome,
}

impl Entry {
    /// Returns the entry of a line that has failed before it could be sent.
    pub(super) fn failed(line: u64, error: LineError) -> Self {
        Self {
            line,
            id: None,
            item: Item::default(),
            outcome: Err(error),
        }
    }

    /// Parses a line. A line that cannot be sent has an error as its outcome.
    pub(super) fn parse(line: u64, text: &str, format: &LineFormat) -> Self {
        let members = match Members::of_line(text) {
            Ok(members) => members,
            Err(error) => return Self::failed(line, error),
        };
        // A carriage return can only be white space within the id, where it would split the result's line.
        let id = members.get("Id").map(|id| id.get().replace('\r', " "));
        let id = id.and_then(|id| RawValue::from_string(id).ok());
        let mut entry = match format.item(&members) {
            Ok(item) => Self {
                line,
                id,
                item,
                outcome: Ok(Blobs::default()),
            },
            Err(error) => Self {
                id,
                ..Self::failed(line, error)
            },
        };
        if entry.outcome.is_ok() && entry.bytes() > BATCH_BYTES_MAX {
            let error = LineError::invalid("the line's members have more than 48 KiB");
            (entry.item, entry.outcome) = (Item::default(), Err(error));
        }
        entry
    }

    /// Returns an upper bound of the entry's size in a request. It includes what only stays in memory.
    pub(super) fn bytes(&self) -> usize {
        let item = &self.item;
        let pairs = item
            .context
            .iter()
            .chain(item.destination_context.iter().flatten());
        let contexts: usize = pairs
            .map(|(key, value)| key.len() + value.len() + FRAMING_BYTES)
            .sum();
        let message = self
            .outcome
            .as_ref()
            .err()
            .and_then(|error| error.message.as_ref());
        let id = self.id.as_ref().map_or(0, |id| id.get().len());
        FRAMING_BYTES + item.blob.len() + contexts + id + message.map_or(0, String::len)
    }

    /// Returns a generous estimate of the length of the result's line.
    pub(super) fn result_bytes(&self) -> usize {
        let blobs = self.outcome.as_ref().map_or(0, |blobs| {
            let plaintext = blobs.plaintext.as_ref().map_or(0, |bytes| bytes.len());
            plaintext + blobs.ciphertext.as_ref().map_or(0, Vec::len)
        });
        2 * (self.bytes() + blobs) + MEMBER_NAMES_BYTES
    }

    /// Fails the entry if its plaintext cannot be written as text.
    pub(super) fn require_text(&mut self) {
        let plaintext = self
            .outcome
            .as_ref()
            .ok()
            .and_then(|blobs| blobs.plaintext.as_ref());
        if plaintext.is_some_and(|bytes| str::from_utf8(bytes).is_err()) {
            let message = "the plaintext is not UTF-8 text: decrypt this line without --text";
            self.outcome = Err(LineError::malformed(message));
        }
    }

    /// Appends the result as one line of JSON.
    pub(super) fn write_result(&self, is_text: bool, out: &mut Vec<u8>) -> serde_json::Result<()> {
        let blobs = self.outcome.as_ref().ok();
        let plaintext = blobs.and_then(|blobs| blobs.plaintext.as_ref()).map(|bytes| {
            Zeroizing::new(if is_text {
                String::from_utf8_lossy(bytes).into_owned()
            } else {
                STANDARD.encode(bytes.as_slice())
            })
        });
        let ciphertext = blobs.and_then(|blobs| blobs.ciphertext.as_ref());
        let context = self
            .item
            .destination_context
            .as_ref()
            .unwrap_or(&self.item.context);
        let result = ResultLine {
            line: self.line,
            id: self.id.as_deref(),
            plaintext: plaintext.as_ref().map(|text| text.as_str()),
            ciphertext_blob: ciphertext.map(|bytes| STANDARD.encode(bytes)),
            encryption_context: Some(context).filter(|context| blobs.is_some() && !context.is_empty()),
            error: self.outcome.as_ref().err(),
        };
        serde_json::to_writer(&mut *out, &result)?;
        out.push(b'\n');
        Ok(())
    }
}

/// The JSON of a result.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ResultLine<'a> {
    line: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    plaintext: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ciphertext_blob: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption_context: Option<&'a Context>,
    #[serde(flatten)]
    error: Option<&'a LineError>,
}

impl LineFormat {
    fn item(&self, members: &Members<'_>) -> Result<Item, LineError> {
        if members.get("ErrorCode").is_some() {
            return Err(LineError::invalid(
                "the line is the result of an item that failed in an earlier run",
            ));
        }
        self.check_names(members)?;
        let blob = match self.content {
            Content::Plaintext => members.blob("Plaintext", PLAINTEXT.bytes_max, self.is_text)?,
            Content::Ciphertext | Content::CiphertextAndDestination(_) => {
                members.blob("CiphertextBlob", CIPHERTEXT.bytes_max, false)?
            }
            Content::Nothing => Zeroizing::default(),
        };
        let context = members.context("EncryptionContext", &self.added_context)?;
        let context = context.unwrap_or_default();
        let destination_context = match &self.content {
            Content::CiphertextAndDestination(added) => {
                let replacement = members.context("DestinationEncryptionContext", added)?;
                Some(replacement.unwrap_or_else(|| context.clone()))
            }
            _ => None,
        };
        Ok(Item {
            blob,
            context,
            destination_context,
        })
    }

    /// Rejects unknown members, so that a misspelled `EncryptionContext` cannot go unnoticed.
    fn check_names(&self, members: &Members<'_>) -> Result<(), LineError> {
        let read: &[&str] = match self.content {
            Content::Plaintext => &["Plaintext", "EncryptionContext"],
            Content::Ciphertext => &["CiphertextBlob", "EncryptionContext"],
            Content::CiphertextAndDestination(_) => &[
                "CiphertextBlob",
                "EncryptionContext",
                "DestinationEncryptionContext",
            ],
            Content::Nothing => &["EncryptionContext"],
        };
        // Results are valid input, and that of a data key has both blobs.
        let is_known = |name: &str| match name {
            "Line" | "Id" => true,
            "Plaintext" | "CiphertextBlob" => !matches!(self.content, Content::Nothing),
            _ => read.contains(&name),
        };
        let mut present = members.0.iter().filter(|(_, value)| !is_null(value));
        match present.find(|(name, _)| !is_known(name)) {
            None => Ok(()),
            Some((name, _)) => Err(LineError::malformed(format!(
                "unknown member '{name:.64}': this command reads {}; put your own data in Id",
                read.join(", ")
            ))),
        }
    }
}

/// The members of a JSON object, with their values unparsed. Unlike a map, it keeps repeated names.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Members<'a> {
    fn of_line(text: &'a str) -> Result<Self, LineError> {
        // serde's error for any other type would quote the value.
        if !text.trim_start().starts_with('{') {
            return Err(LineError::malformed(
                "the line is not a JSON object: put one object on each line, as `jq -c` does",
            ));
        }
        let mut json = serde_json::Deserializer::from_str(text.trim_end());
        let members = Self::deserialize(&mut json).map_err(|error| {
            LineError::malformed(if error.is_eof() {
                "the JSON object is incomplete: put one object on each line, as `jq -c` does".to_owned()
            } else {
                format!("invalid JSON at column {}", error.column())
            })
        })?;
        json.end().map_err(|error| {
            LineError::malformed(format!(
                "text follows the JSON object at column {}: put one object on each line, as `jq -c` does",
                error.column()
            ))
        })?;
        members.distinct()
    }

    /// Sorts the members, and fails if a name is repeated.
    fn distinct(mut self) -> Result<Self, LineError> {
        self.0.sort_by(|one, other| one.0.cmp(&other.0));
        match self.0.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            Some(pair) => Err(LineError::malformed(format!("'{:.64}' appears twice", pair[0].0))),
            None => Ok(self),
        }
    }

    /// Returns a member's value. As in the HTTP API, `null` counts as absent.
    fn get(&self, name: &str) -> Option<&'a RawValue> {
        let (_, value) = self.0.iter().find(|(found, _)| found == name)?;
        Some(*value).filter(|value| !is_null(value))
    }

    fn blob(&self, name: &str, bytes_max: usize, is_text: bool) -> Result<Zeroizing<Vec<u8>>, LineError> {
        let value = self.get(name);
        let value = value.ok_or_else(|| LineError::invalid(format!("the line has no {name}")))?;
        let text = serde_json::from_str::<String>(value.get());
        let text = text.map_err(|_| LineError::malformed(format!("{name} is not a string")))?;
        let mut blob = Zeroizing::new(text.into_bytes());
        if !is_text {
            // Some encoders wrap their lines. Spaces stay errors, so that text is not mistaken for base64.
            blob.retain(|byte| !matches!(byte, b'\r' | b'\n'));
            let hint = if name == "Plaintext" {
                ": --text reads text"
            } else {
                ""
            };
            let not_base64 = |_| LineError::malformed(format!("{name} is not base64{hint}"));
            blob = Zeroizing::new(STANDARD.decode(blob.as_slice()).map_err(not_base64)?);
        }
        match blob.len() {
            length if (1..=bytes_max).contains(&length) => Ok(blob),
            length => Err(LineError::invalid(format!(
                "{name} has {length} bytes, but must have 1 to {bytes_max}"
            ))),
        }
    }

    /// Returns the context in the member `name` with the pairs of `added`, or `None` if there is neither.
    fn context(&self, name: &str, added: &Context) -> Result<Option<Context>, LineError> {
        let mut context = added.clone();
        let Some(object) = self.get(name) else {
            return Ok((!context.is_empty()).then_some(context));
        };
        let pairs = serde_json::from_str::<Members<'_>>(object.get());
        let pairs = pairs.map_err(|_| LineError::malformed(format!("{name} is not an object")))?;
        for (key, value) in pairs.distinct()?.0 {
            let value: String = serde_json::from_str(value.get()).map_err(|_| {
                LineError::malformed(format!("the value of '{key:.64}' in {name} is not a string"))
            })?;
            if added.get(&key).is_some_and(|other| *other != value) {
                return Err(LineError::invalid(format!(
                    "'{key:.64}' has one value in {name}, and another on the command line"
                )));
            }
            context.insert(key, value);
        }
        Ok(Some(context))
    }
}

fn is_null(value: &RawValue) -> bool {
    value.get() == "null"
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests;
