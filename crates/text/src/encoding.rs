//! Character encodings. Windows editors put a byte-order mark before UTF-8, and PowerShell's `>` writes
//! UTF-16.

use crate::TextError;
use std::io::{self, BufRead};
use std::path::Path;
use zeroize::Zeroizing;

const UTF8_MARK: &[u8] = "\u{feff}".as_bytes();

/// The size limit of a text file, and of each line of a file that is streamed.
pub(crate) const TEXT_MIB_MAX: u32 = 16;

/// Converts UTF-8, or UTF-16 with a byte-order mark, to a string without the mark. Line ends are unchanged.
///
/// # Errors
/// When the bytes are in another encoding.
pub fn decode(bytes: &[u8]) -> Result<String, TextError> {
    if let Some((units, unit_of)) = as_utf16(bytes) {
        return decode_utf16(units, unit_of);
    }
    let bytes = bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes);
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
        TextError::NotUtf8(bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count())
    })
}

/// Reads a text file of at most 16 MiB. See [`decode`].
///
/// # Errors
/// When the file cannot be read or decoded, or is larger. The error does not include the path.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    read_up_to(path, TEXT_MIB_MAX)
}

/// Like [`read`], with another limit.
///
/// # Errors
/// As [`read`].
pub fn read_up_to(path: impl AsRef<Path>, mib_max: u32) -> io::Result<String> {
    Ok(decode(&crate::read_bytes(path, mib_max)?)?)
}

/// Iterates over the non-empty lines of a UTF-8 file of any size, without byte-order marks and line ends. A line of
/// over 16 MiB is an error.
pub fn lines(mut reader: impl BufRead) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    (1..)
        .map_while(move |number| read_line(&mut reader, number).transpose())
        .filter(|line| !line.as_ref().is_ok_and(Vec::is_empty))
}

/// Returns `None` at the end of the file.
fn read_line(reader: impl BufRead, number: usize) -> io::Result<Option<Vec<u8>>> {
    let bytes_max = u64::from(TEXT_MIB_MAX) << 20;
    let mut line = Vec::new();
    let length = reader.take(bytes_max + 1).read_until(b'\n', &mut line)?;
    if length == 0 {
        return Ok(None);
    }
    if length as u64 > bytes_max {
        return Err(TextError::LineTooLong(number).into());
    }
    if number == 1 && as_utf16(&line).is_some() {
        return Err(TextError::Utf16.into());
    }

    // Concatenated files can have a mark at the start of any line.
    if line.starts_with(UTF8_MARK) {
        line.drain(..UTF8_MARK.len());
    }
    line.pop_if(|last| *last == b'\n');
    line.pop_if(|last| *last == b'\r');
    Ok(Some(line))
}

type UnitOf = fn([u8; 2]) -> u16;

/// Returns the bytes after a UTF-16 byte-order mark, and the conversion for that byte order.
pub(crate) fn as_utf16(bytes: &[u8]) -> Option<(&[u8], UnitOf)> {
    match bytes {
        [0xff, 0xfe, rest @ ..] => Some((rest, u16::from_le_bytes)),
        [0xfe, 0xff, rest @ ..] => Some((rest, u16::from_be_bytes)),
        _ => None,
    }
}

fn decode_utf16(bytes: &[u8], unit_of: UnitOf) -> Result<String, TextError> {
    let (units, []) = bytes.as_chunks() else {
        return Err(TextError::DamagedUtf16);
    };
    // A unit takes at most three bytes of UTF-8. A string that had to grow would leave copies behind.
    let mut text = Zeroizing::new(String::with_capacity(3 * units.len()));
    for character in char::decode_utf16(units.iter().copied().map(unit_of)) {
        text.push(character.map_err(|_| TextError::DamagedUtf16)?);
    }
    Ok(std::mem::take(&mut text))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "größe = \"🔑\"\r\n";

    fn utf16(bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{feff}{TEXT}")
            .encode_utf16()
            .flat_map(bytes_of)
            .collect()
    }

    #[test]
    fn every_marked_encoding_decodes_to_the_same_text() {
        let marked = [UTF8_MARK, TEXT.as_bytes()].concat();
        for bytes in [
            TEXT.into(),
            marked,
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(TEXT));
        }
    }

    #[test]
    fn other_encodings_are_rejected_with_the_cause() {
        assert_eq!(decode(b"one\ngr\xf6\xdfe\n"), Err(TextError::NotUtf8(2)));
        assert_eq!(decode(b"\xff\xfea\0b"), Err(TextError::DamagedUtf16));
        assert_eq!(decode(b"\xff\xfe\x00\xd8"), Err(TextError::DamagedUtf16));
    }

    #[test]
    fn lines_have_no_marks_and_no_line_ends() {
        let file = "\u{feff}one\r\n\r\n\u{feff}two\nthree".as_bytes();
        let found: io::Result<Vec<_>> = lines(file).collect();
        assert_eq!(found.expect("UTF-8"), [&b"one"[..], b"two", b"three"]);
        let wide: io::Result<Vec<_>> = lines(&utf16(u16::to_le_bytes)[..]).collect();
        assert_eq!(
            wide.expect_err("UTF-16").to_string(),
            TextError::Utf16.to_string()
        );
    }
}
