//! Previews a failover: which region would become the primary of each key if some regions were lost.

use std::collections::BTreeMap;
use std::sync::Arc;

use kms_domain::State;
use kms_domain::model::council::CouncilMember;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::RegionName;
use kms_proto::internal::replication::v1 as pb;
use pb::council_request::{Question, Survey};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::driver::council::{CouncilError, call};
use crate::driver::{Handle, Shared};
use crate::key_name::{decode_key_name, encode_key_name};

/// The surviving copies of each key whose primary is in a lost region.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailoverPreview {
    /// For each key, the regions that have a copy, and whether that copy is eligible to become the primary.
    pub copies: BTreeMap<KeyName, BTreeMap<RegionName, bool>>,
    /// Council members that did not respond.
    pub silent: Vec<RegionName>,
}

impl FailoverPreview {
    /// Returns the region that would become the key's primary: the first in the failover `order` with an
    /// eligible copy.
    pub fn successor<'a>(&self, key: &KeyName, order: &'a [RegionName]) -> Option<&'a RegionName> {
        let copies = self.copies.get(key)?;
        order.iter().find(|region| copies.get(*region) == Some(&true))
    }
}

impl Handle {
    /// Queries all surviving council members for their key copies that have no primary now, or would have
    /// none if the regions in `lost` were lost.
    ///
    /// # Errors
    /// If this region's own state cannot be read.
    pub async fn preview_failover(
        &self,
        lost: &[RegionName],
        deadline: Instant,
    ) -> Result<FailoverPreview, CouncilError> {
        let state = self.shared.region.read(deadline).await;
        let state = state.map_err(|error| CouncilError::TooFewVotes(error.to_string()))?;
        let own = state.region().map(|region| region.name.clone());

        let mut outlook = FailoverPreview::default();
        let mut calls = JoinSet::new();
        let is_up =
            |member: &&CouncilMember| !lost.contains(&member.region) && !state.is_lost(&member.region);
        for member in state.council().iter().filter(is_up).cloned() {
            if Some(&member.region) == own.as_ref() {
                for (key, takes) in state.orphans_without(lost, None) {
                    let copies = outlook.copies.entry(key).or_default();
                    copies.insert(member.region.clone(), takes);
                }
                continue;
            }

            let shared = Arc::clone(&self.shared);
            let state = Arc::clone(&state);
            let lost = lost.to_vec();
            calls.spawn(async move {
                let copies = survey(&shared, &state, &member, &lost).await;
                (member.region, copies)
            });
        }

        while let Some(Ok((region, copies))) = calls.join_next().await {
            match copies {
                Ok(copies) => {
                    for (key, takes) in copies {
                        let copies = outlook.copies.entry(key).or_default();
                        copies.insert(region.clone(), takes);
                    }
                }
                Err(_) => outlook.silent.push(region),
            }
        }

        outlook.silent.sort();
        Ok(outlook)
    }
}

/// Fetches all pages of one member's list of copies.
async fn survey(
    shared: &Shared,
    state: &State,
    member: &CouncilMember,
    lost: &[RegionName],
) -> Result<Vec<(KeyName, bool)>, String> {
    let mut copies: Vec<(KeyName, bool)> = Vec::new();
    loop {
        let question = Question::Survey(Survey {
            lost: lost.iter().map(ToString::to_string).collect(),
            after: copies.last().map(|(key, _)| encode_key_name(key)),
        });
        let response = call(shared, state, member, question).await;
        let page = response.map_err(|error| error.to_string())?.copies;
        if page.is_empty() {
            return Ok(copies);
        }
        for copy in page {
            let key = decode_key_name(copy.key.as_ref()).ok_or("a listed copy has no valid key name")?;
            if copies.last().is_some_and(|(last, _)| *last >= key) {
                return Err("the listed copies are out of order".to_owned());
            }
            copies.push((key, copy.takes_role));
        }
    }
}
