//! Encodes and decodes the messages of kms.proto as AWS JSON 1.1.

mod codec;
mod shapes;
#[cfg(test)]
mod tests;
mod value;

pub(crate) use codec::Shape;

use bytes::Bytes;
use codec::{Reader, Value, WrongType, wrong_type};
use kms_transport::http::SecretBuffer;
use value::{Json, Malformed, Members};

/// The member of a batch request that lists its items.
const ITEMS: &str = "Items";

/// The most undecodable items that are reported. A batch with so many items is too long in any case.
const ITEM_ERRORS_MAX: usize = 1_001;

/// The reason why a body is not a valid request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReadError {
    /// The body is not JSON, or a member has the wrong type (SerializationException).
    Serialization(String),
    /// A required member is missing, or a batch has an unknown one (ValidationException).
    Validation(String),
}

impl From<Malformed> for ReadError {
    fn from(Malformed(text): Malformed) -> Self {
        Self::Serialization(text.to_owned())
    }
}

impl From<WrongType> for ReadError {
    fn from(WrongType(text): WrongType) -> Self {
        Self::Serialization(text)
    }
}

/// Decodes a request body. As in AWS, unknown members are ignored.
pub(crate) fn read<S: Shape>(body: &[u8]) -> Result<S, ReadError> {
    read_known_members(&mut value::parse(body)?)
}

/// The items of a batch that could not be decoded, each with its position from 0, in ascending order.
pub(crate) type ItemErrors = Vec<(usize, ReadError)>;

/// Decodes the body of a batch request, whose items are in the field that `items_of` selects. An item that
/// cannot be decoded is reported and replaced by an empty one, so that it fails alone.
///
/// Unknown members are rejected, because ignoring a misplaced `EncryptionContext` or `KeyId` would produce
/// ciphertexts other than those that the caller expects.
pub(crate) fn read_batch<S: Shape, I: Shape>(
    body: &[u8],
    items_of: fn(&mut S) -> &mut Vec<I>,
) -> Result<(S, ItemErrors), ReadError> {
    let mut members = value::parse(body)?;
    let items = members.take_elements(ITEMS);
    let mut request: S = read_all_members(members, "request")?;
    let mut errors = ItemErrors::new();
    let items = items.into_iter().enumerate().map(|(position, item)| {
        let item = match item {
            Json::Object(members) => read_all_members(members, "item"),
            other => wrong_type(&other, "a Structure").map_err(ReadError::from),
        };
        item.unwrap_or_else(|error| {
            if errors.len() < ITEM_ERRORS_MAX {
                errors.push((position, error));
            }
            I::default()
        })
    });
    *items_of(&mut request) = items.collect();
    Ok((request, errors))
}

fn read_known_members<S: Shape>(members: &mut Members<'_>) -> Result<S, ReadError> {
    let mut reader = Reader::default();
    let shape = S::read_members(members, &mut reader)?;
    match reader.validation_errors() {
        None => Ok(shape),
        Some(errors) => Err(ReadError::Validation(errors)),
    }
}

fn read_all_members<S: Shape>(mut members: Members<'_>, what: &str) -> Result<S, ReadError> {
    let shape = read_known_members(&mut members)?;
    if members.0.is_empty() {
        return Ok(shape);
    }
    let known = S::MEMBERS.iter().map(|(_, name)| *name);
    let known: Vec<&str> = known.filter(|name| *name != codec::NOT_IN_THE_MODEL).collect();
    Err(ReadError::Validation(format!(
        "The {what} has an unknown member. It may have only {}.",
        known.join(", ")
    )))
}

/// Encodes a response, which may contain plaintext and is zeroized once it has been sent. As in AWS, a shape
/// without members has an empty body.
pub(crate) fn write<S: Shape>(answer: &S) -> Bytes {
    /// The usual length of the member names. Base64 adds a third to the values.
    const NAMES_BYTES: usize = 256;
    if S::MEMBERS.is_empty() {
        return Bytes::new();
    }
    let mut out = SecretBuffer::with_capacity(NAMES_BYTES + answer.encoded_len() * 3 / 2);
    answer.to_json(&mut out);
    out.into()
}

/// Encodes the body of an error response.
pub(crate) fn error(exception: &str, message: Option<&str>) -> Bytes {
    let mut out = SecretBuffer::default();
    out.append(b"{\"__type\":");
    codec::write_text(exception, &mut out);
    if let Some(message) = message {
        out.append(b",\"message\":");
        codec::write_text(message, &mut out);
    }
    out.append(b"}");
    out.into()
}
