//! Measures how much Encrypt slows down while the same node generates RSA-4096 keys at its maximum rate.

use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::{Figure, Threshold, median};
use kms_harness::load::LoadResult;
use kms_proto::kms::v1::CreateKeyRequest;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

/// The number of callers that create keys: enough to fill the node's workers and queue. More would be
/// throttled.
const GENERATORS: usize = 18;

/// The number and length of the measurement rounds.
#[derive(Debug, Clone, Copy)]
pub struct Turns {
    /// The number of rounds. Each runs a load without key generation and then one with it.
    pub count: usize,
    /// The duration of one load run.
    pub load: Duration,
    /// The pause after a round, in which the node finishes the keys that it has started.
    pub rest: Duration,
}

/// Measures Encrypt during key generation, relative to the undisturbed rate just before.
///
/// # Errors
/// Fails if a caller panics.
pub async fn encrypt_beside_generation(
    leader: &Connections,
    fixture: &Arc<Fixture>,
    turns: Turns,
) -> anyhow::Result<Vec<Figure>> {
    let encrypt = || leader.closed(Operation::Encrypt, fixture, CALLERS, turns.load);
    let created = Arc::new(AtomicU32::new(0));
    let mut ratios = Vec::new();
    let mut beside: Option<LoadResult> = None;
    for _ in 0..turns.count {
        let without = encrypt().await?.per_second().max(1.0);
        let storm = storm(leader, &created);
        let measured = encrypt().await?;
        drop(storm);
        ratios.push(measured.per_second() / without);
        match &mut beside {
            Some(all) => all.add(&measured)?,
            None => beside = Some(measured),
        }
        tokio::time::sleep(turns.rest).await;
    }
    let figure = beside.map(|measured| {
        Figure::rate("Encrypt 1 KiB during RSA-4096 key generation", &measured)
            .by("without key generation", median(&ratios))
            // Key generation may use half of the processors.
            .ratio_must_be(Threshold::AtLeast(0.5))
    });
    let keys = f64::from(created.load(Ordering::Relaxed));
    let created = Figure::plain("RSA-4096 keys generated meanwhile", keys, "keys");
    Ok(figure.into_iter().chain([created]).collect())
}

/// Creates keys and counts them until the returned tasks are dropped.
fn storm(leader: &Connections, created: &Arc<AtomicU32>) -> JoinSet<()> {
    let mut callers = JoinSet::new();
    for caller in 0..GENERATORS {
        let (mut kms, created) = (leader.client(caller), Arc::clone(created));
        callers.spawn(async move {
            loop {
                let request = CreateKeyRequest {
                    key_spec: Some("RSA_4096".to_owned()),
                    key_usage: Some("SIGN_VERIFY".to_owned()),
                    ..Default::default()
                };
                if kms.create_key(request).await.is_ok() {
                    created.fetch_add(1, Ordering::Relaxed);
                }
                // A throttled request returns at once. Without a pause, the retries would become the load.
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
    }
    callers
}
