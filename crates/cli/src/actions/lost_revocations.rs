//! Lists and settles the revocations that a restore has undone.

use std::time::Duration;

use kms_proto::admin::v1::{
    ListLostRevocationsRequest, ListLostRevocationsResponse, LostRevocation, SettleLostRevocationsRequest,
    SettleLostRevocationsResponse,
};

use super::all_pages;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};

/// The time limit for settling all revocations, each of which takes one log entry.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(300);

/// The size limit of a response, which can have a policy for each item.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// Returns one page of the lost revocations.
pub(crate) async fn fetch_page(
    connection: &Connection,
    limit: Option<i32>,
    marker: Option<String>,
) -> Result<ListLostRevocationsResponse, Failure> {
    connection
        .call_large(ListLostRevocationsRequest { limit, marker }, RESPONSE_BYTES_MAX)
        .await
}

/// Returns all lost revocations of the region behind `connection`.
pub(crate) async fn fetch_all(connection: &Connection) -> Result<Vec<LostRevocation>, Failure> {
    all_pages(async |marker| {
        let page = fetch_page(connection, None, marker).await?;
        Ok((page.revocations, page.next_marker))
    })
    .await
}

/// Returns all lost revocations of the selected region.
pub(crate) async fn of_region(session: &Session) -> Result<Vec<LostRevocation>, Failure> {
    fetch_all(&session.admin(TIMEOUT)?).await
}

/// Applies or discards lost revocations.
pub(crate) async fn settle(
    session: &Session,
    request: SettleLostRevocationsRequest,
) -> Result<SettleLostRevocationsResponse, Failure> {
    let connection = session.admin(SETTLE_TIMEOUT)?;
    connection.call_large(request, RESPONSE_BYTES_MAX).await
}
