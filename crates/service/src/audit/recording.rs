//! Records one call in the audit trail: an intent before a change is proposed, and the outcome before the
//! response is sent.

mod forwarded;

pub use forwarded::HeldRecords;

use super::identity::identity_of;
use super::payload::{AuditPayload, members_of, with_defaults};
use super::rationing::RATIONED;
use super::size::{AUTHORIZED_BYTES_MAX, UNAUTHORIZED_BYTES_MAX, clip};
use super::{Audit, decisions};
use crate::CallAction;
use crate::batch::{ItemGroup, TimeSlice};
use crate::call::{Call, RequestId};
use kms_authz::{Action, Caller, Resource, Ruling};
use kms_domain::State;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{AccountId, KeyArn, RegionName};
use kms_platform::errors::OperationError;
use kms_trail::{
    ADMIN_SOURCE, Additional, CALL, Entry, Event, INTENT, INTERRUPTED, Record, STS_SOURCE, WriteError,
};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt::Write;
use std::net::IpAddr;
use std::sync::Arc;
use uuid::{Builder, Uuid};

/// The `eventSource` of calls to KMS.
pub(super) const KMS_SOURCE: &str = "kms.amazonaws.com";

/// The only action that is not audited. Operators need the status when the trail cannot be written, tools
/// poll it every few seconds, and it reveals nothing about keys.
const UNRECORDED: Action = Action::Operate("RegionStatus");

/// The audit record of a call in progress. An outcome is always recorded, even if the call is cancelled.
pub(crate) struct Recording<'a, A: CallAction> {
    audit: &'a Audit,
    call: &'a Call<A>,
    action: Action,
    /// The caller's account, from which the records borrow its text.
    account: AccountId,
    is_change: bool,
    event_id: String,
    parameters: Option<Box<RawValue>>,
    /// The key that the alias in a change's parameters pointed to before the change.
    aliased: Option<KeyName>,
    /// Whether the call has no outcome yet.
    awaits_outcome: bool,
}

impl Audit {
    /// Starts recording a call. For a change, the intent is durable when this returns. Returns `None` for a
    /// call that is not audited.
    ///
    /// # Errors
    /// Fails if the intent cannot be written, if the trail's disk hangs, or if its remaining space is kept for
    /// more urgent calls.
    pub(crate) async fn begin<'a, A: CallAction>(
        &'a self,
        call: &'a Call<A>,
        request: Option<&(dyn AuditPayload + Sync)>,
    ) -> Result<Option<Recording<'a, A>>, OperationError> {
        let action: Action = call.action.into();
        if action == UNRECORDED {
            return Ok(None);
        }
        self.check_writable(&call.context.caller, action, call.action.is_change())?;

        let mut recording = Recording {
            audit: self,
            call,
            action,
            account: call.account(),
            is_change: call.action.is_change(),
            event_id: event_id(call.context.time.0),
            parameters: request.and_then(|request| with_defaults(action.name(), request.audit_json())),
            aliased: None,
            awaits_outcome: true,
        };
        if recording.is_change {
            recording.write_intent().await?;
        }
        Ok(Some(recording))
    }

    /// Checks that the trail's disk responds, and that this call may use its remaining space.
    fn check_writable(&self, caller: &Caller, action: Action, is_change: bool) -> Result<(), OperationError> {
        if let Some(problem) = self.monitor.problem() {
            return Err(OperationError::outage(&problem));
        }

        let is_admitted = self
            .rations
            .admits(self.reserve.writable(), caller, action, is_change);
        if !is_admitted {
            return Err(OperationError::Unavailable(format!(
                "the audit trail cannot be written: {RATIONED}"
            )));
        }
        Ok(())
    }
}

impl<'a, A: CallAction> Recording<'a, A> {
    /// Writes the intent of a change, and waits until it is durable.
    async fn write_intent(&mut self) -> Result<(), OperationError> {
        let entry = {
            let view = self.audit.node.view();
            self.aliased = self.key_named(&["aliasName"], &view.state);
            let event = Event {
                event_type: INTENT.into(),
                ..self.event(&view.state, &self.call.rulings(), None)
            };
            Entry::new(&event, Record::Intent(self.event_id.clone()))
        };

        if let Err(cause) = self.audit.write([entry]).await {
            self.awaits_outcome = false;
            let error = OperationError::Unavailable(cause.to_string());
            if matches!(cause, WriteError::Hung(_)) {
                self.queue_failure(describe(self.action, &error));
            }
            return Err(error);
        }
        Ok(())
    }

    /// Writes the call's outcome. If that fails, the caller must receive the returned error instead of the
    /// response.
    pub(crate) fn end(
        mut self,
        outcome: Result<&dyn AuditPayload, &OperationError>,
    ) -> impl Future<Output = Result<(), OperationError>> + Send + use<'a, A> {
        self.awaits_outcome = false;
        let is_change = self.is_change;
        let has_changed = is_change && outcome.is_ok();

        if is_change {
            let is_refused = outcome.is_err_and(|error| matches!(error.outcome(), "refused" | "throttled"));
            self.audit.rations.record_outcome(
                self.audit.reserve.writable(),
                &self.call.context.caller,
                is_refused,
            );
        }

        let entry = {
            let error = outcome.err().map(|error| describe(self.action, error));
            let shows_response = is_change || matches!(self.action, Action::Sts(_));
            let response = match outcome {
                Ok(response) if shows_response => response.audit_json(),
                _ => None,
            };
            let mut event = self.event(&self.audit.node.view().state, &self.call.rulings(), error);
            if has_changed {
                self.add_changed_keys(&mut event, response.as_deref());
            }
            event.response_elements = self.audit.shortened(response.as_deref(), AUTHORIZED_BYTES_MAX);
            outcome_entry(event, self.outcome_record())
        };

        let audit = self.audit;
        let held = self.held_records();
        async move {
            audit
                .write_or_hold([entry], held)
                .await
                .map_err(|error| unwritten(error, has_changed))
        }
    }

    /// Like [`Recording::end`], for the items of a read-only batch. It writes all their records or none.
    pub(crate) async fn end_items(mut self, groups: &[ItemGroup]) -> Result<(), OperationError> {
        let mut entries = Vec::with_capacity(groups.len());
        let mut slice = TimeSlice::start();
        for group in groups {
            slice.yield_if_over().await;
            entries.push(self.item_entry(group));
        }

        self.awaits_outcome = false;
        self.audit
            .write_or_hold(entries, self.held_records())
            .await
            .map_err(|error| unwritten(error, false))
    }

    /// Builds one record for a group of items in a batch, as the single operation would.
    fn item_entry(&mut self, group: &ItemGroup) -> Entry {
        self.event_id = event_id(self.call.context.time.0);
        let own = with_defaults(self.action.name(), group.request.audit_json());
        // The batch's parameters are put back below, because a later cancellation records them.
        let shared = std::mem::replace(&mut self.parameters, own);

        let error = group.error.as_ref().map(|error| describe(self.action, error));
        let mut event = self.event(&self.audit.node.view().state, &group.rulings, error);
        let additional = event.additional_event_data.get_or_insert_default();
        additional.item_count = Some(group.count as u64);
        // The record says whether these items were sent to the KMS from which the key was adopted.
        additional.previous_kms = group
            .foreign
            .is_some_and(|item| self.call.previous_responses().contains_key(&item));
        let entry = outcome_entry(event, Record::Plain);

        self.parameters = shared;
        entry
    }

    /// Records an error code and message as the call's outcome, without waiting for the disk.
    fn queue_failure(&self, error: (String, String)) {
        let view = self.audit.node.view();
        let mut event = self.event(&view.state, &self.call.rulings(), Some(error));
        // The call may have ended before its authorization.
        if event.resources.is_empty() {
            let named = self.key_named(&["keyId"], &view.state);
            event
                .resources
                .extend(named.map(|key| key_resource(key, &self.audit.region)));
        }
        self.audit
            .trail
            .write_detached(outcome_entry(event, self.outcome_record()));
    }

    fn outcome_record(&self) -> Record {
        if self.is_change {
            Record::Outcome(self.event_id.clone())
        } else {
            Record::Plain
        }
    }

    /// Resolves the key named by the first of `members` that is present in the request parameters.
    fn key_named(&self, members: &[&str], state: &State) -> Option<KeyName> {
        let parameters = members_of(self.parameters.as_ref()?);
        let named = members
            .iter()
            .find_map(|member| text_of(parameters.get(member)?))?;
        let account = self.account;
        let addressed = self.call.context.addressed_region.as_ref();
        let resolved = || {
            Some(
                state
                    .resolve_for(account, &named.parse().ok()?, addressed)
                    .ok()?
                    .name(),
            )
        };
        let key: KeyName = named.parse().ok().or_else(resolved)?;
        // Callers can read their own records, which must not reveal whether another account's key exists.
        (key.account == account || matches!(self.call.context.caller, Caller::Operator(_))).then_some(key)
    }

    /// Adds the keys that a change affected although no decision named them: a new or adopted key, a new replica, an
    /// offered or withdrawn key, and the key that lost an alias.
    fn add_changed_keys(&self, event: &mut Event<'_>, response: Option<&RawValue>) {
        let response = response.map(members_of).unwrap_or_default();
        let arn_in = |member: &str| members_of(response.get(member)?).get("arn").copied();
        let offered = response.get("offeredKeyArn").copied();
        let adopted = response
            .get("adoptedKeyArns")
            .and_then(|arns| serde_json::from_str::<Vec<Option<&RawValue>>>(arns.get()).ok());
        let created = [arn_in("keyMetadata"), arn_in("replicaKeyMetadata"), offered]
            .into_iter()
            .chain(adopted.unwrap_or_default())
            .filter_map(|arn| {
                let arn: KeyArn = text_of(arn?)?.parse().ok()?;
                let key = KeyName {
                    account: arn.account,
                    key_id: arn.key_id,
                };
                Some(key_resource(key, arn.region.as_str()))
            });
        for key in created.chain(self.aliased.map(|key| key_resource(key, &self.audit.region))) {
            if !event.resources.contains(&key) {
                event.resources.push(key);
            }
        }
    }

    /// Lists the resources that the call concerns.
    fn resources(&self, state: &State, decided: &[Arc<Ruling>]) -> Vec<kms_trail::Resource<'_>> {
        let region = &self.call.context.region;
        let resources = decided.iter().flat_map(|ruling| &ruling.resources);
        let mut resources: Vec<_> = resources
            .filter_map(|resource| resource_of(resource, region, &self.account))
            .collect();
        resources.dedup();

        // Fall back to the parameters: an intent is written before authorization, and operators are
        // authorized for the whole region rather than for a key.
        if resources.is_empty() && self.is_change {
            let named = self.key_named(&["keyId", "targetKeyId", "keyArn", "key"], state);
            resources.extend(named.map(|key| key_resource(key, region.as_str())));
        }
        resources
    }

    /// Builds the record's `additionalEventData`, which includes the reasons for the decisions.
    fn additional_data(&self, state: &State, decided: &[Arc<Ruling>], has_failed: bool) -> Additional {
        let call = self.call;
        let context = &call.context;
        let region = &context.region;
        let has_changed = self.is_change && !has_failed;

        let reasons = decided
            .iter()
            .flat_map(|ruling| decisions::reasons(&ruling.decision, &context.caller, state));
        let decided_by: Vec<String> = reasons.collect();
        let denial = if has_failed {
            decided
                .iter()
                .find_map(|ruling| Some((ruling.action, ruling.denial()?.0)))
        } else {
            None
        };

        Additional {
            decided_by,
            denied_action: denial.map(|(action, _)| action.to_string()),
            denied_resource: denial
                .and_then(|(_, resource)| resource_of(resource, region, &self.account))
                .map(|resource| resource.arn.into_owned()),
            addressed_region: call.context.addressed_region.as_ref().map(ToString::to_string),
            forwarded_to: None,
            forwarded_by: call.forwarded_by.as_ref().map(ToString::to_string),
            log_index: if has_changed { call.log_index() } else { None },
            previous_kms: !call.previous_responses().is_empty(),
            item_count: call.batch.and_then(|batch| batch.items).map(|items| items as u64),
        }
    }

    /// Builds the call's record, with its error code and message if it has failed.
    fn event(&self, state: &State, decided: &[Arc<Ruling>], error: Option<(String, String)>) -> Event<'_> {
        let call = self.call;
        let context = &call.context;
        let region = &context.region;
        let (code, message) = error.unzip();
        let additional = self.additional_data(state, decided, code.is_some());
        let resources = self.resources(state, decided);

        let mut event = Event {
            user_identity: Some(identity_of(&context.caller, &self.account, self.action, state)),
            event_source: source_of(self.action).into(),
            event_name: self.action.name().into(),
            aws_region: region.as_str().into(),
            source_ip_address: Some(address_text(context.source).into()),
            user_agent: context.user_agent.as_deref().map(|agent| clip(agent).into()),
            error_code: code.map(Cow::Owned),
            error_message: message.map(|message| clip(&message).to_owned().into()),
            additional_event_data: (additional != Additional::default()).then_some(additional),
            request_id: call
                .response_id
                .as_deref()
                .or(call.request_id.as_ref().map(RequestId::as_str))
                .map(Cow::Borrowed),
            event_id: self.event_id.as_str().into(),
            read_only: !self.is_change,
            resources,
            event_type: CALL.into(),
            recipient_account_id: self.account.as_str().into(),
            ..Event::new()
        };

        let is_failed_read = event.read_only && event.error_code.is_some();
        let bytes_max = if event.was_allowed() && !is_failed_read {
            AUTHORIZED_BYTES_MAX
        } else {
            UNAUTHORIZED_BYTES_MAX
        };
        event.request_parameters = self.audit.shortened(self.parameters.as_deref(), bytes_max);
        event
    }
}

impl<A: CallAction> Drop for Recording<'_, A> {
    /// Records the outcome of a call that was cancelled or panicked. A change may still have been applied.
    fn drop(&mut self) {
        if !self.awaits_outcome {
            return;
        }
        self.queue_failure(if self.is_change {
            (INTERRUPTED.to_owned(), OperationError::Cancelled.to_string())
        } else {
            describe(self.action, &self.call.interruption())
        });
    }
}

fn outcome_entry(mut event: Event<'_>, record: Record) -> Entry {
    if event.is_cross_account() {
        event.shared_event_id = Some(Uuid::new_v4().to_string().into());
    }
    Entry::new(&event, record)
}

/// Returns the error for the caller when its outcome could not be written.
fn unwritten(error: WriteError, has_changed: bool) -> OperationError {
    match (error, has_changed) {
        (error @ WriteError::Overloaded, false) => OperationError::Throttled(error.to_string()),
        (error, false) => OperationError::Unavailable(error.to_string()),
        (error, true) => OperationError::Unknown(format!("the change was made, but {error}")),
    }
}

/// Returns the code and the message with which an error is recorded.
fn describe(action: Action, error: &OperationError) -> (String, String) {
    (code_of(action, error), error.to_string())
}

fn address_text(address: IpAddr) -> String {
    // `to_string` would start with less space than an IPv4 address needs. Writing to a string cannot fail.
    let mut text = String::with_capacity("255.255.255.255".len());
    let _ = write!(text, "{}", address.to_canonical());
    text
}

fn text_of(json: &RawValue) -> Option<String> {
    serde_json::from_str(json.get()).ok()
}

const fn source_of(action: Action) -> &'static str {
    match action {
        Action::Kms(_)
        | Action::Kmip(_)
        | Action::KmipUnknown
        | Action::ReEncryptFrom
        | Action::ReEncryptTo => KMS_SOURCE,
        Action::Iam(_) => "iam.amazonaws.com",
        Action::Sts(_) | Action::GetCallerIdentity => STS_SOURCE,
        Action::LookupEvents => "cloudtrail.amazonaws.com",
        Action::Operate(_) => ADMIN_SOURCE,
    }
}

/// Returns the error code that CloudTrail records. For IAM and STS that is the name of their own exception.
pub(super) fn code_of(action: Action, error: &OperationError) -> String {
    let code = match action {
        Action::Iam(_) | Action::Sts(_) | Action::GetCallerIdentity
            if *error != OperationError::Cancelled =>
        {
            error.identity_code().0
        }
        _ => error.exception(),
    };
    recorded_code(code)
}

/// Translates the code that a caller receives to the one that CloudTrail records.
fn recorded_code(code: &str) -> String {
    match code {
        "AccessDenied" | "AccessDeniedException" => "AccessDenied".to_owned(),
        "ValidationError" => "ValidationException".to_owned(),
        "InvalidClientTokenId" | "InternalFailure" => code.to_owned(),
        _ => format!("{}Exception", code.trim_end_matches("Exception")),
    }
}

pub(super) fn key_resource(key: KeyName, region: &str) -> kms_trail::Resource<'static> {
    kms_trail::Resource {
        account_id: key.account.to_string().into(),
        kind: "AWS::KMS::Key".into(),
        arn: format!("arn:aws:kms:{region}:{}:key/{}", key.account, key.key_id).into(),
    }
}

fn resource_of<'a>(
    resource: &Resource,
    region: &RegionName,
    caller_account: &'a AccountId,
) -> Option<kms_trail::Resource<'a>> {
    let mut arn = resource.arn(region);
    arn.truncate(clip(&arn).len());
    let kind = match resource {
        Resource::Key(_) | Resource::AbsentKey(_) | Resource::RetiredGrant(_) => "AWS::KMS::Key",
        Resource::Alias(..) => "AWS::KMS::Alias",
        Resource::Kmip(..) => "AWS::KMS::KmipObject",
        Resource::Role(..) => "AWS::IAM::Role",
        Resource::Iam(_, arn) => match arn.split(':').nth(5).and_then(|name| name.split('/').next()) {
            Some("user") => "AWS::IAM::User",
            Some("group") => "AWS::IAM::Group",
            Some("role") => "AWS::IAM::Role",
            Some("policy") => "AWS::IAM::ManagedPolicy",
            Some("oidc-provider") => "AWS::IAM::OIDCProvider",
            _ => return None,
        },
        Resource::Account(_) | Resource::Region | Resource::Caller => return None,
    };
    Some(kms_trail::Resource {
        account_id: match resource.account() {
            Some(owner) if owner == *caller_account => caller_account.as_str().into(),
            owner => owner.map(|owner| owner.to_string()).unwrap_or_default().into(),
        },
        kind: kind.into(),
        arn: arn.into(),
    })
}

/// Generates a version 7 UUID. It starts with the timestamp, which lets a search find the event from its id.
pub(super) fn event_id(ms: u64) -> String {
    let [_, _, _, _, _, _, random @ ..] = Uuid::new_v4().into_bytes();
    Builder::from_unix_timestamp_millis(ms, &random)
        .into_uuid()
        .into()
}
