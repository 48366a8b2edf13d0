//! Key material, and the import status of a key.

use super::name::KeyName;
use super::rotation::RotationKind;
use crate::vocabulary::{MaterialId, RegionName, Timestamp, WrappingKeyId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Where the import of a key's materials stands.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Import {
    /// Imported beside the current material, it waits for RotateKeyOnDemand. Shared.
    pub pending: Option<MaterialId>,
    /// Materials other than `pending` whose bytes are not in this region. Regional.
    pub absent: BTreeSet<MaterialId>,
}

/// Key material, or a commitment to it, wrapped under this region's wrapping key; opaque here.
#[derive(Clone, PartialEq, Eq)]
pub struct WrappedMaterial {
    /// The wrapping key that opens it.
    pub wrapping_key: WrappingKeyId,
    /// The envelope of docs/reference/formats.md.
    pub bytes: Arc<[u8]>,
}

impl std::fmt::Debug for WrappedMaterial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "WrappedMaterial(wrapping key {}, {} bytes)",
            self.wrapping_key,
            self.bytes.len()
        )
    }
}

/// One key material of a key. Grow-only: a material that is or was current or prepared is kept as long as the key. Of
/// imported material the row is kept; its bytes come and go as its owner says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Material {
    /// The key it belongs to.
    pub key: KeyName,
    /// Random id, the same in every region.
    pub material_id: MaterialId,
    /// Order in which this region learned of the key's materials, from 0.
    pub sequence: u64,
    /// The secret, wrapped; none only for imported material whose bytes are not in this region.
    pub wrapped: Option<WrappedMaterial>,
    /// Raised whenever `wrapped` changes, so that caches notice.
    pub revision: u64,
    /// When it became current, as shown; none for the first material and while prepared.
    pub rotation_date: Option<Timestamp>,
    /// What made it current; none for the first material.
    pub rotation_kind: Option<RotationKind>,
    /// Other regions that have acknowledged holding it; of imported material, holding its commitment.
    pub held_by: BTreeSet<RegionName>,
    /// Present exactly on imported material.
    pub imported: Option<Imported>,
}

impl Material {
    pub(crate) fn wrapped_parts(&self) -> Vec<&WrappedMaterial> {
        let commitment = self.imported.as_ref().map(|imported| &imported.commitment);
        self.wrapped.iter().chain(commitment).collect()
    }
}

/// What imported material has beyond other material.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Imported {
    /// The 32-byte commitment to the bytes, wrapped: it recognizes the same bytes, here after they were deleted and in
    /// other regions, to which the bytes themselves never travel.
    pub commitment: WrappedMaterial,
    /// Log time at which the bytes are deleted here. Regional.
    pub expires: Option<Timestamp>,
    /// Free text. Regional, kept when the bytes are deleted.
    pub description: String,
    /// Other regions that said they hold the bytes; on the primary only.
    pub imported_in: BTreeSet<RegionName>,
}
