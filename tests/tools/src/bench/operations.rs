//! The gRPC operations under test, and the connections that carry them.

use anyhow::Context;
use kms_harness::client::{Credentials, Kms, exception};
use kms_harness::cluster::Cluster;
use kms_harness::load::{LoadResult, closed_loop, open_loop};
use kms_proto::kms::v1::kms_client::KmsClient;
use kms_proto::kms::v1::{
    CreateKeyRequest, DecryptRequest, EncryptRequest, GenerateDataKeyRequest, SignRequest,
};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// The number of connections that the callers share.
pub const CONNECTIONS: usize = 4;

/// The number of callers in a closed loop.
pub const CALLERS: usize = 64;

/// The plaintext size.
pub const PLAINTEXT_BYTES: usize = 1_024;

/// An operation to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Operation {
    /// Encrypt with a 1 KiB plaintext.
    Encrypt,
    /// Decrypt with a 1 KiB plaintext.
    Decrypt,
    /// GenerateDataKey, AES_256.
    GenerateDataKey,
    /// Sign a 1 KiB message with ECDSA_SHA_256 and an ECC_NIST_P256 key.
    SignP256,
    /// Sign a 1 KiB message with RSASSA_PSS_SHA_256 and an RSA_2048 key.
    SignRsa2048,
    /// CreateKey, SYMMETRIC_DEFAULT.
    CreateKey,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Encrypt => "Encrypt 1 KiB",
            Self::Decrypt => "Decrypt 1 KiB",
            Self::GenerateDataKey => "GenerateDataKey",
            Self::SignP256 => "Sign, P-256",
            Self::SignRsa2048 => "Sign, RSA-2048",
            Self::CreateKey => "CreateKey",
        })
    }
}

/// The keys and data that the measured operations use.
#[derive(Debug)]
pub struct Fixture {
    /// The id of the symmetric key.
    pub key_id: String,
    /// The id of the ECDSA P-256 signing key.
    pub p256_key_id: String,
    /// The id of the RSA-2048 signing key.
    pub rsa_2048_key_id: String,
    /// The input for Encrypt and Sign.
    pub plaintext: Vec<u8>,
    /// The input for Decrypt.
    pub ciphertext: Vec<u8>,
}

impl Fixture {
    /// Creates the keys and the ciphertext.
    ///
    /// # Errors
    /// Returns the node's error.
    pub async fn make(kms: &mut Kms) -> anyhow::Result<Self> {
        let key_id = create_key(kms, CreateKeyRequest::default()).await?;
        let plaintext = vec![0x5a; PLAINTEXT_BYTES];
        let request = EncryptRequest {
            key_id: key_id.clone(),
            plaintext: plaintext.clone(),
            ..Default::default()
        };
        let ciphertext = kms.encrypt(request).await?.into_inner().ciphertext_blob;
        Ok(Self {
            key_id,
            p256_key_id: create_key(kms, signing_key_request("ECC_NIST_P256")).await?,
            rsa_2048_key_id: create_key(kms, signing_key_request("RSA_2048")).await?,
            plaintext,
            ciphertext,
        })
    }
}

async fn create_key(kms: &mut Kms, request: CreateKeyRequest) -> anyhow::Result<String> {
    let created = kms.create_key(request).await?.into_inner();
    Ok(created
        .key_metadata
        .context("CreateKey returned no metadata")?
        .key_id)
}

fn signing_key_request(spec: &str) -> CreateKeyRequest {
    CreateKeyRequest {
        key_spec: Some(spec.to_owned()),
        key_usage: Some("SIGN_VERIFY".to_owned()),
        ..Default::default()
    }
}

/// Connections to one server.
#[derive(Debug, Clone)]
pub struct Connections {
    clients: Arc<Vec<Kms>>,
}

impl Connections {
    /// Prepares connections to `address` as the account's administrator. Each connects on first use.
    ///
    /// # Errors
    /// Fails if the certificates cannot be read.
    pub fn open(cluster: &Cluster, address: &str) -> anyhow::Result<Self> {
        let files = cluster.caller_files();
        let credentials = Credentials {
            identity: Some((&files.certificate, &files.key)),
            server_ca: &cluster.client_ca(),
            server_name: "localhost",
        };
        let clients: anyhow::Result<Vec<Kms>> = (0..CONNECTIONS)
            .map(|_| Ok(KmsClient::new(credentials.lazy_channel(address)?)))
            .collect();
        Ok(Self {
            clients: Arc::new(clients?),
        })
    }

    /// Returns the connection assigned to the caller with this index.
    pub fn client(&self, caller: usize) -> Kms {
        self.clients[caller % self.clients.len()].clone()
    }

    /// Runs `operation` in a closed loop with `callers` callers.
    ///
    /// # Errors
    /// Fails if a caller panics.
    pub async fn closed(
        &self,
        operation: Operation,
        fixture: &Arc<Fixture>,
        callers: usize,
        duration: Duration,
    ) -> anyhow::Result<LoadResult> {
        let (connections, fixture) = (self.clone(), Arc::clone(fixture));
        closed_loop(callers, duration, move |caller, _| {
            call(connections.client(caller), operation, Arc::clone(&fixture))
        })
        .await
    }

    /// Runs `operation` in an open loop at `per_second` requests per second.
    ///
    /// # Errors
    /// Fails if a call panics.
    pub async fn open_at(
        &self,
        operation: Operation,
        fixture: &Arc<Fixture>,
        per_second: f64,
        duration: Duration,
    ) -> anyhow::Result<LoadResult> {
        let (result, ()) = self
            .open_during(operation, fixture, per_second, tokio::time::sleep(duration))
            .await?;
        Ok(result)
    }

    /// Like [`Connections::open_at`], but for as long as `work` runs. Also returns the output of `work`.
    ///
    /// # Errors
    /// Fails if a call panics.
    pub async fn open_during<T>(
        &self,
        operation: Operation,
        fixture: &Arc<Fixture>,
        per_second: f64,
        work: impl Future<Output = T>,
    ) -> anyhow::Result<(LoadResult, T)> {
        let (connections, fixture) = (self.clone(), Arc::clone(fixture));
        open_loop(per_second, work, move |number| {
            call(
                connections.client(number as usize),
                operation,
                Arc::clone(&fixture),
            )
        })
        .await
    }
}

async fn call(mut kms: Kms, operation: Operation, fixture: Arc<Fixture>) -> Result<(), String> {
    let key_id = || fixture.key_id.clone();
    match operation {
        Operation::Encrypt => {
            let request = EncryptRequest {
                key_id: key_id(),
                plaintext: fixture.plaintext.clone(),
                ..Default::default()
            };
            kms.encrypt(request).await.map(drop)
        }
        Operation::Decrypt => {
            let request = DecryptRequest {
                ciphertext_blob: Some(fixture.ciphertext.clone()),
                ..Default::default()
            };
            kms.decrypt(request).await.map(drop)
        }
        Operation::GenerateDataKey => {
            let request = GenerateDataKeyRequest {
                key_id: key_id(),
                key_spec: Some("AES_256".to_owned()),
                ..Default::default()
            };
            kms.generate_data_key(request).await.map(drop)
        }
        Operation::SignP256 => {
            let request = sign(&fixture.p256_key_id, "ECDSA_SHA_256", &fixture);
            kms.sign(request).await.map(drop)
        }
        Operation::SignRsa2048 => {
            let request = sign(&fixture.rsa_2048_key_id, "RSASSA_PSS_SHA_256", &fixture);
            kms.sign(request).await.map(drop)
        }
        Operation::CreateKey => kms.create_key(CreateKeyRequest::default()).await.map(drop),
    }
    .map_err(|status| format_status(&status))
}

fn sign(key_id: &str, algorithm: &str, fixture: &Fixture) -> SignRequest {
    SignRequest {
        key_id: key_id.to_owned(),
        message: fixture.plaintext.clone(),
        signing_algorithm: algorithm.to_owned(),
        ..Default::default()
    }
}

fn format_status(status: &Status) -> String {
    format!("{:?} {}: {}", status.code(), exception(status), status.message())
}
