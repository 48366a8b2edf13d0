//! Opens and tests seals.

use super::{Seals, now_ms};
use crate::providers::{file, kms, passphrase};
use crate::seal::SealedCopy;
use crate::{Passphrase, Provider, Result, Seal, SealError, SealName, Settings, Share, ShareError, combine};
use kms_crypto::wrap::{RootKey, RootKeyId};
use std::collections::BTreeSet;
use std::fmt;
use tokio::task::JoinSet;

/// The secret with which an operator opens a seal.
pub enum Secret {
    /// The shares of a `shamir` seal.
    Shares(Vec<Share>),
    /// The passphrase of a `passphrase` seal.
    Passphrase(Passphrase),
}

/// The outcome of trying the automatic seals.
#[derive(Default)]
pub struct Opened {
    /// The root keys that were obtained, each once.
    pub keys: Vec<RootKey>,
    /// The seals that failed before the last key was obtained.
    pub failures: Vec<Failure>,
}

/// An automatic seal that did not open.
#[derive(Debug)]
pub struct Failure {
    /// The seal's provider and name, or `None` if the seal file cannot be read.
    pub seal: Option<(Provider, SealName)>,
    /// The reason.
    pub error: SealError,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((provider, name)) = &self.seal {
            write!(f, "{provider} seal \"{name}\": ")?;
        }
        write!(f, "{}", self.error)
    }
}

impl Opened {
    fn has(&self, id: RootKeyId) -> bool {
        self.keys.iter().any(|key| key.id() == id)
    }

    fn add(&mut self, provider: Provider, name: &SealName, outcome: Result<RootKey>) {
        match outcome {
            Ok(root) if self.has(root.id()) => {}
            Ok(root) => self.keys.push(root),
            Err(error) => self.failures.push(Failure {
                seal: Some((provider, name.clone())),
                error,
            }),
        }
    }
}

impl Seals {
    /// Opens a seal, which need not be one of this node's. An automatic seal ignores `secret`.
    ///
    /// # Errors
    /// If the seal is not configured, its provider fails, or the secret is missing or wrong.
    pub async fn open(&self, seal: &Seal, secret: Option<&Secret>) -> Result<RootKey> {
        self.check_usable(seal)?;
        let place = &self.0.place;
        match (&seal.copy, self.settings(&seal.name), secret) {
            (SealedCopy::File(_), Some(Settings::File { path }), _) => {
                let found = file::read(&path, place.development)?
                    .into_iter()
                    .find(|root| seal.holds(root));
                let absent = || format!("{} does not hold root key {}", path.display(), seal.root_key);
                found.ok_or_else(|| SealError::NoSuchSeal(absent()))
            }
            (SealedCopy::Pkcs11(copy), Some(Settings::Pkcs11(settings)), _) => {
                seal.root_key_from(&Box::pin(self.hsm(&seal.name, settings).open(copy)).await?)
            }
            (SealedCopy::Kms(copy), Some(Settings::Kms(settings)), _) => {
                seal.root_key_from(&Box::pin(kms::open(&settings, place, copy, seal.root_key)).await?)
            }
            (SealedCopy::Shamir { set, .. }, _, Some(Secret::Shares(shares))) => {
                shares
                    .iter()
                    .try_for_each(|share| share.expect_set(seal.root_key, *set))?;
                let root = Some(combine(shares)?).filter(|root| seal.holds(root));
                Ok(root.ok_or(ShareError::Altered)?)
            }
            (SealedCopy::Passphrase(copy), _, Some(Secret::Passphrase(secret))) => {
                seal.root_key_from(passphrase::open(copy, seal.root_key, secret).await?.expose())
            }
            (SealedCopy::Shamir { .. }, ..) => Err(SealError::Invalid(format!("{seal} needs shares"))),
            (SealedCopy::Passphrase(_), ..) => Err(SealError::Invalid(format!("{seal} needs a passphrase"))),
            _ => Err(SealError::NotConfigured(format!(
                "this node's configuration has no [seal.{}] with provider = \"{}\" ({})",
                seal.name,
                seal.provider(),
                seal.detail()
            ))),
        }
    }

    /// Opens a seal of this node, and records the result. An automatic seal that fails becomes untested,
    /// unless its HSM is only busy.
    ///
    /// # Errors
    /// As [`Seals::open`], or if the seal file cannot be written.
    pub async fn test(&self, seal: &Seal, secret: Option<&Secret>) -> Result<()> {
        match self.open(seal, secret).await {
            Ok(_) => self.record_test(seal, Some(now_ms())),
            Err(error) => {
                if seal.provider().is_automatic() && !matches!(error, SealError::Busy(_)) {
                    warn_if_unrecorded(self.record_test(seal, None));
                }
                Err(error)
            }
        }
    }

    fn record_test(&self, seal: &Seal, tested_at_ms: Option<u64>) -> Result<()> {
        self.update(|seals| {
            if let Some(stored) = seals
                .iter_mut()
                .find(|stored| seal.replaces(stored) && seal.copy == stored.copy)
            {
                stored.tested_at_ms = tested_at_ms;
            }
            Ok(())
        })
    }

    /// Tries this node's automatic seals, of root key `wanted` or else of every root key. It reads the files
    /// first, then tries the other seals concurrently, and returns as soon as it has every key.
    pub async fn open_automatic(&self, wanted: Option<RootKeyId>) -> Opened {
        let (stored, unreadable) = match self.stored() {
            Ok(stored) => (stored, None),
            Err(error) => (Vec::new(), Some(Failure { seal: None, error })),
        };
        let mut opened = self.open_automatic_among(&stored, wanted).await;
        opened.failures.extend(unreadable);
        opened
    }

    /// Like [`Seals::open_automatic`], with `seals` in place of those in the seal file.
    pub async fn open_automatic_among(&self, seals: &[Seal], wanted: Option<RootKeyId>) -> Opened {
        let mut opened = self.open_files(wanted);

        let mut missing = BTreeSet::new();
        let mut attempts = JoinSet::new();
        for seal in seals {
            let is_wanted = wanted.is_none_or(|id| id == seal.root_key) && !opened.has(seal.root_key);
            if is_wanted && matches!(seal.provider(), Provider::Pkcs11 | Provider::Kms) {
                missing.insert(seal.root_key);
                let seals = self.clone();
                let seal = seal.clone();
                attempts.spawn(async move { (seals.open(&seal, None).await, seal) });
            }
        }

        while !missing.is_empty() {
            let Some(attempt) = attempts.join_next().await else {
                break;
            };
            let Ok((outcome, seal)) = attempt else { continue };
            if outcome.is_ok() {
                missing.remove(&seal.root_key);
            }
            opened.add(seal.provider(), &seal.name, outcome);
        }

        opened.failures.sort_by(|a, b| a.seal.cmp(&b.seal));
        opened
    }

    /// Returns the `file` seals, and the configured files that hold no usable key. It needs no seal file.
    pub fn file_seals(&self) -> (Vec<Seal>, Vec<Failure>) {
        let mut seals = Vec::new();
        let mut failures = Vec::new();
        for (name, path) in self.config().files() {
            let describe =
                |keys: Vec<RootKey>| keys.iter().map(|root| self.file_seal(name, path, root)).collect();
            match file::read(path, self.0.place.development).and_then::<Vec<Seal>, _>(describe) {
                Ok(found) => seals.extend(found),
                Err(error) => failures.push(Failure {
                    seal: Some((Provider::File, name.clone())),
                    error,
                }),
            }
        }
        (seals, failures)
    }

    fn open_files(&self, wanted: Option<RootKeyId>) -> Opened {
        let mut opened = Opened::default();
        for (name, path) in self.config().files() {
            let outcomes = match (file::read(path, self.0.place.development), wanted) {
                (Err(error), _) => vec![Err(error)],
                (Ok(keys), None) => keys.into_iter().map(Ok).collect(),
                (Ok(keys), Some(wanted)) => {
                    let found = keys.first().map_or(wanted, RootKey::id);
                    let key = keys.into_iter().find(|key| key.id() == wanted);
                    vec![key.ok_or(SealError::OtherRootKey { found, wanted })]
                }
            };
            for outcome in outcomes {
                opened.add(Provider::File, name, outcome);
            }
        }
        opened
    }

    /// Finds and opens the seal of this node that `secret` belongs to, and marks it as tested.
    ///
    /// # Errors
    /// If the secret opens none of the seals of root key `wanted`, or else of any root key.
    pub async fn open_with(&self, secret: &Secret, wanted: Option<RootKeyId>) -> Result<(Seal, RootKey)> {
        let (seal, root) = self.open_with_among(&self.stored()?, secret, wanted).await?;
        warn_if_unrecorded(self.record_test(&seal, Some(now_ms())));
        Ok((seal, root))
    }

    /// Finds and opens the one of `seals` that `secret` belongs to.
    ///
    /// # Errors
    /// If the secret opens none of the seals of root key `wanted`, or else of any root key.
    pub async fn open_with_among(
        &self,
        seals: &[Seal],
        secret: &Secret,
        wanted: Option<RootKeyId>,
    ) -> Result<(Seal, RootKey)> {
        let provider = match secret {
            Secret::Shares(_) => Provider::Shamir,
            Secret::Passphrase(_) => Provider::Passphrase,
        };
        let fits = |seal: &&Seal| seal.provider() == provider && wanted.is_none_or(|id| id == seal.root_key);
        let mut candidates: Vec<&Seal> = seals.iter().filter(fits).collect();
        if let Secret::Shares(shares) = secret {
            // Only the closest seal can open, and its error says best what is wrong.
            let closest = candidates
                .into_iter()
                .max_by_key(|seal| resemblance(seal, shares));
            candidates = closest.into_iter().collect();
        }
        let of_key = wanted.map(|id| format!(" for root key {id}")).unwrap_or_default();
        let mut outcome = Err(SealError::NoSuchSeal(format!(
            "there is no {provider} seal{of_key}"
        )));
        for seal in candidates {
            outcome = self
                .open(seal, Some(secret))
                .await
                .map(|root| (seal.clone(), root));
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }
}

/// Counts the shares that belong to a seal's set, and those that belong to its root key.
fn resemblance(seal: &Seal, shares: &[Share]) -> (usize, usize) {
    let of_key = shares.iter().filter(|share| share.root_key() == seal.root_key);
    let is_of_set =
        |share: &&Share| matches!(seal.copy, SealedCopy::Shamir { set, .. } if set == share.set().id);
    (of_key.clone().filter(is_of_set).count(), of_key.count())
}

/// Logs a failure to update the seal file where the outcome matters more, so that a full disk cannot prevent
/// unsealing.
fn warn_if_unrecorded(outcome: Result<()>) {
    if let Err(error) = outcome {
        tracing::warn!(%error, "cannot record the test of a seal");
    }
}
