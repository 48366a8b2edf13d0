//! Reports the node's seals in its status and its metrics.

use super::{SealManager, State};
use kms_proto::admin::v1::{NodeSeals, SealStatus};
use kms_seal::{Failure, Provider, Seal};
use metrics::gauge;
use std::time::{Duration, UNIX_EPOCH};

impl SealManager {
    /// Returns the status of all seals, from memory.
    pub fn status(&self) -> NodeSeals {
        let state = self.state();
        let mut seals: Vec<SealStatus> = state.seals().iter().map(|seal| state.status_of(seal)).collect();
        seals.sort_by(|a, b| a.name.cmp(&b.name));
        NodeSeals {
            sealed: state.is_sealed(),
            root_key_id: state.root_key().map(|id| id.to_string()),
            seals,
            problem: state.file_problem(),
            sealed_cause: state.is_sealed().then(|| state.sealed_cause()),
        }
    }

    /// Returns the status of one seal.
    pub fn status_of(&self, seal: &Seal) -> SealStatus {
        self.state().status_of(seal)
    }
}

impl State {
    /// Why a file that a restart needs cannot be used: the seal file, a root key file that used to be a seal,
    /// or the configuration.
    fn file_problem(&self) -> Option<String> {
        let is_expected = |failure: &&Failure| {
            failure
                .seal
                .as_ref()
                .is_some_and(|(_, name)| self.expected_files.contains(name))
        };
        let lost = self.unusable_files.iter().find(is_expected);
        let invalid = "the configuration file is invalid, so kmsd cannot restart: run `kmsd check-config`";
        self.problem
            .clone()
            .or_else(|| lost.map(ToString::to_string))
            .or_else(|| self.file_with_other_key())
            .or_else(|| self.has_invalid_config.then(|| invalid.to_owned()))
    }

    /// Describes a root key file that lacks the key in use, such as a copy from before a rotation.
    fn file_with_other_key(&self) -> Option<String> {
        if self.is_sealed() {
            return None;
        }

        let in_use = self.root_key()?;
        let files = || {
            self.seals()
                .iter()
                .filter(|seal| seal.provider() == Provider::File)
        };
        let is_current = |name| files().any(|seal| &seal.name == name && seal.root_key == in_use);
        let other = files().find(|seal| !is_current(&seal.name))?;
        Some(format!(
            "the file of seal \"{}\" has root key {} instead of {in_use}: install the current root key file",
            other.name, other.root_key
        ))
    }

    fn status_of(&self, seal: &Seal) -> SealStatus {
        let provider = seal.provider();
        // A root key file is listed only while it is readable, so an earlier failure no longer matters.
        let attempts = if provider == Provider::File {
            None
        } else {
            self.attempts_of(seal)
        };
        let problem = attempts.and_then(|attempts| attempts.problem.clone());
        let time = |ms: u64| (ms > 0).then(|| UNIX_EPOCH + Duration::from_millis(ms));
        let opened_at = attempts.and_then(|attempts| attempts.opened_at);
        let tested_at = seal.tested_at_ms.and_then(time).max(opened_at);
        SealStatus {
            name: seal.name.to_string(),
            provider: provider.to_string(),
            root_key_id: seal.root_key.to_string(),
            automatic: provider.is_automatic(),
            self_contained: provider.needs_no_other_machine(),
            detail: seal.detail(),
            systemd_credential: seal.is_systemd_credential(),
            share_set: seal.share_set(),
            created_at: time(seal.created_at_ms).map(Into::into),
            tested: problem.is_none() && tested_at.is_some(),
            tested_at: tested_at.map(Into::into),
            problem,
            reinstated: self.reinstated.get(&seal.name).map(|reason| (*reason).to_owned()),
        }
    }

    /// Sets the gauges. They count the seals of the root key in use, or all seals while the node is sealed.
    pub(super) fn set_gauges(&self) {
        let is_counted = |seal: &&Seal| self.root_key().is_none_or(|id| seal.root_key == id);
        let counted = self.seals().iter().filter(is_counted);
        let seals: Vec<SealStatus> = counted.map(|seal| self.status_of(seal)).collect();
        let count =
            |test: fn(&SealStatus) -> bool| seals.iter().map(|seal| u32::from(test(seal))).sum::<u32>();
        gauge!("kms_sealed").set(u32::from(self.is_sealed()));
        gauge!("kms_seals").set(count(|_| true));
        gauge!("kms_seals_failing")
            .set(count(|seal| seal.problem.is_some()) + u32::from(self.file_problem().is_some()));
        gauge!("kms_seals_reinstated").set(count(|seal| seal.reinstated.is_some()));
        gauge!("kms_seals_untested").set(count(|seal| !seal.tested && seal.problem.is_none()));
        gauge!("kms_seals_self_contained").set(count(|seal| seal.self_contained));
    }
}
