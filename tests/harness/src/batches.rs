//! Builds and checks requests of the batch operations.

use crate::calls::CALL;
use crate::client::Kms;
use crate::ledger::within;
use kms_proto::kms::v1::{
    BatchDecryptItem, BatchDecryptRequest, BatchEncryptItem, BatchEncryptRequest, BatchEncryptResponse,
    BatchGenerateDataKeyItem, BatchGenerateDataKeyRequest, BatchReEncryptItem, BatchReEncryptRequest,
    DecryptRequest,
};
use std::collections::BTreeMap;

pub fn row(number: usize) -> BTreeMap<String, String> {
    [("row".to_owned(), number.to_string())].into()
}

/// A request whose item `n` has the plaintext `n`, and one of `contexts` encryption contexts.
pub fn numbered(key_id: &str, items: usize, contexts: usize) -> BatchEncryptRequest {
    let items = (0..items).map(|number| BatchEncryptItem {
        plaintext: number.to_string().into_bytes(),
        encryption_context: row(number % contexts),
    });
    BatchEncryptRequest {
        key_id: key_id.to_owned(),
        items: items.collect(),
        ..Default::default()
    }
}

/// Counts the results by error code, and the successes as `ok`.
pub fn outcomes(response: &BatchEncryptResponse) -> BTreeMap<&str, usize> {
    let mut counts = BTreeMap::new();
    for result in &response.results {
        assert_ne!(result.ciphertext_blob.is_some(), result.error_code.is_some());
        *counts
            .entry(result.error_code.as_deref().unwrap_or("ok"))
            .or_default() += 1;
    }
    counts
}

/// Sends `items` through all four operations, from the key `first` to the key `second`. Every item must
/// succeed in its position, and the single Decrypt must accept the ciphertexts.
pub async fn round_trip(kms: &mut Kms, first: &str, second: &str, items: usize) -> anyhow::Result<()> {
    const CONTEXTS: usize = 3;
    let encrypted = kms
        .batch_encrypt(within(numbered(first, items, CONTEXTS), CALL))
        .await?
        .into_inner();
    anyhow::ensure!(
        outcomes(&encrypted) == [("ok", items)].into(),
        "{:?}",
        outcomes(&encrypted)
    );
    assert!(encrypted.key_id().ends_with(first));

    let moving = (encrypted.results.into_iter().enumerate()).map(|(number, result)| BatchReEncryptItem {
        ciphertext_blob: result.ciphertext_blob.unwrap_or_default(),
        source_encryption_context: row(number % CONTEXTS),
        ..Default::default()
    });
    let request = BatchReEncryptRequest {
        destination_key_id: second.to_owned(),
        destination_encryption_context: row(7),
        items: moving.collect(),
        ..Default::default()
    };
    let moved = kms.batch_re_encrypt(within(request, CALL)).await?.into_inner();
    let mut expected = Vec::new();
    for (number, result) in moved.results.iter().enumerate() {
        anyhow::ensure!(result.source_key_id().ends_with(first), "{result:?}");
        expected.push((result.ciphertext_blob().to_vec(), number.to_string().into_bytes()));
    }
    assert!(moved.key_id().ends_with(second) && expected.len() == items);

    let request = BatchGenerateDataKeyRequest {
        key_id: second.to_owned(),
        key_spec: Some("AES_256".to_owned()),
        encryption_context: row(7),
        items: vec![BatchGenerateDataKeyItem::default(); items],
        ..Default::default()
    };
    let generated = kms
        .batch_generate_data_key(within(request, CALL))
        .await?
        .into_inner();
    let data_keys: BTreeMap<_, _> = (generated.results.iter())
        .map(|result| (result.plaintext().to_vec(), result.ciphertext_blob().to_vec()))
        .collect();
    anyhow::ensure!(
        data_keys.len() == items && data_keys.keys().all(|key| key.len() == 32),
        "a data key is missing or repeated"
    );
    expected.extend(
        data_keys
            .into_iter()
            .map(|(plaintext, ciphertext)| (ciphertext, plaintext)),
    );

    for expected in expected.chunks(items) {
        let ciphertexts = expected.iter().map(|(ciphertext, _)| BatchDecryptItem {
            ciphertext_blob: ciphertext.clone(),
            ..Default::default()
        });
        let request = BatchDecryptRequest {
            encryption_context: row(7),
            items: ciphertexts.collect(),
            ..Default::default()
        };
        let decrypted = kms
            .batch_decrypt(within(request, CALL))
            .await?
            .into_inner()
            .results;
        assert_eq!(decrypted.len(), items);
        for (result, (_, plaintext)) in decrypted.iter().zip(expected) {
            anyhow::ensure!(result.error_code.is_none(), "{}", result.error_message());
            assert!(result.plaintext() == plaintext && result.key_id().ends_with(second));
        }
        let single = DecryptRequest {
            ciphertext_blob: Some(expected[0].0.clone()),
            encryption_context: row(7),
            ..Default::default()
        };
        assert_eq!(
            kms.decrypt(within(single, CALL)).await?.into_inner().plaintext,
            expected[0].1
        );
    }
    Ok(())
}
