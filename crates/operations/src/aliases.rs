//! Alias operations.

mod create_alias;
mod delete_alias;
mod list_aliases;
mod update_alias;

pub(crate) use create_alias::create_alias;
pub(crate) use delete_alias::delete_alias;
pub(crate) use list_aliases::list_aliases;
pub(crate) use update_alias::update_alias;
