//! Copies the audit trail of a node that is being removed to a remaining member.

use std::io;
use std::time::Duration;

use kms_proto::admin::v1::{CopyAuditTrailRequest, CopyAuditTrailResponse, RegionStatusRequest};
use kms_trail::node_id_of;
use tokio::time::{Instant, sleep};

use super::trails::writers;
use crate::actions::{Notice, Notify};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::sites::peers::CALL_TIMEOUT;

/// The wait between two polls. The server also waits, up to a second.
const PAUSE: Duration = Duration::from_millis(200);

/// Polls in a row that a holder may miss before the next member is tried.
const HOLDER_ATTEMPTS: usize = 2;

/// A trail copy in progress. It lacks only the lines that the node writes until it is removed.
pub(crate) struct TrailCopy {
    connection: Connection,
    request: CopyAuditTrailRequest,
}

impl TrailCopy {
    /// Copies the node's existing lines. Returns `None`, with a notice, if they cannot be read: that must not
    /// prevent the replacement of a dead node.
    ///
    /// # Errors
    /// When the trail is readable, but no member can store it.
    pub(crate) async fn start(
        connection: Connection,
        node_id: u64,
        notify: Notify<'_>,
    ) -> Result<Option<Self>, Failure> {
        let status = connection.call(RegionStatusRequest {}).await?;
        let members: Vec<u64> = writers(&status).collect();
        // RemoveNode explains why these cannot be removed.
        let source = members
            .iter()
            .copied()
            .find(|writer| node_id_of(*writer) == node_id);
        let Some(source) = source.filter(|_| members.len() > 1) else {
            return Ok(None);
        };

        let mut problems = Vec::new();
        let mut is_unwritable = false;
        for holder_id in members.into_iter().filter(|member| *member != source) {
            let request = CopyAuditTrailRequest {
                node_id: source,
                holder_id,
            };
            let progress = catch_up(&connection, request).await?;
            if progress.caught_up {
                return Ok(Some(Self { connection, request }));
            }

            is_unwritable |= progress.unwritable.is_some();
            problems.extend(
                problem_of(progress).map(|problem| format!("to node {}: {problem}", node_id_of(holder_id))),
            );
        }

        let problems = problems.join("; ");
        if is_unwritable {
            return Err(Failure::Local {
                doing: format!(
                    "node {node_id} was not removed, because its audit trail cannot be copied. Free some \
                     space, or run `kmsctl audit export` and stop the node first"
                ),
                source: io::Error::other(problems),
            });
        }
        notify(Notice::TrailNotCopied { node_id, problems });
        Ok(None)
    }

    /// Waits for the last lines, after the node was removed.
    pub(crate) async fn finish(self, notify: Notify<'_>) {
        let [node_id, holder_id] = [self.request.node_id, self.request.holder_id].map(node_id_of);
        let deadline = Instant::now() + CALL_TIMEOUT;
        let mut problem = None;
        // The removed node can no longer reach the holder, so each endpoint is tried.
        for (_, connection) in self.connection.split() {
            while Instant::now() < deadline {
                match poll(&connection, self.request).await {
                    Ok(progress) if progress.finished => {
                        return notify(Notice::TrailKept { node_id, holder_id });
                    }
                    Ok(progress) => problem = problem_of(progress),
                    Err(failure) => problem = Some(failure.to_string()),
                }
                if problem.is_some() {
                    break;
                }
                sleep(PAUSE).await;
            }
        }
        notify(Notice::TrailUnconfirmed {
            node_id,
            holder_id,
            problem,
        });
    }
}

/// Polls until the holder has caught up or there is a problem.
async fn catch_up(
    connection: &Connection,
    request: CopyAuditTrailRequest,
) -> Result<CopyAuditTrailResponse, Failure> {
    let mut missed = 0;
    loop {
        let progress = poll(connection, request).await?;
        missed = progress.holder_unavailable.as_ref().map_or(0, |_| missed + 1);
        let has_failed = progress.unreadable.is_some() || progress.unwritable.is_some();
        if progress.caught_up || has_failed || missed >= HOLDER_ATTEMPTS {
            return Ok(progress);
        }
    }
}

async fn poll(
    connection: &Connection,
    request: CopyAuditTrailRequest,
) -> Result<CopyAuditTrailResponse, Failure> {
    connection.call(request).await
}

fn problem_of(progress: CopyAuditTrailResponse) -> Option<String> {
    progress
        .unreadable
        .or(progress.unwritable)
        .or(progress.holder_unavailable)
}
