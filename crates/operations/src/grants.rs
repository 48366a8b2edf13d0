//! Grant operations. A grant gives a principal permissions on a key in addition to the key policy.

mod create_grant;
mod format;
mod list_grants;
mod list_retirable_grants;
mod retire_grant;
mod revoke_grant;

pub(crate) use create_grant::create_grant;
pub(crate) use list_grants::list_grants;
pub(crate) use list_retirable_grants::list_retirable_grants;
pub(crate) use retire_grant::retire_grant;
pub(crate) use revoke_grant::revoke_grant;
