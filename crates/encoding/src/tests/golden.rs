//! Checks that bytes written by earlier versions still decode to the same values. Each line in tests/golden
//! has the name of a value and its bytes in hexadecimal.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::path::PathBuf;

use base16ct::lower::{decode_vec, encode_string};

use super::examples::{proposals, rows};
use super::sample_commands::{COMMAND_KINDS, command_kind};
use super::sample_rows::{ROW_KINDS, row_kind};
use crate::{DecodeError, decode_proposal, decode_row, encode_proposal, encode_row, encode_row_key};

/// Reads a golden file. For a new kind of value, add the lines that the failing test prints.
fn golden(file: &str) -> Vec<(String, String)> {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("tests/golden")
        .join(file);
    let text = std::fs::read_to_string(&path).unwrap_or_default();
    text.lines()
        .map(|line| line.split_once(' ').unwrap())
        .map(|(name, hex)| (name.to_owned(), hex.to_owned()))
        .collect()
}

fn check<T: PartialEq + Debug>(
    file: &str,
    values: &[(&'static str, T)],
    encode: impl Fn(&T) -> Vec<u8>,
    decode: impl Fn(&[u8]) -> Result<T, DecodeError>,
) {
    let committed = golden(file);
    let line_of = |name: &str| {
        committed
            .iter()
            .find(|(committed_name, _)| committed_name == name)
    };
    let missing: Vec<String> = values
        .iter()
        .filter(|(name, _)| line_of(name).is_none())
        .map(|(name, value)| format!("{name} {}", encode_string(&encode(value))))
        .collect();
    assert!(
        missing.is_empty(),
        "{file} lacks these lines:\n{}",
        missing.join("\n")
    );
    for (name, value) in values {
        let encoded = encode_string(&encode(value));
        let Some((_, hex)) = line_of(name) else { continue };
        assert_eq!(
            decode(&decode_vec(hex).unwrap()).as_ref(),
            Ok(value),
            "{file}: {name}"
        );
        assert_eq!(encoded, *hex, "{file}: {name}");
    }
    assert_eq!(
        committed.len(),
        values.len(),
        "{file} has lines that no value stands for"
    );
}

#[test]
fn old_log_entries_still_decode() {
    let values = proposals();
    let kinds: BTreeSet<_> = values
        .iter()
        .map(|(_, value)| command_kind(&value.command))
        .collect();
    assert_eq!(kinds.len(), COMMAND_KINDS);
    check("proposals.txt", &values, encode_proposal, decode_proposal);
}

#[test]
fn old_rows_still_decode() {
    let values = rows();
    let kinds: BTreeSet<_> = values.iter().map(|(_, value)| row_kind(value)).collect();
    assert_eq!(kinds.len(), ROW_KINDS);
    check("rows.txt", &values, encode_row, decode_row);
}

#[test]
fn row_keys_match_golden_file() {
    let committed = golden("row_keys.txt");
    let missing: Vec<String> = rows()
        .into_iter()
        .map(|(name, row)| (name.to_owned(), encode_string(&encode_row_key(&row.key()))))
        .filter(|line| !committed.contains(line))
        .map(|(name, encoded)| format!("{name} {encoded}"))
        .collect();
    assert!(
        missing.is_empty(),
        "row_keys.txt lacks these lines:\n{}",
        missing.join("\n")
    );
}
