//! The same requests in the APIs of Concord and of Vault Transit, and the checks of their results.

use super::cluster::{KEY, serialize, text};
use crate::bench::http::plain::{PlainLoad, Requests, request_json};
use crate::bench::operations::PLAINTEXT_BYTES;
use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::http_callers::Call;
use kms_harness::load::LoadResult;
use serde_json::{Value, json};
use std::time::Duration;

const BATCH_ITEMS: u8 = 100;
const ITEM_BYTES: usize = 32;
const DATA_KEY_BYTES: usize = 32;

/// The number of responses of each load whose contents are verified.
const SAMPLES: usize = 4;

/// A request that both services support.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Encrypt 1 KiB with AES-256-GCM.
    Encrypt,
    /// Decrypt 1 KiB.
    Decrypt,
    /// Generate a 256-bit data key, and return it both encrypted and as plaintext.
    GenerateDataKey,
    /// Encrypt 100 different items of 32 bytes.
    BatchEncrypt,
    /// Create an AES-256-GCM key.
    CreateKey,
}

impl Work {
    /// The number of results in one response.
    pub const fn items(self) -> u8 {
        match self {
            Self::BatchEncrypt => BATCH_ITEMS,
            _ => 1,
        }
    }
}

/// A server's plain HTTP listener, and a caller who may use one of its keys.
#[derive(Clone)]
pub enum Service {
    /// A Concord node.
    Concord {
        /// The listener's port.
        port: u16,
        /// The node's region.
        region: String,
        /// The caller's access key.
        credentials: AwsCredentials,
        /// The id of a symmetric key.
        key_id: String,
    },
    /// A Vault node.
    Vault {
        /// The listener's port.
        port: u16,
        /// The caller's token.
        token: String,
    },
}

/// The JSON pointers to the parts of a service's responses.
struct Members {
    /// The object that holds the results. The other pointers start there.
    data: &'static str,
    ciphertext: &'static str,
    plaintext: &'static str,
    batch_results: &'static str,
    key_name: &'static str,
    /// Not a pointer, but text that occurs only in a batch with a failed item.
    item_error: &'static str,
}

const CONCORD: Members = Members {
    data: "",
    ciphertext: "/CiphertextBlob",
    plaintext: "/Plaintext",
    batch_results: "/Results",
    key_name: "/KeyMetadata/KeyId",
    item_error: "\"ErrorCode\"",
};

const VAULT: Members = Members {
    data: "/data",
    ciphertext: "/ciphertext",
    plaintext: "/plaintext",
    batch_results: "/batch_results",
    key_name: "/name",
    item_error: "\"error\"",
};

impl Service {
    /// Runs a closed loop. Returns its result, and some response bodies for [`Service::verify`].
    ///
    /// # Errors
    /// Fails if any request or any item of a batch fails.
    pub async fn load(
        &self,
        work: Work,
        callers: usize,
        duration: Duration,
    ) -> anyhow::Result<(LoadResult, Vec<Vec<u8>>)> {
        let ciphertext = match work {
            Work::Decrypt => self.call(Work::Encrypt, "", self.members().ciphertext).await?,
            _ => String::new(),
        };
        let requests: Requests = if work == Work::CreateKey {
            // Vault needs a new name for each key, and Concord rejects a replayed change.
            let service = self.clone();
            Box::new(move || service.request(work, ""))
        } else {
            let request = self.request(work, &ciphertext)?;
            Box::new(move || Ok(request.clone()))
        };
        let load = PlainLoad {
            port: self.port(),
            requests,
            failure_marker: (work == Work::BatchEncrypt).then_some(self.members().item_error),
        };
        let (result, mut bodies) = load.run(callers, duration).await?;
        bodies.truncate(SAMPLES);
        Ok((result.without_failures()?, bodies))
    }

    /// Checks that responses hold correct results, by decrypting their ciphertexts.
    ///
    /// # Errors
    /// Fails if there is no response, or a result is missing or wrong.
    pub async fn verify(&self, work: Work, bodies: &[Vec<u8>]) -> anyhow::Result<()> {
        anyhow::ensure!(!bodies.is_empty(), "the load received no response");
        for body in bodies {
            let response: Value = serde_json::from_slice(body)?;
            let data = response.pointer(self.members().data);
            let outcome = self.verify_data(work, data.unwrap_or(&Value::Null)).await;
            outcome.with_context(|| format!("a response to {work:?} is wrong"))?;
        }
        Ok(())
    }

    async fn verify_data(&self, work: Work, data: &Value) -> anyhow::Result<()> {
        let members = self.members();
        match work {
            Work::Encrypt => self.verify_ciphertext(data, &plaintext()).await?,
            Work::Decrypt => {
                anyhow::ensure!(text(data, members.plaintext)? == plaintext(), "wrong plaintext")
            }
            Work::GenerateDataKey => {
                let data_key = text(data, members.plaintext)?;
                let bytes = STANDARD.decode(&data_key)?.len();
                anyhow::ensure!(bytes == DATA_KEY_BYTES, "the data key has {bytes} bytes");
                self.verify_ciphertext(data, &data_key).await?;
            }
            Work::BatchEncrypt => {
                let results = data.pointer(members.batch_results).and_then(Value::as_array);
                let results = results.context("the batch has no results")?;
                let count = results.len();
                anyhow::ensure!(count == usize::from(BATCH_ITEMS), "the batch has {count} results");
                for result in results {
                    text(result, members.ciphertext)?;
                }
                for index in [0, rand::random_range(0..BATCH_ITEMS), BATCH_ITEMS - 1] {
                    self.verify_ciphertext(&results[usize::from(index)], &item(index))
                        .await?;
                }
            }
            Work::CreateKey => drop(text(data, members.key_name)?),
        }
        Ok(())
    }

    async fn verify_ciphertext(&self, result: &Value, expected: &str) -> anyhow::Result<()> {
        let ciphertext = text(result, self.members().ciphertext)?;
        let decrypted = self
            .call(Work::Decrypt, &ciphertext, self.members().plaintext)
            .await?;
        anyhow::ensure!(
            decrypted == expected,
            "a ciphertext decrypts to the wrong plaintext"
        );
        Ok(())
    }

    /// Sends one request and returns one member of the response.
    async fn call(&self, work: Work, ciphertext: &str, member: &str) -> anyhow::Result<String> {
        let response = request_json(self.port(), &self.request(work, ciphertext)?).await?;
        text(&response, &format!("{}{member}", self.members().data))
    }

    /// Serializes a request. Only [`Work::Decrypt`] uses `ciphertext`.
    fn request(&self, work: Work, ciphertext: &str) -> anyhow::Result<Bytes> {
        let items = |member: &str| -> Value {
            (0..BATCH_ITEMS)
                .map(|index| json!({member: item(index)}))
                .collect()
        };
        let new_name = || format!("{:032x}", rand::random::<u128>());
        match self {
            Self::Concord {
                port,
                region,
                credentials,
                key_id,
            } => {
                let (operation, body) = match work {
                    Work::Encrypt => ("Encrypt", json!({"KeyId": key_id, "Plaintext": plaintext()})),
                    Work::Decrypt => ("Decrypt", json!({"KeyId": key_id, "CiphertextBlob": ciphertext})),
                    Work::GenerateDataKey => {
                        ("GenerateDataKey", json!({"KeyId": key_id, "KeySpec": "AES_256"}))
                    }
                    Work::BatchEncrypt => (
                        "BatchEncrypt",
                        json!({"KeyId": key_id, "Items": items("Plaintext")}),
                    ),
                    Work::CreateKey => ("CreateKey", json!({"Description": new_name()})),
                };
                let call = Call::to_port(*port, region, credentials, operation, body.to_string());
                Ok(call.sign()?.serialize())
            }
            Self::Vault { token, .. } => {
                let (path, body) = match work {
                    Work::Encrypt => (format!("encrypt/{KEY}"), json!({"plaintext": plaintext()})),
                    Work::Decrypt => (format!("decrypt/{KEY}"), json!({"ciphertext": ciphertext})),
                    Work::GenerateDataKey => (format!("datakey/plaintext/{KEY}"), json!({"bits": 256})),
                    Work::BatchEncrypt => (
                        format!("encrypt/{KEY}"),
                        json!({"batch_input": items("plaintext")}),
                    ),
                    Work::CreateKey => (format!("keys/{}", new_name()), json!({})),
                };
                Ok(serialize("POST", &format!("transit/{path}"), token, &body))
            }
        }
    }

    const fn port(&self) -> u16 {
        match self {
            Self::Concord { port, .. } | Self::Vault { port, .. } => *port,
        }
    }

    const fn members(&self) -> &'static Members {
        match self {
            Self::Concord { .. } => &CONCORD,
            Self::Vault { .. } => &VAULT,
        }
    }
}

/// The input of Encrypt, in base64.
fn plaintext() -> String {
    STANDARD.encode([0x5a; PLAINTEXT_BYTES])
}

/// An item of a batch, in base64.
fn item(index: u8) -> String {
    STANDARD.encode([index; ITEM_BYTES])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each of these responses is rejected before anything is sent to the service.
    #[tokio::test]
    async fn missing_and_wrong_results_are_rejected() {
        let vault = Service::Vault {
            port: 0,
            token: String::new(),
        };
        let mut results = vec![json!({"ciphertext": "c"}); 100];
        results[50] = json!({"error": "failed"});
        let responses = [
            (Work::Decrypt, json!({"plaintext": item(0)}), "wrong plaintext"),
            (Work::Encrypt, json!({}), "no /ciphertext"),
            (Work::GenerateDataKey, json!({"plaintext": "AAAA"}), "has 3 bytes"),
            (
                Work::BatchEncrypt,
                json!({"batch_results": results[..50]}),
                "has 50 results",
            ),
            (
                Work::BatchEncrypt,
                json!({"batch_results": results}),
                "no /ciphertext",
            ),
            (Work::CreateKey, Value::Null, "no /name"),
        ];
        for (work, data, expected) in responses {
            let body = json!({"data": data}).to_string().into_bytes();
            let error = format!("{:#}", vault.verify(work, &[body]).await.unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
        assert!(vault.verify(Work::Decrypt, &[]).await.is_err());
    }
}
