//! ReplicateKey, on the primary.

use crate::commands::Outcome;
use crate::model::command::ReplicateKey;
use crate::model::multi_region::ReplicaCreation;
use crate::multi_region::keys::replica_set::request_replica;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::primary::{check_target, deciding_primary};
use crate::rules::region::current_region;
use crate::rules::validation::{check_description, check_policy, check_tags, check_text_bytes};
use crate::{Changes, KmsError, Operation, Proposal, State, UsableKey};

/// Adds the replica in state Creating, and queues the key's record for its region.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &ReplicateKey) -> Outcome {
    let region = current_region(state)?;
    let usable = UsableKey::check(state, &command.key, Operation::ReplicateKey)?;
    usable.key().check_not_kmip(usable.arn())?;
    let multi_region = deciding_primary(state, region, usable.key(), usable.arn())?;
    check_target(state, usable.key(), usable.arn(), multi_region, &command.region)?;

    check_description(&command.description)?;
    check_policy(&command.policy)?;
    check_tags(&command.tags)?;
    let principal = proposal
        .principal
        .clone()
        .ok_or_else(|| KmsError::AccessDenied("ReplicateKey needs an authenticated caller".into()))?;

    let mut key = usable.key().as_ref().clone();
    if let Some(multi_region) = &mut key.multi_region {
        let creation = ReplicaCreation {
            principal,
            description: command.description.clone(),
            policy: command.policy.clone(),
            tags: command.tags.clone(),
            disabled: false,
        };
        request_replica(
            state,
            multi_region,
            &command.region,
            command.incarnation,
            creation,
        );
    }
    check_text_bytes(&key)?;

    let mut changes = Changes::none();
    let reply = shared_change(state, &mut changes, key);
    Ok((reply, changes))
}
