//! Tag operations.

mod list_resource_tags;
mod tag_resource;
mod untag_resource;

pub(crate) use list_resource_tags::list_resource_tags;
pub(crate) use tag_resource::tag_resource;
pub(crate) use untag_resource::untag_resource;
