//! Authenticates web identity tokens against an account's OpenID Connect providers.
//!
//! The first node that needs a provider's keys fetches them and stores them in the region's log. Every node
//! can then verify tokens, even while the provider is unreachable. A token that a stored key verifies waits
//! at most half a second for a refresh.

mod claims;
mod fetch;
mod fetch_locks;
mod key_set;
mod signature;
mod token;

pub use fetch::Fetcher;
pub(crate) use key_set::usable_keys;
pub use signature::UnverifiedToken;

use fetch_locks::{FetchGuard, FetchLocks, FetchResult};
use key_set::read_keys;
use kms_authz::WebIdentity;
use kms_authz::key_policy::find_principal;
use kms_domain::model::iam::{IamResource, ProviderKeys};
use kms_domain::model::setting::{self, Setting};
use kms_domain::vocabulary::{AccountId, IamId, IamKind};
use kms_domain::{Command, Proposal, State};
use kms_platform::clock::Clock;
use kms_platform::errors::{OperationError, TokenError};
use kms_raft::Node;
use serde_json::{Map, Value};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Stored keys of this age are refreshed when they are next used.
const FRESH_MS: u64 = 3_600_000;
/// Stored keys of this age are no longer used, because the provider may have withdrawn them.
const EXPIRY_MS: u64 = 24 * 3_600_000;
/// How long the call that starts a refresh waits for it, before it falls back to the stored keys. Without
/// this wait, the first call after an idle period would accept a key that was withdrawn hours ago.
const REFRESH_WAIT: Duration = Duration::from_millis(500);
/// How long to wait for the region to store fetched keys.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// Verifies web identity tokens, and fetches the providers' keys when needed.
#[derive(Clone)]
pub struct WebIdentities {
    node: Node,
    clock: Clock,
    fetcher: Arc<Fetcher>,
    fetch_locks: Arc<FetchLocks>,
}

impl WebIdentities {
    /// Creates a verifier that obtains providers' keys through `fetcher`.
    pub fn new(node: Node, clock: Clock, fetcher: Arc<Fetcher>) -> Self {
        Self {
            node,
            clock,
            fetcher,
            fetch_locks: Arc::default(),
        }
    }

    /// Verifies a token against the providers of `account`, for assuming the role with the ARN `role`.
    ///
    /// # Errors
    /// [`OperationError::Token`] if the token is invalid or the provider's keys cannot be fetched.
    pub async fn verify_token(
        &self,
        token: UnverifiedToken,
        account: AccountId,
        role: &str,
        deadline: Instant,
    ) -> Result<WebIdentity, OperationError> {
        let view = self.node.read(deadline).await?;
        let address = token.issuer().strip_prefix("https://").unwrap_or_default();
        let provider = view.state.iam_named(account, IamKind::Provider, address);
        let provider = provider.filter(|row| row.name == address).ok_or_else(|| {
            let issuer: String = token.issuer().chars().take(256).collect();
            let text = format!("No OpenIDConnect provider found in your account for {issuer}");
            TokenError::Invalid(text)
        })?;
        let claims = self.verify(&token, &view.state, provider);
        let claims = tokio::time::timeout_at(deadline, claims).await.map_err(|_| {
            TokenError::Provider(format!("Fetching the keys of https://{address} timed out"))
        })??;
        let trust_policies = find_principal(&view.state, role).map(|role| trust_policies(role));
        Ok(token::identity(
            claims,
            provider,
            &trust_policies.unwrap_or_default(),
            self.clock.now(),
        )?)
    }

    /// Checks a token's signature and returns its claims. If the key set is disputed, every version of it
    /// must verify the token.
    async fn verify<'t>(
        &self,
        token: &'t UnverifiedToken,
        state: &State,
        provider: &IamResource,
    ) -> Result<&'t Map<String, Value>, TokenError> {
        let given = provider.provider.as_ref().map(|given| given.key_set.as_str());
        let claims = self
            .verify_with(token, state, provider, given.unwrap_or_default())
            .await?;

        for returned in enforced_texts(provider, &Setting::KeySet) {
            self.verify_with(token, state, provider, returned).await?;
        }
        Ok(claims)
    }

    /// Checks a signature with the `given` key set, or with the stored keys if that is empty. If those do not
    /// verify it, they are fetched again, because the provider may have added or replaced a key.
    async fn verify_with<'t>(
        &self,
        token: &'t UnverifiedToken,
        state: &State,
        provider: &IamResource,
        given: &str,
    ) -> Result<&'t Map<String, Value>, TokenError> {
        if !given.is_empty() {
            return token.claims_signed_by(&read_keys(given)?);
        }
        let mut bad_signature = None;
        if let Some(stored) = self.stored_keys(state, provider).await {
            let keys = read_keys(&stored)?;
            match token.claims_signed_by(&keys) {
                Ok(claims) => return Ok(claims),
                Err(error) if token.names_key_in(&keys) => bad_signature = Some(error),
                Err(_) => {}
            }
        }
        let lock = self.fetch_locks.wait(provider.id, Instant::now()).await;
        match self.fetch_keys(lock, provider.id, &provider.name).await {
            Ok(fetched) => token.claims_signed_by(&read_keys(&fetched)?),
            Err(unreachable) => Err(bad_signature.unwrap_or(unreachable)),
        }
    }

    /// The provider's stored key set, unless it has expired. Starts a refresh if one is due.
    async fn stored_keys(&self, state: &State, provider: &IamResource) -> Option<Arc<str>> {
        let stored = state.provider_keys(&provider.id)?;
        let age_ms = self.clock.now().since_ms(stored.fetched);
        if age_ms >= EXPIRY_MS {
            return None;
        }
        if age_ms >= FRESH_MS
            && let Some(lock) = self.fetch_locks.try_lock_if_due(provider.id, Instant::now())
        {
            let this = self.clone();
            let id = provider.id;
            let address = provider.name.clone();
            let refresh = tokio::spawn(async move { this.fetch_keys(lock, id, &address).await });
            if let Ok(Ok(Ok(fetched))) = tokio::time::timeout(REFRESH_WAIT, refresh).await {
                return Some(fetched);
            }
        }
        Some(stored.key_set.as_str().into())
    }

    /// Fetches a provider's keys and stores them in the region. Reuses the result of a very recent fetch.
    async fn fetch_keys(&self, mut lock: FetchGuard, id: IamId, address: &str) -> FetchResult {
        if let Some(result) = lock.recent(Instant::now()) {
            return result.clone();
        }
        let result = self.fetcher.key_set(address).await;
        let result = result.map(Arc::<str>::from).map_err(|why| {
            tracing::warn!(provider = address, %why, "cannot fetch the keys of a web identity provider");
            TokenError::Provider(format!("Cannot fetch the keys of https://{address}: {why}"))
        });
        lock.record(result.clone(), Instant::now());
        if let Ok(key_set) = &result {
            self.store_keys(id, key_set).await;
        }
        result
    }

    /// Stores fetched keys in the region's log. If that fails, the next token that needs them causes another
    /// attempt.
    async fn store_keys(&self, id: IamId, key_set: &str) {
        let now = self.clock.now();
        // Anyone can cause a fetch with a forged token, and that must not cost a log entry.
        let is_current =
            |stored: &Arc<ProviderKeys>| stored.key_set == key_set && now.since_ms(stored.fetched) < FRESH_MS;
        if self.node.view().state.provider_keys(&id).is_some_and(is_current) {
            return;
        }
        let keys = ProviderKeys {
            id,
            key_set: key_set.to_owned(),
            fetched: now,
        };
        let proposal = Proposal::internal(now, Command::PutProviderKeys(Box::new(keys)));
        let deadline = Instant::now() + STORE_TIMEOUT;
        match self.node.propose(&proposal, deadline).await {
            Ok(applied) if applied.reply.is_ok() => {}
            Ok(applied) => {
                tracing::debug!(refusal = ?applied.reply, "the region rejected a provider's key set")
            }
            Err(error) => tracing::debug!(%error, "cannot store a provider's key set yet"),
        }
    }
}

/// Returns every enforced version of a role's trust policy in one JSON array. A disputed Deny would have no
/// effect if the claims that only it names were left out.
fn trust_policies(role: &IamResource) -> String {
    let mut policies = enforced_texts(role, &Setting::TrustPolicy);
    policies.extend(role.trust.as_deref());
    format!("[{}]", policies.join(","))
}

/// The returned values of a disputed setting that apply in addition to the row's own.
fn enforced_texts<'r>(row: &'r IamResource, disputed: &Setting) -> Vec<&'r str> {
    row.disputes()
        .iter()
        .filter(|dispute| dispute.setting == *disputed && dispute.is_enforced())
        .filter_map(|dispute| match &dispute.value {
            Some(setting::Value::Policy(text)) => Some(&**text),
            Some(setting::Value::Text(text)) => Some(text.as_str()),
            _ => None,
        })
        .collect()
}
