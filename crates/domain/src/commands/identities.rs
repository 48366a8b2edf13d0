//! Handlers for accounts, access keys, IAM resources and the deny list.

pub(super) mod block_identity;
pub(super) mod create_access_key;
pub(super) mod create_account;
pub(super) mod delete_access_key;
pub(super) mod delete_account;
pub(super) mod put_iam_resource;
pub(super) mod put_provider_keys;
pub(super) mod record_last_uses;
pub(super) mod set_access_key_status;
pub(super) mod set_account_status;
