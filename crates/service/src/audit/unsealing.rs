//! Records what happened while the node was sealed. The trail is closed then, so the records wait in memory.

use super::Audit;
use super::automatic::SERVICE;
use super::recording::{code_of, event_id};
use super::size::clip;
use kms_authz::Action;
use kms_domain::vocabulary::AccountId;
use kms_platform::errors::OperationError;
use kms_platform::identity::{Operator, Peer};
use kms_trail::{ADMIN_SOURCE, CALL, Entry, Event, Identity, NOTE, Record};
use serde_json::value::to_raw_value;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The most operator calls that wait for the trail. Beyond that, the newest of the least significant calls is
/// only counted, so that a viewer cannot displace what an operator did.
const CALLS_MAX: usize = 1_000;

/// The operator calls that a sealed node has handled.
#[derive(Default)]
pub struct SealedCalls(Mutex<Pending>);

#[derive(Default)]
struct Pending {
    calls: Vec<SealedCall>,
    omitted: u64,
}

struct SealedCall {
    name: &'static str,
    time: jiff::Timestamp,
    operator: Peer<Operator>,
    outcome: Result<Value, OperationError>,
}

impl SealedCalls {
    /// Keeps a call until the trail opens. `outcome` holds the response, which must contain no secret.
    pub fn add(&self, name: &'static str, operator: Peer<Operator>, outcome: Result<Value, OperationError>) {
        let mut pending = self.pending();
        pending.calls.push(SealedCall {
            name,
            time: jiff::Timestamp::now(),
            operator,
            outcome,
        });
        if pending.calls.len() > CALLS_MAX {
            let significance = |call: &SealedCall| match &call.outcome {
                Err(error) if error.exception() == "AccessDeniedException" => 0,
                Err(_) => 1,
                Ok(_) => 2,
            };
            // The newest success is kept, because it may be the call that unsealed the node.
            let candidates = CALLS_MAX + usize::from(pending.calls[CALLS_MAX].outcome.is_err());
            let least = (0..candidates)
                .rev()
                .min_by_key(|index| significance(&pending.calls[*index]));
            pending.calls.remove(least.unwrap_or(CALLS_MAX));
            pending.omitted += 1;
        }
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Audit {
    /// Writes the calls that the node handled while it was sealed, and then the event `NodeUnsealed` with
    /// `seals`, the seals that opened. Writes nothing if there are neither.
    pub async fn record_unsealing(&self, calls: &SealedCalls, seals: Vec<Value>) {
        let Pending { calls, omitted } = std::mem::take(&mut *calls.pending());
        if calls.is_empty() && seals.is_empty() {
            return;
        }
        let unsealed = Event {
            user_identity: Some(Identity {
                account_id: AccountId::FIRST.to_string().into(),
                invoked_by: Some(SERVICE.into()),
                ..Identity::default()
            }),
            event_type: NOTE.into(),
            service_event_details: to_raw_value(&json!({ "seals": seals, "omittedCalls": omitted })).ok(),
            ..self.admin_event("NodeUnsealed")
        };
        let events = calls.iter().map(|call| self.call_event(call)).chain([unsealed]);
        let entry = |event: Event<'_>| Entry::new(&event, Record::Outcome(event.event_id.to_string()));
        let entries: Vec<Entry> = events.map(entry).collect();
        // After a disk error, the trail keeps the records in memory and writes them later.
        if let Err(error) = self.trail.write_all(entries).await {
            tracing::warn!(%error, "cannot write the unseal attempts to the audit trail now");
        }
    }

    fn call_event(&self, call: &SealedCall) -> Event<'static> {
        let name = &call.operator.identity.name;
        let error = call.outcome.as_ref().err();
        Event {
            event_time: Some(format!("{:.0}", call.time).into()),
            user_identity: Some(Identity {
                kind: "Operator".into(),
                arn: Some(call.operator.identity.arn().into()),
                account_id: AccountId::FIRST.to_string().into(),
                user_name: Some(name.to_string().into()),
                ..Identity::default()
            }),
            source_ip_address: Some(call.operator.address.ip().to_canonical().to_string().into()),
            error_code: error.map(|error| code_of(Action::Operate(call.name), error).into()),
            error_message: error.map(|error| clip(&error.to_string()).to_owned().into()),
            response_elements: call
                .outcome
                .as_ref()
                .ok()
                .and_then(|response| to_raw_value(response).ok())
                .map(Cow::Owned),
            event_type: CALL.into(),
            ..self.admin_event(call.name)
        }
    }

    pub(super) fn admin_event(&self, name: &'static str) -> Event<'static> {
        // The id starts with the time of writing, which is where a search looks for it.
        let id = event_id(self.clock.now().0);
        Event {
            event_source: ADMIN_SOURCE.into(),
            event_name: name.into(),
            aws_region: self.region.clone().into(),
            event_id: id.into(),
            recipient_account_id: AccountId::FIRST.to_string().into(),
            ..Event::new()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_of_failures_cannot_displace_the_successful_call() {
        let operator = Peer {
            identity: Operator {
                name: "alice".into(),
                role: kms_platform::identity::Role::Operator,
            },
            address: ([127, 0, 0, 1], 1).into(),
        };
        let calls = SealedCalls::default();
        let fail = || {
            calls.add(
                "Unseal",
                operator.clone(),
                Err(OperationError::Throttled(String::new())),
            )
        };
        (0..CALLS_MAX + 5).for_each(|_| fail());
        calls.add("Unseal", operator.clone(), Ok(Value::Null));
        fail();
        let pending = calls.pending();
        assert_eq!((pending.calls.len(), pending.omitted), (CALLS_MAX, 7));
        assert!(pending.calls.last().unwrap().outcome.is_ok());
    }
}
