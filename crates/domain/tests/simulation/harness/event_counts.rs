//! Counts the events of a run. A simulation proves nothing about an event that never occurs, so tests assert
//! that their seeds cover a list of required events.

use kms_domain::messages::AnyOutcome;
use kms_domain::model::key::{Key, RotationKind};
use kms_domain::model::multi_region::{AcceptOutcome, IdentityOutcome, ReplicaPhase, Role};
use kms_domain::model::rows::Row;
use kms_domain::{Applied, Command, KmsError, Proposal, Reply};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The events that the random runs must cover between them.
const REQUIRED_EVENTS: [&str; 53] = [
    "accounts were given back",
    "a record was adopted",
    "a record was stale",
    "a record was refused",
    "a record named a deleted incarnation",
    "a handover was declined",
    "a primary resumed two epochs later",
    "a replica became primary",
    "a primary became a replica",
    "a replica was created",
    "a replica was recreated",
    "a replica became active",
    "a replica was removed",
    "a primary's deletion waited for its replicas",
    "a key was destroyed",
    "a replica's deletion notice was acknowledged",
    "a rotation waited for replicas",
    "a rotation on demand completed",
    "an automatic rotation completed",
    "a guard was stale",
    "a receipt settled nothing",
    "a forged record was refused",
    "an outcome stayed unknown",
    "a proposal was lost",
    "material was imported into a primary",
    "material was imported into a replica",
    "material was imported for a later rotation",
    "imported material was deleted",
    "imported material expired",
    "an imported key rotated",
    "a replica's import report was recorded",
    "a handover was declined because an import was missing",
    "an identity was adopted",
    "an identity was stale",
    "an identity was refused",
    "an account was created",
    "an account was disabled",
    "an account was deleted",
    "an access key was created",
    "an access key was disabled",
    "an access key was deleted",
    "a forged identity was refused",
    "a region was declared lost",
    "a healthy region was declared lost",
    "a lost region returned",
    "a region yielded to a claim",
    "a returned region had materials of its own",
    "a region failed over without a majority",
    "a split brain was settled",
    "rolled-back changes were saved",
    "rolled-back changes were reapplied",
    "a replica was excluded",
    "an excluded replica caught up",
];

/// How often each event occurred.
#[derive(Debug, Default, Clone)]
pub(crate) struct EventCounts(BTreeMap<&'static str, u64>);

impl EventCounts {
    pub(crate) fn count(&mut self, event: &'static str) {
        *self.0.entry(event).or_insert(0) += 1;
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (event, count) in &other.0 {
            *self.0.entry(event).or_insert(0) += count;
        }
    }

    /// Whether every event in [`REQUIRED_EVENTS`] has occurred.
    pub(crate) fn is_complete(&self) -> bool {
        REQUIRED_EVENTS.iter().all(|event| self.0.contains_key(event))
    }

    /// Panics unless every event in [`REQUIRED_EVENTS`] has occurred.
    pub(crate) fn assert_complete(&self) {
        self.assert_has(&REQUIRED_EVENTS);
    }

    /// Panics unless each of these events has occurred.
    pub(crate) fn assert_has(&self, required: &[&str]) {
        let missing: Vec<&&str> = required
            .iter()
            .filter(|event| !self.0.contains_key(**event))
            .collect();
        assert!(
            missing.is_empty(),
            "these events never occurred: {missing:?}; event counts: {:#?}",
            self.0
        );
    }

    /// Counts the response to a shipment.
    pub(crate) fn count_outcome(&mut self, outcome: &AnyOutcome) {
        let outcome = match outcome {
            AnyOutcome::Key(outcome) => outcome,
            AnyOutcome::Identity(outcome) => return self.count(identity_outcome_event(outcome)),
            AnyOutcome::Grant(_) => return,
        };
        self.count(key_outcome_event(outcome));
        let reason = match outcome {
            AcceptOutcome::HandoverDeclined { reason, .. } => reason.as_str(),
            _ => "",
        };
        if reason == "the replica is pending import" {
            self.count("a handover was declined because an import was missing");
        }
    }

    /// Counts the events of one applied command.
    pub(crate) fn count_applied(&mut self, proposal: &Proposal, applied: &Applied) {
        match &applied.result {
            Ok(Reply::AcknowledgementRecorded { settled: false }) => self.count("a receipt settled nothing"),
            Err(KmsError::StaleGuard) => self.count("a guard was stale"),
            _ => {}
        }
        if applied.result.is_ok() && !applied.changes.is_empty() {
            self.count_identity_change(proposal);
        }
        for change in &applied.changes {
            match (&change.before, &change.after) {
                (None, Some(Row::Key(key))) if key.is_replica() => {
                    self.count("a replica was created");
                    let again = applied
                        .changes
                        .iter()
                        .any(|c| matches!(c.after, Some(Row::Tombstone(_))));
                    if again {
                        self.count("a replica was recreated");
                    }
                }
                (None, Some(Row::Key(_))) if matches!(proposal.command, Command::CreateKeyInStore(_)) => {
                    self.count("a key store got a key");
                }
                (Some(Row::Key(_)), None) => self.count("a key was destroyed"),
                (Some(Row::WrappingKey(_)), None) => self.count("a wrapping key retired"),
                (Some(Row::KeyHierarchy(before)), Some(Row::KeyHierarchy(after)))
                    if before.destroyed_before != after.destroyed_before =>
                {
                    self.count("deleted material was destroyed");
                }
                (None, Some(Row::Aside(_))) => self.count("rolled-back changes were saved"),
                (Some(Row::Key(before)), Some(Row::Key(after))) => {
                    self.count_key_change(proposal, before, after)
                }
                (Some(Row::Tombstone(before)), Some(Row::Tombstone(after)))
                    if before.report_to.is_some() && after.report_to.is_none() =>
                {
                    self.count("a replica's deletion notice was acknowledged");
                }
                (Some(Row::Material(before)), Some(Row::Material(after)))
                    if before.wrapped.is_some() && after.wrapped.is_none() =>
                {
                    self.count(match &proposal.command {
                        Command::Pulse(_) => "imported material expired",
                        _ => "imported material was deleted",
                    });
                }
                _ => {}
            }
        }
    }

    /// Counts a change that an identity's home region made.
    fn count_identity_change(&mut self, proposal: &Proposal) {
        match &proposal.command {
            Command::CreateAccount(_) => self.count("an account was created"),
            Command::SetAccountStatus(set) if !set.enabled => self.count("an account was disabled"),
            Command::DeleteAccount(_) => self.count("an account was deleted"),
            Command::CreateAccessKey(_) => self.count("an access key was created"),
            Command::SetAccessKeyStatus(set) if !set.enabled => self.count("an access key was disabled"),
            Command::DeleteAccessKey(_) => self.count("an access key was deleted"),
            _ => {}
        }
    }

    fn count_key_change(&mut self, proposal: &Proposal, before: &Arc<Key>, after: &Arc<Key>) {
        let (Some(was), Some(is)) = (&before.multi_region, &after.multi_region) else {
            return;
        };
        if matches!(proposal.command, Command::ImportKeyMaterial(_)) {
            self.count(match is.role {
                Role::Primary => "material was imported into a primary",
                Role::Replica => "material was imported into a replica",
            });
        }
        if before.imported_pending().is_none()
            && after.imported_pending().is_some()
            && is.role == Role::Primary
        {
            self.count("material was imported for a later rotation");
        }
        if matches!(proposal.command, Command::RotateToImportedMaterial(_)) && after.has_replicas() {
            self.count("an imported key rotated");
        }
        match (was.role, is.role) {
            (Role::Replica, Role::Primary) => self.count("a replica became primary"),
            (Role::Primary, Role::Replica) => self.count("a primary became a replica"),
            (Role::Primary, Role::Primary) if was.epoch.counter + 2 == is.epoch.counter => {
                self.count("a primary resumed two epochs later");
            }
            _ => {}
        }
        let active = |m: &kms_domain::model::multi_region::MultiRegion| {
            m.replicas
                .values()
                .filter(|r| r.phase == ReplicaPhase::Active)
                .count()
        };
        if is.role == Role::Primary && active(is) > active(was) {
            self.count("a replica became active");
        }
        if is.role == Role::Primary && is.excluded().len() > was.excluded().len() {
            self.count("a replica was excluded");
        }
        if is.role == Role::Primary && was.excluded().len() > is.excluded().len() {
            self.count("an excluded replica caught up");
        }
        if is.role == Role::Primary && is.replicas.len() < was.replicas.len() {
            self.count("a replica was removed");
        }
        if matches!(proposal.command, Command::ScheduleKeyDeletion(_)) && after.has_replicas() {
            self.count("a primary's deletion waited for its replicas");
        }
        match (&before.rotation.pending, &after.rotation.pending) {
            (None, Some(_)) if is.role == Role::Primary => self.count("a rotation waited for replicas"),
            (Some(pending), None) if is.role == Role::Primary => self.count(match pending.kind {
                RotationKind::Automatic => "an automatic rotation completed",
                RotationKind::OnDemand => "a rotation on demand completed",
            }),
            _ => {}
        }
    }
}

fn key_outcome_event(outcome: &AcceptOutcome) -> &'static str {
    match outcome {
        AcceptOutcome::Adopted { .. } => "a record was adopted",
        AcceptOutcome::Stale { .. } => "a record was stale",
        AcceptOutcome::Gone { .. } => "a record named a deleted incarnation",
        AcceptOutcome::GoneRecorded => "a replica's deletion was recorded",
        AcceptOutcome::NotPrimary { .. } => "a deletion notice reached a region that is not the primary",
        AcceptOutcome::Refused { .. } => "a record was refused",
        AcceptOutcome::HandoverDeclined { .. } => "a handover was declined",
        AcceptOutcome::MaterialsWanted { .. } => "a returned region had materials of its own",
        AcceptOutcome::Yielded { .. } => "a region yielded to a claim",
        AcceptOutcome::ImportsRecorded { .. } => "a replica's import report was recorded",
    }
}

fn identity_outcome_event(outcome: &IdentityOutcome) -> &'static str {
    match outcome {
        IdentityOutcome::Adopted { .. } => "an identity was adopted",
        IdentityOutcome::Stale { .. } => "an identity was stale",
        IdentityOutcome::Refused { .. } => "an identity was refused",
    }
}
