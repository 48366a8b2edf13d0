//! Sends a snapshot in chunks. An interrupted transfer resumes at the first missing chunk.

use std::time::Duration;

use kms_proto::internal::raft::v1 as pb;
use kms_storage::{ProgressLog, SnapshotChunk, SnapshotReader};
use openraft::errors::{NetworkError, StreamingError};
use openraft::raft::SnapshotResponse;

use super::peer::{CallError, Peer};
use super::raft_network::broken_transfer;
use super::snapshot_transfers::{SnapshotTransfers, TransferAttempt};
use crate::settings::transfer_time;
use crate::state_machine::{RaftSnapshot, SnapshotData, blocking};
use crate::type_config::{TypeConfig, Vote};
use crate::wire::{log_id_to_pb, stored_membership_to_pb, vote_from_pb, vote_to_pb};

/// Timeout for one chunk, in addition to its transfer time.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

/// Consecutive failed calls after which the transfer is abandoned. openraft then starts another, which
/// resumes this one.
const FAILURES_MAX: u32 = 10;

/// Delay after a failed call.
const PAUSE: Duration = Duration::from_millis(200);

type Failed = StreamingError<TypeConfig>;

/// Transfers a snapshot for as long as it makes progress. The peer then has `timeout` to install it.
pub(super) async fn send(
    peer: &Peer,
    transfers: &SnapshotTransfers,
    vote: Vote,
    snapshot: RaftSnapshot,
    timeout: Duration,
) -> Result<SnapshotResponse<TypeConfig>, Failed> {
    let SnapshotData::Stored(reader) = snapshot.snapshot else {
        return Err(failed("this node has no readable snapshot to send"));
    };
    let name = reader.info().name().to_owned();
    let last_log_id = snapshot.meta.last_log_id.as_ref().map(log_id_to_pb);

    let offer = pb::OfferSnapshotRequest {
        header: None,
        last_log_id,
        snapshot_name: name.clone(),
    };
    let attempt = transfers.start(peer.node_id(), &name, reader.chunks());
    // The file stays open until the peer has installed the snapshot.
    let _reader = transfer(peer, reader, &offer, &attempt).await?;

    let message = pb::InstallSnapshotRequest {
        header: peer.header(),
        vote: Some(vote_to_pb(&vote)),
        snapshot_name: name,
        last_log_id,
        membership: Some(stored_membership_to_pb(&snapshot.meta.last_membership)),
    };
    let installed: pb::InstallSnapshotResponse = peer
        .call(message, timeout, |mut client, request| async move {
            client.install_snapshot(request).await
        })
        .await
        .map_err(broken_transfer)?;
    let vote = vote_from_pb(installed.vote.as_ref()).map_err(|error| failed(&error.to_string()))?;
    Ok(SnapshotResponse::new(vote))
}

/// Offers the snapshot and sends the chunks that the peer requests, until it has them all. Returns the reader.
async fn transfer(
    peer: &Peer,
    mut reader: Box<SnapshotReader>,
    offer: &pb::OfferSnapshotRequest,
    attempt: &TransferAttempt<'_>,
) -> Result<Box<SnapshotReader>, Failed> {
    let total = reader.chunks();
    let mut next = None;
    let mut failures = 0;
    let mut log = ProgressLog::start("sending a snapshot", "chunks");
    while next != Some(total) {
        let progress = match next {
            None => offer_snapshot(peer, offer.clone()).await,
            Some(number) => {
                let (chunk, back) = read_chunk(reader, number).await?;
                reader = back;
                send_chunk(peer, &offer.snapshot_name, chunk).await
            }
        };

        match progress {
            Ok(progress) => {
                failures = 0;
                let received = progress.next_chunk.min(total);
                log.advance(received.saturating_sub(next.unwrap_or(received)));
                attempt.record(received);
                next = Some(received);
            }
            Err(error) if failures == FAILURES_MAX => {
                return Err(broken_transfer(error));
            }
            Err(error) => {
                tracing::debug!(%error, "failed to send a snapshot chunk; retrying");
                failures += 1;
                tokio::time::sleep(PAUSE).await;
                // Repeat the offer to learn which chunk the peer needs.
                next = None;
            }
        }
    }
    Ok(reader)
}

async fn offer_snapshot(
    peer: &Peer,
    mut message: pb::OfferSnapshotRequest,
) -> Result<pb::SnapshotProgress, CallError> {
    message.header = peer.header();
    peer.call(message, CHUNK_TIMEOUT, |mut client, request| async move {
        client.offer_snapshot(request).await
    })
    .await
}

async fn send_chunk(
    peer: &Peer,
    name: &str,
    chunk: SnapshotChunk,
) -> Result<pb::SnapshotProgress, CallError> {
    let message = pb::SnapshotChunk {
        header: peer.header(),
        snapshot_name: name.to_owned(),
        number: chunk.number,
        total: chunk.total,
        data: chunk.bytes,
        checksum: chunk.checksum.to_vec().into(),
    };
    let timeout = CHUNK_TIMEOUT + transfer_time(message.data.len());
    peer.call(message, timeout, |mut client, request| async move {
        client.send_snapshot_chunk(request).await
    })
    .await
}

async fn read_chunk(
    mut reader: Box<SnapshotReader>,
    number: u64,
) -> Result<(SnapshotChunk, Box<SnapshotReader>), Failed> {
    let read = blocking(move || Ok((reader.chunk(number)?, reader))).await;
    read.map_err(|error| failed(&error.to_string()))
}

fn failed(text: &str) -> Failed {
    StreamingError::Network(NetworkError::from_string(text))
}
