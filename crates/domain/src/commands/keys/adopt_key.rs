//! Adopts the keys of a previous KMS.

use super::create_key;
use crate::commands::Outcome;
use crate::commands::kmip::add_replica;
use crate::limits::ALIASES_PER_KEY_MAX;
use crate::model::adoption::{AWAITING_ADOPTION_POLICY, AdoptKey, Adoption};
use crate::model::key::{Alias, Key, Rotation};
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::aliases::{check_account_quota, check_not_reserved, next_revision};
use crate::rules::keys::key_after;
use crate::rules::rotation::first_rotation_date;
use crate::rules::validation::{check_description, check_policy, check_tags, check_text_bytes};
use crate::vocabulary::{KeyOrigin, KeySpec};
use crate::{Changes, Command, KmsError, Proposal, Reply, Row, State};
use std::sync::Arc;

/// Writes the key and its aliases together, so that no caller ever sees it with only part of its restrictions.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &AdoptKey) -> Outcome {
    let mut changes = if command.is_replica {
        complete_replica(state, command)?
    } else {
        create(state, proposal, command)?
    };
    let name = command.key.name;
    if command.aliases.len() > ALIASES_PER_KEY_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "a key can have at most {ALIASES_PER_KEY_MAX} aliases"
        )));
    }
    for alias in &command.aliases {
        check_not_reserved(alias, KmsError::InvalidAliasName)?;
        check_account_quota(state, name.account)?;
        if let Some(taken) = state.alias(name.account, alias) {
            return Err(KmsError::AlreadyExists(format!(
                "{alias} already names the key {}",
                taken.key_id
            )));
        }
        let revision = next_revision(state, &mut changes)?;
        changes.put(Row::Alias(Arc::new(Alias {
            account: name.account,
            alias: alias.clone(),
            key_id: name.key_id,
            creation_date: proposal.time,
            last_updated_date: proposal.time,
            revision,
        })));
    }
    Ok((Reply::KeyCreated { key_id: name.key_id }, changes))
}

fn create(state: &State, proposal: &Proposal, command: &AdoptKey) -> Result<Changes, KmsError> {
    let name = command.key.name;
    // Decrypt finds a key by its id alone, in any account.
    if state.knows_key_id(&name) {
        return Err(KmsError::AlreadyExists(format!(
            "key id {} has been used in this region",
            name.key_id
        )));
    }
    let (_, mut changes) =
        create_key::create(state, proposal, &command.key, rotation(state, command)?, None)?;
    let created = key_after(state, &changes, &name)
        .ok_or_else(|| KmsError::Internal("the key was not created".into()))?;

    // A new replica copies the settings of its primary, but each region of the previous KMS had its own.
    let mut closed = Key {
        policy: AWAITING_ADOPTION_POLICY.into(),
        description: String::new(),
        tags: Default::default(),
        enabled: false,
        ..Key::clone(&created)
    };
    for region in &command.replicas {
        let incarnation = command
            .key
            .multi_region
            .ok_or_else(|| KmsError::Validation("only a multi-Region key can have replicas".into()))?;
        add_replica(state, &mut closed, region, incarnation)?;
    }
    let key = Key {
        enabled: command.enabled,
        multi_region: closed.multi_region,
        ..Key::clone(&created)
    };
    check_text_bytes(&key)?;
    shared_change(state, &mut changes, key);
    changes.put(Row::Adoption(Arc::new(Adoption {
        public_key_sha256: command.public_key_sha256,
        ..name.into()
    })));
    Ok(changes)
}

fn rotation(state: &State, command: &AdoptKey) -> Result<Rotation, KmsError> {
    let Some(period_days) = command.rotation_period_days else {
        return Ok(Rotation::default());
    };
    if (command.key.spec, command.key.origin) != (KeySpec::SymmetricDefault, KeyOrigin::AwsKms) {
        return Err(KmsError::UnsupportedOperation(
            "only symmetric encryption keys with origin AWS_KMS rotate automatically".into(),
        ));
    }
    Ok(Rotation {
        automatic: true,
        period_days,
        next_date: Some(first_rotation_date(state, period_days)?),
        ..Rotation::default()
    })
}

fn complete_replica(state: &State, command: &AdoptKey) -> Result<Changes, KmsError> {
    let wanted = &command.key;
    state.check_fence()?;
    let (held, arn) = state.existing_key(&wanted.name)?;
    if !state.awaits_adoption(&wanted.name) {
        return Err(KmsError::AlreadyExists(format!("{arn} has its settings already")));
    }
    if held.link().is_some() {
        return Err(KmsError::UnsupportedOperation(format!(
            "{arn} is linked; unlink it first"
        )));
    }

    check_description(&wanted.description)?;
    check_policy(&wanted.policy)?;
    check_tags(&wanted.tags)?;

    let mut key = Key {
        description: wanted.description.clone(),
        policy: wanted.policy.as_str().into(),
        tags: wanted.tags.clone(),
        enabled: command.enabled,
        ..Key::clone(held)
    };
    check_text_bytes(&key)?;
    key.raise_authz_revision();

    let mut changes = Changes::none();
    changes.put(Row::Key(Arc::new(key)));

    // The replica can become the primary before the first import.
    if let Some(row) = state.adoption(&wanted.name)
        && command.public_key_sha256.is_some()
    {
        changes.put(Row::Adoption(Arc::new(Adoption {
            public_key_sha256: command.public_key_sha256,
            ..row.clone()
        })));
    }
    Ok(changes)
}

impl State {
    /// Checks an adoption without making it.
    ///
    /// # Errors
    /// The error with which the command would be rejected.
    pub fn check_adoption(&self, command: &AdoptKey) -> Result<(), KmsError> {
        let proposal = Proposal::internal(self.log_time(), Command::AdoptKey(Box::new(command.clone())));
        handle(self, &proposal, command).map(drop)
    }
}
