//! Operations for imported key material.

mod delete_imported_key_material;
mod get_parameters_for_import;
mod import_key_material;
