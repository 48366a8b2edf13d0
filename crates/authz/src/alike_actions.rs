//! Groups the actions on a key for which [`permissions`](crate::permissions()) has the same result without a grant.
//!
//! A principal who may use every key would otherwise cost about thirty evaluations for each. This file must know every
//! way in which an evaluation reads the action or the key, which the tests in `alike_actions.rs` check.

use crate::condition_keys::differs_between_key_actions;
use crate::identity::Identity;
use crate::{Action, Caller, Context, Issuer};
use kms_domain::{Guard, Operation, Resolved, State};
use kms_policy::{ActionGroups, ActionList, ActionSet, Kind};

// ReEncrypt is two further actions.
const _: () = assert!(Operation::ALL.len() + 2 <= ActionSet::BITS as usize);

/// The actions of one page of a report.
pub struct AlikeActions(ActionList);

impl AlikeActions {
    /// Takes distinct actions of [`Action::on_keys`], except RetireGrant. Sets refer to their positions.
    pub fn new(actions: &[Action]) -> Self {
        Self(ActionList::new(actions.iter().map(Action::to_string)))
    }

    /// Splits `groups` until `caller`, in place of the context's, has the same permissions for all actions of a group.
    /// For the same caller, a group with the same outline has the same permissions on another key.
    pub fn split_for(
        &mut self,
        groups: &mut ActionGroups,
        state: &State,
        (context, caller): (&Context, &Caller),
        resolved: &Resolved,
    ) {
        let key = &resolved.key;

        // Further versions of the policies apply, or rules that name actions themselves.
        let addressed = context.addressed_region.as_ref();
        let is_restricted_session = matches!(caller, Caller::Session(session)
            if session.via.is_some() || matches!(session.issuer, Issuer::Guest(_)));
        if state.has_disputes()
            || addressed.is_some_and(|addressed| state.peer_key(addressed, &key.name).is_some())
            || is_restricted_session
        {
            return groups.separate(ActionSet::MAX);
        }

        let region = resolved.arn.region.as_str();
        groups.depend_on(&(
            key.name.account.as_str(),
            region,
            addressed.is_some(),
            key.policy.is_empty(),
        ));
        if caller.principal().account() != key.name.account {
            groups.split(self.0.across_accounts());
        }
        let identity = Identity::of(state, caller, &mut Guard::default())
            .unwrap_or_default()
            .with_administrator_policy();
        let documents = (identity.documents.into_iter())
            .chain(identity.boundary)
            .chain(identity.session)
            .chain(key.policy.document(Kind::Key));
        let arn = resolved.arn.to_text();
        for document in documents {
            self.0
                .split_by(groups, document, &arn, differs_between_key_actions);
        }
    }
}
