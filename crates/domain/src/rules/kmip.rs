//! The limits of a KMIP object, and the effect of its state on a copy's deletion.

use crate::KmsError;
use crate::limits::{
    KMIP_ATTRIBUTE_BYTES_MAX, KMIP_ATTRIBUTES_MAX, KMIP_IDENTIFIER_BYTES_MAX, KMIP_REVOCATION_BYTES_MAX,
    PENDING_WINDOW_DAYS_DEFAULT, REPLICAS_PER_KEY_MAX,
};
use crate::model::key::{Deletion, DeletionDeadline, Key};
use crate::model::kmip::{KmipCopy, KmipObject};
use crate::vocabulary::{KmipState, Timestamp};

impl KmipObject {
    /// Checks the size of an object from a client or from another region.
    pub fn check_limits(&self) -> Result<(), KmsError> {
        let attribute_bytes: usize = self
            .attributes
            .iter()
            .map(|attribute| attribute.name.len() + attribute.value.len())
            .sum();
        let message = self
            .revocation
            .as_ref()
            .and_then(|revocation| revocation.message.as_ref());
        for (what, count, limit) in [
            ("attributes", self.attributes.len(), KMIP_ATTRIBUTES_MAX),
            ("bytes of attributes", attribute_bytes, KMIP_ATTRIBUTE_BYTES_MAX),
            (
                "bytes of names",
                self.names().map(str::len).sum(),
                KMIP_ATTRIBUTE_BYTES_MAX,
            ),
            (
                "bytes in its revocation message",
                message.map_or(0, String::len),
                KMIP_REVOCATION_BYTES_MAX,
            ),
            (
                "bytes in its identifier",
                self.identifier.as_ref().map_or(0, String::len),
                KMIP_IDENTIFIER_BYTES_MAX,
            ),
            ("regions", self.regions.len(), REPLICAS_PER_KEY_MAX + 1),
        ] {
            if count > limit {
                return Err(KmsError::Validation(format!(
                    "the object would have {count} {what}, but the limit is {limit}"
                )));
            }
        }
        Ok(())
    }

    /// Returns this destroyed object with the state and the dates that a recovery at `time` gives it.
    pub(crate) fn recovered(&self, time: Timestamp) -> Self {
        Self {
            state: match self.compromise_date {
                Some(_) => KmipState::Compromised,
                None => KmipState::Deactivated,
            },
            deactivation_date: self.deactivation_date.filter(|date| *date <= time).or(Some(time)),
            destroy_date: None,
            ..self.clone()
        }
    }
}

/// Stores `object` in this copy. Its destruction schedules the copy's deletion, and its recovery cancels that.
/// Each region counts the waiting period itself, so no other region can shorten it.
///
/// A stricter state that another replica has reported stays in force, but never affects the deletion.
pub(crate) fn set_object(key: &mut Key, object: &KmipObject) {
    let was_destroyed = key.kmip.as_deref().map(KmipCopy::recorded_state) == Some(KmipState::Destroyed);
    if object.is_destroyed() && key.deletion.is_none() {
        let mut deletion = Deletion::after_days(PENDING_WINDOW_DAYS_DEFAULT, object.last_change_date);
        if key.has_replicas() {
            deletion.shown_date = None;
            deletion.deadline = DeletionDeadline::AwaitingReplicas;
        }
        key.deletion = Some(deletion);
    } else if was_destroyed && !object.is_destroyed() {
        key.deletion = None;
    }

    let mut object = object.clone();
    let mut reported = key.reported_kmip_state().cloned().map(Box::new);
    if let Some(reported) = &mut reported {
        reported.recorded_state = object.state;
        object.state = object.state.max(reported.state);
    }

    key.kmip = Some(Box::new(KmipCopy {
        object,
        reported,
        copies_needed: key.kmip.as_ref().map_or(0, |copy| copy.copies_needed),
    }));
}
