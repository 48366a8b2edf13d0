//! AdoptKeys.

mod candidate;
mod read_through;
mod service_roles;

use crate::call::{AdminCall, QUORUM_TIMEOUT};
use candidate::{Candidate, Verdict};
use kms_authz::{Authorized, Context, PolicyChecker};
use kms_domain::limits::KEYS_PER_SETTLEMENT_MAX;
use kms_domain::model::command::AdoptKey;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{KeyArn, RegionName};
use kms_domain::{Command, KmsError, State};
use kms_platform::config::Mode;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;
use prost::Message;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

fn invalid(text: impl Into<String>) -> OperationError {
    KmsError::Validation(text.into()).into()
}

/// Returns the digest of all the requests that one approval covers, after checking that this is one of them.
pub(crate) fn plan_digest(request: &v1::AdoptKeysRequest) -> Result<String, OperationError> {
    let batch = v1::AdoptKeysRequest {
        keys: request.keys.clone(),
        ..Default::default()
    };
    let own = Sha256::digest(batch.encode_to_vec()).to_vec();
    let all = match request.batch_digests.as_slice() {
        [] => own,
        all if all.contains(&own) && all.iter().all(|digest| digest.len() == own.len()) => all.concat(),
        _ => {
            return Err(invalid(
                "batch_digests: must be SHA-256 digests that include this request's",
            ));
        }
    };
    Ok(kms_trail::digest_of(&all).to_string())
}

impl AdminCall {
    pub(crate) async fn adopt_keys(
        &self,
        request: v1::AdoptKeysRequest,
    ) -> Result<v1::AdoptKeysResponse, OperationError> {
        let state = &self.view_after_first_heartbeats().await?.state;
        self.check_can_adopt(state, &request)?;
        let elsewhere = self.keys_elsewhere(state, &request).await?;

        let context = Context {
            services: Arc::clone(&self.service.services),
            ..self.call.context.clone()
        };
        let checker = &PolicyChecker::new(state, &context, &[]).for_adoption();

        let mut response = v1::AdoptKeysResponse {
            plan_digest: plan_digest(&request)?,
            ..Default::default()
        };
        let mut adopted = Vec::new();
        for key in &request.keys {
            tokio::task::yield_now().await;
            let remark = |reason| v1::KeyRefusal {
                key: key.arn.clone(),
                reason,
            };
            let candidate = Candidate {
                call: self,
                state,
                key,
                checker,
                is_development: request.development,
            };

            match candidate.examine(&elsewhere) {
                Err(OperationError::Kms(error @ KmsError::DependencyTimeout(_))) => return Err(error.into()),
                Err(error) => response.rejected.push(remark(error.to_string())),
                Ok(Verdict::Exists) => response.existing_key_arns.push(key.arn.clone()),
                Ok(Verdict::Deleted) => response.deleted_key_arns.push(key.arn.clone()),
                Ok(Verdict::AwaitsPrimary) => response.waiting_key_arns.push(key.arn.clone()),
                Ok(Verdict::Adopt(command, warnings)) => {
                    if !request.dry_run {
                        self.propose_adoption(&command).await?;
                        adopted.push(command.key.name);
                    }
                    for warning in warnings {
                        if warning.is_harmless && !response.harmless_reasons.contains(&warning.reason) {
                            response.harmless_reasons.push(warning.reason.clone());
                        }
                        response.warnings.push(remark(warning.reason));
                    }
                    response.adopted_key_arns.push(key.arn.clone());
                }
            }
        }

        let deadline = Instant::now() + QUORUM_TIMEOUT;
        for key in adopted {
            self.replication.await_partners(Some(key), deadline).await;
            self.service.await_backup(key, deadline).await;
        }
        Ok(response)
    }

    async fn propose_adoption(&self, command: &AdoptKey) -> Result<(), OperationError> {
        let decide = |allowed: &Authorized| {
            let change = AuthorizedChange::new(allowed, Command::AdoptKey(Box::new(command.clone())));
            Ok(match &command.key.material {
                Some(material) => change.wrapped_under(material.wrapped.wrapping_key),
                None => change,
            })
        };
        self.step(decide).await.map(drop)
    }

    fn check_can_adopt(&self, state: &State, request: &v1::AdoptKeysRequest) -> Result<(), OperationError> {
        let has_material = request.keys.iter().any(|key| !key.material.is_empty());
        if (has_material || request.development)
            && !(request.development && self.config.mode == Mode::Development)
        {
            return Err(invalid(
                "chosen key material needs development = true and a node in development mode",
            ));
        }
        if !(1..=KEYS_PER_SETTLEMENT_MAX).contains(&request.keys.len()) {
            return Err(invalid(format!(
                "keys: must have 1 to {KEYS_PER_SETTLEMENT_MAX} entries"
            )));
        }
        state.check_not_witness(&self.config.region)?;
        Ok(state.check_fence()?)
    }

    /// Finds the keys that are new to this region, but not to another. Even a lost region must respond, because it can return.
    async fn keys_elsewhere(
        &self,
        state: &State,
        request: &v1::AdoptKeysRequest,
    ) -> Result<BTreeMap<KeyName, RegionName>, OperationError> {
        let arns = request.keys.iter().filter_map(|key| key.arn.parse().ok());
        let names = arns.map(|KeyArn { account, key_id, .. }| KeyName { account, key_id });
        let new: Vec<KeyName> = names.filter(|name| !state.knows_key_id(name)).collect();
        let mut elsewhere = BTreeMap::new();
        if new.is_empty() {
            return Ok(elsewhere);
        }

        let peers = Vec::from_iter(state.sites());
        for peer in peers {
            let known = self.replication.keys_known_to(peer, &new).await.map_err(|error| {
                OperationError::Unavailable(format!(
                    "cannot check that {} has no keys with these ids, because it does not respond ({error})",
                    peer.name
                ))
            })?;
            elsewhere.extend(known.into_iter().map(|key| (key, peer.name.clone())));
        }
        Ok(elsewhere)
    }
}
