//! PEM files (RFC 7468).
//!
//! PEM parsers treat every line that they do not recognize as a comment. A byte-order mark, indentation or a
//! missing line break before `-----BEGIN` would therefore silently drop a certificate or a revocation list.

use crate::TextError;
use crate::encoding::{as_utf16, decode};
use std::io;
use std::path::Path;
use zeroize::Zeroizing;

/// The size limit of a PEM file. The revocation lists of large CAs have tens of megabytes.
pub const PEM_MIB_MAX: u32 = 128;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";

/// The start of a DER SEQUENCE with a long-form length, which is not valid text.
const DER_PREFIXES: [&[u8]; 3] = [b"\x30\x81", b"\x30\x82", b"\x30\x83"];

/// Reads a PEM file. See [`normalize_pem`].
///
/// # Errors
/// When the file cannot be read or normalized. The error does not include the path.
pub fn read_pem(path: impl AsRef<Path>) -> io::Result<Zeroizing<String>> {
    Ok(normalize_pem(&crate::read_bytes(path, PEM_MIB_MAX)?)?)
}

/// Returns the sections of a PEM file in a form that every parser accepts, without the text between them.
///
/// # Errors
/// When the file is DER, or has a section that is incomplete or unsupported.
pub fn normalize_pem(bytes: &[u8]) -> Result<Zeroizing<String>, TextError> {
    if DER_PREFIXES.iter().any(|prefix| bytes.starts_with(prefix)) {
        return Err(TextError::Der);
    }
    let text = Zeroizing::new(match as_utf16(bytes) {
        Some(_) => decode(bytes)?,
        // Comments between the sections may be in any encoding.
        None => String::from_utf8_lossy(bytes).into_owned(),
    });
    // A string that had to grow would leave copies behind.
    let mut pem = Zeroizing::new(String::with_capacity(2 * text.len() + 1));
    let mut open_since = None;
    for (number, line) in logical_lines(&text) {
        match open_since {
            None if line.starts_with(BEGIN) => open_since = Some(number),
            None if line.starts_with(END) => return Err(TextError::MissingBegin(number)),
            None => continue,
            Some(first) if line.starts_with(BEGIN) => return Err(TextError::MissingEnd(first)),
            Some(_) if line.starts_with(END) => open_since = None,
            Some(_) => {}
        }
        match line {
            "-----BEGIN TRUSTED CERTIFICATE-----" => return Err(TextError::TrustedCertificate(number)),
            "-----BEGIN ENCRYPTED PRIVATE KEY-----" | "Proc-Type: 4,ENCRYPTED" => {
                return Err(TextError::EncryptedKey(number));
            }
            _ => pem.extend([line, "\n"]),
        }
    }
    open_since.map_or(Ok(pem), |first| Err(TextError::MissingEnd(first)))
}

/// Splits text into trimmed, non-empty lines with their numbers. A line in which `cat` has joined the end of
/// one file to the start of the next counts as two.
fn logical_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_padding = |character: char| character.is_whitespace() || character == '\u{feff}';
    (1..)
        .zip(text.lines())
        .flat_map(|(number, line)| line.split('\r').map(move |line| (number, line)))
        .flat_map(move |(number, line)| {
            let line = line.trim_matches(is_padding);
            let joined_at = if line.starts_with(END) {
                line.find(BEGIN)
            } else {
                None
            };
            let (first, second) = line.split_at(joined_at.unwrap_or(0));
            [(number, first.trim_matches(is_padding)), (number, second)]
        })
        .filter(|(_, line)| !line.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";

    fn normalized(bytes: impl AsRef<[u8]>) -> Result<String, TextError> {
        normalize_pem(bytes.as_ref()).map(|pem| pem.to_string())
    }

    #[test]
    fn a_bundle_keeps_every_section_however_it_was_saved() {
        let two = ONE.repeat(2);
        let wide = format!("\u{feff}{two}");
        let variants: [Vec<u8>; 8] = [
            format!("\u{feff}{ONE}\u{feff}{ONE}").into(),
            two.replace('\n', "\r\n").into(),
            two.replace('\n', "\r").into(),
            two.replace('\n', " \n\n    ").into(),
            ONE.trim_end().repeat(2).into(),
            format!("\u{feff}{}", ONE.trim_end()).repeat(2).into(),
            [b"subject=M\xfcller\n", two.as_bytes()].concat(),
            wide.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ];
        for variant in variants {
            assert_eq!(normalized(&variant), Ok(two.clone()), "{variant:?}");
        }
    }

    #[test]
    fn a_section_that_is_commented_out_stays_out() {
        let commented: String = ONE.lines().flat_map(|line| ["# ", line, "\n"]).collect();
        assert_eq!(normalized(commented + ONE).as_deref(), Ok(ONE));
    }

    #[test]
    fn unusable_sections_are_rejected_with_the_cause() {
        let labelled = |label| format!("{ONE}{}", ONE.replace("CERTIFICATE", label));
        for (file, error) in [
            (format!("{}{ONE}", &ONE[1..]), TextError::MissingBegin(3)),
            (format!("{}\n{ONE}", &ONE[..32]), TextError::MissingEnd(1)),
            (format!("{ONE}{}", &ONE[..32]), TextError::MissingEnd(4)),
            (labelled("TRUSTED CERTIFICATE"), TextError::TrustedCertificate(4)),
            (labelled("ENCRYPTED PRIVATE KEY"), TextError::EncryptedKey(4)),
        ] {
            assert_eq!(normalized(file), Err(error));
        }
        assert_eq!(normalized(b"\x30\x82\x01\x0a"), Err(TextError::Der));
    }
}
