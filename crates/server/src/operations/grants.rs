//! Grants: what the owner of a key lets somebody do with it, beside its policy.

mod create_grant;
mod format;
mod list_grants;
mod list_retirable_grants;
mod retire_grant;
mod revoke_grant;
