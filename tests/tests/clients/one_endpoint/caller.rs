//! Controls `one_endpoint_caller.py`, which makes single calls with boto3.

use super::WITHIN;
use super::applications::{Program, python_command};
use super::site::Site;
use anyhow::ensure;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Instant;

/// The administrator's profile for the shared endpoint.
pub(super) const ADMIN: &str = "prod-us-east-1";

/// The error with which a stand-in replaces most others.
pub(super) const RETRYABLE: &str = "DependencyTimeoutException";

pub(super) fn encrypt(caller: impl Into<Value>, key: &str) -> Value {
    json!([caller.into(), "kms.encrypt", {"KeyId": key, "Plaintext": "x"}])
}

/// The administrator's call of a KMS operation whose only parameter is a key.
pub(super) fn on_key(operation: &str, key: &str) -> Value {
    json!([ADMIN, format!("kms.{operation}"), {"KeyId": key}])
}

/// The results of repeated calls.
#[derive(Debug, Deserialize)]
pub(super) struct Repeated {
    /// The number of calls with each error code, or with `Success`.
    pub(super) codes: BTreeMap<String, u64>,
    pub(super) longest_s: f64,
}

pub(super) struct Caller(Program);

impl Caller {
    pub(super) fn start(site: &Site) -> anyhow::Result<Self> {
        let mut command = python_command("one_endpoint_caller.py")?;
        command
            .env("AWS_CONFIG_FILE", "prod/aws/config")
            .env("AWS_SHARED_CREDENTIALS_FILE", "prod/aws/credentials");
        Program::start(&mut command, site.folder()).map(Self)
    }

    pub(super) async fn run(&mut self, command: &str, calls: &[&Value]) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(
            &self.0.run(&json!([command, calls]).to_string()).await?,
        )?)
    }

    pub(super) async fn succeeds(&mut self, call: &Value) -> anyhow::Result<Value> {
        let response = self.run("call", &[call]).await?[0].take();
        ensure!(response["Error"].is_null(), "{} {}: {response}", call[1], call[2]);
        Ok(response)
    }

    pub(super) async fn succeeds_soon(&mut self, call: &Value) -> anyhow::Result<Value> {
        let started = Instant::now();
        loop {
            match self.succeeds(call).await {
                Err(_) if started.elapsed() < WITHIN => {}
                outcome => return outcome,
            }
        }
    }

    /// Checks that each call fails with an error whose code or message has the text.
    pub(super) async fn fails(&mut self, expected: &[(&Value, &str)]) -> anyhow::Result<()> {
        let calls: Vec<&Value> = expected.iter().map(|(call, _)| *call).collect();
        let responses = self.run("call", &calls).await?;
        for (index, (call, text)) in expected.iter().enumerate() {
            let error = &responses[index]["Error"];
            ensure!(
                error.to_string().contains(text),
                "call {index}, {} {}: expected {text}, but the error is {error}",
                call[1],
                call[2]
            );
        }
        Ok(())
    }

    /// Creates a user who may do everything, and returns its access key.
    pub(super) async fn create_user(&mut self, name: &str) -> anyhow::Result<Value> {
        let policy = "arn:aws:iam::aws:policy/AdministratorAccess";
        self.succeeds_soon(&json!([ADMIN, "iam.create_user", {"UserName": name}]))
            .await?;
        self.succeeds(&json!([ADMIN, "iam.attach_user_policy", {"UserName": name, "PolicyArn": policy}]))
            .await?;
        Ok(self
            .succeeds(&json!([ADMIN, "iam.create_access_key", {"UserName": name}]))
            .await?["AccessKey"]
            .take())
    }

    pub(super) async fn stop(&mut self) -> anyhow::Result<Repeated> {
        Ok(serde_json::from_value(self.run("stop", &[]).await?)?)
    }

    /// Stops the probes, and checks that none has succeeded.
    pub(super) async fn never_succeeded(&mut self) -> anyhow::Result<()> {
        let Repeated { codes, .. } = self.stop().await?;
        ensure!(
            !codes.contains_key("Success"),
            "a revocation was undone: {codes:?}"
        );
        Ok(())
    }
}
