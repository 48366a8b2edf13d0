//! Key policies.

mod get_key_policy;
mod list_key_policies;
mod put_key_policy;

pub(crate) use get_key_policy::get_key_policy;
pub(crate) use list_key_policies::list_key_policies;
pub(crate) use put_key_policy::put_key_policy;
