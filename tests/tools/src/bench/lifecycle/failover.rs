//! Loses the owner's site and brings it back, while an application decrypts at the partner.

use super::{Run, STEP_WITHIN};
use crate::bench::http::plain::request_json;
use crate::bench::report::{Figure, Threshold};
use crate::bench::sites::{OWNER, PARTNER};
use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kms_harness::calls::{SETTLED, encrypt};
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::failover::disaster;
use kms_harness::http_callers::Call;
use kms_harness::load::open_loop;
use kms_harness::wait::until;
use kms_proto::kms::v1::ListKeysRequest;
use serde_json::{Value, json};
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

const PLAINTEXT: &[u8] = b"an order";
const DECRYPTS_PER_SECOND: f64 = 50.0;

/// The application uses one in this many keys. They are spread over all ids, by which a failover proceeds.
const KEYS_PER_SAMPLE: usize = 250;

/// Part of the error for a change that the partner has tried to forward to the owner.
const BLOCK_ADVICE: &str = "kmsctl blocks add";

const CHANGE_PAUSE: Duration = Duration::from_millis(20);

/// How soon after the resolution the changes must have succeeded, in seconds.
const MANAGED_WITHIN_S: f64 = 5.0;

/// Calls that are signed for the owner's region and sent to the partner.
#[derive(Clone)]
struct Application {
    port: u16,
    calls: Arc<[Call]>,
    /// CreateKey, and changes to the key that a failover reaches last.
    changes: Arc<[Call]>,
}

impl Application {
    async fn decrypt(self, number: u32) -> anyhow::Result<()> {
        let request = self.calls[number as usize % self.calls.len()].sign()?.serialize();
        let response = request_json(self.port, &request).await?;
        ensure!(
            response["Plaintext"] == STANDARD.encode(PLAINTEXT),
            "Decrypt returned another plaintext"
        );
        Ok(())
    }

    /// Waits until the partner no longer forwards changes, which shows the resolution. Returns the time from the last
    /// call that it forwarded until all changes have succeeded.
    async fn manage(self) -> anyhow::Result<Duration> {
        let began = Instant::now();
        let mut unresolved_at = began;
        for change in self.changes.iter() {
            loop {
                let sent_at = Instant::now();
                let Err(error) = request_json(self.port, &change.sign()?.serialize()).await else {
                    break;
                };

                if format!("{error:#}").contains(BLOCK_ADVICE) {
                    unresolved_at = sent_at;
                }
                ensure!(began.elapsed() < STEP_WITHIN, "a change keeps failing: {error:#}");
                tokio::time::sleep(CHANGE_PAUSE).await;
            }
        }
        Ok(unresolved_at.elapsed())
    }

    /// Decrypts for as long as `step` runs, and returns the figures of those calls.
    async fn during(
        &self,
        name: &str,
        step: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<[Figure; 3]> {
        let application = self.clone();
        let (calls, outcome) = open_loop(DECRYPTS_PER_SECOND, step, move |number| {
            let decrypting = application.clone().decrypt(number);
            async move { decrypting.await.map_err(|error| format!("{error:#}")) }
        })
        .await?;
        outcome?;
        if let Some(failure) = &calls.first_failure {
            writeln!(std::io::stdout(), "  {name}: a Decrypt call failed: {failure}")?;
        }

        let failed = Figure::plain(
            format!("{name}: failed Decrypt calls"),
            calls.failed as f64,
            "calls",
        );
        Ok([
            Figure::plain(
                format!("{name}: successful Decrypt calls"),
                calls.succeeded as f64,
                "calls",
            ),
            failed.must_be(Threshold::AtMost(0.0)),
            Figure::plain(
                format!("{name}: 99th percentile of Decrypt"),
                calls.p99_ms(),
                "ms",
            ),
        ])
    }
}

impl Run<'_> {
    pub(super) async fn fail_over_and_back(&mut self) -> anyhow::Result<()> {
        let application = self.prepare_application().await?;
        until("the partner to decrypt", SETTLED, || {
            application.clone().decrypt(0)
        })
        .await?;

        let decrypts = application
            .during("failover", Box::pin(self.fail_over(&application)))
            .await?;
        decrypts.into_iter().try_for_each(|figure| self.record(figure))?;

        let decrypts = application.during("failback", Box::pin(self.fail_back())).await?;
        decrypts.into_iter().try_for_each(|figure| self.record(figure))
    }

    async fn prepare_application(&self) -> anyhow::Result<Application> {
        let principal = format!("arn:aws:iam::{ACCOUNT}:user/application");
        let credentials = self.cluster.create_access_key(&self.owner, principal).await?;
        let port = self.cluster.port(&self.partner, Endpoint::Http);
        let mut kms = self.cluster.kms(&self.owner)?;

        let call =
            |operation, body: Value| Call::to_port(port, OWNER, &credentials, operation, body.to_string());

        let mut calls = Vec::new();
        let mut last_key = None;
        let mut marker = None;
        loop {
            let request = ListKeysRequest {
                limit: Some(1_000),
                marker,
                ..Default::default()
            };
            let page = kms.list_keys(request).await?.into_inner();
            for key in page.keys.iter().step_by(KEYS_PER_SAMPLE) {
                let ciphertext = encrypt(&mut kms, &key.key_id, PLAINTEXT).await?;
                let body = json!({"CiphertextBlob": STANDARD.encode(ciphertext)});
                calls.push(call("Decrypt", body));
            }

            last_key = page.keys.last().map(|key| key.key_id.clone()).or(last_key);
            marker = page.next_marker;
            if marker.is_none() {
                break;
            }
        }

        let key = last_key.context("the account has no keys")?;
        let grantee = format!("arn:aws:iam::{ACCOUNT}:root");
        let changes = [
            call(
                "UpdateKeyDescription",
                json!({"KeyId": key, "Description": "changed"}),
            ),
            call(
                "CreateGrant",
                json!({"KeyId": key, "GranteePrincipal": grantee, "Operations": ["Decrypt"]}),
            ),
            call("CreateKey", json!({})),
        ];
        Ok(Application {
            port,
            calls: calls.into(),
            changes: changes.into(),
        })
    }

    async fn fail_over(&mut self, application: &Application) -> anyhow::Result<()> {
        self.cluster.kill(&self.owner)?;
        let managing = tokio::spawn(application.clone().manage());

        let promote = [
            "disaster",
            "promote",
            "--lost",
            OWNER,
            "--to",
            PARTNER,
            "--yes",
            "--although-it-answers",
        ];
        self.time_command("failover", PARTNER, &promote).await?;

        let managed = managing.await??.as_secs_f64();
        let figure = Figure::plain("change, grant and new key after the resolution", managed, "s");
        self.record(figure.must_be(Threshold::AtMost(MANAGED_WITHIN_S)))?;
        self.record_memory("after the failover", &self.partner.clone())
    }

    async fn fail_back(&mut self) -> anyhow::Result<()> {
        let began = Instant::now();
        self.cluster.start(&self.owner)?;
        self.wait_until_serving(&self.owner).await?;
        until("the owner to return", STEP_WITHIN, || async {
            let status = disaster(&self.cluster, PARTNER, &["status"])?.to_string();
            ensure!(status.contains(r#""Returned":true"#), "{status}");
            Ok(())
        })
        .await?;
        self.record_time("return of the lost site", began.elapsed())?;

        self.time_command("failback", PARTNER, &["disaster", "give-back", OWNER, "--yes"])
            .await?;
        self.record_memory_of_sites("after the failback")
    }
}
