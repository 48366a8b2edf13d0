//! Limits the size of a record, so that a caller cannot fill the trail with a few large requests.

use kms_trail::digest_of;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value};
use std::borrow::Cow;

/// The limit for the parameters or the response of an authorized call. CloudTrail has the same limit.
pub(super) const AUTHORIZED_BYTES_MAX: usize = 100 << 10;

/// The limit for the parameters of an intent or a rejected call, which any caller can cause.
pub(super) const UNAUTHORIZED_BYTES_MAX: usize = 4 << 10;

/// The limit for parameters and responses while the disk is full, so that the reserved space lasts.
pub(super) const FULL_DISK_BYTES_MAX: usize = 1 << 10;

/// The limit for an error message, a user agent or an ARN.
const TEXT_BYTES_MAX: usize = 1 << 10;

/// The space reserved for the JSON members that describe what was omitted.
const MARKER_BYTES: usize = 160;

/// Truncates a text to [`TEXT_BYTES_MAX`], at a character boundary.
pub(super) fn clip(text: &str) -> &str {
    let end = (0..=TEXT_BYTES_MAX.min(text.len())).rfind(|end| text.is_char_boundary(*end));
    text.get(..end.unwrap_or(0)).unwrap_or_default()
}

/// Returns a JSON object of at most `bytes_max` bytes. If `json` is larger, the result keeps its smallest
/// members, such as the key id, and adds `reason` and the size and digest of the original.
pub(super) fn shorten<'j>(json: &'j RawValue, bytes_max: usize, reason: &str) -> Option<Cow<'j, RawValue>> {
    let text = json.get();
    if text.len() <= bytes_max {
        return Some(Cow::Borrowed(json));
    }
    let members = serde_json::from_str(text).unwrap_or_default();
    let mut kept = smallest(members, bytes_max.saturating_sub(MARKER_BYTES));
    kept.insert("omitted".to_owned(), reason.into());
    kept.insert("bytes".to_owned(), text.len().into());
    kept.insert("sha256".to_owned(), digest_of(text.as_bytes()).to_string().into());
    to_raw_value(&kept).ok().map(Cow::Owned)
}

/// Keeps members, smallest first, while they fit. The first nested object that does not fit is shortened in
/// the same way.
fn smallest(members: Map<String, Value>, mut remaining: usize) -> Map<String, Value> {
    // Includes the colon and the comma.
    let name_bytes = |name: &str| Value::from(name).to_string().len() + 2;
    let sized = members
        .into_iter()
        .map(|(name, value)| (name_bytes(&name) + value.to_string().len(), name, value));
    let mut sized: Vec<_> = sized.collect();
    sized.sort_by_key(|(bytes, ..)| *bytes);
    let mut kept = Map::new();
    for (bytes, name, value) in sized {
        if bytes <= remaining {
            remaining -= bytes;
            kept.insert(name, value);
        } else if let (Value::Object(inner), Some(left)) =
            (value, remaining.checked_sub(name_bytes(&name) + 2))
        {
            kept.insert(name, smallest(inner, left).into());
            break;
        }
    }
    kept
}
