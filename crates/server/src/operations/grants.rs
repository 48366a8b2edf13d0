//! Grant operations. A grant gives a principal permissions on a key in addition to the key policy.

mod create_grant;
mod format;
mod list_grants;
mod list_retirable_grants;
mod retire_grant;
mod revoke_grant;
