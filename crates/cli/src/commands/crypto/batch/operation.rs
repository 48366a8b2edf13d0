//! Converts items to the requests of the four batch operations, and their responses to outcomes.

use kms_proto::kms::v1::{
    BatchDecryptItem, BatchDecryptRequest, BatchEncryptItem, BatchEncryptRequest, BatchGenerateDataKeyItem,
    BatchGenerateDataKeyRequest, BatchReEncryptItem, BatchReEncryptRequest,
};
use zeroize::Zeroizing;

use super::entry::{Blobs, Item, LineError, Outcome};
use crate::connection::Connection;
use crate::failure::Failure;

/// The largest response of a batch operation.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// A batch operation with its shared parameters, as a request without items.
pub(super) enum Operation {
    Encrypt(BatchEncryptRequest),
    Decrypt(BatchDecryptRequest),
    ReEncrypt(BatchReEncryptRequest),
    GenerateDataKey(BatchGenerateDataKeyRequest),
}

impl Operation {
    /// Sends one request, and returns an outcome for each item.
    pub(super) async fn call(&self, node: &Connection, items: &[&Item]) -> Result<Vec<Outcome>, Failure> {
        let outcomes = match self {
            Self::Encrypt(shared) => Box::pin(encrypt(node, shared.clone(), items)).await?,
            Self::Decrypt(shared) => Box::pin(decrypt(node, shared.clone(), items)).await?,
            Self::ReEncrypt(shared) => Box::pin(re_encrypt(node, shared.clone(), items)).await?,
            Self::GenerateDataKey(shared) => Box::pin(generate(node, shared.clone(), items)).await?,
        };
        let outcomes = outcomes.filter(|outcomes| outcomes.len() == items.len());
        outcomes.ok_or(Failure::Incomplete("result for every item"))
    }
}

/// The outcomes of a call, or `None` if a result has neither an error nor its blobs.
type Outcomes = Result<Option<Vec<Outcome>>, Failure>;

fn outcome(code: Option<String>, message: Option<String>, blobs: Option<Blobs>) -> Option<Outcome> {
    match code {
        Some(code) => Some(Err(LineError { code, message })),
        None => blobs.map(Ok),
    }
}

fn only_ciphertext(ciphertext: Vec<u8>) -> Blobs {
    Blobs {
        plaintext: None,
        ciphertext: Some(ciphertext),
    }
}

async fn encrypt(node: &Connection, mut request: BatchEncryptRequest, items: &[&Item]) -> Outcomes {
    request.items.extend(items.iter().map(|item| BatchEncryptItem {
        plaintext: item.blob.to_vec(),
        encryption_context: item.context.clone(),
    }));
    let results = node.call_large(request, RESPONSE_BYTES_MAX).await?.results;
    let outcomes = results.into_iter().map(|result| {
        let blobs = result.ciphertext_blob.map(only_ciphertext);
        outcome(result.error_code, result.error_message, blobs)
    });
    Ok(outcomes.collect())
}

async fn decrypt(node: &Connection, mut request: BatchDecryptRequest, items: &[&Item]) -> Outcomes {
    request.items.extend(items.iter().map(|item| BatchDecryptItem {
        ciphertext_blob: item.blob.to_vec(),
        encryption_context: item.context.clone(),
    }));
    let results = node.call_large(request, RESPONSE_BYTES_MAX).await?.results;
    let outcomes = results.into_iter().map(|result| {
        let blobs = result.plaintext.map(|plaintext| Blobs {
            plaintext: Some(Zeroizing::new(plaintext)),
            ciphertext: None,
        });
        outcome(result.error_code, result.error_message, blobs)
    });
    Ok(outcomes.collect())
}

async fn re_encrypt(node: &Connection, mut request: BatchReEncryptRequest, items: &[&Item]) -> Outcomes {
    request.items.extend(items.iter().map(|item| BatchReEncryptItem {
        ciphertext_blob: item.blob.to_vec(),
        source_encryption_context: item.context.clone(),
        destination_encryption_context: item.destination_context.clone().unwrap_or_default(),
    }));
    let results = node.call_large(request, RESPONSE_BYTES_MAX).await?.results;
    let outcomes = results.into_iter().map(|result| {
        let blobs = result.ciphertext_blob.map(only_ciphertext);
        outcome(result.error_code, result.error_message, blobs)
    });
    Ok(outcomes.collect())
}

async fn generate(node: &Connection, mut request: BatchGenerateDataKeyRequest, items: &[&Item]) -> Outcomes {
    request
        .items
        .extend(items.iter().map(|item| BatchGenerateDataKeyItem {
            encryption_context: item.context.clone(),
        }));
    let results = node.call_large(request, RESPONSE_BYTES_MAX).await?.results;
    let outcomes = results.into_iter().map(|result| {
        let both = result.plaintext.map(Zeroizing::new).zip(result.ciphertext_blob);
        let blobs = both.map(|(plaintext, ciphertext)| Blobs {
            plaintext: Some(plaintext),
            ciphertext: Some(ciphertext),
        });
        outcome(result.error_code, result.error_message, blobs)
    });
    Ok(outcomes.collect())
}
