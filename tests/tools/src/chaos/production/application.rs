//! An application in the protected account, which calls each site through HAProxy.

use super::installation::{SITES, balancer_port};
use crate::chaos::history::{Finding, History};
use anyhow::{Context, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kms_harness::aws_client::{AwsClient, Credentials};
use serde_json::{Value, json};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The SDKs' defaults.
const ATTEMPTS: u32 = 3;
const FIRST_BACKOFF: Duration = Duration::from_millis(500);
const RESPONSE_WITHIN: Duration = Duration::from_secs(60);
const RETRYABLE: [&str; 4] = [
    "DependencyTimeoutException",
    "KeyUnavailableException",
    "KMSInternalException",
    "ThrottlingException",
];

const PAUSE: Duration = Duration::from_secs(1);
const CALLS_PER_KEY: usize = 5;
const BATCH_ITEMS: usize = 200;

/// A ciphertext that the application has stored.
#[derive(Clone)]
pub(super) struct Message {
    /// The site in the key's ARN.
    pub(super) owner: &'static str,
    pub(super) key: String,
    pub(super) ciphertext: Value,
    plaintext: String,
}

/// An error that no SDK retries.
#[derive(Debug)]
pub(super) struct Rejected(String);

impl fmt::Display for Rejected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Rejected {}

/// A client with credentials, which retries as the SDKs do.
pub(super) struct Caller {
    client: AwsClient,
    credentials: Credentials,
    owner: &'static str,
}

impl Caller {
    pub(super) async fn call(&self, operation: &str, request: Value) -> anyhow::Result<Value> {
        for attempt in 1..ATTEMPTS {
            match self.call_once(operation, &request).await {
                Err(error) if !error.is::<Rejected>() => sleep(FIRST_BACKOFF * attempt).await,
                result => return result,
            }
        }
        self.call_once(operation, &request).await
    }

    /// A batch fails as a whole if one of its items does.
    pub(super) async fn call_once(&self, operation: &str, request: &Value) -> anyhow::Result<Value> {
        let calling = self.client.kms(&self.credentials, operation, request);
        let response = timeout(RESPONSE_WITHIN, calling).await;
        let response = response.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let response = response.with_context(|| format!("{operation} for {}", self.owner))?;

        let items = response["Results"].as_array().into_iter().flatten();
        let failed = items.filter_map(|item| Some((item["ErrorCode"].as_str()?, item)));
        let whole = response["__type"].as_str().map(|code| (code, &response));
        let Some((code, detail)) = whole.into_iter().chain(failed).next() else {
            return Ok(response);
        };
        let text = format!("{operation} for {}: {detail}", self.owner);
        if RETRYABLE.contains(&code) {
            bail!(text)
        } else {
            Err(Rejected(text).into())
        }
    }

    /// Calls an IAM action once, and returns its XML.
    pub(super) async fn iam(&self, action: &str, parameters: &[(&str, &str)]) -> anyhow::Result<String> {
        self.client.iam(&self.credentials, action, parameters).await
    }

    pub(super) async fn assume_role(&self, role: &str, session: &str) -> anyhow::Result<Credentials> {
        let parameters = [("RoleArn", role), ("RoleSessionName", session)];
        self.client
            .sts(Some(&self.credentials), "AssumeRole", &parameters)
            .await
    }

    /// Encrypts a new plaintext.
    pub(super) async fn encrypt(&self, key: &str) -> anyhow::Result<Message> {
        let plaintext = STANDARD.encode(uuid::Uuid::new_v4());
        let request = json!({ "KeyId": key, "Plaintext": plaintext });
        Ok(Message {
            owner: self.owner,
            key: key.to_owned(),
            ciphertext: self.call("Encrypt", request).await?["CiphertextBlob"].take(),
            plaintext,
        })
    }

    pub(super) async fn encrypt_under_new_key(&self) -> anyhow::Result<Message> {
        let created = self.call("CreateKey", json!({})).await?;
        let key = created["KeyMetadata"]["Arn"].as_str().context("no key")?;
        self.encrypt(key).await
    }

    /// Checks that the messages of this caller's site decrypt to their plaintexts, and returns their number.
    pub(super) async fn decrypt(&self, messages: &[Message]) -> anyhow::Result<usize> {
        let own = Vec::from_iter(messages.iter().filter(|message| message.owner == self.owner));
        for batch in own.chunks(BATCH_ITEMS) {
            let item = |message: &&Message| json!({ "CiphertextBlob": message.ciphertext });
            let results = match batch {
                [message] => json!([self.call("Decrypt", item(message)).await?]),
                _ => {
                    let request = json!({ "Items": Value::from_iter(batch.iter().map(item)) });
                    self.call("BatchDecrypt", request).await?["Results"].take()
                }
            };
            for (position, message) in batch.iter().enumerate() {
                ensure!(
                    results[position]["Plaintext"] == message.plaintext.as_str(),
                    Rejected(format!("{} returned a wrong plaintext", message.key))
                );
            }
        }
        Ok(own.len())
    }
}

/// The application's credentials and data.
pub(super) struct Application {
    pub(super) credentials: Credentials,
    ca: PathBuf,
    messages: Mutex<Vec<Message>>,
}

impl Application {
    pub(super) fn new(credentials: Credentials, ca: &Path) -> Arc<Self> {
        Arc::new(Self {
            credentials,
            ca: ca.to_owned(),
            messages: Mutex::default(),
        })
    }

    /// Returns a caller of a site's shared endpoint.
    pub(super) fn caller(&self, site: &'static str) -> anyhow::Result<Caller> {
        self.caller_at(balancer_port(site), site, &self.credentials)
    }

    /// Returns a caller that signs for `owner`, and connects to any port.
    pub(super) fn caller_at(
        &self,
        port: u16,
        owner: &'static str,
        credentials: &Credentials,
    ) -> anyhow::Result<Caller> {
        Ok(Caller {
            client: AwsClient::at_port(port, owner).with_tls(&self.ca)?,
            credentials: credentials.clone(),
            owner,
        })
    }

    pub(super) fn messages(&self) -> MutexGuard<'_, Vec<Message>> {
        self.messages.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a caller for each site. Its calls may fail during a fault, but only with errors that an SDK retries.
    pub(super) fn start(
        self: &Arc<Self>,
        history: &Arc<History>,
        tasks: &mut JoinSet<()>,
    ) -> anyhow::Result<()> {
        for site in SITES {
            let (application, history, caller) = (Arc::clone(self), Arc::clone(history), self.caller(site)?);
            tasks.spawn(async move {
                for round in 0..usize::MAX {
                    if let Err(error) = application.work(&caller, round).await
                        && error.is::<Rejected>()
                    {
                        history.finding(Finding::broken("a used key never disappears", &error));
                    }
                    sleep(PAUSE).await;
                }
            });
        }
        Ok(())
    }

    /// Stores a message under a new or rotated key, or else reads an earlier one.
    async fn work(&self, caller: &Caller, round: usize) -> anyhow::Result<()> {
        if !round.is_multiple_of(CALLS_PER_KEY) {
            let earlier = {
                let messages = self.messages();
                let own = messages.iter().filter(|message| message.owner == caller.owner);
                // A large prime visits the messages in a scattered order.
                own.cycle().nth(round * 7_919 % messages.len().max(1)).cloned()
            };
            return caller.decrypt(earlier.as_slice()).await.map(drop);
        }
        // A restore may undo the creation of a key that has not been used, and a failover may reject a rotation.
        if let Ok(first) = caller.encrypt_under_new_key().await {
            self.messages().push(first.clone());
            if round.is_multiple_of(2 * CALLS_PER_KEY) {
                drop(
                    caller
                        .call("RotateKeyOnDemand", json!({ "KeyId": first.key }))
                        .await,
                );
                let second = caller.encrypt(&first.key).await?;
                self.messages().push(second);
            }
        }
        Ok(())
    }
}
