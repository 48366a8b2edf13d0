//! Lists, enables and disables access keys.

use kms_proto::admin::v1::{AccessKey, ListAccessKeysRequest, SetAccessKeyStatusRequest};

use super::all_pages;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};

const PAGE_KEYS_MAX: i32 = 1_000;

/// Returns the access keys of one account or of all, including deleted ones.
pub(crate) async fn list_all(admin: &Connection, account: Option<&str>) -> Result<Vec<AccessKey>, Failure> {
    all_pages(async |marker| {
        let request = ListAccessKeysRequest {
            limit: Some(PAGE_KEYS_MAX),
            marker,
            account_id: account.map(str::to_owned),
        };
        let page = admin.call(request).await?;
        Ok((page.access_keys, page.next_marker))
    })
    .await
}

/// Enables or disables an access key, and returns it.
pub(crate) async fn set_status(
    session: &Session,
    access_key_id: &str,
    enabled: bool,
) -> Result<AccessKey, Failure> {
    let request = SetAccessKeyStatusRequest {
        access_key_id: access_key_id.to_owned(),
        enabled,
    };
    let response = session.admin(TIMEOUT)?.call(request).await?;
    response.access_key.ok_or(Failure::Incomplete("AccessKey"))
}
