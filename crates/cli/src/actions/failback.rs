//! Resolves a split brain, and moves keys and accounts back to a region that has returned.

use std::time::Duration;

use kms_proto::admin::v1::{
    DescribeReplicationRequest, GiveBackKeysRequest, GiveBackKeysResponse, SettleLossRequest,
    SettleLossResponse,
};
use kms_text::count;

use super::{Notice, Notify};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::floor::require_floor;
use crate::session::Session;

/// The time limit for `settle`, which fetches and verifies all resolutions.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The time limit for one `give-back` request, which starts up to a thousand moves.
const GIVE_BACK_TIMEOUT: Duration = Duration::from_secs(60);

/// Makes the region follow `keep`.
pub(crate) async fn settle_split_brain(session: &Session, keep: &str) -> Result<SettleLossResponse, Failure> {
    let request = SettleLossRequest {
        keep: keep.to_owned(),
    };
    session.admin(SETTLE_TIMEOUT)?.call(request).await
}

/// Fails back to `region`.
pub(crate) async fn fail_back(
    session: &Session,
    region: &str,
    notify: Notify<'_>,
) -> Result<GiveBackKeysResponse, Failure> {
    give_back(&session.admin(GIVE_BACK_TIMEOUT)?, region, notify).await
}

/// Fails if repeating the failback can still move accounts.
pub(crate) fn check_accounts_arrived(outcome: &GiveBackKeysResponse, region: &str) -> Result<(), Failure> {
    if outcome.unfinished_accounts == 0 {
        return Ok(());
    }
    Err(Failure::NotYet(format!(
        "{region} does not manage {} yet ({}): repeat the command",
        count(outcome.unfinished_accounts, "account"),
        outcome.accounts_problem()
    )))
}

/// Requests the failback of all keys and accounts, page by page, and returns the totals of the responses. Stops early if the
/// region answers none of the moves that a page has started, because a key cannot change while it moves.
pub(crate) async fn give_back(
    connection: &Connection,
    region: &str,
    notify: Notify<'_>,
) -> Result<GiveBackKeysResponse, Failure> {
    require_floor(connection).await?;

    let mut sum = GiveBackKeysResponse::default();

    loop {
        let request = GiveBackKeysRequest {
            region: region.to_owned(),
            marker: sum.next_marker.take(),
            keeps_imported_material: false,
        };
        let page = connection.call(request).await?;
        let has_stalled = page.moving > 0 && page.unfinished > 0 && page.moved() == 0 && page.declined == 0;

        sum.moving += page.moving;
        sum.moved = Some(sum.moved() + page.moved());
        sum.unfinished += page.unfinished;
        sum.declined += page.declined;
        sum.refused.extend(page.refused);
        sum.moved_accounts += page.moved_accounts;
        sum.unfinished_accounts += page.unfinished_accounts;
        sum.accounts_problem = page.accounts_problem;

        let Some(marker) = page.next_marker.filter(|_| !has_stalled) else {
            return Ok(sum);
        };
        notify(if marker.is_empty() {
            Notice::CatchingUp {
                region: region.to_owned(),
                records: count_backlog(connection, region).await,
            }
        } else {
            Notice::FailingBack {
                region: region.to_owned(),
                keys: sum.moved(),
            }
        });
        sum.next_marker = Some(marker);
    }
}

/// Returns how many records `region` lacks, or `None` if the number cannot be read.
async fn count_backlog(connection: &Connection, region: &str) -> Option<u64> {
    let request = DescribeReplicationRequest {
        limit: Some(1),
        ..Default::default()
    };
    let peers = connection.call(request).await.ok()?.peers;
    Some(peers.iter().find(|peer| peer.region == region)?.outbox_depth)
}
