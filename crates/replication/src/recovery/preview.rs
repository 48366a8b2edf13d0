//! Previews a failover: which region would become the primary of each key if some regions were lost. Also counts the
//! keys that still wait for one.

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

/// The number of a region's copies after which a sample may end.
const SAMPLED_COPIES_MIN: usize = 10_000;

/// One region's copy of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
struct SurvivingCopy {
    key: KeyName,
    region: RegionName,
    /// Whether it can become the primary.
    is_eligible: bool,
}

/// The surviving copies of each key whose primary is in a lost region.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailoverPreview {
    /// Ordered by key.
    copies: Vec<SurvivingCopy>,
    /// The most orphans in a region whose copies were only sampled.
    sampled_orphans: u64,
    /// Council members that did not respond.
    pub silent: Vec<RegionName>,
}

impl FailoverPreview {
    /// The number of keys.
    pub fn key_count(&self) -> usize {
        self.copies_by_key().count()
    }

    /// Lists the keys in order, each with the region that would become its primary: the first in the failover `order`
    /// with an eligible copy.
    pub fn successors<'a>(
        &'a self,
        order: &'a [RegionName],
    ) -> impl Iterator<Item = (KeyName, Option<&'a RegionName>)> {
        self.copies_by_key().filter_map(move |copies| {
            let can_take = |region: &&RegionName| {
                copies
                    .iter()
                    .any(|copy| copy.is_eligible && copy.region == **region)
            };
            Some((copies.first()?.key, order.iter().find(can_take)))
        })
    }

    fn copies_by_key(&self) -> impl Iterator<Item = &[SurvivingCopy]> {
        self.copies.chunk_by(|one, other| one.key == other.key)
    }
}

/// The keys without a primary in the surviving regions. Numbers from 10,000 are estimates.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OrphanCounts {
    /// The number of such keys.
    pub waiting: u64,
    /// How many of them will get a primary. The failover has finished when this is zero.
    pub failing_over: u64,
    /// Council members that did not respond.
    pub silent: Vec<RegionName>,
}

/// How many of a region's copies are listed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    All,
    /// A long list ends once it shows that the failover has not finished.
    Sample,
}

/// The copies of one region.
#[derive(Default)]
struct Listing {
    copies: Vec<SurvivingCopy>,
    has_eligible_copy: bool,
    /// The region's number of orphans, if the list is only a sample.
    sampled_orphans: u64,
}

impl Listing {
    fn push(&mut self, key: KeyName, region: &RegionName, is_eligible: bool) {
        self.has_eligible_copy |= is_eligible;
        self.copies.push(SurvivingCopy {
            key,
            region: region.clone(),
            is_eligible,
        });
    }

    fn may_end(&self, extent: Extent) -> bool {
        extent == Extent::Sample && self.has_eligible_copy && self.copies.len() >= SAMPLED_COPIES_MIN
    }
}

impl Handle {
    /// Queries all surviving council members for their key copies that have no primary now, or would have
    /// none if the regions in `lost` were lost.
    ///
    /// # Errors
    /// If this region's own state cannot be read by the `deadline`.
    pub async fn preview_failover(
        &self,
        lost: &[RegionName],
        deadline: Instant,
    ) -> Result<FailoverPreview, CouncilError> {
        self.survey_members(lost, Extent::All, deadline).await
    }

    /// Counts the keys that have no primary now. The cost does not grow with the size of a running failover.
    ///
    /// # Errors
    /// If this region's own state cannot be read by the `deadline`.
    pub async fn count_orphans(&self, deadline: Instant) -> Result<OrphanCounts, CouncilError> {
        let sample = self.survey_members(&[], Extent::Sample, deadline).await?;
        let eligible = sample
            .copies_by_key()
            .filter(|copies| copies.iter().any(|copy| copy.is_eligible))
            .count();

        Ok(OrphanCounts {
            waiting: sample.sampled_orphans.max(sample.key_count() as u64),
            failing_over: sample.sampled_orphans.max(eligible as u64),
            silent: sample.silent,
        })
    }

    async fn survey_members(
        &self,
        lost: &[RegionName],
        extent: Extent,
        deadline: Instant,
    ) -> Result<FailoverPreview, CouncilError> {
        let state = self.shared.region.read(deadline).await;
        let state = state.map_err(|error| CouncilError::TooFewVotes(error.to_string()))?;
        let own = state.region().map(|region| region.name.clone());

        let mut calls: JoinSet<(RegionName, Result<Listing, String>)> = JoinSet::new();
        let is_up =
            |member: &&CouncilMember| !lost.contains(&member.region) && !state.is_lost(&member.region);
        for member in state.council().iter().filter(is_up).cloned() {
            let state = Arc::clone(&state);
            let lost = lost.to_vec();
            if Some(&member.region) == own.as_ref() {
                calls.spawn_blocking(move || {
                    let listing = list_own_copies(&state, &member.region, &lost, extent);
                    (member.region, Ok(listing))
                });
            } else {
                let shared = Arc::clone(&self.shared);
                calls.spawn(async move {
                    let listing = survey(&shared, &state, &member, &lost, extent).await;
                    (member.region, listing)
                });
            }
        }

        let mut outlook = FailoverPreview::default();
        while let Some(joined) = calls.join_next().await {
            match joined.map_err(|error| CouncilError::TooFewVotes(error.to_string()))? {
                (_, Ok(listing)) => {
                    outlook.sampled_orphans = outlook.sampled_orphans.max(listing.sampled_orphans);
                    outlook.copies.extend(listing.copies);
                }
                (region, Err(_)) => outlook.silent.push(region),
            }
        }

        // Each region's list is in order, so this only merges them.
        outlook.copies.sort_by_key(|copy| copy.key);
        outlook.silent.sort();
        Ok(outlook)
    }
}

fn list_own_copies(state: &State, own: &RegionName, lost: &[RegionName], extent: Extent) -> Listing {
    let mut listing = Listing::default();
    for (key, is_eligible) in state.orphans_without(lost, None) {
        listing.push(key, own, is_eligible);
        if listing.may_end(extent) {
            listing.sampled_orphans = state.orphan_count() as u64;
            break;
        }
    }
    listing
}

/// Fetches the pages of one member's list of copies.
async fn survey(
    shared: &Shared,
    state: &State,
    member: &CouncilMember,
    lost: &[RegionName],
    extent: Extent,
) -> Result<Listing, String> {
    let mut listing = Listing::default();
    loop {
        let question = Question::Survey(Survey {
            lost: lost.iter().map(ToString::to_string).collect(),
            after: listing.copies.last().map(|copy| encode_key_name(&copy.key)),
        });
        let response = call(shared, state, member, question).await;
        let page = response.map_err(|error| error.to_string())?;
        if page.copies.is_empty() {
            return Ok(listing);
        }

        for copy in &page.copies {
            let key = decode_key_name(copy.key.as_ref()).ok_or("a listed copy has no valid key name")?;
            if listing.copies.last().is_some_and(|last| last.key >= key) {
                return Err("the listed copies are out of order".to_owned());
            }
            listing.push(key, &member.region, copy.takes_role);
        }

        if listing.may_end(extent) {
            listing.sampled_orphans = page.orphan_count();
            return Ok(listing);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_continues_until_it_has_an_eligible_copy() {
        let region: RegionName = "eu-west-1".parse().unwrap();
        let mut listing = Listing::default();
        for _ in 0..SAMPLED_COPIES_MIN {
            listing.push(KeyName::FIRST, &region, false);
        }
        assert!(!listing.may_end(Extent::Sample));

        listing.push(KeyName::FIRST, &region, true);
        assert!(listing.may_end(Extent::Sample));
        assert!(!listing.may_end(Extent::All));
    }
}
