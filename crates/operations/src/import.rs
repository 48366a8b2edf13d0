//! Operations for imported key material.

mod delete_imported_key_material;
mod get_parameters_for_import;
mod import_key_material;

pub(crate) use delete_imported_key_material::delete_imported_key_material;
pub(crate) use get_parameters_for_import::get_parameters_for_import;
pub(crate) use import_key_material::import_key_material;
