//! Decides which refusals of a successor are final. Callers retry the others, because the lost site may know better.

use super::{Routing, has_replaced, manages_alone};
use kms_domain::model::error::StateProblem;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::peer_keys::PeerKey;
use kms_domain::vocabulary::{KeyArn, RegionName};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;

/// Whether this is a protected key of the `addressed` region that this site has taken over.
pub(crate) fn is_managed_here(key: &Key, addressed: &RegionName) -> bool {
    key.owner() == Some(addressed) && !key.is_replica()
}

/// Whether the `addressed` region's own site could not have served a call that has failed here.
pub(super) fn is_final(
    state: &State,
    addressed: &RegionName,
    routing: Option<&Routing>,
    error: &OperationError,
) -> bool {
    if has_replaced(state, addressed) {
        return true;
    }
    let OperationError::Kms(error) = error else {
        return false;
    };

    match error {
        KmsError::Disabled(arn) => is_state_final(state, addressed, arn, |copy, own| {
            let is_disabled_by_link = own.link_in_force().is_some_and(|link| !link.enabled);
            !copy.is_enabled_beside(own) || (is_disabled_by_link && copy.is_linked_with(own))
        }),
        KmsError::InvalidState(arn, StateProblem::PendingDeletion | StateProblem::PendingReplicaDeletion) => {
            is_state_final(state, addressed, arn, |copy, _| copy.deletion.is_some())
        }
        KmsError::AccessDenied(_) => routing.is_some_and(Routing::are_denials_final),

        // These concern the id or the type of a key that was found, which all of its copies share.
        KmsError::IncorrectKey | KmsError::InvalidKeyUsage(_) | KmsError::UnsupportedOperation(_) => {
            state.is_successor_of(addressed)
        }
        _ => false,
    }
}

/// Whether a key is in the refusing state for the addressed region's callers. Each copy of a multi-Region key has a
/// state of its own, so `refuses` must find it in the record of that region's copy, given this site's copy.
fn is_state_final(
    state: &State,
    addressed: &RegionName,
    arn: &KeyArn,
    refuses: impl Fn(&PeerKey, &Key) -> bool,
) -> bool {
    let name = KeyName {
        account: arn.account,
        key_id: arn.key_id,
    };
    let Some(key) = state.key(&name) else {
        return false;
    };

    match state.peer_key(addressed, &name) {
        Some(copy) => manages_alone(state, addressed) && refuses(&copy, key),
        None => is_managed_here(key, addressed),
    }
}
