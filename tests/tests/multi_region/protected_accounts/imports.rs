//! Checks of imported keys, for each stage of a failover in [`super::successor`].

use super::{OWNER, Route, STAND_IN, Sites, encrypt, on};
use kms_harness::imports::import_over_http;
use serde_json::{Value, json};

const MATERIAL: [u8; 32] = [7; 32];

/// A key of the lost region, and a request that decrypts one of its ciphertexts.
pub(super) struct ImportedKey {
    pub(super) arn: String,
    decrypt: Value,
}

impl Sites {
    pub(super) async fn create_imported_key(&self, route: Route, alias: &str) -> anyhow::Result<ImportedKey> {
        let arn = self
            .create_key(route, alias, json!({"Origin": "EXTERNAL"}))
            .await?;
        assert_eq!(self.import(route, &arn, &MATERIAL).await?["KeyId"], arn);

        let blob = self.call(route, "Encrypt", encrypt(alias)).await?["CiphertextBlob"].take();
        let decrypt = json!({"CiphertextBlob": blob});
        Ok(ImportedKey { arn, decrypt })
    }

    pub(super) async fn import(&self, route: Route, key: &str, material: &[u8]) -> anyhow::Result<Value> {
        let call = async |operation: &str, request: Value| self.call(route, operation, request).await;
        Box::pin(import_over_http(call, key, material)).await
    }

    async fn decrypt_says(&self, route: Route, key: &ImportedKey, text: &str) -> anyhow::Result<()> {
        self.expect(route, "Decrypt", key.decrypt.clone(), text).await
    }
}

/// The owner is down, and has not been declared lost. Leaves the key disabled.
pub(super) async fn stop_in_the_outage(sites: &Sites, key: &ImportedKey) -> anyhow::Result<()> {
    let reason = "does not have the imported key material";
    sites.decrypt_says(STAND_IN, key, reason).await?;
    sites
        .expect(STAND_IN, "DescribeKey", on(&key.arn), reason)
        .await?;

    sites.expect(STAND_IN, "DisableKey", on(&key.arn), "{}").await
}

/// Imports the key's material again, and returns a new imported key.
pub(super) async fn import_at_the_successor(sites: &Sites, key: &ImportedKey) -> anyhow::Result<ImportedKey> {
    sites.expect(STAND_IN, "EnableKey", on(&key.arn), "{}").await?;
    let described = sites.call(STAND_IN, "DescribeKey", on(&key.arn)).await?;
    assert_eq!(described["KeyMetadata"]["KeyState"], "PendingImport");
    assert_eq!(described["KeyMetadata"]["OutageProtection"], "at risk: imported");
    sites
        .decrypt_says(STAND_IN, key, &format!("{} is pending import", key.arn))
        .await?;

    let other = sites.import(STAND_IN, &key.arn, &[8; 32]).await;
    let refusal = format!("{other:?}");
    assert!(refusal.contains("IncorrectKeyMaterialException"), "{refusal}");
    assert!(refusal.contains(&key.arn), "{refusal}");

    sites.import(STAND_IN, &key.arn, &MATERIAL).await?;
    let decrypted = sites.call(STAND_IN, "Decrypt", key.decrypt.clone()).await?;
    assert_eq!(decrypted["KeyId"], key.arn);

    sites
        .call(STAND_IN, "DeleteImportedKeyMaterial", on(&key.arn))
        .await?;
    sites.create_imported_key(STAND_IN, "alias/late").await
}

/// The owner has returned. It erases the `deleted` key's material, and receives that of the `late` one.
pub(super) async fn continue_at_the_owner(
    sites: &Sites,
    deleted: &ImportedKey,
    late: &ImportedKey,
) -> anyhow::Result<()> {
    sites.decrypt_says(OWNER, late, "Plaintext").await?;
    sites.decrypt_says(OWNER, deleted, "pending import").await?;

    // The owner passes both calls of the import on to the successor.
    sites.import(OWNER, &deleted.arn, &MATERIAL).await?;
    sites.decrypt_says(OWNER, deleted, "Plaintext").await
}

/// After the failback, only the owner has the material.
pub(super) async fn stay_at_the_owner(sites: &Sites, keys: &[ImportedKey]) -> anyhow::Result<()> {
    for key in keys {
        sites
            .decrypt_says(STAND_IN, key, "does not have the imported key material")
            .await?;
        let decrypted = sites.call(OWNER, "Decrypt", key.decrypt.clone()).await?;
        assert_eq!(decrypted["KeyId"], key.arn);
        sites
            .expect(OWNER, "DescribeKey", on(&key.arn), "at risk: imported")
            .await?;
    }

    sites.prints("status", "2 keys stop (imported)").await
}
