//! Identifies the caller from a request's signature.
//!
//! The access key is looked up in a view of the state that is at least as new as the request. A key that was
//! deleted before the request arrived is therefore rejected on every node.

use crate::refusal::Refusal;
use crate::sigv4::{
    AuthHeaders, KeyScope, MalformedSecret, Signed, SigningKey, SigningKeys, {self},
};
use bytes::Bytes;
use http::request::Parts;
use kms_authz::Caller;
use kms_crypto::SecretBytes;
use kms_domain::model::identity::{AccessKey, AccessKeyStatus, AccountStatus};
use kms_domain::vocabulary::RegionName;
use kms_domain::{KmsError, State};
use kms_keyring::Keyring;
use kms_platform::clock::Clock;
use kms_platform::errors::OperationError;
use kms_raft::Node;
use kms_service::TimedView;
use kms_service::sessions::{self, SessionCache};
use std::sync::Arc;
use tokio::time::Instant;

/// Authenticates callers by their access keys, for signatures scoped to one region.
pub struct Authenticator {
    node: Node,
    keyring: Arc<Keyring>,
    clock: Clock,
    region: RegionName,
    signing_keys: SigningKeys,
    sessions: Arc<SessionCache<SigningKey>>,
}

/// The access key that a request names, before the signature has been verified.
pub(crate) struct UnverifiedKey {
    signing_key: Arc<SigningKey>,
    caller: Caller,
    timed_view: Option<TimedView>,
}

impl UnverifiedKey {
    /// Drops the state view in which the key was found.
    pub(crate) fn release_view(&mut self) {
        self.timed_view = None;
    }
}

/// A verified request and its caller, with the state view used for authentication unless it was released.
pub(crate) struct Authenticated<'a> {
    pub(crate) caller: Caller,
    pub(crate) signed: Signed<'a>,
    pub(crate) timed_view: Option<TimedView>,
}

impl Authenticator {
    /// Creates an authenticator for requests that are signed for `region`.
    pub fn new(node: Node, keyring: Arc<Keyring>, clock: Clock, region: RegionName) -> Self {
        Self {
            node,
            keyring,
            clock,
            signing_keys: SigningKeys::new(region.clone()),
            sessions: Arc::default(),
            region,
        }
    }

    /// Returns an authenticator for signatures that are scoped to `region`.
    pub(crate) fn for_region(&self, region: RegionName) -> Self {
        Self {
            node: self.node.clone(),
            keyring: Arc::clone(&self.keyring),
            clock: self.clock.clone(),
            signing_keys: SigningKeys::new(region.clone()),
            sessions: Arc::clone(&self.sessions),
            region,
        }
    }

    /// Whether `region` is a paired site, according to this node's possibly stale view.
    pub(crate) fn is_paired_with(&self, region: &RegionName) -> bool {
        self.node.view().state.site(region).is_some()
    }

    pub(crate) fn region(&self) -> &RegionName {
        &self.region
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Looks up the request's access key or session, in a view that is at least as new as the request.
    ///
    /// # Errors
    /// If the key is unknown or inactive, the session token is invalid, or the read misses the deadline.
    pub(crate) async fn find_key(
        &self,
        auth: &AuthHeaders,
        guest_regions: &[RegionName],
        deadline: Instant,
    ) -> Result<UnverifiedKey, Refusal> {
        let timed_view = TimedView::now(self.node.read(deadline).await.map_err(OperationError::from)?);
        let state = &timed_view.view.state;
        if let Some(token) = &auth.session_token {
            let now = self.clock.now();
            let presented = (auth.access_key, token.as_str());
            let (session, cached) =
                self.sessions
                    .verify_token(&self.keyring, state, presented, now, guest_regions)?;

            // No cache holds the secret, so a new signing key needs the token to be decrypted again.
            let open = || {
                sessions::verify_token(&self.keyring, state, presented, now, guest_regions)
                    .map(|(_, secret)| secret)
            };
            let scope = (auth.scope_date(), auth.service);
            let signing_key = self
                .signing_keys
                .reuse_or_derive(&mut cached.signing_key(), scope, open)?;
            return Ok(UnverifiedKey {
                signing_key,
                caller: Caller::Session(session),
                timed_view: Some(timed_view),
            });
        }
        let access_key = active_access_key(state, auth).ok_or(Refusal::UnknownClient)?;
        let open = || self.keyring.unwrap_access_key_secret(state, access_key);
        Ok(UnverifiedKey {
            signing_key: self.signing_key(auth, access_key.revision, open)?,
            caller: Caller::AccessKey {
                principal: state.principal_of(access_key),
                id: access_key.id,
            },
            timed_view: Some(timed_view),
        })
    }

    /// Returns a key that [`Self::find_key`] rejected, if it still has a secret. It is used only to decide
    /// whether the rejection belongs in the audit trail.
    pub(crate) fn find_deactivated_key(&self, auth: &AuthHeaders) -> Option<UnverifiedKey> {
        let state = &self.node.view().state;
        let access_key = state.access_key(&auth.access_key)?;
        let open = || self.keyring.unwrap_access_key_secret(state, access_key);
        Some(UnverifiedKey {
            signing_key: self.signing_key(auth, access_key.revision, open).ok()?,
            caller: Caller::AccessKey {
                principal: state.principal_of(access_key),
                id: access_key.id,
            },
            timed_view: None,
        })
    }

    /// Verifies the request's signature with `key`, and returns the caller.
    ///
    /// # Errors
    /// If the signature is wrong.
    pub(crate) fn verify_caller<'a>(
        &self,
        parts: &'a Parts,
        body: Bytes,
        auth: &AuthHeaders,
        key: UnverifiedKey,
    ) -> Result<Authenticated<'a>, Refusal> {
        // A slow body must not outlast the signature, which the replay guard forgets when it expires.
        let now = self.clock.now();
        let signed = sigv4::verify(parts, body, auth, &key.signing_key, now)?;
        Ok(Authenticated {
            caller: key.caller,
            signed,
            timed_view: key.timed_view,
        })
    }

    fn signing_key(
        &self,
        auth: &AuthHeaders,
        revision: u64,
        open: impl FnOnce() -> Result<SecretBytes, OperationError>,
    ) -> Result<Arc<SigningKey>, OperationError> {
        self.signing_keys
            .get_or_derive(KeyScope::of(auth, revision), open)
    }
}

impl From<MalformedSecret> for OperationError {
    fn from(_: MalformedSecret) -> Self {
        tracing::error!("the secret of an access key is not 40 ASCII characters");
        KmsError::Internal("the stored secret of the access key is damaged".to_owned()).into()
    }
}

/// Returns the request's access key if both the key and its account are active. An account without a row
/// counts as active.
fn active_access_key<'a>(state: &'a State, auth: &AuthHeaders) -> Option<&'a AccessKey> {
    let access_key = state.access_key(&auth.access_key)?;
    let account = state.account(access_key.principal.account());
    let active = access_key.status == AccessKeyStatus::Active
        && account.is_none_or(|account| account.status == AccountStatus::Active);
    active.then_some(&**access_key)
}
