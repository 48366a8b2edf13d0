//! Decides which IAM changes go to the account's home region, and lets their callers read them here afterwards.
//!
//! The home's response lists the identities that it has yet to replicate to the forwarding region. That region
//! passes the response on once it has them.

use kms_authz::{Caller, Issuer};
use kms_domain::State;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::multi_region::RecordId;
use kms_domain::vocabulary::RegionName;
use kms_iam::IamOperation;
use kms_proto::internal::replication::v1::IdentityRevision;
use kms_raft::Node;
use kms_service::authorization::Authorizer;
use kms_service::sessions::may_issue_session;
use kms_service::{Call, CallAction};
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// The most identities that a response lists.
const PENDING_IDENTITIES_MAX: usize = 1_000;

/// Returns the region to which an IAM call must be forwarded, or `None` if this region runs or rejects it.
pub(crate) fn destination(state: &Arc<State>, call: &Call<IamOperation>) -> Option<RegionName> {
    let own = &call.context.region;
    let account = state.account(call.account())?;
    let home = state.manager_of_account(account.id)?;
    if home == own || !call.action.is_change() {
        return None;
    }
    // A fenced region revokes access to its former accounts itself, because it may not reach their new home.
    if account.home == *own && call.action.passes_fence(state) {
        return None;
    }
    // The home would report such a session as invalid. This region's error tells the caller where to go.
    if let Caller::Session(session) = &call.context.caller
        && session.issuer == Issuer::ThisRegion
        && !may_issue_session(state, own, session)
    {
        return None;
    }
    // The home does not enforce this region's blocks.
    Authorizer::new(call, state).caller().ok()?;
    Some(home.clone())
}

/// Lists the identities that `peer` has neither acknowledged nor rejected.
pub(crate) fn pending_identities(state: &State, peer: &RegionName) -> Vec<IdentityRevision> {
    state
        .outbox_after_keys(peer)
        .filter(|row| row.refusal.is_none())
        .filter_map(|row| match row.record {
            RecordId::Identity(id) => Some(IdentityRevision {
                id: id.bare_id(),
                revision: revision_of(state, id)?,
            }),
            RecordId::Key(_)
            | RecordId::EndedGrants(..)
            | RecordId::Grant(..)
            | RecordId::RemainingGrants(..) => None,
        })
        .take(PENDING_IDENTITIES_MAX)
        .collect()
}

/// Waits until this region has the `pending` revisions. Missing the deadline is no error: the change has been
/// made, and its response may hold the only copy of a secret access key that the caller will get.
pub(crate) async fn await_identities(node: &Node, pending: &[IdentityRevision], deadline: Instant) {
    let mut views = node.watch_views();
    let replicated = views.wait_for(|view| {
        pending.iter().take(PENDING_IDENTITIES_MAX).all(|wanted| {
            IdentityId::from_bare_id(&wanted.id)
                .is_none_or(|id| revision_of(&view.state, id) >= Some(wanted.revision))
        })
    });
    let is_late = timeout_at(deadline, replicated).await.is_err();
    if is_late {
        tracing::warn!("responding to a forwarded IAM change before it has replicated to this region");
    }
}

fn revision_of(state: &State, id: IdentityId) -> Option<u64> {
    match id {
        IdentityId::Account(id) => state.account(id).map(|row| row.revision),
        IdentityId::AccessKey(id) => state.access_key(&id).map(|row| row.revision),
        IdentityId::IamResource(id) => state.iam_resource(&id).map(|row| row.revision),
    }
}
