//! The rules for calls that this region serves in place of the **addressed region**, for which they are signed.
//!
//! Such a call is authorized as a direct call on this region's copy of the key, and the addressed region's
//! blocks and its own settings of the key apply too. These rules only translate ARNs, reject further keys and replace errors.

pub(crate) mod addressed_copy;
mod error_text;
mod final_errors;
mod route;

pub use addressed_copy::impose;
pub(crate) use final_errors::is_managed_here;
pub use route::{BLOCK_ADVICE, Route, manages_linked_key, not_served, with_alternatives};

use crate::audit::HeldRecords;
use crate::{Call, Service};
use error_text::in_addressed_region;
use final_errors::is_final;
use kms_authz::{has_copy_in, stand_in_serves};
use kms_domain::model::error::StateProblem;
use kms_domain::model::key::Key;
use kms_domain::state::{Gap, LossStatus};
use kms_domain::vocabulary::{KeyReference, RegionName};
use kms_domain::{KmsError, Operation, Resolved, State};
use kms_platform::errors::OperationError;
use kms_platform::readiness::Readiness;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// The facts that decide whether another region should run a failed call.
#[derive(Debug, Default)]
pub struct Routing {
    primary: OnceLock<RegionName>,
    is_unserved: AtomicBool,
    met_disabled_copy: AtomicBool,
    met_final_denial: AtomicBool,
    met_other_denial: AtomicBool,
    held_records: Option<HeldRecords>,
}

impl Routing {
    /// Creates the routing of a call whose audit records wait in `held_records`, until it is known which region responds.
    pub fn holding(held_records: HeldRecords) -> Self {
        Self {
            held_records: Some(held_records),
            ..Self::default()
        }
    }

    /// The records that [`Routing::holding`] has kept from the trail.
    pub fn held_records(&self) -> Option<&HeldRecords> {
        self.held_records.as_ref()
    }

    /// Records the primary of a linked replica that the caller is authorized for, if its callers manage the key through
    /// this copy. They do after a failover, and to undo a DisableKey, which has reached the primary too.
    pub(crate) fn record_key(&self, call: &Call, key: &Key) {
        let addressed = call
            .context
            .addressed_region
            .as_ref()
            .unwrap_or(&call.context.region);
        let Some(copy) = &key.multi_region else {
            return;
        };

        let has_failed_over = match key.owner() {
            Some(owner) => copy.epoch.region != *owner,
            None => copy.lost_home.as_ref() == Some(addressed),
        };
        if key.is_replica()
            && is_shared(key, call.action)
            && (has_failed_over || call.action == Operation::EnableKey)
        {
            self.primary.get_or_init(|| copy.epoch.region.clone());
        }
    }

    /// The region that can make a change which this region's replica has rejected.
    pub fn primary(&self) -> Option<&RegionName> {
        self.primary.get()
    }

    /// Records the error of the call, or of an item of its batch.
    pub fn record_error(&self, error: &OperationError) {
        self.is_unserved
            .fetch_or(depends_on_region(error), Ordering::Relaxed);
        self.met_disabled_copy.fetch_or(
            matches!(error, OperationError::Kms(KmsError::Disabled(_))),
            Ordering::Relaxed,
        );
    }

    /// Records that the caller was denied a key, and whether the addressed region's own site could not decide otherwise.
    pub(crate) fn record_denial(&self, is_final: bool) {
        let flag = if is_final {
            &self.met_final_denial
        } else {
            &self.met_other_denial
        };
        flag.store(true, Ordering::Relaxed);
    }

    /// A denial does not say which key it concerns, so those of a batch are final only if all of them are.
    fn are_denials_final(&self) -> bool {
        self.met_final_denial.load(Ordering::Relaxed) && !self.met_other_denial.load(Ordering::Relaxed)
    }

    /// Whether the addressed region might serve what this region could not, without bypassing a disabled copy.
    pub fn needs_addressed_region(&self) -> bool {
        self.is_unserved.load(Ordering::Relaxed) && !self.met_disabled_copy.load(Ordering::Relaxed)
    }
}

/// Checks that a key which the operation manages is linked. A change to another key would not reach the addressed
/// region's copy.
pub(crate) fn check_manageable(resolved: &Resolved, operation: Operation) -> Result<(), KmsError> {
    if stand_in_serves(operation) || is_shared(&resolved.key, operation) {
        return Ok(());
    }
    Err(KmsError::NotFound(format!("{} is not linked.", resolved.arn)))
}

/// Checks that this copy of a protected key has its imported material, if the operation uses or describes the key. The
/// owner's copy may have it, so the state here says nothing about the key until the owner is lost.
pub(crate) fn check_has_material(
    state: &State,
    resolved: &Resolved,
    addressed: &RegionName,
    operation: Operation,
) -> Result<(), KmsError> {
    let key = &resolved.key;
    let lacks_material = key.is_protected_import() && key.awaits_import() && key.deletion.is_none();
    if !lacks_material || !stand_in_serves(operation) || manages_alone(state, addressed) {
        return Ok(());
    }

    // The owner may not know of a disable yet, so the call must not go there.
    if !key.enabled {
        return Err(KmsError::Disabled(resolved.arn.clone()));
    }
    Err(KmsError::InvalidState(
        resolved.arn.clone(),
        StateProblem::PendingImport,
    ))
}

/// Whether this site is the successor of `addressed`, whose own site has not returned.
fn manages_alone(state: &State, addressed: &RegionName) -> bool {
    state.is_lost(addressed) && state.is_successor_of(addressed)
}

/// Whether another copy of the key can run an operation that manages it. The copies of a protected key share everything.
fn is_shared(key: &Key, operation: Operation) -> bool {
    let is_regional = is_about_grants(operation)
        || matches!(
            operation,
            Operation::UpdateKeyDescription
                | Operation::ScheduleKeyDeletion
                | Operation::CancelKeyDeletion
                | Operation::GetParametersForImport
                | Operation::ImportKeyMaterial
                | Operation::DeleteImportedKeyMaterial
        );
    key.owner().is_some() || (key.link_in_force().is_some() && !is_regional)
}

/// Checks that this site manages the caller's account in the `addressed` region. If a third site does, the call goes there.
pub(crate) fn check_manager(
    state: &State,
    call: &Call,
    addressed: &RegionName,
) -> Result<(), OperationError> {
    let account = call.account();
    if state.manages(addressed, account) {
        return Ok(());
    }

    let manager = state.manager_of(addressed);
    if manager != addressed && *manager != call.context.region {
        if let Some(routing) = &call.routing {
            routing.primary.get_or_init(|| manager.clone());
        }
        return Err(KmsError::UnsupportedOperation(format!(
            "{manager} manages {addressed}. Send this request there."
        ))
        .into());
    }
    Err(not_served(format!(
        "{} is standing in for {addressed} and cannot serve this request: it creates and lists keys only after a failover, \
         and only for protected accounts",
        call.context.region
    )))
}

/// Says what a listing for the `addressed` region lacks, where `entries` is what it lists.
pub fn listing_gaps(state: &State, addressed: Option<&RegionName>, entries: &str) -> Vec<String> {
    let missing = addressed.filter(|addressed| !has_replaced(state, addressed));
    Vec::from_iter(missing.map(|addressed| {
        format!("{entries} that only the site {addressed} has are missing, because another site answers in its place")
    }))
}

/// Whether this site's errors are final for the callers of `addressed`, because that region's own site will not return.
fn has_replaced(state: &State, addressed: &RegionName) -> bool {
    state.loss_status(addressed) == LossStatus::Dismissed && state.is_successor_of(addressed)
}

const fn is_about_grants(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::CreateGrant
            | Operation::ListGrants
            | Operation::ListRetirableGrants
            | Operation::RevokeGrant
            | Operation::RetireGrant
    )
}

/// Checks that this region exchanges grants with the addressed region, if the operation is about grants. A listing
/// would otherwise be incomplete, and a change would not reach that region.
///
/// # Errors
/// If the state records that copying grants to that region is paused. The leader resumes it when the region responds.
pub fn check_has_grants(
    state: &State,
    addressed: &RegionName,
    operation: Operation,
) -> Result<(), OperationError> {
    if is_about_grants(operation) && !state.shares_grants_with(addressed) {
        return Err(not_served(format!(
            "Only {addressed} has its grants, because copying them has been paused since before its upgrade. \
             Try again when {addressed} is available."
        )));
    }
    Ok(())
}

/// Translates an ARN of the addressed region to `own`. As there, the ARNs of all other regions are rejected.
pub(crate) fn local_reference(
    mut reference: KeyReference,
    addressed: &RegionName,
    own: &RegionName,
) -> Result<KeyReference, KmsError> {
    let region = match &mut reference {
        KeyReference::KeyArn(arn) => &mut arn.region,
        KeyReference::AliasArn(arn) => &mut arn.region,
        KeyReference::KeyId(_) | KeyReference::Alias(_) => return Ok(reference),
    };
    if *region != *addressed {
        return Err(KmsError::NotFound(format!(
            "The ARN names {region}, but the request is signed for {addressed}."
        )));
    }
    region.clone_from(own);
    Ok(reference)
}

/// Checks that the addressed region would have used the same key, so that it can decrypt the result later.
///
/// # Errors
/// If the key has no copy there, or was named by an alias that may name another key there.
pub fn check_shared(state: &State, resolved: &Resolved, addressed: &RegionName) -> Result<(), KmsError> {
    if !resolved.key.owner().map_or_else(
        || has_copy_in(&resolved.key, addressed),
        |owner| owner == addressed,
    ) {
        return Err(KmsError::NotFound(format!(
            "{} has no copy in {addressed}.",
            resolved.arn
        )));
    }
    let link = resolved.key.link_in_force();
    match &resolved.alias {
        Some(row)
            if !link.is_some_and(|link| link.aliases.contains(&row.alias))
                && !state.has_same_alias(addressed, row) =>
        {
            Err(KmsError::NotFound(format!(
                "{} is not known to name the same key in {addressed}.",
                row.alias
            )))
        }
        _ => Ok(()),
    }
}

/// Whether an error might result from this region's keys and identities, and so might not occur in another
/// region. The other errors concern the request itself, or this node's ability to serve.
pub const fn depends_on_region(error: &OperationError) -> bool {
    !matches!(
        error,
        OperationError::Kms(
            KmsError::Validation(_)
                | KmsError::DryRun
                | KmsError::InvalidCiphertext
                | KmsError::InvalidSignature
                | KmsError::InvalidMac
                | KmsError::Fenced(_)
        ) | OperationError::Unreadable(_)
            | OperationError::InvalidParameterValue(_)
            | OperationError::SessionTooLarge
            | OperationError::Throttled(_)
            | OperationError::Unavailable(_)
    )
}

impl Service {
    /// Checks that a listing is not for a region that a third site manages. This must precede reading the marker, which only
    /// that site can do.
    ///
    /// # Errors
    /// As [`Authorizer::managed_region`](crate::authorization::Authorizer::managed_region).
    pub fn check_lists_here(&self, call: &Call) -> Result<(), OperationError> {
        match &call.context.addressed_region {
            Some(addressed) => check_manager(&self.node.view().state, call, addressed),
            None => Ok(()),
        }
    }

    /// Returns the error to send once the real one has been audited. A stand-in cannot know how the
    /// `addressed` region would have responded, and an application might discard data whose key is "not found".
    pub fn error_for_caller(
        &self,
        addressed: Option<&RegionName>,
        routing: Option<&Routing>,
        error: OperationError,
    ) -> OperationError {
        let Some(addressed) = addressed else {
            return error;
        };
        if !depends_on_region(&error) || is_final(&self.node.view().state, addressed, routing, &error) {
            return in_addressed_region(error, &self.region, addressed);
        }

        if let OperationError::Kms(KmsError::InvalidState(arn, StateProblem::PendingImport)) = &error
            && !arn.key_id.is_multi_region()
        {
            if manages_alone(&self.node.view().state, addressed) {
                return error;
            }
            return not_served(format!(
                "{} is standing in for {addressed}, and does not have the imported key material of key {}. Try again \
                 when {addressed} is available, or import the material again after a failover.",
                self.region, arn.key_id
            ));
        }

        let text = format!(
            "{own} is standing in for {addressed} and cannot serve this request; try again later. The \
             audit trail of {own} has the reason.",
            own = self.region
        );
        // All nodes would refuse alike, but another one may be faster or healthier.
        if error.outcome() == "refused" {
            not_served(text)
        } else {
            OperationError::Timeout(text)
        }
    }

    /// Returns "protected", or the reasons why the partners could not serve a key as this site does. `None` for a key
    /// whose deletion is scheduled.
    pub fn outage_protection(&self, state: &State, key: &Key) -> Option<String> {
        if key.deletion.is_some() {
            return None;
        }

        let partners = state.without_retired(&self.stand_in.regions);
        let gaps: Vec<_> = if partners.iter().all(|partner| *partner == self.region) {
            vec![Gap::StandIn.as_str()]
        } else {
            state.gaps_of(key, &partners).map(Gap::as_str).collect()
        };
        Some(if gaps.is_empty() {
            "protected".to_owned()
        } else {
            format!("at risk: {}", gaps.join(", "))
        })
    }

    /// Counts a call that is served for the `addressed` region. For a retired region that is normal, and must raise no alert.
    pub fn record_standing_in(&self, readiness: &Readiness, addressed: &RegionName) {
        if !self.node.view().state.is_retired(addressed) {
            readiness.record_standing_in(addressed);
        }
    }
}
