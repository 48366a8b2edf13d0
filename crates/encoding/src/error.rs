//! Decoding errors.

use kms_domain::vocabulary::Malformed;

/// Why a message cannot be decoded. The error names the field but never quotes its content, which may be
/// confidential.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The log entry has a command that this version does not know. The node must stop rather than skip it.
    #[error("the log entry contains a command that this version does not support")]
    UnknownCommand,
    /// The message is longer than any that this version writes.
    #[error("the message is {bytes} bytes long, but the limit is {bytes_max}")]
    TooLong {
        /// The actual length.
        bytes: usize,
        /// The maximum length.
        bytes_max: usize,
    },
    /// The bytes are not a valid protobuf message.
    #[error("not a protobuf message: {0}")]
    NotProtobuf(String),
    /// This version would encode the decoded value differently, for example because the message has an
    /// unknown field.
    #[error("the message has an unknown field or is not canonically encoded")]
    NotCanonical,
    /// A required field is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// An enum field is unspecified or has an unknown value.
    #[error("{field} has the unknown enum value {number}")]
    UnknownNumber {
        /// The name of the enum field.
        field: &'static str,
        /// The number that the field holds.
        number: i32,
    },
    /// A string field cannot be parsed as its type.
    #[error("{field}: {malformed}")]
    Malformed {
        /// The name of the string field.
        field: &'static str,
        /// Why the field's text cannot be parsed.
        malformed: Malformed,
    },
    /// An id, hash or public key of the wrong length.
    #[error("{field} is {bytes} bytes long instead of {bytes_expected}")]
    WrongLength {
        /// The name of the field that has the wrong length.
        field: &'static str,
        /// The actual length.
        bytes: usize,
        /// The required length.
        bytes_expected: usize,
    },
    /// A list that encodes a set or a map is not strictly ascending.
    #[error("{0} is not in ascending order")]
    NotAscending(&'static str),
}
