//! Key material, and the import status of a key.

use super::name::KeyName;
use super::rotation::RotationKind;
use crate::vocabulary::{Incarnation, MaterialId, RegionName, RegionSet, Timestamp, WrappingKeyId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The import status of a key with origin EXTERNAL.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Import {
    /// Material that is imported but not yet current, until RotateKeyOnDemand is called. Shared.
    pub pending: Option<MaterialId>,
    /// Materials other than `pending` whose bytes are not in this region. Regional.
    pub absent: BTreeSet<MaterialId>,
    /// The imports and deletions of a protected key's materials, in order of material and author. All copies merge them.
    pub terms: Vec<ImportTerm>,
}

/// A site's newest import or deletion of one material of a protected key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportTerm {
    /// The material.
    pub material_id: MaterialId,
    /// The incarnation of the site. A restored site has a new one, so it cannot replace a term that it has forgotten.
    pub author: Incarnation,
    /// Counts the author's terms for this material.
    pub number: u64,
    /// When the material expires, or [`Self::NO_EXPIRY`] or [`Self::DELETED`].
    pub until: Timestamp,
    /// Whether a site that knew of this term has imported the material since.
    pub is_superseded: bool,
}

impl ImportTerm {
    /// The end of a deleted material.
    pub const DELETED: Timestamp = Timestamp(0);
    /// The end of a material that does not expire.
    pub const NO_EXPIRY: Timestamp = Timestamp(u64::MAX);
}

/// Key material, or a commitment to it, wrapped under this region's wrapping key; opaque here.
#[derive(Clone, PartialEq, Eq)]
pub struct WrappedMaterial {
    /// The wrapping key that unwraps it.
    pub wrapping_key: WrappingKeyId,
    /// The envelope, as specified in docs/reference/formats.md.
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

/// One version of a key's material. Material that is prepared, is current or was current is kept as long as
/// the key. For imported material only the row is kept: its owner can delete and reimport the bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Material {
    /// The key it belongs to.
    pub key: KeyName,
    /// Random id, the same in every region.
    pub material_id: MaterialId,
    /// The position, from 0, in the order in which this region received the key's materials.
    pub sequence: u64,
    /// The wrapped bytes. `None` only for imported material whose bytes are not in this region.
    pub wrapped: Option<WrappedMaterial>,
    /// Increases whenever the bytes are deleted or imported, which invalidates cached copies.
    pub revision: u64,
    /// When the material became current, as callers see it. `None` for the first material and for prepared
    /// material.
    pub rotation_date: Option<Timestamp>,
    /// The kind of rotation that made it current. `None` for the first material.
    pub rotation_kind: Option<RotationKind>,
    /// The other regions that have acknowledged the material or, if it is imported, its commitment.
    pub held_by: RegionSet,
    /// Set if and only if the material is imported.
    pub imported: Option<Box<Imported>>,
}

impl Material {
    pub(crate) fn wrapped_parts(&self) -> Vec<&WrappedMaterial> {
        let commitment = self.imported.as_ref().map(|imported| &imported.commitment);
        self.wrapped.iter().chain(commitment).collect()
    }

    pub(crate) fn wrapped_parts_mut(&mut self) -> Vec<&mut WrappedMaterial> {
        let commitment = self.imported.as_mut().map(|imported| &mut imported.commitment);
        self.wrapped.iter_mut().chain(commitment).collect()
    }
}

/// The additional fields of imported material.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Imported {
    /// The wrapped 32-byte commitment to the material. It is used to recognize the same bytes when they are
    /// reimported here or imported in another region. The bytes themselves leave a site only for the
    /// owner of a protected key.
    pub commitment: WrappedMaterial,
    /// The log time at which the bytes expire. Regional, unless the key is protected.
    pub expires: Option<Timestamp>,
    /// The description. Regional, and kept when the bytes are deleted.
    pub description: String,
    /// On the primary, the other regions that have reported importing the bytes.
    pub imported_in: BTreeSet<RegionName>,
}
