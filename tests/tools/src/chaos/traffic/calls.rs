//! Sends individual requests and records each in the history.

use crate::chaos::history::{Ciphertext, Context, Event, History, Name, Operation, Outcome, Rotated};
use crate::chaos::validate::ciphertexts::{When, check_decrypt};
use kms_harness::client::Kms;
use kms_harness::ledger::within;
use kms_proto::kms::v1::{
    CreateKeyRequest, DecryptRequest, DisableKeyRequest, EnableKeyRequest, EncryptRequest,
    ListKeyRotationsRequest, ReplicateKeyRequest, RotateKeyOnDemandRequest, UpdateKeyDescriptionRequest,
    UpdatePrimaryRegionRequest,
};
use std::collections::BTreeSet;
use std::future::Future;
use std::time::Duration;
use tonic::{Response, Status};

/// The deadline sent with each request.
pub const CALL_WITHIN: Duration = Duration::from_secs(2);

/// A page size that covers all materials of a key, which has at most 25 on-demand rotations.
const MATERIALS_MAX: i32 = 1_000;

/// The client-side timeout, in case the transport never completes a call.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(4);

/// A recording client for one node.
#[derive(Debug)]
pub struct Calls<'a> {
    /// The history in which calls are recorded.
    pub history: &'a History,
    /// The node's region.
    pub region: &'a Name,
    /// The node's id.
    pub node: u64,
    /// The node's client.
    pub kms: Kms,
}

/// Waits for a response, with a timeout, and classifies a failure as rejected or unknown.
pub async fn await_outcome<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Outcome> {
    match tokio::time::timeout(CLIENT_TIMEOUT, call).await {
        Err(_) => Err(Outcome::Unknown),
        Ok(Err(status)) => Err(Outcome::of(&status)),
        Ok(Ok(response)) => Ok(response.into_inner()),
    }
}

impl Calls<'_> {
    async fn recorded<T>(
        &self,
        key: &Name,
        operation: Operation,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Outcome> {
        let began = self.history.now();
        let response = await_outcome(call).await;
        let outcome = match &response {
            Ok(_) => Outcome::Acknowledged,
            Err(outcome) => outcome.clone(),
        };
        self.history.event(Event {
            region: self.region.clone(),
            key: key.clone(),
            operation,
            began,
            ended: self.history.now(),
            outcome,
        });
        response
    }

    /// Calls CreateKey and returns the key's id.
    pub async fn create_key(&mut self, multi_region: bool) -> Result<Name, Outcome> {
        let request = CreateKeyRequest {
            multi_region: Some(multi_region),
            ..Default::default()
        };
        let began = self.history.now();
        let response = await_outcome(self.kms.create_key(within(request, CALL_WITHIN))).await;
        let created = response.map(|response| Name::from(response.key_metadata.unwrap_or_default().key_id));
        let (key, outcome) = match &created {
            Ok(id) => (id.clone(), Outcome::Acknowledged),
            Err(outcome) => (Name::from(""), outcome.clone()),
        };
        self.history.event(Event {
            region: self.region.clone(),
            key,
            operation: Operation::CreateKey { multi_region },
            began,
            ended: self.history.now(),
            outcome,
        });
        created
    }

    /// Calls ReplicateKey.
    pub async fn replicate_key(&mut self, key: &Name, to: &Name) -> Result<(), Outcome> {
        let request = ReplicateKeyRequest {
            key_id: key.to_string(),
            replica_region: to.to_string(),
            ..Default::default()
        };
        let mut kms = self.kms.clone();
        let operation = Operation::ReplicateKey { to: to.clone() };
        self.recorded(key, operation, async move {
            kms.replicate_key(within(request, CALL_WITHIN)).await
        })
        .await
        .map(drop)
    }

    /// Calls UpdatePrimaryRegion.
    pub async fn update_primary_region(&mut self, key: &Name, to: &Name) -> Result<(), Outcome> {
        let request = UpdatePrimaryRegionRequest {
            key_id: key.to_string(),
            primary_region: to.to_string(),
        };
        let mut kms = self.kms.clone();
        let operation = Operation::UpdatePrimaryRegion { to: to.clone() };
        self.recorded(key, operation, async move {
            kms.update_primary_region(within(request, CALL_WITHIN)).await
        })
        .await
        .map(drop)
    }

    /// Calls EnableKey if `on` is true, and DisableKey otherwise.
    pub async fn switch(&mut self, key: &Name, on: bool) -> Result<(), Outcome> {
        let mut kms = self.kms.clone();
        let key_id = key.to_string();
        if on {
            let call = async move {
                kms.enable_key(within(EnableKeyRequest { key_id }, CALL_WITHIN))
                    .await
            };
            self.recorded(key, Operation::EnableKey, call).await.map(drop)
        } else {
            let call = async move {
                kms.disable_key(within(DisableKeyRequest { key_id }, CALL_WITHIN))
                    .await
            };
            self.recorded(key, Operation::DisableKey, call).await.map(drop)
        }
    }

    /// Calls RotateKeyOnDemand. On success, records the key's materials before and after the rotation.
    pub async fn rotate(&mut self, key: &Name) -> Result<(), Outcome> {
        let before = self.materials(key).await;
        self.rotate_only(key).await?;
        if let (Ok(before), Ok(after)) = (before, self.materials(key).await) {
            self.history.rotated(Rotated {
                key: key.clone(),
                region: self.region.clone(),
                before,
                after,
            });
        }
        Ok(())
    }

    /// Lists the ids of all materials of a key, including the first and any pending one.
    async fn materials(&mut self, key: &Name) -> Result<BTreeSet<String>, Outcome> {
        let request = ListKeyRotationsRequest {
            key_id: key.to_string(),
            include_key_material: Some("ALL_KEY_MATERIAL".to_owned()),
            limit: Some(MATERIALS_MAX),
            marker: None,
        };
        let response = await_outcome(self.kms.list_key_rotations(within(request, CALL_WITHIN))).await?;
        let ids = response
            .rotations
            .into_iter()
            .filter_map(|entry| entry.key_material_id);
        Ok(ids.collect())
    }

    async fn rotate_only(&mut self, key: &Name) -> Result<(), Outcome> {
        let mut kms = self.kms.clone();
        let key_id = key.to_string();
        let call = async move {
            kms.rotate_key_on_demand(within(RotateKeyOnDemandRequest { key_id }, CALL_WITHIN))
                .await
        };
        self.recorded(key, Operation::RotateKeyOnDemand, call)
            .await
            .map(drop)
    }

    /// Calls UpdateKeyDescription with `number` as the description.
    pub async fn describe_as(&mut self, key: &Name, number: u64) -> Result<(), Outcome> {
        let request = UpdateKeyDescriptionRequest {
            key_id: key.to_string(),
            description: number.to_string(),
        };
        let mut kms = self.kms.clone();
        let call = async move { kms.update_key_description(within(request, CALL_WITHIN)).await };
        self.recorded(key, Operation::UpdateKeyDescription { number }, call)
            .await
            .map(drop)
    }

    /// Calls Encrypt and records the ciphertext.
    pub async fn encrypt(&mut self, key: &Name, plaintext: Vec<u8>) -> Result<(), Outcome> {
        let request = EncryptRequest {
            key_id: key.to_string(),
            plaintext: plaintext.clone(),
            ..Default::default()
        };
        let mut kms = self.kms.clone();
        let call = async move { kms.encrypt(within(request, CALL_WITHIN)).await };
        let response = self.recorded(key, Operation::Encrypt, call).await?;
        self.history.ciphertext(Ciphertext {
            key: key.clone(),
            region: self.region.clone(),
            blob: response.ciphertext_blob,
            context: Context::new(),
            plaintext,
        });
        Ok(())
    }

    /// Calls Decrypt and checks the result immediately.
    pub async fn decrypt(&mut self, ciphertext: &Ciphertext, when: When) -> Result<(), Outcome> {
        let request = DecryptRequest {
            ciphertext_blob: Some(ciphertext.blob.clone()),
            encryption_context: ciphertext.context.clone(),
            ..Default::default()
        };
        let mut kms = self.kms.clone();
        let call = async move { kms.decrypt(within(request, CALL_WITHIN)).await };
        let response = self.recorded(&ciphertext.key, Operation::Decrypt, call).await;
        let (outcome, decrypted) = match &response {
            Ok(response) => (Outcome::Acknowledged, Some(response.plaintext.as_slice())),
            Err(outcome) => (outcome.clone(), None),
        };
        self.check(ciphertext, &outcome, decrypted, when);
        response.map(drop)
    }

    /// Records a finding if the outcome of decrypting `ciphertext` is not acceptable.
    pub(super) fn check(
        &self,
        ciphertext: &Ciphertext,
        outcome: &Outcome,
        decrypted: Option<&[u8]>,
        when: When,
    ) {
        let when = match when {
            When::Running if self.history.is_behind(self.region) => When::Behind,
            other => other,
        };
        if let Some(finding) = check_decrypt(ciphertext, self.region, outcome, decrypted, when) {
            self.history.finding(finding);
        }
    }
}
