//! The rows of ListKeyAccess, which stay encoded until they are printed.
//!
//! A row has dozens of strings. Decoding them only then lets the request for the next page leave at once, and
//! borrowing them from the page saves most of the time.

use prost::Message;
use prost::bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use serde::Serialize;

use crate::failure::Failure;

/// The highest field number of KeyAccess.
const LAST_FIELD: u32 = 9;

/// A ListKeyAccessResponse whose rows are not decoded.
#[derive(Message)]
pub(super) struct Page {
    #[prost(string, optional, tag = "1")]
    pub(super) key_arn: Option<String>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) access: Vec<Bytes>,
    #[prost(string, optional, tag = "3")]
    pub(super) next_marker: Option<String>,
}

/// Removes the next field from an encoded KeyAccess, and returns its number and text. `None` if it is malformed.
fn next_field<'a>(encoded: &mut &'a [u8]) -> Option<(u32, &'a str)> {
    let (number, wire_type) = decode_key(encoded).ok()?;
    if wire_type != WireType::LengthDelimited || number > LAST_FIELD {
        // A later release has added it.
        skip_field(wire_type, number, encoded, DecodeContext::default()).ok()?;
        return Some((0, ""));
    }
    let length = usize::try_from(decode_varint(encoded).ok()?).ok()?;
    Some((number, str::from_utf8(encoded.split_off(..length)?).ok()?))
}

/// The position of a row. It is empty for a malformed one, which [`decode`] then reports.
pub(super) fn position_of(mut encoded: &[u8]) -> String {
    let position = std::iter::from_fn(|| next_field(&mut encoded)).find(|(number, _)| *number == 1);
    position.map_or("", |(_, text)| text).to_owned()
}

/// A row, and the sites that have listed it. Equal rows have equal encodings.
pub(crate) struct EncodedRow {
    pub(super) encoded: Bytes,
    pub(super) sites: Vec<String>,
}

/// A row as it is printed.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct AccessRow<'a> {
    pub(crate) key_arn: &'a str,
    pub(crate) principal: &'a str,
    pub(crate) principal_type: &'a str,
    pub(crate) kinds: Vec<&'a str>,
    pub(crate) actions: Vec<&'a str>,
    pub(crate) allowed_by: Vec<&'a str>,
    pub(crate) grant_id: Option<&'a str>,
    pub(crate) conditions: Vec<&'a str>,
    pub(crate) sites: Vec<&'a str>,
}

pub(crate) fn decode(rows: &[EncodedRow]) -> Result<Vec<AccessRow<'_>>, Failure> {
    let decoded: Option<_> = rows.iter().map(EncodedRow::decode).collect();
    decoded.ok_or(Failure::Incomplete("Access"))
}

impl EncodedRow {
    fn decode(&self) -> Option<AccessRow<'_>> {
        let mut row = AccessRow {
            sites: self.sites.iter().map(String::as_str).collect(),
            ..AccessRow::default()
        };
        row.sites.sort_unstable();

        let mut encoded = &self.encoded[..];
        while !encoded.is_empty() {
            match next_field(&mut encoded)? {
                (2, text) => row.key_arn = text,
                (3, text) => row.principal = text,
                (4, text) => row.principal_type = text,
                (5, text) => row.kinds.push(text),
                (6, text) => row.actions.push(text),
                (7, text) => row.allowed_by.push(text),
                (8, text) => row.grant_id = Some(text),
                (9, text) => row.conditions.push(text),
                _ => {}
            }
        }
        Some(row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_proto::admin::v1::{KeyAccess, ListKeyAccessResponse};
    use serde_json::json;

    #[test]
    fn page_and_its_rows_have_the_responses_fields() {
        let list = |name: &str| vec![name.to_owned(), "two\nlines".to_owned()];
        let response = ListKeyAccessResponse {
            key_arn: Some("arn".to_owned()),
            access: vec![KeyAccess {
                position: "position".to_owned(),
                key_arn: "key".to_owned(),
                principal: "principal".to_owned(),
                principal_type: "user".to_owned(),
                kinds: list("kind"),
                actions: list("action"),
                allowed_by: list("statement"),
                grant_id: Some("grant".to_owned()),
                conditions: list("condition"),
            }],
            next_marker: Some("marker".to_owned()),
        };

        let mut page = Page::decode(&response.encode_to_vec()[..]).unwrap();
        assert_eq!(
            (page.key_arn, page.next_marker),
            (response.key_arn, response.next_marker)
        );
        let encoded = page.access.remove(0);
        assert_eq!(position_of(&encoded), "position");

        let with = |encoded: Bytes| EncodedRow {
            encoded,
            sites: list("site"),
        };
        assert!(with(encoded.slice(..encoded.len() - 1)).decode().is_none());

        // Field 10 is a number that a later release might add.
        let later = with([&encoded[..], &[10 << 3, 1]].concat().into());
        let row = later.decode().unwrap();
        let json = serde_json::to_value(&row).unwrap();
        let expected = json!({
            "KeyArn": "key", "Principal": "principal", "PrincipalType": "user", "Kinds": list("kind"),
            "Actions": list("action"), "AllowedBy": list("statement"), "GrantId": "grant",
            "Conditions": list("condition"), "Sites": list("site"),
        });
        assert_eq!(json, expected);
    }
}
