//! The tables and rows that describe keys.

use kms_proto::admin::v1::InventoryKey;
use serde_json::Value;

use crate::output::{self, Column};
use crate::{json, pages};

/// The lines of the table that describes a key.
const KEY: &[Column] = &[
    ("key id", "/KeyId"),
    ("arn", "/Arn"),
    ("state", "/KeyState"),
    ("description", "/Description"),
    ("spec", "/KeySpec"),
    ("usage", "/KeyUsage"),
    ("origin", "/Origin"),
    ("manager", "/KeyManager"),
    ("created", "/CreationDate"),
    ("deletion date", "/DeletionDate"),
    ("pending window (days)", "/PendingDeletionWindowInDays"),
    ("expiration", "/ExpirationModel"),
    ("valid to", "/ValidTo"),
    ("current material", "/CurrentKeyMaterialId"),
    ("encryption algorithms", "/EncryptionAlgorithms"),
    ("signing algorithms", "/SigningAlgorithms"),
    ("MAC algorithms", "/MacAlgorithms"),
    ("key agreement algorithms", "/KeyAgreementAlgorithms"),
    ("encapsulation algorithms", "/EncapsulationAlgorithms"),
    ("custom key store", "/CustomKeyStoreId"),
    ("HSM cluster", "/CloudHsmClusterId"),
    ("external key", "/XksKeyConfiguration/Id"),
    ("multi-Region", "/MultiRegion"),
    ("role", "/MultiRegionConfiguration/MultiRegionKeyType"),
    ("primary region", "/MultiRegionConfiguration/PrimaryKey/Region"),
    ("replica regions", "/ReplicaRegions"),
    ("protected", "/Protected"),
    ("described by stand-in", "/DescribedBy"),
];

/// Formats a key's JSON metadata as a table.
pub(crate) fn table(metadata: &Value) -> String {
    let mut metadata = metadata.clone();
    let replicas = metadata["MultiRegionConfiguration"]["ReplicaKeys"].as_array();
    let regions: Option<Vec<Value>> =
        replicas.map(|keys| keys.iter().map(|key| key["Region"].clone()).collect());
    if let Some(regions) = regions {
        metadata["ReplicaRegions"] = regions.into();
    }
    output::record(&metadata, KEY)
}

/// The columns of the table of keys that a command skipped.
pub(crate) const REFUSED: &[Column] = &[("KEY", "/Key"), ("REASON", "/Reason")];

/// Appends the table of skipped keys in `response`, if there are any, to the summary `done`.
pub(crate) fn with_refusals(done: String, response: &Value) -> String {
    match pages::rows(response, "Refused") {
        [] => done,
        refused => format!(
            "{done}; these keys were skipped:\n\n{}",
            output::list(refused, REFUSED)
        ),
    }
}

/// Returns the JSON of a key, with the summary `LastUse`.
pub(crate) fn inventory_row(key: &InventoryKey) -> Value {
    let mut row = json::of(key);
    row["LastUse"] = match key.last_used_at {
        Some(at) => json::time(at.seconds, at.nanos).into(),
        None if key.last_use_complete => "never".into(),
        None => "unknown".into(),
    };
    row
}
