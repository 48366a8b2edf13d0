//! The ReplicateKey operation.

use kms_authz::key_policy::display_policy;
use kms_authz::{Context, Resource};
use kms_domain::limits::DESCRIPTION_CHARS_MAX;
use kms_domain::model::command::ReplicateKey;
use kms_domain::model::key::KeyName;
use kms_domain::model::protocol_text::StoredReason;
use kms_domain::multi_region::Confirmation;
use kms_domain::rules::validation::tags_from_list;
use kms_domain::vocabulary::{Incarnation, RegionName};
use kms_domain::{Command, KmsError, Operation, Reply, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::AuthorizedKey;
use kms_service::change::AppliedChange;
use kms_service::metadata::replica_metadata;
use kms_service::policies::{SubmittedPolicy, stored_or_default};
use kms_service::validation::{KeyForms, region_name, tags, text_within};
use kms_service::{Call, Service};
use std::sync::Arc;

/// Creates a replica of a multi-Region primary key in another region. As in AWS, the response shows the
/// state Creating, although the replica normally exists by then. Without a council, the call does not
/// wait long for a slow region.
pub(crate) async fn replicate_key(
    service: &Service,
    call: &Call,
    request: v1::ReplicateKeyRequest,
) -> Result<v1::ReplicateKeyResponse, OperationError> {
    let region = region_name("replicaRegion", &request.replica_region)?;
    let description = request.description.clone().unwrap_or_default();
    text_within("description", &description, 0, DESCRIPTION_CHARS_MAX)?;
    let policy = SubmittedPolicy::read(request.policy.as_deref())?;
    let stored_text =
        |key: &AuthorizedKey| stored_or_default(policy.as_ref(), key.state(), key.name().account);
    let tags = tags_from_list(&tags(request.tags.clone())?)?;

    let incarnation = Incarnation(service.keyring.random_bytes::<16>());
    let created = service.clock.now();
    let replicate = |key: &AuthorizedKey| -> Result<Command, KmsError> {
        Ok(Command::ReplicateKey(Box::new(ReplicateKey {
            key: key.name(),
            region: region.clone(),
            incarnation,
            description: description.clone(),
            policy: stored_text(key)?,
            tags: tags.clone(),
        })))
    };

    let replica_context = Context {
        region: region.clone(),
        ..call.context.clone()
    };
    let changed = service
        .change(
            call,
            &request,
            |authorizer| {
                let authorizer = authorizer.with_tags(&tags);
                let key = authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn)?;

                let mut parameters = call.parameters.clone();
                parameters.add_replica_of(key.row());
                // Authorize CreateKey here on behalf of the replica region, which has the same users and
                // policies.
                let in_replica_region = authorizer
                    .with_call_context(&replica_context)
                    .with_parameters(&parameters);
                in_replica_region.for_action(Operation::CreateKey).account()?;
                if !tags.is_empty() {
                    in_replica_region
                        .for_action(Operation::TagResource)
                        .new_key(key.name())?;
                }

                let bypass = request.bypass_policy_lockout_safety_check;
                in_replica_region.check_lockout(
                    &Resource::AbsentKey(key.name()),
                    &stored_text(&key)?,
                    bypass,
                )?;
                Ok(key)
            },
            |key| Ok(key.to_change(replicate(key)?)),
        )
        .await?;

    let state = await_replica(service, call, &changed, &region).await?;

    let arn = changed.allowed.arn();
    Ok(v1::ReplicateKeyResponse {
        replica_key_metadata: Some(replica_metadata(
            changed.key(),
            arn,
            &region,
            &description,
            created,
        )),
        replica_policy: display_policy(&state, &stored_text(&changed.allowed)?, arn.account),
        replica_tags: request.tags,
    })
}

/// Waits for the response of `region` to the new replica, and returns the state after the wait.
///
/// # Errors
/// If the replica is rejected or abandoned, or lacks a confirmation that it needs.
async fn await_replica(
    service: &Service,
    call: &Call,
    changed: &AppliedChange<AuthorizedKey>,
    region: &RegionName,
) -> Result<Arc<State>, OperationError> {
    let arn = changed.allowed.arn();
    let name = changed.allowed.name();
    let confirmation = |state: &State| match &changed.reply {
        Reply::SharedChanged(stamp) => state.confirmation_of_replica(&name, stamp, region),
        _ => Confirmation::Safe,
    };

    // Stop waiting if the region has rejected the replica. The rejection is reported below.
    let confirmed_or_rejected = |state: &State| match rejection(state, &name, region) {
        Some(_) => Confirmation::Safe,
        None => confirmation(state),
    };
    service.await_confirmation(call, confirmed_or_rejected).await?;
    let state = service
        .await_region(call, region, |state| is_known(state, &name, region))
        .await;

    let not_accepted = |reason| format!("{arn}: {region} has not accepted the replica: {reason}");
    let reason = rejection(&state, &name, region);
    if let Some(reason) = reason
        && reason.is_replica_rejected()
    {
        return Err(KmsError::UnsupportedOperation(not_accepted(reason.as_str())).into());
    }
    if confirmation(&state) != Confirmation::Safe {
        let reason = reason.map_or("no confirmation yet; try again", StoredReason::as_str);
        return Err(KmsError::DependencyTimeout(not_accepted(reason)).into());
    }
    if is_abandoned(&state, &name, region) {
        let text =
            format!("{arn}: the replica in {region} was rejected by that region or has been abandoned");
        return Err(KmsError::UnsupportedOperation(text).into());
    }
    Ok(state)
}

/// The reason that the replica region gave when it last rejected this key's record.
fn rejection<'a>(state: &'a State, key: &KeyName, region: &RegionName) -> Option<&'a StoredReason> {
    let outbox = state.outbox_row(region, &(*key).into())?;
    outbox.refusal.as_ref().map(|refusal| &refusal.reason)
}

/// Whether the primary no longer lists a replica in `region`.
fn is_abandoned(state: &State, key: &KeyName, region: &RegionName) -> bool {
    let primary = state.key(key).filter(|key| !key.is_replica());
    let copy = primary.and_then(|key| key.multi_region.as_ref());
    copy.is_some_and(|copy| !copy.replicas.contains_key(region))
}

/// Whether there is no response left to wait for: `region` has acknowledged or rejected the replica, or the
/// key or the replica no longer exists.
fn is_known(state: &State, key: &KeyName, region: &RegionName) -> bool {
    let copy = state.key(key).and_then(|key| key.multi_region.as_ref());
    let replica = copy.and_then(|copy| copy.replicas.get(region));
    replica.is_none_or(|replica| replica.creation.is_none()) || rejection(state, key, region).is_some()
}
