//! Sends batches. Each item is recorded in the history as an event of its own.

use crate::chaos::history::{Batch, Ciphertext, Context, Event, Finding, Moment, Name, Operation, Outcome};
use crate::chaos::traffic::calls::{CALL_WITHIN, Calls, await_outcome};
use crate::chaos::validate::ciphertexts::When;
use kms_harness::ledger::within;
use kms_proto::kms::v1::{
    BatchDecryptItem, BatchDecryptRequest, BatchEncryptItem, BatchEncryptRequest, BatchGenerateDataKeyItem,
    BatchGenerateDataKeyRequest, BatchReEncryptItem, BatchReEncryptRequest,
};
use std::sync::Arc;

/// The start of every batch's request id, which distinguishes its audit records from all others.
pub const REQUEST_ID_PREFIX: &str = "chaos-batch-";

/// One item of a batch, as the history describes it.
struct Item {
    key: Name,
    operation: Operation,
    /// The context that its audit record has. For a re-encryption, that is the destination's.
    context: Context,
}

/// A batch that is being sent.
struct Sent {
    /// The single operation under whose name the items are audited.
    audited_as: &'static str,
    request_id: String,
    began: Moment,
    items: Vec<Item>,
}

impl Sent {
    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = within(message, CALL_WITHIN);
        let id = self.request_id.parse().expect("a UUID is valid metadata");
        request.metadata_mut().insert("amz-sdk-invocation-id", id);
        request
    }
}

/// Returns the context of the item at `index`. Some items of a batch share an audit record, and some do not.
fn context_of(index: usize) -> Context {
    Context::from([("part".to_owned(), (index % 3).to_string())])
}

impl Calls<'_> {
    fn begin(&self, audited_as: &'static str, items: impl Iterator<Item = Item>) -> Sent {
        Sent {
            audited_as,
            request_id: format!("{REQUEST_ID_PREFIX}{}", uuid::Uuid::new_v4()),
            began: self.history.now(),
            items: items.collect(),
        }
    }

    /// Records an event for each item, and the successes that the audit trail must count. Returns each result
    /// with its outcome, or the outcome of a call that failed as a whole.
    fn end<R>(
        &self,
        sent: Sent,
        results: Result<Vec<R>, Outcome>,
        error_code: fn(&R) -> &Option<String>,
    ) -> Result<Vec<(Outcome, R)>, Outcome> {
        let ended = self.history.now();
        let outcome_of = |result| {
            error_code(result)
                .clone()
                .map_or(Outcome::Acknowledged, Outcome::Refused)
        };
        let outcomes: Vec<Outcome> = match &results {
            Ok(results) => results.iter().map(outcome_of).collect(),
            Err(outcome) => vec![outcome.clone(); sent.items.len()],
        };
        if outcomes.len() != sent.items.len() {
            let what = format!(
                "{}: {} for {} items",
                sent.request_id,
                outcomes.len(),
                sent.items.len()
            );
            self.history
                .finding(Finding::new("a batch has one result for each item", what));
        }
        let mut batch = Batch {
            region: self.region.clone(),
            node: self.node,
            ended: std::time::SystemTime::now(),
            request_id: sent.request_id,
            acknowledged: Default::default(),
        };
        for (item, outcome) in sent.items.into_iter().zip(&outcomes) {
            if *outcome == Outcome::Acknowledged {
                *batch
                    .acknowledged
                    .entry((sent.audited_as.to_owned(), item.context))
                    .or_default() += 1;
            }
            self.history.event(Event {
                region: self.region.clone(),
                key: item.key,
                operation: item.operation,
                began: sent.began,
                ended,
                outcome: outcome.clone(),
            });
        }
        let results = results?;
        self.history.batch(batch);
        Ok(outcomes.into_iter().zip(results).collect())
    }

    /// Records the ciphertext of the item at `index`, if the item succeeded.
    fn keep(&self, key: &Name, index: usize, outcome: &Outcome, blob: Option<Vec<u8>>, plaintext: Vec<u8>) {
        if *outcome == Outcome::Acknowledged {
            self.history.ciphertext(Ciphertext {
                key: key.clone(),
                region: self.region.clone(),
                blob: blob.unwrap_or_default(),
                context: context_of(index),
                plaintext,
            });
        }
    }

    /// Calls BatchEncrypt and records the ciphertexts.
    pub async fn batch_encrypt(&mut self, key: &Name, plaintexts: Vec<Vec<u8>>) -> Result<(), Outcome> {
        let items = plaintexts
            .iter()
            .enumerate()
            .map(|(index, plaintext)| BatchEncryptItem {
                plaintext: plaintext.clone(),
                encryption_context: context_of(index),
            });
        let request = BatchEncryptRequest {
            key_id: key.to_string(),
            items: items.collect(),
            ..Default::default()
        };
        let sent = self.begin(
            "Encrypt",
            items_under(key, plaintexts.len(), |_| Operation::BatchEncrypt),
        );
        let response = await_outcome(self.kms.batch_encrypt(sent.request(request))).await;
        let results = self.end(sent, response.map(|all| all.results), |result| &result.error_code)?;
        for (index, ((outcome, result), plaintext)) in results.into_iter().zip(plaintexts).enumerate() {
            self.keep(key, index, &outcome, result.ciphertext_blob, plaintext);
        }
        Ok(())
    }

    /// Calls BatchGenerateDataKey and records each data key as a ciphertext.
    pub async fn batch_generate_data_key(&mut self, key: &Name, count: usize) -> Result<(), Outcome> {
        let items = (0..count).map(|index| BatchGenerateDataKeyItem {
            encryption_context: context_of(index),
        });
        let request = BatchGenerateDataKeyRequest {
            key_id: key.to_string(),
            key_spec: Some("AES_256".to_owned()),
            items: items.collect(),
            ..Default::default()
        };
        let sent = self.begin(
            "GenerateDataKey",
            items_under(key, count, |_| Operation::BatchGenerateDataKey),
        );
        let response = await_outcome(self.kms.batch_generate_data_key(sent.request(request))).await;
        let results = self.end(sent, response.map(|all| all.results), |result| &result.error_code)?;
        for (index, (outcome, result)) in results.into_iter().enumerate() {
            self.keep(
                key,
                index,
                &outcome,
                result.ciphertext_blob,
                result.plaintext.unwrap_or_default(),
            );
        }
        Ok(())
    }

    /// Calls BatchReEncrypt and records the new ciphertexts with the plaintexts of the old ones.
    pub async fn batch_re_encrypt(&mut self, key: &Name, sources: &[Arc<Ciphertext>]) -> Result<(), Outcome> {
        let items = sources
            .iter()
            .enumerate()
            .map(|(index, source)| BatchReEncryptItem {
                ciphertext_blob: source.blob.clone(),
                source_encryption_context: source.context.clone(),
                destination_encryption_context: context_of(index),
            });
        let request = BatchReEncryptRequest {
            destination_key_id: key.to_string(),
            items: items.collect(),
            ..Default::default()
        };
        let operation = |index: usize| Operation::BatchReEncrypt {
            from: sources[index].key.clone(),
        };
        let sent = self.begin("ReEncrypt", items_under(key, sources.len(), operation));
        let response = await_outcome(self.kms.batch_re_encrypt(sent.request(request))).await;
        let results = self.end(sent, response.map(|all| all.results), |result| &result.error_code)?;
        for (index, ((outcome, result), source)) in results.into_iter().zip(sources).enumerate() {
            // The final decryption of the new ciphertext checks a success. A rejection needs a reason.
            self.check(source, &outcome, Some(&source.plaintext), When::Running);
            self.keep(
                key,
                index,
                &outcome,
                result.ciphertext_blob,
                source.plaintext.clone(),
            );
        }
        Ok(())
    }

    /// Calls BatchDecrypt and checks the results immediately. The item at `spoiled` is sent with a wrong
    /// encryption context, and must fail alone.
    pub async fn batch_decrypt(
        &mut self,
        ciphertexts: &[Arc<Ciphertext>],
        spoiled: usize,
    ) -> Result<(), Outcome> {
        let items = ciphertexts.iter().enumerate().map(|(index, ciphertext)| Item {
            key: ciphertext.key.clone(),
            operation: Operation::BatchDecrypt,
            context: if index == spoiled {
                Context::from([("part".to_owned(), "wrong".to_owned())])
            } else {
                ciphertext.context.clone()
            },
        });
        let sent = self.begin("Decrypt", items);
        let items = ciphertexts
            .iter()
            .zip(&sent.items)
            .map(|(ciphertext, item)| BatchDecryptItem {
                ciphertext_blob: ciphertext.blob.clone(),
                encryption_context: item.context.clone(),
            });
        let request = BatchDecryptRequest {
            items: items.collect(),
            ..Default::default()
        };
        let response = await_outcome(self.kms.batch_decrypt(sent.request(request))).await;
        let results = self.end(sent, response.map(|all| all.results), |result| &result.error_code)?;
        for (index, ((outcome, result), ciphertext)) in results.into_iter().zip(ciphertexts).enumerate() {
            if index != spoiled {
                self.check(ciphertext, &outcome, result.plaintext.as_deref(), When::Running);
            } else if outcome == Outcome::Acknowledged || result.plaintext.is_some() {
                let what = format!("{}: an item was decrypted in {}", ciphertext.key, self.region);
                self.history
                    .finding(Finding::new("a wrong encryption context fails its item", what));
            }
        }
        Ok(())
    }
}

/// Describes `count` items that encrypt under `key`.
fn items_under(
    key: &Name,
    count: usize,
    operation: impl Fn(usize) -> Operation,
) -> impl Iterator<Item = Item> {
    (0..count).map(move |index| Item {
        key: key.clone(),
        operation: operation(index),
        context: context_of(index),
    })
}
