//! Collects root keys while the node is sealed, and decides when to try them on the data folder.
//!
//! The seals usually hold one root key. During a root key rotation they hold two, and only the data folder
//! knows which of them it needs.

use super::{SealManager, State};
use kms_crypto::SecretKey256;
use kms_crypto::seal::key_of;
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_platform::errors::OperationError;
use kms_seal::{Provider, Seal, SealName, Secret};
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::watch;

/// The progress of a sealed node.
#[derive(Default)]
pub(super) struct Unsealing {
    /// The root keys opened so far, each with the seal that opened first.
    keys: BTreeMap<RootKeyId, (Seal, RootKey)>,
    /// The root keys that did not open the data folder, and its error.
    rejected: Option<(BTreeSet<RootKeyId>, String)>,
}

impl Unsealing {
    pub(super) fn has_key(&self, id: RootKeyId) -> bool {
        self.keys.contains_key(&id)
    }

    /// Drops the keys whose seals are gone, such as that of a wrong root key file that was replaced.
    pub(super) fn drop_keys_without_seal(&mut self, seals: &[Seal]) {
        self.keys
            .retain(|id, _| seals.iter().any(|seal| seal.root_key == *id));
    }

    /// Returns the data folder's error if it has rejected all the keys opened so far.
    fn rejection(&self) -> Option<&str> {
        let (rejected, error) = self.rejected.as_ref()?;
        let has_only_rejected = self.keys.keys().all(|id| rejected.contains(id));
        (has_only_rejected && !self.keys.is_empty()).then_some(error.as_str())
    }
}

impl SealManager {
    /// Subscribes to changes of the seals and of the results of opening them.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Keeps the root key of `seal` if the node is sealed.
    pub(super) fn offer_key(&self, seal: &Seal, key: RootKey) {
        self.update(|state| {
            if state.is_sealed() {
                let opened = || (seal.clone(), key);
                state.unsealing.keys.entry(seal.root_key).or_insert_with(opened);
            }
        });
    }

    /// Opens the seal that `secret` belongs to, and returns its name.
    pub async fn unseal(&self, secret: &Secret) -> Result<SealName, OperationError> {
        let (seal, key) = self.open_with(secret, self.wanted_key(secret)).await?;
        self.offer_key(&seal, key);
        Ok(seal.name)
    }

    /// The same passphrase can protect both root keys of a rotation. Once one of them is open, this returns
    /// the other.
    fn wanted_key(&self, secret: &Secret) -> Option<RootKeyId> {
        let state = self.state();
        let is_second = matches!(secret, Secret::Passphrase(_)) && !state.unsealing.keys.is_empty();
        if !is_second {
            return None;
        }

        let unopened = state
            .unopened_seals()
            .find(|seal| seal.provider() == Provider::Passphrase);
        unopened.map(|seal| seal.root_key)
    }

    /// Whether an automatic seal that could yield a missing root key has yet to finish its first attempt.
    pub fn is_in_first_attempts(&self) -> bool {
        self.state().is_in_first_attempts()
    }

    /// Returns the root keys to try on the data folder and the seals that yielded them, or `None` if the node
    /// must keep waiting. An empty folder would accept any key, so it gets none until every key is open.
    pub fn keys_to_try(&self, has_data: bool) -> Option<(Vec<Seal>, Vec<RootKey>)> {
        let state = self.state();
        let unsealing = &state.unsealing;
        let is_enough = !unsealing.keys.is_empty() && (has_data || state.unopened_seals().next().is_none());
        // The originals stay here, so that a rejected key is not opened and tried again.
        let copies = unsealing.keys.values().filter_map(|(seal, key)| {
            let bytes = SecretKey256::copy_of(key_of(key).expose())?;
            Some((seal.clone(), RootKey::from_parts(key.id(), bytes)))
        });
        (is_enough && unsealing.rejection().is_none()).then(|| copies.unzip())
    }

    /// Records that the data folder does not open with `keys`. The node stays sealed until it has another.
    pub fn reject_keys(&self, keys: BTreeSet<RootKeyId>, error: String) {
        self.update(|state| state.unsealing.rejected = Some((keys, error)));
    }

    /// Explains why the node is sealed and what an operator can do.
    pub fn sealed_reason(&self) -> String {
        self.state().sealed_reason()
    }
}

impl State {
    fn unopened_seals(&self) -> impl Iterator<Item = &Seal> {
        self.seals()
            .iter()
            .filter(|seal| !self.unsealing.has_key(seal.root_key))
    }

    fn is_in_first_attempts(&self) -> bool {
        let has_failed = |seal| {
            self.attempts_of(seal)
                .is_some_and(|attempts| attempts.problem.is_some())
        };
        let mut automatic = self
            .unopened_seals()
            .filter(|seal| seal.provider().is_automatic());
        self.seals.is_none() || automatic.any(|seal| !has_failed(seal))
    }

    /// Explains why the node is sealed.
    pub(super) fn sealed_cause(&self) -> String {
        let mut causes: Vec<String> = self.problem.iter().cloned().collect();
        for (id, (seal, _)) in &self.unsealing.keys {
            let opened = format!("{seal} holds root key {id}");
            causes.push(match self.unsealing.rejection() {
                Some(error) => format!("{opened}, which does not open the data folder ({error})"),
                None if self.unopened_seals().next().is_some() => {
                    format!("{opened}, but other seals hold another root key")
                }
                None => format!("{opened}, and the node is starting"),
            });
        }

        let (automatic, manual): (Vec<&Seal>, Vec<&Seal>) = self
            .unopened_seals()
            .partition(|seal| seal.provider().is_automatic());
        for seal in &automatic {
            let problem = self
                .attempts_of(seal)
                .and_then(|attempts| attempts.problem.as_deref());
            let problem = problem.unwrap_or("it has not responded yet");
            causes.push(format!("{seal}: {problem}"));
        }
        causes.extend(self.unusable_files.iter().map(ToString::to_string));

        if causes.is_empty() {
            causes.push(if manual.is_empty() {
                "the node has no seals yet".to_owned()
            } else {
                "no seal opens automatically".to_owned()
            });
        } else if !automatic.is_empty() || !self.unusable_files.is_empty() {
            causes.push("retrying".to_owned());
        }
        causes.join("; ")
    }

    fn sealed_reason(&self) -> String {
        let cause = self.sealed_cause();

        let has = |provider| self.unopened_seals().any(|seal| seal.provider() == provider);
        let has_nothing = self.seals().is_empty() && self.problem.is_none() && self.unusable_files.is_empty();
        let purpose = match (has(Provider::Shamir), has(Provider::Passphrase)) {
            (true, _) => "unseal with shares",
            (false, true) => "unseal with a passphrase",
            (false, false) if has_nothing => "copy the seals of another node",
            (false, false) => return format!("sealed: {cause}"),
        };
        format!("sealed: {cause}. To {purpose}, run: kmsctl seal unseal")
    }
}
