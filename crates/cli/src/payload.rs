//! Reads and writes secrets and blobs, as binary or base64, using files or the standard streams.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kms_text::atomic_file::{self, AtomicFile, PRIVATE};
use zeroize::Zeroizing;

use crate::failure::Failure;
use crate::input::Input;
use crate::output;
use crate::output_file::{cannot_write, is_stream, open_stream, standard_output, sync_stream};

/// How blobs are written and read.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Encoding {
    /// Base64 with one line end.
    Base64,
    /// Binary, without any encoding.
    Raw,
}

impl Encoding {
    /// Base64 unless `raw`.
    pub(crate) fn new(raw: bool) -> Self {
        if raw { Self::Raw } else { Self::Base64 }
    }
}

/// Reads `input` without decoding from `path`, or from standard input if `path` is `-`.
pub(crate) fn read_plain(path: &Path, input: &Input) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let bytes = read(path, input.bytes_max)?.ok_or_else(|| input.too_long(path))?;
    if bytes.is_empty() {
        return Err(input.missing(path));
    }
    Ok(bytes)
}

/// Reads and decodes `input` from `path`, or from standard input if `path` is `-`.
pub(crate) fn read_blob(path: &Path, input: &Input, encoding: Encoding) -> Result<Vec<u8>, Failure> {
    let bytes_max = match encoding {
        // Allows for line breaks and for UTF-16.
        Encoding::Base64 => 4 * input.bytes_max,
        Encoding::Raw => input.bytes_max,
    };
    let bytes = read(path, bytes_max)?.ok_or_else(|| input.too_long(path))?;
    let blob = match encoding {
        Encoding::Raw => bytes.to_vec(),
        Encoding::Base64 => decode_base64(&bytes).ok_or_else(|| input.not_base64(path))?,
    };
    match blob.len() {
        0 => Err(input.missing(path)),
        length if length > input.bytes_max => Err(input.too_long(path)),
        _ => Ok(blob),
    }
}

/// Fails if both inputs are standard input. Each element is an option's name and its path.
pub(crate) fn not_both_from_standard_input(inputs: [(&str, &Path); 2]) -> Result<(), Failure> {
    let [(first, one), (second, other)] = inputs;
    if is_standard(one) && is_standard(other) {
        return Err(Failure::Usage(format!(
            "{first} and {second} cannot both be standard input: give a file for one of them"
        )));
    }
    Ok(())
}

/// Writes a non-secret blob to `path`, or to standard output if `path` is `None` or `-`.
pub(crate) fn write_blob(path: Option<&Path>, blob: &[u8], encoding: Encoding) -> Result<(), Failure> {
    match encoding {
        Encoding::Raw => write(path, blob),
        Encoding::Base64 => write(path, format!("{}\n", STANDARD.encode(blob)).as_bytes()),
    }
}

/// Writes a secret to `path` with mode 0600, or to standard output if `path` is `None` or `-`. The base64
/// buffer is zeroized.
pub(crate) fn write_secret(path: Option<&Path>, secret: &[u8], encoding: Encoding) -> Result<(), Failure> {
    match encoding {
        Encoding::Raw => write(path, secret),
        Encoding::Base64 => {
            let mut text = Zeroizing::new(STANDARD.encode(secret));
            text.push('\n');
            write(path, text.as_bytes())
        }
    }
}

/// Writes a secret to a file as binary with mode 0600. If `path` is `-`, writes it to standard output in
/// `encoding`.
pub(crate) fn place_secret(path: &Path, secret: &[u8], encoding: Encoding) -> Result<(), Failure> {
    let encoding = if is_standard(path) {
        encoding
    } else {
        Encoding::Raw
    };
    write_secret(Some(path), secret, encoding)
}

/// Whether `path` means standard input or output.
pub(crate) fn is_standard(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Reads all of `path`. Returns `None` if it is longer than `bytes_max`.
fn read(path: &Path, bytes_max: usize) -> Result<Option<Zeroizing<Vec<u8>>>, Failure> {
    let action = || format!("cannot read {}", path.display());
    let source: Box<dyn Read> = if is_standard(path) {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path).map_err(Failure::local(action()))?)
    };
    // Allocate once: reallocation would leave copies of a secret in memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(bytes_max + 1));
    source
        .take(bytes_max as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(Failure::local(action()))?;
    Ok((bytes.len() <= bytes_max).then_some(bytes))
}

/// Atomically and durably replaces `path` with a new file of mode 0600. An existing pipe or device is written
/// to directly. If `path` is `None` or `-`, writes to standard output.
pub(crate) fn write(path: Option<&Path>, bytes: &[u8]) -> Result<(), Failure> {
    let Some(path) = path.filter(|path| !is_standard(path)) else {
        output::print_bytes(bytes)?;
        let synced = standard_output().and_then(|stream| sync_stream(&stream));
        return synced.map_err(cannot_write(Path::new("standard output")));
    };
    let write = || {
        if !is_stream(path) {
            return atomic_file::write(path, bytes, PRIVATE);
        }
        let mut stream = open_stream(path)?;
        stream.write_all(bytes)?;
        sync_stream(&stream)
    };
    write().map_err(cannot_write(path))
}

/// Fails if [`write()`] could not write to `path`. Call this before requesting a secret that would otherwise
/// be lost.
pub(crate) fn check_place(path: &Path) -> Result<(), Failure> {
    if is_standard(path) {
        return Ok(());
    }
    if path.is_dir() {
        return Err(Failure::Usage(format!(
            "cannot write {}: it is a directory",
            path.display()
        )));
    }
    if !is_stream(path) {
        AtomicFile::new(path, PRIVATE).map_err(cannot_write(path))?;
    }
    Ok(())
}

/// Decodes base64 from UTF-8 or UTF-16 text, ignoring white space.
fn decode_base64(text: &[u8]) -> Option<Vec<u8>> {
    let encoded: Vec<u8> = kms_text::decode(text)
        .ok()?
        .bytes()
        .filter(|byte| !byte.is_ascii_whitespace())
        .collect();
    STANDARD.decode(encoded).ok()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;

    use super::{
        Encoding, check_place, not_both_from_standard_input, read_blob, read_plain, write_blob, write_secret,
    };
    use crate::exit_code::ExitCode;
    use crate::failure::Failure;
    use crate::input::{CIPHERTEXT, IMPORT_TOKEN, PLAINTEXT, SIGNATURE, SIGNED_MESSAGE};

    #[test]
    fn unwritable_destination_is_rejected_in_advance() {
        let folder = tempfile::tempdir().unwrap();
        assert!(check_place(&folder.path().join("secret")).is_ok());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        assert!(check_place(Path::new("-")).is_ok());
        assert!(check_place(&folder.path().join("missing/secret")).is_err());
        assert!(check_place(folder.path()).is_err());
    }

    #[test]
    fn ciphertext_round_trips_in_both_encodings() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ciphertext");
        let ciphertext: Vec<u8> = (0..=255).collect();
        for encoding in [Encoding::Base64, Encoding::Raw] {
            write_blob(Some(&path), &ciphertext, encoding).unwrap();
            assert_eq!(read_blob(&path, &CIPHERTEXT, encoding).unwrap(), ciphertext);
        }
        fs::write(&path, "AQ\r\n ID\n").unwrap();
        assert_eq!(
            read_blob(&path, &CIPHERTEXT, Encoding::Base64).unwrap(),
            [1, 2, 3]
        );
    }

    #[test]
    fn overwritten_secret_file_gets_mode_0600() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("plaintext");
        fs::write(&path, "old").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o666)).unwrap();
        write_secret(Some(&path), b"secret", Encoding::Raw).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"secret");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn wrong_sizes_and_invalid_base64_are_usage_errors() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("input");
        let refused = |result: Result<(), Failure>, expected: &str| {
            let failure = result.unwrap_err();
            assert_eq!(failure.exit_code(), ExitCode::Usage);
            assert!(failure.to_string().contains(expected), "{failure}");
            assert!(!failure.to_string().contains("not base64!"), "{failure}");
        };
        let plain = |input| read_plain(&path, input).map(drop);
        let blob = |input, encoding| read_blob(&path, input, encoding).map(drop);
        fs::write(&path, [7; 4_096]).unwrap();
        assert!(plain(&PLAINTEXT).is_ok() && plain(&SIGNED_MESSAGE).is_ok());
        fs::write(&path, [7; 4_097]).unwrap();
        refused(plain(&PLAINTEXT), "`kmsctl data-key`");
        refused(plain(&SIGNED_MESSAGE), "--message-type DIGEST");
        fs::write(&path, "").unwrap();
        refused(plain(&SIGNED_MESSAGE), "empty: expected a message");
        refused(blob(&CIPHERTEXT, Encoding::Raw), "empty: expected a ciphertext");
        fs::write(&path, "not base64!").unwrap();
        refused(blob(&SIGNATURE, Encoding::Base64), "--raw");
        refused(
            blob(&IMPORT_TOKEN, Encoding::Base64),
            "import parameters --token-out",
        );
        fs::write(&path, [7; 6_145]).unwrap();
        refused(
            blob(&SIGNATURE, Encoding::Raw),
            "a signature can have at most 6144 bytes",
        );
    }

    #[test]
    fn only_one_option_may_read_standard_input() {
        let (standard, file) = (Path::new("-"), Path::new("f"));
        for (one, other, expected) in [
            (standard, standard, false),
            (standard, file, true),
            (file, file, true),
        ] {
            let result = not_both_from_standard_input([("--in", one), ("--signature", other)]);
            assert_eq!(result.is_ok(), expected);
        }
    }
}
