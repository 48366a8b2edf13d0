//! RecoverKey.

mod administrators;

use crate::call::{AdminCall, QUORUM_TIMEOUT};
use crate::convert::time;
use crate::identities::parse_field;
use crate::key_overrides::check_reason;
use administrators::with_administrator;
use kms_domain::model::backup::RecoverKey;
use kms_domain::model::grant::Grant;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::vocabulary::{KeyArn, KeyOrigin};
use kms_domain::{Command, KmsError, State};
use kms_keyring::seal::manager::{conflict, secret};
use kms_platform::errors::{OperationError, invalid};
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;
use kms_tasks::backup::{DeletedKey, EarlierSeal};
use prost::Message;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use tokio::time::Instant;
use zeroize::Zeroizing;

/// The most grants in a response.
const LISTED_GRANTS_MAX: usize = 500;

impl AdminCall {
    /// Only one log entry changes the state, so the call can be interrupted and repeated at any point.
    pub(crate) async fn recover_key(
        &self,
        mut request: v1::RecoverKeyRequest,
    ) -> Result<v1::RecoverKeyResponse, OperationError> {
        let seal = take_seal(&mut request)?;
        let arn: KeyArn = parse_field("key_arn", &request.key_arn)?;
        let key = KeyName {
            account: arn.account,
            key_id: arn.key_id,
        };
        if !request.dry_run {
            check_reason(&request.reason)?;
        }

        let view = self.view_after_first_heartbeats().await?;
        self.check_region(&view.state, &arn)?;
        if is_present(&view.state, &key, &arn)? {
            return Ok(v1::RecoverKeyResponse {
                already_exists: true,
                ..Default::default()
            });
        }
        view.state.check_recoverable(&key)?;

        let backups = Arc::clone(self.configured_backups()?);
        let Some(found) = backups.find_deleted_key(key, seal).await? else {
            return Ok(v1::RecoverKeyResponse {
                searching: true,
                ..Default::default()
            });
        };
        let state = &self.view().await?.state;
        if !has_arn(state, &found.command.key, &arn) {
            return Err(KmsError::KeyNotFound(arn).into());
        }
        Box::pin(self.check_no_copy_remains(state, &found.command)).await?;

        let mut command = found.command.clone();
        let mut response = describe(&found);
        if let Some(policy) = with_administrator(state, &arn, &command.key.policy) {
            command.key.policy = policy.as_str().into();
            response.adds_administrator = true;
        }
        if request.dry_run {
            return Ok(response);
        }

        if let Some(gap) = &found.gap
            && !request.accept_incomplete
        {
            return Err(conflict(format!(
                "later rotations and revocations of the key may be missing. To recover it without them, add \
                 --accept-incomplete.\n{gap}"
            )));
        }

        Box::pin(self.propose_recovery(&command)).await?;
        tracing::warn!(
            operator = self.operator(),
            key = %request.key_arn,
            reason = request.reason.trim(),
            "recovered a deleted key"
        );
        Ok(v1::RecoverKeyResponse {
            recovered: true,
            ..response
        })
    }

    /// Rejects the ARN of another region, unless this site may have succeeded that region.
    fn check_region(&self, state: &State, arn: &KeyArn) -> Result<(), OperationError> {
        let own = &self.config.region;
        let was_lost = state.loss(&arn.region).is_some();
        if arn.region == *own || (was_lost && !arn.key_id.is_multi_region()) {
            return Ok(());
        }

        let mut text = format!(
            "key_arn: only {} can recover this key, but this node belongs to {own}",
            arn.region
        );
        if was_lost {
            text += ". If that site is gone, name the ARN of this region's former replica";
        }
        Err(invalid(text))
    }

    async fn check_no_copy_remains(&self, state: &State, command: &RecoverKey) -> Result<(), OperationError> {
        let name = &command.key.name;
        // Every copy has the oldest material.
        let Some(oldest) = command.materials.first() else {
            return Ok(());
        };
        // The owner of a protected key recovers it, whichever site was its last primary.
        let last_epoch_counter = state
            .last_epoch_of(&command.key)
            .filter(|_| command.key.owner() != Some(&self.config.region))
            .map(|epoch| epoch.counter);

        for region in &state.possible_holders_of(&command.key) {
            let is_allowed = self
                .replication
                .allows_recovery(
                    region,
                    name,
                    &oldest.material_id,
                    last_epoch_counter,
                    QUORUM_TIMEOUT,
                )
                .await;
            if is_allowed {
                continue;
            }

            let mut text = format!(
                "{region} has not acknowledged the key's deletion: it does not respond, or still has a \
                 copy. Try again when `kmsctl replication status` shows that region as up to date"
            );
            if last_epoch_counter.is_some() {
                text += ". If it was the key's last primary, recover the key there";
            }
            return Err(conflict(text));
        }
        Ok(())
    }

    async fn propose_recovery(&self, command: &RecoverKey) -> Result<(), OperationError> {
        let key = command.key.name;
        let command = Command::RecoverKey(Box::new(command.clone()));
        self.step(|allowed| Ok(AuthorizedChange::new(allowed, command.clone())))
            .await?;

        let deadline = Instant::now() + QUORUM_TIMEOUT;
        self.replication.await_partners(Some(key), deadline).await;
        self.service.await_backup(key, deadline).await;
        Ok(())
    }
}

/// Whether the key needs no recovery. One that is about to be deleted must not look as if it were safe.
fn is_present(state: &State, name: &KeyName, arn: &KeyArn) -> Result<bool, OperationError> {
    state.check_fence()?;
    match state.key(name).filter(|key| has_arn(state, key, arn)) {
        Some(key) if key.kmip.is_some() && key.deletion.is_some() => Err(conflict(
            "the KMIP object is not erased yet: bring it back with `kmsctl kmip recover`",
        )),
        Some(key) if key.was_destroyed() => Err(conflict(
            "a restore has brought the deleted key back, and it will be deleted again. To keep it, run \
             `kmsctl disaster reprieve`, and then have its owner run `kmsctl keys cancel-deletion`",
        )),
        Some(key) if key.deletion.is_some() => Err(conflict(
            "the key is still pending deletion: its owner can keep it with `kmsctl keys cancel-deletion`",
        )),
        key => Ok(key.is_some()),
    }
}

/// Whether callers know this copy under the region in `arn`. That of a protected key has its owner's.
fn has_arn(state: &State, key: &Key, arn: &KeyArn) -> bool {
    key.owner().or(state.region().map(|own| &own.name)) == Some(&arn.region)
}

/// Parses the request's secrets, and zeroizes their text.
fn take_seal(request: &mut v1::RecoverKeyRequest) -> Result<EarlierSeal, OperationError> {
    let file = request.root_key_file.take().map(Zeroizing::new);

    let mut digest = Sha256::new();
    if let Some(secret) = &request.secret {
        digest.update(Zeroizing::new(secret.encode_to_vec()).as_slice());
    }
    if let Some(file) = &file {
        digest.update(file.as_slice());
    }

    let mut seal = EarlierSeal {
        digest: digest.finalize().into(),
        secret: secret(request.secret.take())?,
        root_keys: Vec::new(),
    };

    if let Some(file) = file {
        let keys = kms_seal::parse_root_key_file(&file);
        let keys = keys.map_err(|error| invalid(format!("root_key_file: {error}")))?;
        seal.root_keys.extend(keys.into_iter().map(|(root, _)| root));
    }
    Ok(seal)
}

fn describe(found: &DeletedKey) -> v1::RecoverKeyResponse {
    let grants = found.grants.iter().take(LISTED_GRANTS_MAX);
    v1::RecoverKeyResponse {
        backup: Some(found.backup.clone()),
        known_until: Some(time(found.known_until)),
        incomplete_reason: found.gap.clone(),
        material_count: found.command.materials.len() as u64,
        former_aliases: found.aliases.iter().map(ToString::to_string).collect(),
        former_grants: grants.map(|grant| describe_grant(grant)).collect(),
        former_grant_count: found.grants.len() as u64,
        awaits_import: found.command.key.origin == KeyOrigin::External,
        is_kmip_object: found.command.key.kmip.is_some(),
        ..Default::default()
    }
}

fn describe_grant(grant: &Grant) -> v1::FormerGrant {
    let mut described = v1::FormerGrant {
        grant_id: grant.id.to_string(),
        name: grant.name.clone(),
        grantee_principal: grant.grantee.arn.clone(),
        retiring_principal: grant.retiring.as_ref().map(|principal| principal.arn.clone()),
        operations: grant.operations.iter().map(ToString::to_string).collect(),
        constraint: None,
    };

    if let Some(constraint) = &grant.constraint {
        let kind = if constraint.is_subset { "Subset" } else { "Equals" };
        let context = serde_json::json!(constraint.context);
        described.constraint = Some(format!("EncryptionContext{kind}={context}"));
    }
    described
}
