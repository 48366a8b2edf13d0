//! Imported key material: whose bytes are where.
//!
//! A key of origin EXTERNAL has a row for each material that was ever current, as any other key has, and for one more
//! that waits to be. What differs is that the bytes come and go: they are deleted by their owner or when their time is
//! over, and only the same bytes come back. A key that lacks the bytes of any material but the waiting one is
//! PendingImport.
//!
//! Bytes never travel between regions. The primary's record names the materials and carries commitments to them; each
//! region imports by itself, and each replica tells the primary which bytes it has, because a rotation waits for them.

pub(super) mod delete_imported_key_material;
pub(crate) mod deletion;
pub(super) mod import_key_material;
pub(super) mod put_import_parameters;
