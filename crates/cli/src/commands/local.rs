//! Commands that contact no region: contexts, AWS profiles, shell completions and manual pages.

pub(crate) mod completions;
pub(crate) mod context;
pub(crate) mod man_pages;
pub(crate) mod profile;
