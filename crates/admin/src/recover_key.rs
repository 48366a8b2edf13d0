//! RecoverKey.

use crate::call::{AdminCall, QUORUM_TIMEOUT};
use crate::convert::time;
use crate::identities::parse_field;
use crate::key_overrides::check_reason;
use kms_domain::model::backup::RecoverKey;
use kms_domain::model::grant::Grant;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::KeyArn;
use kms_domain::{Command, State};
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
        let key = self.own_key_name(&request.key_arn)?;
        if !request.dry_run {
            check_reason(&request.reason)?;
        }

        let view = self.view_after_first_heartbeats().await?;
        if is_present(&view.state, &key)? {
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
        Box::pin(self.check_no_copy_remains(&found.command)).await?;
        if request.dry_run {
            return Ok(describe(&found));
        }

        if let Some(gap) = &found.gap
            && !request.accept_incomplete
        {
            return Err(conflict(format!(
                "later rotations and revocations of the key may be missing. To recover it without them, add \
                 --accept-incomplete.\n{gap}"
            )));
        }

        Box::pin(self.propose_recovery(&found.command)).await?;
        tracing::warn!(
            operator = self.operator(),
            key = %request.key_arn,
            reason = request.reason.trim(),
            "recovered a deleted key"
        );
        Ok(v1::RecoverKeyResponse {
            recovered: true,
            ..describe(&found)
        })
    }

    fn own_key_name(&self, key_arn: &str) -> Result<KeyName, OperationError> {
        let arn: KeyArn = parse_field("key_arn", key_arn)?;
        if arn.region != self.config.region {
            return Err(invalid(format!(
                "key_arn: only {} can recover this key, but this node belongs to {}",
                arn.region, self.config.region
            )));
        }

        Ok(KeyName {
            account: arn.account,
            key_id: arn.key_id,
        })
    }

    async fn check_no_copy_remains(&self, command: &RecoverKey) -> Result<(), OperationError> {
        let name = &command.key.name;
        // Every copy has the oldest material.
        let Some(oldest) = command.materials.first() else {
            return Ok(());
        };

        let regions = self.view().await?.state.possible_holders_of(&command.key);
        for region in &regions {
            let asked = std::slice::from_ref(region);
            let has_no_copy = self
                .replication
                .all_lack_material(asked, name, &oldest.material_id, QUORUM_TIMEOUT)
                .await;
            if !has_no_copy {
                return Err(conflict(format!(
                    "{region} has not acknowledged the key's deletion: it does not respond, or still has a \
                     copy. Try again when `kmsctl replication status` shows that region as up to date"
                )));
            }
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
fn is_present(state: &State, name: &KeyName) -> Result<bool, OperationError> {
    state.check_fence()?;
    match state.key(name).filter(|key| !state.is_partner_copy(key)) {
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
