//! Reads whole files up to a size limit, so that a mistaken path cannot exhaust the memory.

use crate::TextError;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use zeroize::Zeroizing;

/// Reads a file or a pipe of at most `mib_max` MiB.
///
/// # Errors
/// When the file cannot be read or is larger. The error does not include the path.
pub fn read_bytes(path: impl AsRef<Path>, mib_max: u32) -> io::Result<Zeroizing<Vec<u8>>> {
    let bytes_max = u64::from(mib_max) << 20;
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    if size > bytes_max {
        return Err(TextError::TooLarge(mib_max).into());
    }

    // A pipe or a device has no size, so the read has a limit too.
    let mut bytes = Zeroizing::new(Vec::with_capacity(usize::try_from(size).unwrap_or(0)));
    file.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(TextError::TooLarge(mib_max).into());
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_applies_to_files_and_to_endless_devices() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        file.as_file().set_len(1 << 20).expect("space");
        assert_eq!(read_bytes(file.path(), 1).expect("it fits").len(), 1 << 20);

        file.as_file().set_len((1 << 20) + 1).expect("space");
        for path in [file.path(), Path::new("/dev/zero")] {
            let error = read_bytes(path, 1).expect_err("it is too large");
            assert_eq!(error.to_string(), TextError::TooLarge(1).to_string());
        }
    }
}
