//! Background callers, and the check that the audit trail has a record of each request that they sent.

use crate::calls::{CALL, SETTLED};
use crate::client::{Kms, exception};
use crate::ledger::within;
use crate::wait::until_true;
use kms_proto::kms::v1::{DescribeKeyRequest, EncryptRequest, UpdateKeyDescriptionRequest};
use kms_trail::{CALL as OUTCOME, Event, INTENT};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tonic::Status;

/// Tasks that send requests until stopped. They record the id of each request that got a response, and
/// whether it was a change.
pub struct Callers {
    stop: Arc<AtomicBool>,
    responses: Arc<AtomicUsize>,
    tasks: JoinSet<BTreeMap<String, bool>>,
}

impl Callers {
    pub fn start(clients: &[Kms], key_id: &str, count: usize) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let responses = Arc::new(AtomicUsize::new(0));
        let mut tasks = JoinSet::new();
        for caller in 0..count {
            let (mut kms, stop) = (clients[caller % clients.len()].clone(), Arc::clone(&stop));
            let key_id = key_id.to_owned();
            let responses = Arc::clone(&responses);
            tasks.spawn(async move {
                let mut answered = BTreeMap::new();
                for call in 0.. {
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    let id = format!("{caller}-{call}");
                    let is_change = call % 3 == 0;
                    match send_request(&mut kms, &key_id, &id, call).await {
                        // Two errors have no record: a transport error, which is not a node's response, and
                        // the response that the trail cannot be written.
                        Err(status)
                            if exception(&status).is_empty()
                                || status.message().contains("the audit trail") =>
                        {
                            tokio::time::sleep(Duration::from_millis(20)).await;
                        }
                        _ => {
                            answered.insert(id, is_change);
                            responses.fetch_add(1, Ordering::Relaxed);
                        }
                    }
                }
                answered
            });
        }
        Self {
            stop,
            responses,
            tasks,
        }
    }

    /// Waits until `count` more requests have got a response.
    pub async fn receive(&self, count: usize) -> anyhow::Result<()> {
        let responses = || self.responses.load(Ordering::Relaxed);
        let wanted = responses() + count;
        until_true("more responses", SETTLED, || async { responses() >= wanted }).await
    }

    pub async fn end(mut self) -> anyhow::Result<BTreeMap<String, bool>> {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = BTreeMap::new();
        while let Some(answered) = self.tasks.join_next().await {
            all.extend(answered?);
        }
        Ok(all)
    }
}

/// Sends a change, an Encrypt or a request that is rejected, depending on the counter `call`.
pub async fn send_request(kms: &mut Kms, key_id: &str, id: &str, call: u64) -> Result<(), Status> {
    fn with_request_id<T>(message: T, id: &str) -> tonic::Request<T> {
        let mut request = within(message, CALL);
        let id = id.parse().expect("an id is ASCII");
        request.metadata_mut().insert("amz-sdk-invocation-id", id);
        request
    }
    let key_id = key_id.to_owned();
    match call % 3 {
        0 => {
            let description = call.to_string();
            let request = UpdateKeyDescriptionRequest { key_id, description };
            kms.update_key_description(with_request_id(request, id))
                .await
                .map(drop)
        }
        1 => {
            let request = EncryptRequest {
                key_id,
                plaintext: b"audited".to_vec(),
                ..Default::default()
            };
            kms.encrypt(with_request_id(request, id)).await.map(drop)
        }
        _ => {
            let request = DescribeKeyRequest {
                key_id: "alias/nobody".to_owned(),
                ..Default::default()
            };
            kms.describe_key(with_request_id(request, id)).await.map(drop)
        }
    }
}

/// Checks that each answered request has exactly one record, and that each change also has one intent.
pub fn complete(events: &[Event<'_>], answered: &BTreeMap<String, bool>) -> anyhow::Result<()> {
    let mut kinds: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    let (mut intents, mut outcomes) = (BTreeMap::new(), BTreeMap::new());
    for event in events {
        let counted = kinds
            .entry(event.request_id.as_deref().unwrap_or_default())
            .or_default();
        match &*event.event_type {
            OUTCOME => {
                counted.0 += 1;
                *outcomes.entry(&*event.event_id).or_insert(0) += 1;
            }
            INTENT => {
                counted.1 += 1;
                intents.insert(&*event.event_id, event);
            }
            _ => {}
        }
    }
    for (id, is_change) in answered {
        let found = kinds.get(id.as_str()).copied().unwrap_or_default();
        let expected = (1, usize::from(*is_change));
        anyhow::ensure!(
            found == expected,
            "{id} has {found:?} records and intents, not {expected:?}"
        );
    }
    for (id, intent) in intents {
        let count = outcomes.get(id).copied().unwrap_or(0);
        anyhow::ensure!(count == 1, "a change has {count} outcomes: {intent:?}");
    }
    Ok(())
}
