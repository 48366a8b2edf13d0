//! Moves the secrets in rows to the current wrapping key, slowly enough that callers do not notice.

use super::{Hierarchy, POLL_INTERVAL};
use kms_domain::model::key_hierarchy::{RewrapSecrets, RewrappedRow};
use kms_domain::{Command, Row, RowKey, State};
use kms_keyring::Keyring;
use kms_platform::errors::{OperationError, blocking};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The most rows in one command. With [`PAUSE`], about 400 rows are re-wrapped per second.
const ROWS_PER_COMMAND_MAX: usize = 128;

/// A command takes no further row once its rows have this size. It is then about twice as large.
const ROW_BYTES_PER_COMMAND: usize = 64 << 10;

/// The pause after each command.
const PAUSE: Duration = Duration::from_millis(300);

/// The delay before the state is scanned again, if a row cannot be unwrapped.
const DAMAGE_DELAY: Duration = Duration::from_secs(60);

/// The delay after a command has failed.
const RETRY_DELAY: Duration = Duration::from_secs(2);

pub(super) async fn run(node: Arc<Hierarchy>) {
    loop {
        sleep(POLL_INTERVAL).await;
        if !node.raft.is_leader() || node.raft.view().state.secrets_to_rewrap() == 0 {
            continue;
        }
        match rewrap_all(&node).await {
            Ok(0) => {}
            Ok(_damaged) => sleep(DAMAGE_DELAY).await,
            Err(error) => {
                tracing::warn!(%error, "cannot re-wrap secrets under the current wrapping key");
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Re-wraps every row that needs it, for as long as this node leads. Returns the number of damaged rows.
async fn rewrap_all(node: &Hierarchy) -> Result<usize, OperationError> {
    let state = Arc::clone(&node.read().await?.state);
    node.keyring.verify_region_keys(&state)?;
    let mut remaining = blocking(move || {
        let stale = state.rows().filter(|row| is_stale(&state, row));
        stale.map(|row| row.key()).collect::<Vec<RowKey>>()
    })
    .await?;

    let mut damaged = 0;
    while !remaining.is_empty() && node.raft.is_leader() {
        let keyring = Arc::clone(&node.keyring);
        let view = node.raft.view();
        let batch;
        (batch, remaining) =
            blocking(move || (next_batch(&keyring, &view.state, &mut remaining), remaining)).await?;
        damaged += batch.damaged;

        if !batch.rows.is_empty() {
            node.propose(Command::RewrapSecrets(RewrapSecrets { rows: batch.rows }))
                .await?;
            sleep(PAUSE).await;
        }
    }
    Ok(damaged)
}

#[derive(Default)]
struct Batch {
    rows: Vec<RewrappedRow>,
    damaged: usize,
}

/// Takes rows from `remaining` until a command is full. A damaged row is left as it is, so that its wrapping
/// key stays and the other rows are not held up.
fn next_batch(keyring: &Keyring, state: &State, remaining: &mut Vec<RowKey>) -> Batch {
    let mut batch = Batch::default();
    let mut bytes = 0;
    while batch.rows.len() < ROWS_PER_COMMAND_MAX
        && bytes < ROW_BYTES_PER_COMMAND
        && let Some(key) = remaining.pop()
    {
        let Some(read) = state.row(&key).filter(|row| is_stale(state, row)) else {
            continue;
        };
        match keyring.rewrap_row(state, &read) {
            Ok(secrets) => {
                bytes += kms_raft::encode_row(&read).len();
                batch.rows.push(RewrappedRow { read, secrets });
            }
            Err(error) => {
                tracing::error!(row = ?key, %error, "cannot re-wrap a row, so its wrapping key cannot retire");
                batch.damaged += 1;
            }
        }
    }
    batch
}

fn is_stale(state: &State, row: &Row) -> bool {
    let current = state.region().map(|region| region.wrapping_key);
    row.wrapped()
        .iter()
        .any(|secret| Some(secret.wrapping_key) != current)
}
