//! Reports access that a region restored from its backup and that may have been revoked since.

use serde_json::Value;

use crate::output::{self, Column};
use crate::pages;

const COLUMNS: &[Column] = &[
    ("KIND", "/Kind"),
    ("COUNT", "/Count"),
    ("MAY HAVE BEEN", "/Risk"),
    ("REMEDY", "/Remedy"),
];

/// Formats the `AsOf` and `RestoredAccess` members of a response. Returns `None` if there are no items.
pub(crate) fn report(response: &Value) -> Option<String> {
    let mut kinds = pages::rows(response, "RestoredAccess").to_vec();
    if kinds.is_empty() {
        return None;
    }
    for kind in &mut kinds {
        kind["Remedy"] = if kind["CorrectedByPeers"] == true {
            "peer regions correct it at readmission".into()
        } else {
            "check by hand".into()
        };
    }
    Some(format!(
        "This region was restored to its state as of {}, which undid later revocations. The following items \
         come from that state (`--output json` lists them):\n\n{}\n\nBlocks that were added later can be \
         recovered only from a peer region: check `kmsctl blocks list`.",
        response["AsOf"].as_str().unwrap_or("its backup"),
        output::list(&kinds, COLUMNS)
    ))
}
