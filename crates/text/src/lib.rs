//! Helpers shared by the binaries: reading text, PEM and secret files, writing files, terminal escaping,
//! plurals, and the digests of configurations.
//!
//! Files may hold secrets, so intermediate buffers are zeroized and the readers' errors never quote a file's content.

pub mod atomic_file;
mod encoding;
mod excerpt;
mod limited;
mod pem;
mod plural;
pub mod secret_file;
pub mod stamp;
mod terminal;

pub use encoding::{decode, lines, read, read_up_to};
pub use excerpt::{TomlError, parse_toml, shorten_error};
pub use limited::read_bytes;
pub use pem::{PEM_MIB_MAX, normalize_pem, read_pem};
pub use plural::{count, plural};
pub use terminal::{escape_for_terminal, printable, shell_word};

/// The reason why a file cannot be read as text or as PEM. Line numbers start at 1.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// The file exceeds this many MiB.
    #[error("the file exceeds the limit of {0} MiB; check that it is the right one")]
    TooLarge(u32),
    /// A line exceeds the limit of [`lines`].
    #[error("line {0} exceeds the limit of {max} MiB; check that the file is the right one", max = encoding::TEXT_MIB_MAX)]
    LineTooLong(usize),
    /// The file has bytes that are not UTF-8, and no byte-order mark for UTF-16.
    #[error("line {0} is not UTF-8 text; save the file as UTF-8")]
    NotUtf8(usize),
    /// The file starts with a byte-order mark for UTF-16, but is not valid UTF-16.
    #[error("the file starts as UTF-16 but is not valid UTF-16; save it as UTF-8")]
    DamagedUtf16,
    /// The file is UTF-16, which [`lines`] does not convert.
    #[error("the file is UTF-16; convert it with `iconv -f UTF-16 -t UTF-8`")]
    Utf16,
    /// The file is binary DER.
    #[error(
        "the file is DER, but PEM is needed; convert it with `openssl x509`, `pkey` or `crl` and `-inform DER`"
    )]
    Der,
    /// A PEM section has no first line, so parsers would skip it.
    #[error("the PEM section that ends in line {0} has no intact -----BEGIN line")]
    MissingBegin(usize),
    /// A PEM section has no last line.
    #[error("the PEM section that begins in line {0} has no intact -----END line")]
    MissingEnd(usize),
    /// A certificate is in OpenSSL's own format with trust settings, which parsers would skip.
    #[error("line {0} begins a TRUSTED CERTIFICATE; convert it to a plain one with `openssl x509`")]
    TrustedCertificate(usize),
    /// A private key is protected by a passphrase.
    #[error("the private key in line {0} is encrypted; remove its passphrase with `openssl pkey`")]
    EncryptedKey(usize),
}

impl From<TextError> for std::io::Error {
    fn from(error: TextError) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}
