//! Re-creates permanently lost replicas after their region has been rebuilt.

use crate::commands::Outcome;
use crate::limits::KEYS_PER_SETTLEMENT_MAX;
use crate::model::command::RemakeReplicas;
use crate::model::key::Key;
use crate::model::multi_region::ReplicaCreation;
use crate::multi_region::keys::replica_set::request_replica;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::primary::{check_target, deciding_primary};
use crate::rules::region::current_region;
use crate::rules::validation::check_text_bytes;
use crate::vocabulary::{Incarnation, Malformed, Principal, RegionName};
use crate::{Changes, KmsError, Operation, Reply, State, UsableKey};

/// Requests a new replica of each key that passes [`State::check_remake`], and skips the other keys.
pub(crate) fn handle(state: &State, command: &RemakeReplicas) -> Outcome {
    current_region(state)?;
    if command.keys.len() > KEYS_PER_SETTLEMENT_MAX {
        return Err(KmsError::Validation(format!(
            "at most {KEYS_PER_SETTLEMENT_MAX} replicas can be re-created in one command"
        )));
    }
    let mut changes = Changes::none();
    for key in command.keys.iter().filter_map(|name| state.key(name)) {
        if let Ok(after) =
            state.with_replica_again(key, &command.region, command.incarnation, command.as_primary)
        {
            shared_change(state, &mut changes, after);
        }
    }
    Ok((Reply::Done, changes))
}

/// Builds the new replica's settings from the primary's, because the replica's own were lost with its region.
pub(crate) fn creation(key: &Key, as_primary: bool) -> Result<ReplicaCreation, Malformed> {
    let principal: Principal = format!("arn:aws:iam::{}:root", key.name.account).parse()?;
    // The record of a protected key carries its settings already.
    if key.owner().is_some() {
        return Ok(ReplicaCreation {
            principal,
            description: String::new(),
            policy: String::new(),
            tags: Default::default(),
            disabled: true,
        });
    }
    Ok(ReplicaCreation {
        principal,
        description: key.description.clone(),
        policy: key.policy.to_string(),
        tags: key.tags.clone(),
        disabled: !(as_primary && key.enabled),
    })
}

impl State {
    /// The primary keys in this region that permanently lost a replica in `region`.
    pub fn lost_copies_in(&self, region: &RegionName) -> impl Iterator<Item = &std::sync::Arc<Key>> {
        self.keys().filter(move |key| {
            let copy = key.multi_region.as_deref();
            copy.is_some_and(|copy| copy.lost_copies.contains(region))
                && !key.is_replica()
                && key.owner().is_none()
        })
    }

    /// Checks that the key's lost replica in `region` can be re-created.
    ///
    /// # Errors
    /// The errors of ReplicateKey, and [`KmsError::Validation`] if the key lost no replica there.
    pub fn check_remake(&self, key: &Key, region: &RegionName) -> Result<(), KmsError> {
        self.with_replica_again(key, region, Incarnation::UNKNOWN, false)
            .map(drop)
    }

    fn with_replica_again(
        &self,
        key: &Key,
        region: &RegionName,
        incarnation: Incarnation,
        as_primary: bool,
    ) -> Result<Key, KmsError> {
        let own = current_region(self)?;
        let usable = UsableKey::check(self, &key.name, Operation::ReplicateKey)?;
        let copy = deciding_primary(self, own, usable.key(), usable.arn())?;
        if !copy.lost_copies.contains(region) {
            return Err(KmsError::Validation(format!(
                "{} has no permanently lost replica in {region}",
                usable.arn()
            )));
        }
        check_target(self, usable.key(), usable.arn(), copy, region)?;
        let creation = creation(key, as_primary).map_err(|error| KmsError::Validation(error.to_string()))?;
        let mut after = key.clone();
        if let Some(copy) = &mut after.multi_region {
            request_replica(self, copy, region, incarnation, creation);
        }
        check_text_bytes(&after)?;
        Ok(after)
    }
}
