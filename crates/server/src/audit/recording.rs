//! One call on its way into the trail: its intent before a change is made, and its outcome before the caller hears of it.

use super::identity::identity_of;
use super::told::Tell;
use super::{Audit, words};
use crate::errors::OperationError;
use crate::service::call::{Call, RequestId};
use crate::{admin, http, iam};
use kms_authz::{Action, Caller, Resource};
use kms_domain::State;
use kms_domain::key::KeyName;
use kms_trail::{Additional, CALL, Entry, Event, INTENT, Record, Unwritten};
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;
use uuid::{Builder, Uuid};

/// How operators see how the node stands, also when nothing can be written. It shows nothing of keys, and tools ask for it every few
/// seconds.
const UNRECORDED: Action = Action::Operate("RegionStatus");

/// A call that goes on record. Whatever ends it, a change whose intent is on the disk gets an outcome there.
pub(crate) struct Recording<'a> {
    audit: &'a Audit,
    action: Action,
    event_id: String,
    parameters: Option<Box<RawValue>>,
    /// The intent of a change that has no outcome yet.
    under_way: Option<Event<'static>>,
}

impl Audit {
    /// Begins to put a call on record, if it gets one. That a change is about to be made is on the disk when this returns.
    ///
    /// # Errors
    /// When it is not.
    pub(crate) async fn begin<A: Copy + Into<Action>>(
        &self,
        call: &Call<A>,
        request: Option<&(dyn Tell + Sync)>,
    ) -> Result<Option<Recording<'_>>, OperationError> {
        let id = call.request_id.as_ref().map(RequestId::as_str);
        if call.action.into() == UNRECORDED || id.is_some_and(|id| Some(id) == self.unrecorded.as_deref()) {
            return Ok(None);
        }
        let mut recording = Recording {
            audit: self,
            action: call.action.into(),
            event_id: event_id(call.context.time.0),
            parameters: request.and_then(|request| self.told(request)),
            under_way: None,
        };
        if is_change(recording.action) {
            let view = self.node.view();
            let event = Event {
                event_type: INTENT.into(),
                ..recording.event(call, &view.state)
            };
            let entry = Entry::new(&event, Record::Intent(recording.event_id.clone()));
            // What is borrowed from the call may not outlive it.
            let owned = serde_json::to_vec(&event).and_then(|json| serde_json::from_slice(&json));
            // Before it is waited for: a caller who leaves meanwhile does not take the intent back.
            recording.under_way = owned.ok();
            if let Err(error) = self.trail.write(entry).await {
                recording.under_way = None;
                return Err(OperationError::Unavailable(error.to_string()));
            }
        }
        Ok(Some(recording))
    }
}

impl<'a> Recording<'a> {
    /// Puts on record what became of the call. Its caller is told of an error instead of an answer: when the record is not on the disk.
    pub(crate) fn end<A: Copy + Into<Action>>(
        mut self,
        call: &Call<A>,
        outcome: Result<&dyn Tell, &OperationError>,
    ) -> impl Future<Output = Result<(), OperationError>> + Send + use<'a, A> {
        let is_change = self.under_way.take().is_some();
        let is_made = is_change && outcome.is_ok();
        let entry = {
            let view = self.audit.node.view();
            let mut event = self.event(call, &view.state);
            event.event_type = CALL.into();
            match outcome {
                Ok(answer) if is_change || matches!(self.action, Action::Sts(_)) => {
                    event.response_elements = self.audit.told(answer);
                }
                Ok(_) => {}
                Err(error) => {
                    event.error_code = Some(code_of(error));
                    event.error_message = Some(error.to_string().into());
                }
            }
            let record = match is_change {
                true => Record::Outcome(self.event_id.clone()),
                false => Record::Look,
            };
            Entry::new(&event, record)
        };
        let trail = &self.audit.trail;
        async move {
            let written = trail.write(entry).await;
            written.map_err(|error| match (error, is_made) {
                (Unwritten::Overloaded, false) => {
                    OperationError::Throttled(Unwritten::Overloaded.to_string())
                }
                (error, false) => OperationError::Unavailable(error.to_string()),
                (error, true) => OperationError::Unknown(format!("the change was made, but {error}")),
            })
        }
    }

    /// The key of a change on which nothing is ruled: an intent comes before that, and operators are let in for the whole region.
    fn key_named(&self, caller: &Caller, state: &State) -> Option<KeyName> {
        let parameters: Value = serde_json::from_str(self.parameters.as_ref()?.get()).ok()?;
        let members = ["keyId", "targetKeyId", "keyArn", "key"];
        let named = members.iter().find_map(|member| parameters[member].as_str())?;
        let account = caller.principal().account();
        let resolved = || Some(state.resolve(account, &named.parse().ok()?).ok()?.name());
        let key: KeyName = named.parse().ok().or_else(resolved)?;
        // A stranger reads its own records, and learns from them nothing of what is there.
        (key.account == account || matches!(caller, Caller::Operator(_))).then_some(key)
    }

    /// What is known of the call now.
    fn event<'e, A: Copy + Into<Action>>(&'e self, call: &'e Call<A>, state: &State) -> Event<'e> {
        let context = &call.context;
        let decided = call.decided();
        let reasons = decided
            .iter()
            .flat_map(|ruling| words::reasons(&ruling.decision, &context.caller, state));
        let decided_by: Vec<String> = reasons.collect();
        let region = &context.region;
        let resources = decided.iter().flat_map(|ruling| &ruling.resources);
        let mut resources: Vec<_> = resources
            .filter_map(|resource| resource_of(resource, region))
            .collect();
        resources.dedup();
        if resources.is_empty() && is_change(self.action) {
            let named = self.key_named(&context.caller, state);
            resources.extend(named.and_then(|key| resource_of(&Resource::AbsentKey(key), region)));
        }
        Event {
            user_identity: Some(identity_of(&context.caller, state)),
            event_source: source_of(self.action).into(),
            event_name: self.action.name().into(),
            aws_region: region.as_str().into(),
            source_ip_address: Some(context.source.to_canonical().to_string().into()),
            user_agent: context.user_agent.as_deref().map(Cow::Borrowed),
            request_parameters: self.parameters.clone(),
            additional_event_data: (!decided_by.is_empty()).then_some(Additional { decided_by }),
            request_id: call
                .answer_id
                .as_deref()
                .or(call.request_id.as_ref().map(RequestId::as_str))
                .map(Cow::Borrowed),
            event_id: self.event_id.as_str().into(),
            read_only: !is_change(self.action),
            resources,
            recipient_account_id: call.account().to_string().into(),
            ..Event::new()
        }
    }
}

impl Drop for Recording<'_> {
    /// The caller has gone away, or the call has failed in a way that nobody has foreseen: the change may have been made.
    fn drop(&mut self) {
        if let Some(mut event) = self.under_way.take() {
            event.event_type = CALL.into();
            event.error_code = Some("OutcomeUnknown".into());
            event.error_message = Some("The caller left before the call had an outcome.".into());
            self.audit
                .trail
                .write_unheard(Entry::new(&event, Record::Outcome(self.event_id.clone())));
        }
    }
}

/// Whether a call can change something.
fn is_change(action: Action) -> bool {
    match action {
        Action::Kms(operation) => http::is_change(operation),
        Action::Iam(name) => iam::IamOperation::named(name).is_some_and(|operation| operation.is_change),
        Action::Operate(name) => admin::is_change(name),
        // It may make a key.
        Action::Sts(name) => name == iam::ACT_FOR_CALLER,
        Action::ReEncryptFrom | Action::ReEncryptTo | Action::GetCallerIdentity | Action::LookupEvents => {
            false
        }
    }
}

const fn source_of(action: Action) -> &'static str {
    match action {
        Action::Kms(_) | Action::ReEncryptFrom | Action::ReEncryptTo => "kms.amazonaws.com",
        Action::Iam(_) => "iam.amazonaws.com",
        Action::Sts(_) | Action::GetCallerIdentity => "sts.amazonaws.com",
        Action::LookupEvents => "cloudtrail.amazonaws.com",
        Action::Operate(_) => "admin.concord-kms",
    }
}

/// CloudTrail has a word of its own for what every tool looks for.
fn code_of(error: &OperationError) -> Cow<'static, str> {
    match error.exception() {
        "AccessDeniedException" => "AccessDenied".into(),
        exception => exception.into(),
    }
}

fn resource_of(
    resource: &Resource,
    region: &kms_domain::vocabulary::RegionName,
) -> Option<kms_trail::Resource<'static>> {
    let arn = resource.arn(region);
    let kind = match resource {
        Resource::Key(_) | Resource::AbsentKey(_) => "AWS::KMS::Key",
        Resource::Alias(..) => "AWS::KMS::Alias",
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
        account_id: resource
            .account()
            .map(|account| account.to_string())
            .unwrap_or_default()
            .into(),
        kind: kind.into(),
        arn: arn.into(),
    })
}

/// A UUID of version 7, which begins with its time: so an event is found by its id.
fn event_id(ms: u64) -> String {
    let [_, _, _, _, _, _, random @ ..] = Uuid::new_v4().into_bytes();
    Builder::from_unix_timestamp_millis(ms, &random)
        .into_uuid()
        .to_string()
}
