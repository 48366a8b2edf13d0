//! Lists, applies again or discards the changes to keys that a failover has rolled back.

use kms_proto::admin::v1::{
    ListUndoneChangesRequest, ListUndoneChangesResponse, SettleUndoneChangesRequest, UndoneChanges,
};

use super::{Notice, Notify, all_pages};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};

/// The keys whose rolled-back changes are settled.
#[derive(Clone, Copy)]
pub(crate) enum Keys<'a> {
    All,
    /// Each as `ACCOUNT/KEY_ID`.
    Named(&'a [String]),
}

/// Returns the rolled-back changes of all keys.
pub(crate) async fn fetch_all(session: &Session) -> Result<Vec<UndoneChanges>, Failure> {
    let connection = session.admin(TIMEOUT)?;
    all_pages(async |marker| {
        let page = connection
            .call(ListUndoneChangesRequest { limit: None, marker })
            .await?;
        Ok((page.keys, page.next_marker))
    })
    .await
}

/// Returns a response with the changes that a site has applied without a decision when another returned. It
/// has only the first of the rolled-back changes.
pub(crate) async fn fetch_merged(connection: &Connection) -> Result<ListUndoneChangesResponse, Failure> {
    connection
        .call(ListUndoneChangesRequest {
            limit: Some(1),
            marker: None,
        })
        .await
}

/// Applies the selected keys' rolled-back changes again if `adopt` is true, and otherwise discards them.
/// Returns the changes that remain.
pub(crate) async fn settle_keys(
    session: &Session,
    keys: Keys<'_>,
    adopt: bool,
    notify: Notify<'_>,
) -> Result<Vec<UndoneChanges>, Failure> {
    let keys = match keys {
        Keys::All => fetch_all(session)
            .await?
            .into_iter()
            .map(|changes| changes.key)
            .collect(),
        Keys::Named(keys) => keys.to_vec(),
    };

    let connection = session.admin(TIMEOUT)?;
    let mut left: Vec<UndoneChanges> = Vec::new();
    let mut refused = None;
    for key in keys {
        let request = SettleUndoneChangesRequest { key, adopt };
        match connection.call(request).await {
            Ok(response) => left.extend(response.left),
            // Continue with the other keys when the service rejects one.
            Err(failure @ Failure::Service { .. }) => {
                let earlier = refused.replace(failure);
                if let Some(earlier) = earlier {
                    notify(Notice::ChangesNotSettled {
                        problem: earlier.to_string(),
                    });
                }
            }
            Err(failure) => return Err(failure),
        }
    }

    if let Some(failure) = refused {
        return Err(failure);
    }
    Ok(left)
}
