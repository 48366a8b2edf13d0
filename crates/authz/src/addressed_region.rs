//! Enforces the settings that the addressed region has for its own copy of a multi-Region key. A stand-in allows a call
//! only if that region, as far as the stand-in knows, would have allowed it too.

use crate::evaluator::{Overrides, evaluate_with};
use crate::{Decision, Reason, Request, Resource, Verdict};
use kms_domain::model::key::Key;
use kms_domain::vocabulary::KeyArn;
use kms_domain::{Resolved, State};
use std::sync::Arc;

/// Denies each key whose policy, tags, aliases and grants in the addressed region do not allow the request.
pub(crate) fn enforce_addressed_settings(
    state: &State,
    request: &Request<'_>,
    overrides: Overrides<'_>,
    decision: &mut Decision,
) {
    let Some(addressed) = &request.context.addressed_region else {
        return;
    };

    for (resource, reason) in request.resources.iter().zip(&mut decision.reasons) {
        let Resource::Key(own) = resource else {
            continue;
        };
        let Some(settings) = state.peer_key(addressed, &own.name()).filter(|_| reason.allows()) else {
            continue;
        };

        let is_denied_with = |key: Key| {
            let there = Resolved {
                key: Arc::new(key),
                arn: KeyArn {
                    region: addressed.clone(),
                    ..own.arn.clone()
                },
                alias: own.alias.clone(),
            };
            let request = Request {
                resources: vec![Resource::Key(there)],
                ..*request
            };
            let overrides = Overrides {
                peer_key: Some(&settings),
                ..overrides
            };
            evaluate_with(state, &request, overrides).verdict == Verdict::Deny
        };

        // This region's copy of a linked key has the disputes itself.
        let key = settings.imposed_on(&own.key, &own.arn);
        let disputed = settings
            .disputed_policy
            .clone()
            .filter(|_| !settings.is_linked_with(&own.key));
        let disputed = disputed.map(|policy| Key {
            policy,
            ..key.clone()
        });

        if is_denied_with(key) || disputed.is_some_and(is_denied_with) {
            *reason = Reason::AddressedRegion;
            decision.verdict = Verdict::Deny;
        }
    }
}
