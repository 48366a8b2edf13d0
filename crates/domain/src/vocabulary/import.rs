//! The `ImportType` parameter of ImportKeyMaterial.

use super::names::names;
use super::{Malformed, malformed};
use std::fmt;
use std::str::FromStr;

names!(
    /// Whether the imported material is new to the key.
    ImportType {
        /// Material that the key has never had.
        New = "NEW_KEY_MATERIAL",
        /// Material that the key already has, imported again or in another region.
        Existing = "EXISTING_KEY_MATERIAL",
    }
    "not an import type"
);
