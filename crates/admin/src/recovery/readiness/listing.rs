//! Lists the samples that exercise this region's keys, aliases, grants and policies.

use super::conditions::{self, Conditions};
use super::evaluation::Actor;
use super::policies::IamPolicy;
use super::{Outage, PAGE_SAMPLES_MAX};
use kms_authz::{Reason, has_copy_in, reads_condition_key};
use kms_domain::KmsError;
use kms_domain::model::key::{Key, KeyName};
use kms_platform::errors::OperationError;
use kms_policy::Kind;
use kms_proto::admin::v1::AccessSample;
use kms_service::access_report::{Callers, actions_of};
use prost::Message;
use std::collections::BTreeSet;
use std::iter::once;
use std::time::{Duration, Instant};

/// A page ends after the sample that reaches this size, half of the smallest `limits.request_bytes_max`.
const PAGE_BYTES_MAX: usize = 32 * 1024;

/// A page ends after this time, even if it is empty, because other scans wait for it.
const PAGE_DURATION_MAX: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Page {
    pub(super) samples: Vec<AccessSample>,
    pub(super) next_marker: Option<String>,
}

/// Where a page starts.
struct Position<'a> {
    key: KeyName,
    caller: &'a str,
    /// How many samples of this key and caller the earlier pages have covered.
    covered: usize,
}

impl<'a> Position<'a> {
    fn parse(marker: &'a str) -> Option<Self> {
        let (key, rest) = marker.split_once(',')?;
        let (caller, covered) = rest.split_once(',')?;
        Some(Self {
            key: key.parse().ok()?,
            caller,
            covered: covered.parse().ok()?,
        })
    }
}

impl Outage<'_> {
    pub(super) fn list(&self, marker: Option<&str>) -> Result<Page, OperationError> {
        let start = match marker {
            Some(marker) => Position::parse(marker).ok_or(KmsError::InvalidMarker)?,
            None => Position {
                key: KeyName::FIRST,
                caller: "",
                covered: 0,
            },
        };

        let mut callers = Callers::new(self.state);
        let deadline = Instant::now() + PAGE_DURATION_MAX;
        let mut page = Page::default();
        let mut bytes = 0;
        for key in self
            .state
            .keys_from(start.key)
            .filter(|key| key.owner().is_none_or(|owner| *owner == self.lost))
        {
            // A key that only one region can use needs no callers, because it fails for everyone.
            let usable = match self.resolve(key.name, None) {
                Ok(resolved) if has_copy_in(key, self.other_region()) => Some(resolved),
                _ => None,
            };
            let key = usable.as_ref().map_or(key, |usable| &usable.key);
            let candidates = usable.iter().flat_map(|_| callers.of_key(key));

            // The empty caller stands for the samples of the key itself.
            for caller in once("").chain(candidates) {
                if key.name == start.key && caller < start.caller {
                    continue;
                }
                let is_resumed = key.name == start.key && caller == start.caller;
                let covered = if is_resumed { start.covered } else { 0 };

                let actor = self.actor(caller);
                let aliases = self.aliases_to_try(key, actor.as_ref());
                let variants = self.conditions_to_try(key, actor.as_ref());
                let pairs = aliases
                    .iter()
                    .flat_map(|alias| variants.iter().map(move |conditions| (alias, conditions)));
                for (index, (alias, conditions)) in pairs.enumerate().skip(covered) {
                    let sample = AccessSample {
                        key: key.name.to_string(),
                        alias: alias.clone(),
                        caller: actor.as_ref().map(|_| caller.to_owned()),
                        conditions: conditions.clone(),
                    };
                    if self.is_relevant(key, actor.as_ref(), &sample) {
                        bytes += sample.encoded_len();
                        page.samples.push(sample);
                    }

                    let is_full = page.samples.len() == PAGE_SAMPLES_MAX || bytes >= PAGE_BYTES_MAX;
                    if is_full || Instant::now() >= deadline {
                        page.next_marker = Some(format!("{},{caller},{}", key.name, index + 1));
                        return Ok(page);
                    }
                }
            }
        }
        Ok(page)
    }

    /// The ways to name the key. `None` stands for its id.
    fn aliases_to_try(&self, key: &Key, actor: Option<&Actor<'_>>) -> Vec<Option<String>> {
        let aliases_matter = match actor {
            Some(actor) => reads_condition_key(self.state, &actor.context.caller, key, "kms:requestalias"),
            None => !self.is_stand_in(),
        };
        let mut aliases = vec![None];
        if aliases_matter {
            aliases.extend(
                self.state
                    .visible_aliases(key)
                    .map(|alias| Some(alias.to_string())),
            );
        }
        aliases
    }

    fn conditions_to_try(&self, key: &Key, actor: Option<&Actor<'_>>) -> BTreeSet<Conditions> {
        let mut variants = conditions::Variants::default();
        if let Some(actor) = actor {
            variants.add_policy(&key.policy, Kind::Key, actor.row);
            if let Some(row) = actor.row {
                let policies = IamPolicy::all_of(self.state, row).into_iter().flatten();
                for policy in policies.chain(IamPolicy::boundary_of(self.state, row)) {
                    variants.add_policy(policy.text, Kind::Identity, actor.row);
                }
            }
            for grant in self.grants_to(actor, key.name) {
                variants.add_grant(grant);
            }
        }
        variants.finish()
    }

    /// Whether the sample could reveal a difference that the other region's samples would miss: this region
    /// allows it, or denies it by a statement whose conditions the other region may not know.
    fn is_relevant(&self, key: &Key, actor: Option<&Actor<'_>>, sample: &AccessSample) -> bool {
        let Some(actor) = actor else {
            return !self.is_stand_in() || has_copy_in(key, &self.lost);
        };
        let alias = sample.alias.as_ref().and_then(|alias| alias.parse().ok());
        let Ok(resolved) = self.resolve(key.name, alias.as_ref()) else {
            return false;
        };
        let Ok(inputs) = conditions::Inputs::new(&sample.conditions) else {
            return false;
        };
        let is_plain = sample.conditions.is_empty() && sample.alias.is_none();
        actions_of(key)
            .into_iter()
            .any(|action| match self.decide(actor, &resolved, action, &inputs) {
                Reason::Policies(kms_policy::Reason::Denied(_)) | Reason::Disputed => !is_plain,
                reason => reason.allows(),
            })
    }
}
