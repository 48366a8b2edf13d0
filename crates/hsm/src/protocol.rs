//! The messages between a client and its worker. A frame is a 4-byte big-endian length and a protobuf
//! message.
//!
//! Both ends are the same binary, so the messages can change freely. Secret fields are [`Bytes`], which
//! decode as slices of the frame instead of copies. The frame is zeroized when its last slice is dropped.

use crate::{Cause, OaepHash};
use prost::bytes::Bytes;
use prost::{Enumeration, Message, Oneof};
use std::io;
use zeroize::Zeroizing;

/// The largest message. The list of keys is the only large one, and this leaves room for over 100,000 names.
const MESSAGE_BYTES_MAX: usize = 16 << 20;
pub(crate) const LENGTH_BYTES: usize = 4;
pub(crate) const TAG_BYTES: usize = 16;
pub(crate) const IV_BYTES: usize = 12;
pub(crate) const APPENDED_IV_BYTES: usize = 16;

/// The plaintext and the AAD of every test encryption. The AAD is as long as that of real calls.
pub(crate) const TEST_MESSAGE: &[u8; 32] = b"concord self-test of AES-256-GCM";

#[derive(Message)]
#[prost(skip_debug)]
pub(crate) struct Request {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(
        oneof = "Operation",
        tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24"
    )]
    pub(crate) operation: Option<Operation>,
}

#[derive(Clone, Oneof)]
#[prost(skip_debug)]
pub(crate) enum Operation {
    /// Loads the module and opens sessions. It is always the first request.
    #[prost(message, tag = "2")]
    Open(Open),
    /// Logs in, after logging out if necessary.
    #[prost(message, tag = "3")]
    Login(Login),
    /// Checks the token's IV behaviour. The worker refuses to encrypt or decrypt until this has passed.
    #[prost(enumeration = "crate::GcmIv", tag = "4")]
    SelfTest(i32),
    /// Repeats a test encryption, and checks that the transfer key is still there if one was found.
    #[prost(message, tag = "5")]
    CheckHealth(()),
    /// Returns `iv`, and the body and tag in `data`.
    #[prost(message, tag = "6")]
    Encrypt(Crypt),
    /// Returns the plaintext in `data`.
    #[prost(message, tag = "7")]
    Decrypt(Crypt),
    /// Returns this many random bytes in `data`.
    #[prost(uint32, tag = "8")]
    Random(u32),
    /// Looks a key up and caches its handle. A missing key is unwrapped if a wrapped copy is given.
    #[prost(message, tag = "9")]
    LoadKey(Key),
    /// Stores a key under an unused name: the wrapped copy, or a generated key if there is none.
    #[prost(message, tag = "10")]
    StoreNewKey(Key),
    /// Returns a new key in `data`, wrapped under the transfer key. Nothing is stored.
    #[prost(message, tag = "11")]
    GenerateWrappedKey(()),
    /// Destroys every object of this name.
    #[prost(string, tag = "12")]
    DestroyKey(String),
    /// Returns `names`.
    #[prost(message, tag = "13")]
    ListKeys(()),
    /// Returns `trusted`.
    #[prost(message, tag = "14")]
    FindTransferKey(()),
    /// Checks that the transfer key unwraps these bytes. Nothing is stored.
    #[prost(bytes = "vec", tag = "15")]
    TestTransferKey(Vec<u8>),
    /// Generates the transfer key. Under the security officer's login it is trusted, and needs a commit.
    #[prost(message, tag = "16")]
    GenerateTransferKey(()),
    /// Generates a temporary RSA key pair to receive the transfer key, and returns it in `public_keys`.
    #[prost(message, tag = "17")]
    GenerateImportKey(()),
    /// Sets the key under which the transfer key is exported. Under the officer's login it is trusted.
    #[prost(message, tag = "18")]
    SetRecipient(PublicKey),
    /// Returns the transfer key in `data`, wrapped for the recipient.
    #[prost(enumeration = "OaepHash", tag = "19")]
    ExportTransferKey(i32),
    /// Unwraps the transfer key. Under the security officer's login it is trusted, and needs a commit.
    #[prost(message, tag = "20")]
    ImportTransferKey(RsaCiphertext),
    /// Stores the security officer's new transfer key as a private object of the user.
    #[prost(message, tag = "21")]
    CommitTransferKey(()),
    /// Returns the `public_keys` of all RSA key pairs with this label.
    #[prost(string, tag = "22")]
    FindRsaKeys(String),
    /// Generates an RSA key pair with this label, and returns it in `public_keys`.
    #[prost(string, tag = "23")]
    GenerateRsaKey(String),
    /// Returns the plaintext in `data`.
    #[prost(message, tag = "24")]
    RsaDecrypt(RsaCiphertext),
}

#[derive(Clone, Message)]
pub(crate) struct Open {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) module: Vec<u8>,
    #[prost(string, tag = "2")]
    pub(crate) token_label: String,
    #[prost(uint32, tag = "3")]
    pub(crate) sessions: u32,
}

#[derive(Clone, Message)]
#[prost(skip_debug)]
pub(crate) struct Login {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) pin: Bytes,
    #[prost(bool, tag = "2")]
    pub(crate) officer: bool,
}

#[derive(Clone, Message)]
#[prost(skip_debug)]
pub(crate) struct Crypt {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) aad: Vec<u8>,
    /// Empty for an encryption.
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) iv: Vec<u8>,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
}

#[derive(Clone, Message)]
pub(crate) struct Key {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) wrapped: Vec<u8>,
}

#[derive(Clone, Message)]
pub(crate) struct PublicKey {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) modulus: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) exponent: Vec<u8>,
}

#[derive(Clone, Message)]
pub(crate) struct RsaCiphertext {
    /// The label of the private key. Empty for the temporary key of an import.
    #[prost(string, tag = "1")]
    pub(crate) label: String,
    #[prost(enumeration = "OaepHash", tag = "2")]
    pub(crate) hash: i32,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) bytes: Vec<u8>,
}

/// The response to the request with the same id. Each [`Operation`] states which fields it sets.
#[derive(Message)]
#[prost(skip_debug)]
pub(crate) struct Response {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(message, optional, tag = "2")]
    pub(crate) failure: Option<Failure>,
    #[prost(enumeration = "Outcome", tag = "3")]
    pub(crate) outcome: i32,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
    #[prost(bytes = "vec", tag = "5")]
    pub(crate) iv: Vec<u8>,
    #[prost(string, repeated, tag = "6")]
    pub(crate) names: Vec<String>,
    #[prost(bool, tag = "7")]
    pub(crate) trusted: bool,
    #[prost(message, repeated, tag = "8")]
    pub(crate) public_keys: Vec<PublicKey>,
}

/// The result of an operation on an HSM that works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub(crate) enum Outcome {
    Done = 0,
    /// The worker has no valid handle for the key. [`Operation::LoadKey`] provides one.
    KeyNotLoaded = 1,
    InvalidCiphertext = 2,
    NameInUse = 3,
}

impl From<Outcome> for Response {
    fn from(outcome: Outcome) -> Self {
        Self {
            outcome: outcome.into(),
            ..Self::default()
        }
    }
}

impl Response {
    pub(crate) fn with_data(data: Vec<u8>) -> Self {
        Self {
            data: secret(data),
            ..Self::default()
        }
    }
}

#[derive(Clone, Message)]
pub(crate) struct Failure {
    #[prost(enumeration = "Cause", tag = "1")]
    pub(crate) cause: i32,
    #[prost(string, tag = "2")]
    pub(crate) detail: String,
}

impl Failure {
    pub(crate) fn new(cause: Cause, detail: impl Into<String>) -> Self {
        Self {
            cause: cause.into(),
            detail: detail.into(),
        }
    }
}

/// Returns bytes that are zeroized when their last user drops them.
pub(crate) fn secret(bytes: Vec<u8>) -> Bytes {
    Bytes::from_owner(Zeroizing::new(bytes))
}

/// Encodes a frame into a buffer that never grows, so that no copy is left behind.
pub(crate) fn encode(message: &impl Message) -> io::Result<Zeroizing<Vec<u8>>> {
    let length = check_length(message.encoded_len())?;
    let mut frame = Zeroizing::new(Vec::with_capacity(LENGTH_BYTES + length));
    frame.extend((length as u32).to_be_bytes());
    message.encode(&mut *frame)?;
    Ok(frame)
}

/// Returns a buffer for the message that follows a frame's length.
pub(crate) fn buffer_for(length: [u8; LENGTH_BYTES]) -> io::Result<Zeroizing<Vec<u8>>> {
    let length = check_length(u32::from_be_bytes(length) as usize)?;
    Ok(Zeroizing::new(vec![0; length]))
}

pub(crate) fn decode<M: Message + Default>(message: Zeroizing<Vec<u8>>) -> io::Result<M> {
    Ok(M::decode(Bytes::from_owner(message))?)
}

fn check_length(length: usize) -> io::Result<usize> {
    if length > MESSAGE_BYTES_MAX {
        let problem = format!("a message of {length} bytes exceeds the limit of {MESSAGE_BYTES_MAX}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
    }
    Ok(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoded_secret_is_a_slice_of_its_frame() {
        let frame = encode(&Response::with_data(b"plaintext".to_vec())).unwrap();
        let mut message = buffer_for(frame[..LENGTH_BYTES].try_into().unwrap()).unwrap();
        message.copy_from_slice(&frame[LENGTH_BYTES..]);
        let range = message.as_ptr_range();
        let response: Response = decode(message).unwrap();
        assert_eq!(response.data, b"plaintext"[..]);
        assert!(range.contains(&response.data.as_ptr()));
    }

    #[test]
    fn text_in_place_of_a_frame_is_rejected_by_its_length() {
        assert!(buffer_for(*b"Welc").is_err());
    }
}
