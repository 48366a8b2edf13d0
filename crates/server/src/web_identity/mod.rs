//! Web identities: who shows a token of a provider that an account of this region knows.
//!
//! A provider's keys are fetched by whichever node needs them first, and kept in the region's log, so that every node knows them and goes on
//! while the provider does not answer. No call waits for a provider whose keys are known.

mod fetch;
mod refused;
mod signature;
mod token;
mod turns;

pub(crate) use fetch::Fetcher;
pub use refused::TokenRefused;
pub(crate) use token::usable_keys;

use crate::clock::Clock;
use crate::errors::OperationError;
use jsonwebtoken::jwk::JwkSet;
use kms_authz::WebIdentity;
use kms_domain::iam::{IamResource, ProviderKeys};
use kms_domain::vocabulary::{AccountId, IamId, IamKind};
use kms_domain::{Command, Guard, Proposal, State};
use kms_raft::Node;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use turns::{Told, Turn, Turns};

/// Keys that were fetched this long ago are asked for again, while they are used.
const FRESH_MS: u64 = 3_600_000;
/// Keys that were fetched this long ago are used no more: the provider may have given them up long since.
const KEPT_MS: u64 = 24 * 3_600_000;
/// Longest wait for the region to keep what a provider has told.
const KEEPING_PATIENCE: Duration = Duration::from_secs(2);

/// Knows web identities by their tokens.
#[derive(Clone)]
pub(crate) struct WebIdentities {
    node: Node,
    clock: Clock,
    fetcher: Arc<Fetcher>,
    turns: Arc<Turns>,
}

impl WebIdentities {
    pub(crate) fn new(node: Node, clock: Clock, fetcher: Arc<Fetcher>) -> Self {
        Self {
            node,
            clock,
            fetcher,
            turns: Arc::default(),
        }
    }

    /// Whom a token proves to an account.
    ///
    /// # Errors
    /// [`OperationError::Token`] when it proves nobody.
    pub(crate) async fn prove(
        &self,
        token: &str,
        account: AccountId,
        deadline: Instant,
    ) -> Result<WebIdentity, OperationError> {
        let claimed = token::claimed(token)?;
        let view = self.node.read(deadline).await?;
        let address = claimed.issuer.strip_prefix("https://").unwrap_or_default();
        let provider = view.state.iam_named(account, IamKind::Provider, address);
        let provider = provider.filter(|row| row.name == address).ok_or_else(|| {
            let issuer: String = claimed.issuer.chars().take(256).collect();
            let text = format!("No OpenIDConnect provider found in your account for {issuer}");
            TokenRefused::Invalid(text)
        })?;
        let keys = self.keys_of(&view.state, provider, claimed.key_id.as_deref());
        let keys = tokio::time::timeout_at(deadline, keys).await.map_err(|_| {
            TokenRefused::Provider(format!("https://{address} did not tell its keys in time"))
        })??;
        Ok(token::proven(token, &keys, provider, self.clock.now())?)
    }

    /// The keys with which a provider signs, the one with this id among them if there is one.
    async fn keys_of(
        &self,
        state: &State,
        provider: &IamResource,
        key_id: Option<&str>,
    ) -> Result<JwkSet, TokenRefused> {
        let given = provider.provider.as_ref().map(|given| given.key_set.as_str());
        if let Some(given) = given.filter(|given| !given.is_empty()) {
            return token::read_keys(given);
        }
        let (id, address) = (provider.id, provider.name.as_str());
        if let Some(known) = state.provider_keys(&id) {
            let age = self.clock.now().since_ms(known.fetched);
            let keys = token::read_keys(&known.key_set)?;
            if age < KEPT_MS && key_id.is_none_or(|id| keys.find(id).is_some()) {
                if age >= FRESH_MS
                    && let Some(turn) = self.turns.if_due(id, Instant::now())
                {
                    let (this, address) = (self.clone(), address.to_owned());
                    tokio::spawn(async move { this.ask(turn, id, &address).await });
                }
                return Ok(keys);
            }
        }
        let turn = self.turns.wait(id, Instant::now()).await;
        token::read_keys(&self.ask(turn, id, address).await?)
    }

    /// Asks a provider for its keys, unless somebody has just done so, and has the region keep them.
    async fn ask(&self, mut turn: Turn, id: IamId, address: &str) -> Told {
        if let Some(told) = turn.recent(Instant::now()) {
            return told.clone();
        }
        let told = self.fetcher.key_set(address).await;
        let told = told.map(Arc::<str>::from).map_err(|why| {
            tracing::warn!(provider = address, %why, "a provider of web identities does not tell its keys");
            TokenRefused::Provider(format!("https://{address} does not tell its keys: {why}"))
        });
        turn.note(told.clone(), Instant::now());
        if let Ok(key_set) = &told {
            self.keep(id, key_set).await;
        }
        told
    }

    /// Tells the region. If that fails, the next token that needs the keys leads here again.
    async fn keep(&self, id: IamId, key_set: &str) {
        let now = self.clock.now();
        let heard = ProviderKeys {
            id,
            key_set: key_set.to_owned(),
            fetched: now,
        };
        let proposal = Proposal {
            time: now,
            principal: None,
            request: None,
            guard: Guard::default(),
            command: Command::PutProviderKeys(Box::new(heard)),
        };
        let deadline = Instant::now() + KEEPING_PATIENCE;
        match self.node.propose(&proposal, deadline).await {
            Ok(applied) if applied.reply.is_ok() => {}
            Ok(refused) => tracing::debug!(refusal = ?refused.reply, "keys of a provider were refused"),
            Err(error) => tracing::debug!(%error, "keys of a provider are not kept yet"),
        }
    }
}
