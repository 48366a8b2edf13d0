//! Applies an operator's change to many keys in batches, and reports why each skipped key was ineligible.

use crate::call::AdminCall;
use crate::identities::parse_field;
use kms_domain::limits::KEYS_PER_SETTLEMENT_MAX;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;
use std::fmt::Display;
use std::sync::Arc;

/// The most skipped keys that one response lists.
const REFUSALS_MAX: usize = 1_000;

/// The keys that a request applies to: the one that it names, or otherwise all relevant keys.
pub(crate) struct KeySelection<'s> {
    keys: Vec<&'s Arc<Key>>,
    is_single: bool,
}

impl<'s> KeySelection<'s> {
    /// Selects the key `named`, or the result of `others` if no key is named.
    ///
    /// # Errors
    /// Fails if the name is malformed or the key does not exist.
    pub(crate) fn of(
        state: &'s State,
        named: Option<&str>,
        others: impl FnOnce() -> Vec<&'s Arc<Key>>,
    ) -> Result<Self, OperationError> {
        let named: Option<KeyName> = named.map(|key| parse_field("key", key)).transpose()?;
        Ok(Self {
            keys: match named {
                Some(name) => vec![state.existing_key(&name)?.0],
                None => others(),
            },
            is_single: named.is_some(),
        })
    }
}

impl AdminCall {
    /// Proposes `command` for the keys that pass `check`, in batches. Returns the number of those keys, and
    /// the reasons why the others failed. If the request named one key, a failed check is an error.
    pub(crate) async fn change_many<R: Display>(
        &self,
        selection: KeySelection<'_>,
        check: impl Fn(&Key) -> Result<(), R>,
        command: impl Fn(Vec<KeyName>) -> Command,
    ) -> Result<(u64, Vec<v1::KeyRefusal>), OperationError> {
        let mut passed = Vec::new();
        let mut refused = Vec::new();
        for key in selection.keys {
            match check(key) {
                Ok(()) => passed.push(key.name),
                Err(reason) if selection.is_single => {
                    return Err(KmsError::Validation(format!("{}: {reason}", key.name)).into());
                }
                Err(reason) if refused.len() < REFUSALS_MAX => refused.push(v1::KeyRefusal {
                    key: key.name.to_string(),
                    reason: reason.to_string(),
                }),
                Err(_) => {}
            }
        }
        for keys in passed.chunks(KEYS_PER_SETTLEMENT_MAX) {
            let command = command(keys.to_vec());
            self.step(|allowed| Ok(AuthorizedChange::new(allowed, command.clone())))
                .await?;
        }
        Ok((passed.len() as u64, refused))
    }
}
