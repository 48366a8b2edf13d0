//! The three calls of the KMS v2 API.

use crate::api::key_management_service_server::KeyManagementService;
use crate::api::{
    DecryptRequest, DecryptResponse, EncryptRequest, EncryptResponse, StatusRequest, StatusResponse,
};
use crate::endpoint::{Endpoint, Probe, key_id_of};
use crate::failover::{Failover, Served};
use crate::history::History;
use crate::log::Log;
use bytes::Bytes;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tonic::{Request, Response, Status};
use zeroize::Zeroizing;

/// How long Status reuses a successful health check. A failure is never reused.
const HEALTHY_FOR: Duration = Duration::from_secs(10);

/// The API server's default `timeout`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(3);
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// The API server's limit.
const CIPHERTEXT_BYTES_MAX: usize = 1_024;

/// Leaves room for the overhead of every kind of key. A seed has 32 bytes.
const PLAINTEXT_BYTES_MAX: usize = 512;

#[derive(Debug)]
pub(crate) struct Service {
    failover: Failover<Endpoint>,
    /// The result and the time of the last successful health check.
    healthy: Mutex<Option<(Probe, Instant)>>,
    history: Mutex<History>,
    log: Log,
}

/// Returns how long the plugin may work on a call with this `grpc-timeout` header. It keeps a tenth of the
/// time, so that the API server receives the reason for a failure instead of a timeout.
pub fn time_limit(header: &[u8]) -> Duration {
    let timeout = header.split_last().and_then(|(unit, digits)| {
        let number: u32 = std::str::from_utf8(digits).ok()?.parse().ok()?;
        let unit = match unit {
            b'H' => Duration::from_secs(3_600),
            b'M' => Duration::from_secs(60),
            b'S' => Duration::from_secs(1),
            b'm' => Duration::from_millis(1),
            b'u' => Duration::from_micros(1),
            b'n' => Duration::from_nanos(1),
            _ => return None,
        };
        Some(unit.saturating_mul(number))
    });
    timeout.unwrap_or(DEFAULT_TIMEOUT).min(TIMEOUT_MAX) * 9 / 10
}

fn limit_of<T>(request: &Request<T>) -> Duration {
    let header = request.metadata().get("grpc-timeout");
    time_limit(header.map(|value| value.as_encoded_bytes()).unwrap_or_default())
}

impl Service {
    pub(crate) fn new(endpoints: Vec<Endpoint>, log: Log) -> Self {
        Self {
            failover: Failover::new(endpoints),
            healthy: Mutex::default(),
            history: Mutex::default(),
            log,
        }
    }

    pub(crate) fn endpoints(&self) -> &[Endpoint] {
        self.failover.endpoints()
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn healthy(&self) -> MutexGuard<'_, Option<(Probe, Instant)>> {
        self.healthy.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the current `key_id`, if an endpoint has recently encrypted and decrypted.
    async fn check_health(&self, limit: Duration) -> Result<String, String> {
        let last = self.healthy().clone();
        if let Some((probe, _)) = last.as_ref().filter(|(_, at)| at.elapsed() < HEALTHY_FOR) {
            return Ok(probe.key_id.clone());
        }
        let last = last.map(|(probe, _)| probe);
        let result = self
            .failover
            .call(limit, |endpoint| self.probe(endpoint, last.as_ref()))
            .await;
        let probe = self.logged("Status", result)?;
        self.log.change("key_id is", &probe.key_id, &[]);
        *self.healthy() = Some((probe.clone(), Instant::now()));
        Ok(probe.key_id)
    }

    /// Checks one endpoint. If its region lags, the last `key_id` stays, so that the API server keeps its seed.
    /// That is safe only while the region could decrypt the seed.
    async fn probe(&self, endpoint: &Endpoint, last: Option<&Probe>) -> Result<Probe, String> {
        let probe = endpoint.probe().await?;
        self.history().record(&endpoint.region, &probe.key_id);
        let newer = last.filter(|last| self.history().lags_behind(&endpoint.region, &last.key_id));
        if let Some(newer) = newer
            && endpoint.decrypt(&newer.ciphertext).await.is_ok()
        {
            let state = format!(
                "{} still encrypts with the earlier {}",
                endpoint.region, probe.key_id
            );
            self.log.change("warning:", &state, &[]);
            return Ok(newer.clone());
        }
        Ok(probe)
    }

    fn logged<T>(
        &self,
        call: &'static str,
        result: Result<Served<'_, Endpoint, T>, String>,
    ) -> Result<T, String> {
        let served = result.inspect_err(|reason| self.log.change(call, &format!("fails: {reason}"), &[]))?;
        let state = format!("uses {}", served.endpoint);
        self.log.change(call, &state, &served.problems);
        Ok(served.value)
    }
}

#[tonic::async_trait]
impl KeyManagementService for Service {
    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let (healthz, key_id) = match self.check_health(limit_of(&request)).await {
            Ok(key_id) => ("ok".to_owned(), key_id),
            // With a `key_id`, the API server would keep writing under a seed that may be unrecoverable.
            Err(reason) => (format!("cannot use the key: {reason}"), String::new()),
        };
        Ok(Response::new(StatusResponse {
            version: "v2".to_owned(),
            healthz,
            key_id,
        }))
    }

    async fn encrypt(&self, request: Request<EncryptRequest>) -> Result<Response<EncryptResponse>, Status> {
        let limit = limit_of(&request);
        let plaintext = Zeroizing::new(request.into_inner().plaintext);
        if !(1..=PLAINTEXT_BYTES_MAX).contains(&plaintext.len()) {
            return Err(Status::invalid_argument(format!(
                "the plaintext has {} bytes, but must have 1 to {PLAINTEXT_BYTES_MAX}",
                plaintext.len()
            )));
        }
        let result = self
            .failover
            .call(limit, |endpoint| endpoint.encrypt(&plaintext))
            .await;
        let (ciphertext, key_id) = self.logged("Encrypt", result).map_err(Status::unavailable)?;
        // The API server discards a seed until Status and Encrypt agree on the key.
        self.healthy().take_if(|(cached, _)| cached.key_id != key_id);
        Ok(Response::new(EncryptResponse { ciphertext, key_id }))
    }

    async fn decrypt(&self, request: Request<DecryptRequest>) -> Result<Response<DecryptResponse>, Status> {
        let limit = limit_of(&request);
        let ciphertext = request.into_inner().ciphertext;
        let key_id = if ciphertext.len() <= CIPHERTEXT_BYTES_MAX {
            key_id_of(&ciphertext)
        } else {
            None
        };
        let Some(key_id) = key_id else {
            return Err(Status::invalid_argument(
                "the ciphertext is not from this plugin; check that the provider's name has not been reused",
            ));
        };

        let result = self
            .failover
            .call(limit, |endpoint| endpoint.decrypt(&ciphertext))
            .await;
        let result = result.map_err(|reason| format!("cannot decrypt with {key_id}: {reason}"));
        let plaintext = self.logged("Decrypt", result).map_err(Status::unavailable)?;
        Ok(Response::new(DecryptResponse {
            plaintext: Bytes::from_owner(plaintext),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::time_limit;

    #[test]
    fn time_limit_is_nine_tenths_of_the_callers_timeout() {
        for (header, expected_ms) in [
            ("1S", 900),
            ("2000000u", 1_800),
            ("500m", 450),
            ("99999999H", 54_000),
            ("", 2_700),
            ("5", 2_700),
            ("-1S", 2_700),
        ] {
            assert_eq!(time_limit(header.as_bytes()).as_millis(), expected_ms, "{header}");
        }
    }
}
