//! Keeps the trails of nodes that leave the region: copies them before removal, deletes the copies at the end
//! of their retention, and records that an operator has acknowledged a loss.

use super::Audit;
use super::peers::{Client, read_from};
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1::{CopyAuditTrailResponse, ReadAuditTrailResponse};
use kms_trail::{Head, Note, changes_of, link_of, node_of};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep, timeout};

/// How long a request waits for a copy to make progress.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a complete copy waits for the node to be removed. After the removal it fetches the last lines.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(120);

/// The time that a removed node is given to record the calls that were in flight.
const LAST_CALLS_DELAY: Duration = Duration::from_millis(500);

const PAUSE: Duration = Duration::from_millis(100);

/// The number of consecutive failed reads after which a trail counts as unreadable.
const READ_ATTEMPTS: usize = 3;

/// The amount of lines, in bytes, that is collected for one file of a copy.
const SEGMENT_BYTES: usize = 8 << 20;

/// The copies in progress on this node, by source node id.
pub(super) type Copies = BTreeMap<u64, watch::Receiver<Progress>>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Progress {
    Copying,
    AwaitingRemoval,
    Finished,
    /// The source cannot be read.
    Unreadable(String),
    /// This node cannot write the copy.
    Unwritable(String),
}

impl From<io::Error> for Progress {
    fn from(error: io::Error) -> Self {
        Self::Unwritable(error.to_string())
    }
}

/// Starts copying a node's trails to this node, unless that is already in progress, and reports the progress.
pub(super) async fn copy_here(audit: &Arc<Audit>, node: u64) -> CopyAuditTrailResponse {
    let mut progress = {
        let mut copies = audit.copies();
        match copies.get(&node) {
            Some(progress) => progress.clone(),
            None => match audit.client_of(node) {
                Ok(client) => {
                    let (sender, progress) = watch::channel(Progress::Copying);
                    copies.insert(node, progress.clone());
                    tokio::spawn(run(Arc::clone(audit), node, client, sender));
                    progress
                }
                Err(_) if !audit.is_member(node) && audit.former.last(node) > 0 => {
                    watch::channel(Progress::Finished).1
                }
                Err(problem) => watch::channel(Progress::Unreadable(problem)).1,
            },
        }
    };
    drop(timeout(POLL_TIMEOUT, progress.wait_for(|now| *now != Progress::Copying)).await);
    let mut response = CopyAuditTrailResponse::default();
    match progress.borrow().clone() {
        Progress::Copying => {}
        Progress::AwaitingRemoval => response.caught_up = true,
        Progress::Finished => (response.caught_up, response.finished) = (true, true),
        Progress::Unreadable(problem) => response.unreadable = Some(problem),
        Progress::Unwritable(problem) => response.unwritable = Some(problem),
    }
    response
}

async fn run(audit: Arc<Audit>, node: u64, client: Client, progress: watch::Sender<Progress>) {
    let copying = follow_until_removed(&audit, node, &client, &progress);
    let end = copying.await.err().unwrap_or(Progress::Finished);
    if matches!(end, Progress::Unwritable(_)) && audit.is_member(node) {
        // The source still has its trail, and a partial copy would only waste scarce disk space.
        for trail in [changes_of(node), node] {
            if let Err(error) = block_in_place(|| audit.former.remove(trail)) {
                tracing::warn!(node, %error, "cannot delete the partial copy of an audit trail");
            }
        }
    }
    tracing::info!(node, outcome = ?end, "the copying of an audit trail has ended");
    audit.copies().remove(&node);
    progress.send_replace(end);
}

async fn follow_until_removed(
    audit: &Audit,
    node: u64,
    client: &Client,
    progress: &watch::Sender<Progress>,
) -> Result<(), Progress> {
    let mut trails = fetch(client, None, u64::MAX).await?.other_trails;
    trails.push(node);
    let catch_up = || audit.catch_up_all(client, node, &trails);
    catch_up().await?;

    progress.send_replace(Progress::AwaitingRemoval);
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    while audit.is_member(node) {
        if Instant::now() >= deadline {
            // The next attempt continues the copy.
            return Err(Progress::AwaitingRemoval);
        }
        sleep(PAUSE).await;
    }

    progress.send_replace(Progress::Copying);
    // Fetch once immediately, because an operator may now stop the node at any moment.
    let mut last_lines = catch_up().await;
    if last_lines.is_ok() {
        sleep(LAST_CALLS_DELAY).await;
        last_lines = catch_up().await;
    }

    for trail in &trails {
        if let Some((sequence, digest)) = block_in_place(|| audit.former.head(*trail))? {
            let note = Note::TrailCopied(Head {
                region: audit.region.clone(),
                node: *trail,
                sequence,
                digest,
            });
            audit.trail.note_to_sign(&note).await.map_err(io::Error::other)?;
        }
    }
    audit.sign().await;
    last_lines
}

async fn fetch(client: &Client, trail: Option<u64>, from: u64) -> Result<ReadAuditTrailResponse, Progress> {
    for _ in 1..READ_ATTEMPTS {
        match read_from(Ok(client.clone()), trail, from).await {
            Ok(response) => return Ok(response),
            Err(_) => sleep(PAUSE).await,
        }
    }
    read_from(Ok(client.clone()), trail, from)
        .await
        .map_err(Progress::Unreadable)
}

impl Audit {
    /// Deletes the copies whose newest line is older than the retention period.
    pub(super) async fn expire_copies(&self) {
        let Some(now) = self.clock.confirmed() else {
            return;
        };
        let is_old = |ms: u64| now.0.saturating_sub(ms) > self.keep_ms;
        for trail in self.former.trails() {
            let node = node_of(trail);
            if !self.former.latest_ms(node).is_some_and(is_old) || self.copies().contains_key(&node) {
                continue;
            }
            if !self.is_member(node) {
                if self
                    .trail
                    .note_to_sign(&Note::CopyExpired { node })
                    .await
                    .is_err()
                {
                    return;
                }
                self.sign().await;
            }
            let remove = || {
                self.former
                    .remove(changes_of(node))
                    .and_then(|()| self.former.remove(node))
            };
            if let Err(error) = block_in_place(remove) {
                tracing::warn!(node, %error, "cannot delete the expired copy of an audit trail");
            }
        }
    }

    /// Writes a signed note that an operator accepts the loss of a former node's trail.
    ///
    /// # Errors
    /// Fails if the node is still a member, or the note cannot be written.
    pub async fn acknowledge_loss(
        &self,
        node: u64,
        operator: &str,
        reason: String,
    ) -> Result<(), OperationError> {
        if self.is_member(node) {
            let problem =
                format!("node {node} is a member of the region; only a former node's trail can be lost");
            return Err(KmsError::Validation(problem).into());
        }
        let note = Note::LossAcknowledged {
            node,
            operator: operator.to_owned(),
            reason,
        };
        let written = self.trail.note_to_sign(&note).await;
        written.map_err(|error| OperationError::Unavailable(error.to_string()))?;
        self.sign().await;
        Ok(())
    }

    fn copies(&self) -> MutexGuard<'_, Copies> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stops a copy before it fills the disk, which usually holds the Raft log too. Lines are stored twice
    /// while they are compressed.
    fn check_free_space(&self, bytes: u64) -> Result<(), Progress> {
        let space = self.reserve.space();
        let needed = 2 * bytes + space.reserved_bytes_max;
        match space.free_bytes {
            Some(free) if free < needed => Err(Progress::Unwritable(format!(
                "the disk has {free} bytes free, and the copy needs {needed} to continue"
            ))),
            _ => Ok(()),
        }
    }

    async fn catch_up_all(&self, client: &Client, node: u64, trails: &[u64]) -> Result<(), Progress> {
        for trail in trails {
            self.catch_up(client, (*trail != node).then_some(*trail), *trail)
                .await?;
        }
        Ok(())
    }

    /// Copies the lines that the source has now and the copy lacks.
    async fn catch_up(&self, client: &Client, selected: Option<u64>, trail: u64) -> Result<(), Progress> {
        let from = self.former.last(trail) + 1;
        let mut response = fetch(client, selected, from).await?;
        let first = response
            .lines
            .split(|byte| *byte == b'\n')
            .next()
            .and_then(link_of);
        if first.is_some_and(|first| first.sequence > from) {
            // The source has expired lines since an earlier attempt. The gap would look like tampering.
            block_in_place(|| self.former.remove(trail))?;
        }

        let last = response.last;
        let mut lines = Vec::new();
        loop {
            let is_done = response.lines.is_empty() || response.next > last;
            lines.append(&mut response.lines);
            if !lines.is_empty() && (is_done || lines.len() >= SEGMENT_BYTES) {
                self.check_free_space(lines.len() as u64)?;
                block_in_place(|| self.former.append(trail, &lines))?;
                lines.clear();
            }

            if is_done {
                return Ok(());
            }
            response = fetch(client, selected, response.next).await?;
        }
    }
}
