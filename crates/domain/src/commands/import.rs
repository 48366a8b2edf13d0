//! Handlers for imported key material.
//!
//! A key with origin EXTERNAL has a row for each material that was ever current, and for at most one that is
//! pending rotation. Unlike generated material, the bytes can be deleted, by the owner or on expiry. Only the
//! same bytes can then be imported again. The key is PendingImport while it lacks the bytes of any material
//! other than the pending one.
//!
//! The bytes of a multi-Region key are never replicated: the owner imports them in each region. The primary's
//! record lists the materials and carries commitments to them. Each replica reports to the primary which
//! materials it has imported, because a rotation requires the new material in every region.
//!
//! Protected keys have further rules, in [`crate::multi_region::keys::imports`].

pub(super) mod delete_imported_key_material;
pub(crate) mod deletion;
pub(super) mod import_key_material;
pub(super) mod put_import_parameters;
