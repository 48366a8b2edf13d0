//! Encodes and decodes the messages of kms.proto as AWS JSON 1.1.

mod codec;
mod shapes;
#[cfg(test)]
mod tests;
mod value;

pub(crate) use codec::Shape;

use codec::{Reader, Value};
use prost::Message;
use zeroize::Zeroizing;

/// The reason why a body is not a valid request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReadError {
    /// The body is not JSON, or a member has the wrong type (SerializationException).
    Serialization(String),
    /// A required member is missing (ValidationException).
    Validation(String),
}

/// Decodes a request body.
pub(crate) fn read<S: Shape>(body: &[u8]) -> Result<S, ReadError> {
    let members = value::parse(body).map_err(|malformed| ReadError::Serialization(malformed.0.to_owned()))?;
    let mut reader = Reader::default();
    let shape = S::read_members(members, &mut reader).map_err(|wrong| ReadError::Serialization(wrong.0))?;
    match reader.validation_errors() {
        None => Ok(shape),
        Some(errors) => Err(ReadError::Validation(errors)),
    }
}

/// Encodes a response, which may contain plaintext. As in AWS, a shape without members has an empty body.
pub(crate) fn write<S: Shape>(answer: &S) -> Zeroizing<Vec<u8>> {
    let mut out = Zeroizing::new(Vec::new());
    if !S::MEMBERS.is_empty() {
        out.reserve(capacity_for(answer));
        answer.to_json(&mut out);
    }
    out
}

/// Returns enough capacity for a response with plaintext, because a buffer that grows leaves copies behind.
/// Base64 and quotes less than double a blob, and the constant covers the member names.
fn capacity_for(answer: &impl Message) -> usize {
    const NAMES_BYTES: usize = 512;
    NAMES_BYTES + 2 * answer.encoded_len()
}

/// Encodes the body of an error response.
pub(crate) fn error(exception: &str, message: Option<&str>) -> Vec<u8> {
    let mut out = b"{\"__type\":".to_vec();
    codec::write_text(exception, &mut out);
    if let Some(message) = message {
        out.extend_from_slice(b",\"message\":");
        codec::write_text(message, &mut out);
    }
    out.push(b'}');
    out
}
