//! The calls that the tests of external keys share. A busy machine can miss a proxy's 250 ms, so [`succeeds`]
//! and [`fails`] repeat a call after that one error.

use anyhow::{Context, bail, ensure};
use kms_harness::calls::{CALL, SETTLED};
use kms_harness::client::{Kms, exception};
use kms_harness::cluster::Cluster;
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::wait::until;
use kms_harness::xks_proxy::{ACCESS_KEY_ID, SECRET};
use kms_proto::kms::v1::*;
use tokio::time::Instant;
use tonic::Status;

pub(super) const PLAINTEXT: &[u8] = b"attack at dawn";
/// The exception of every cryptographic operation that fails in a proxy.
pub(super) const INVALID_STATE: &str = "KMSInvalidStateException";
pub(super) const TIMED_OUT: &str = "did not respond in time";
pub(super) const CANNOT_INTERPRET: &str = "cannot interpret the response";

fn is_slow(status: &Status) -> bool {
    status.message().contains(TIMED_OUT) || status.message().contains("in the time allotted")
}

/// Returns the response of a call that must succeed.
pub(super) async fn succeeds<T, F: Future<Output = Result<T, Status>>>(
    call: impl Fn() -> F,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + SETTLED;
    loop {
        match Box::pin(call()).await {
            Err(status) if is_slow(&status) && Instant::now() < deadline => {}
            response => return Ok(response?),
        }
    }
}

/// Checks that a call fails with this exception, and that its message contains `words` and nothing that only
/// operators may see.
pub(super) async fn fails<T, F: Future<Output = Result<T, Status>>>(
    expected: &str,
    words: &str,
    call: impl Fn() -> F,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + SETTLED;
    loop {
        let Err(status) = Box::pin(call()).await else {
            bail!("the call succeeded, but must fail with {expected}: {words}");
        };
        let (found, message) = (exception(&status), status.message());
        ensure!(
            !message.contains("private words") && !message.contains("127.0.0.1"),
            "{message}"
        );
        if found == expected && message.contains(words) {
            return Ok(());
        }
        ensure!(
            is_slow(&status) && Instant::now() < deadline,
            "expected {expected}: {words}; got {found}: {message}"
        );
    }
}

pub(super) fn credential(access_key_id: &str, secret: &str) -> XksProxyAuthenticationCredential {
    XksProxyAuthenticationCredential {
        access_key_id: access_key_id.to_owned(),
        raw_secret_access_key: secret.to_owned(),
    }
}

/// An account's administrator who calls one node. Every ciphertext has the encryption context `purpose=test`.
#[derive(Clone)]
pub(super) struct Caller(Kms);

impl Caller {
    pub(super) fn new(cluster: &Cluster, node: &NodeName) -> anyhow::Result<Self> {
        cluster.kms(node).map(Self)
    }

    pub(super) fn kms(&self) -> Kms {
        self.0.clone()
    }

    /// Creates and connects a key store of the test proxy, and creates a key. Returns both ids.
    pub(super) async fn connected_key(&self, uri: &str, path: &str) -> anyhow::Result<(String, String)> {
        let store = succeeds(|| self.create_store(uri, path)).await?;
        self.connects(&store, "CONNECTED").await?;
        let key = succeeds(|| self.create_key(&store, "key-1")).await?;
        Ok((store, key))
    }

    pub(super) async fn create_store(&self, uri: &str, path: &str) -> Result<String, Status> {
        self.create_store_with(uri, path, credential(ACCESS_KEY_ID, SECRET))
            .await
    }

    pub(super) async fn create_store_with(
        &self,
        uri: &str,
        path: &str,
        credential: XksProxyAuthenticationCredential,
    ) -> Result<String, Status> {
        let request = CreateCustomKeyStoreRequest {
            custom_key_store_name: format!("store-{:x}", rand::random::<u64>()),
            custom_key_store_type: Some("EXTERNAL_KEY_STORE".to_owned()),
            xks_proxy_connectivity: Some("PUBLIC_ENDPOINT".to_owned()),
            xks_proxy_uri_endpoint: Some(uri.to_owned()),
            xks_proxy_uri_path: Some(path.to_owned()),
            xks_proxy_authentication_credential: Some(credential),
            ..Default::default()
        };
        Ok(self
            .kms()
            .create_custom_key_store(within(request, CALL))
            .await?
            .into_inner()
            .custom_key_store_id)
    }

    pub(super) async fn set_credential(
        &self,
        store: &str,
        access_key_id: &str,
        secret: &str,
    ) -> Result<(), Status> {
        let request = UpdateCustomKeyStoreRequest {
            custom_key_store_id: store.to_owned(),
            xks_proxy_authentication_credential: Some(credential(access_key_id, secret)),
            ..Default::default()
        };
        self.kms()
            .update_custom_key_store(within(request, CALL))
            .await
            .map(drop)
    }

    /// Connects a disconnected key store, and checks the resulting state or connection error code. A key
    /// store that fails is disconnected again.
    pub(super) async fn connects(&self, store: &str, expected: &str) -> anyhow::Result<()> {
        let deadline = Instant::now() + SETTLED;
        loop {
            let request = ConnectCustomKeyStoreRequest {
                custom_key_store_id: store.to_owned(),
            };
            self.kms().connect_custom_key_store(within(request, CALL)).await?;
            let outcome = until("the key store to leave CONNECTING", SETTLED, || async {
                let described = self.describe_store(store).await?;
                ensure!(described.connection_state != "CONNECTING", "it is connecting");
                Ok(described
                    .connection_error_code
                    .unwrap_or(described.connection_state))
            });
            let outcome = outcome.await?;
            if outcome != "CONNECTED" {
                self.disconnect(store).await?;
            }
            if outcome == expected {
                return Ok(());
            }
            ensure!(
                outcome == "XKS_PROXY_TIMED_OUT" && Instant::now() < deadline,
                "expected {expected}, got {outcome}"
            );
        }
    }

    pub(super) async fn disconnect(&self, store: &str) -> Result<(), Status> {
        let request = DisconnectCustomKeyStoreRequest {
            custom_key_store_id: store.to_owned(),
        };
        self.kms()
            .disconnect_custom_key_store(within(request, CALL))
            .await
            .map(drop)
    }

    pub(super) async fn describe_store(&self, store: &str) -> anyhow::Result<CustomKeyStoresListEntry> {
        let request = DescribeCustomKeyStoresRequest {
            custom_key_store_id: Some(store.to_owned()),
            ..Default::default()
        };
        let mut response = self
            .kms()
            .describe_custom_key_stores(within(request, CALL))
            .await?
            .into_inner();
        response
            .custom_key_stores
            .pop()
            .context("no key store was described")
    }

    /// Returns the ARN of the new key.
    pub(super) async fn create_key(&self, store: &str, xks_key_id: &str) -> Result<String, Status> {
        let request = CreateKeyRequest {
            origin: Some("EXTERNAL_KEY_STORE".to_owned()),
            custom_key_store_id: Some(store.to_owned()),
            xks_key_id: Some(xks_key_id.to_owned()),
            ..Default::default()
        };
        let response = self.kms().create_key(within(request, CALL)).await?.into_inner();
        Ok(response.key_metadata.unwrap_or_default().arn)
    }

    pub(super) async fn encrypt(&self, key: &str, plaintext: &[u8]) -> Result<Vec<u8>, Status> {
        let request = EncryptRequest {
            key_id: key.to_owned(),
            plaintext: plaintext.to_vec(),
            encryption_context: [("purpose".into(), "test".into())].into(),
            ..Default::default()
        };
        Ok(self
            .kms()
            .encrypt(within(request, CALL))
            .await?
            .into_inner()
            .ciphertext_blob)
    }

    pub(super) async fn decrypt(&self, ciphertext: &[u8]) -> Result<Vec<u8>, Status> {
        self.decrypt_for("test", ciphertext).await
    }

    pub(super) async fn decrypt_for(&self, purpose: &str, ciphertext: &[u8]) -> Result<Vec<u8>, Status> {
        let request = DecryptRequest {
            ciphertext_blob: Some(ciphertext.to_vec()),
            encryption_context: [("purpose".into(), purpose.into())].into(),
            ..Default::default()
        };
        Ok(self
            .kms()
            .decrypt(within(request, CALL))
            .await?
            .into_inner()
            .plaintext)
    }

    pub(super) async fn data_key(&self, key: &str) -> Result<GenerateDataKeyResponse, Status> {
        let request = GenerateDataKeyRequest {
            key_id: key.to_owned(),
            number_of_bytes: Some(32),
            encryption_context: [("purpose".into(), "test".into())].into(),
            ..Default::default()
        };
        Ok(self
            .kms()
            .generate_data_key(within(request, CALL))
            .await?
            .into_inner())
    }

    pub(super) async fn re_encrypt(&self, ciphertext: &[u8], destination: &str) -> Result<Vec<u8>, Status> {
        let request = ReEncryptRequest {
            ciphertext_blob: Some(ciphertext.to_vec()),
            source_encryption_context: [("purpose".into(), "test".into())].into(),
            destination_key_id: destination.to_owned(),
            destination_encryption_context: [("purpose".into(), "test".into())].into(),
            ..Default::default()
        };
        Ok(self
            .kms()
            .re_encrypt(within(request, CALL))
            .await?
            .into_inner()
            .ciphertext_blob)
    }

    /// Encrypts [`PLAINTEXT`], checks that it decrypts, and returns the ciphertext.
    pub(super) async fn round_trip(&self, key: &str) -> anyhow::Result<Vec<u8>> {
        let ciphertext = succeeds(|| self.encrypt(key, PLAINTEXT)).await?;
        assert_eq!(succeeds(|| self.decrypt(&ciphertext)).await?, PLAINTEXT);
        Ok(ciphertext)
    }
}
