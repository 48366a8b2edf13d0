//! Adopts a resolution that the council has decided. The proposer has verified the signatures on the votes;
//! this handler checks that the votes are sufficient.

use crate::commands::Outcome;
use crate::feature_level::MANAGEMENT_LEVEL;
use crate::model::council::Resolution;
use crate::model::recovery::Loss;
use crate::model::rows::{Region, Row, RowKey};
use crate::recovery::homes::{queue_reports_to_successor, readmits_new_incarnation};
use crate::recovery::late_grants::revoke_late_grants;
use crate::rules::region::current_region;
use crate::vocabulary::RegionName;
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Stores the resolution and records the regions that it declares lost. Adopting the same resolution again
/// has no effect.
pub(crate) fn handle(state: &State, resolution: &Resolution) -> Outcome {
    current_region(state)?;
    if let Some(held) = state.resolution(resolution.number) {
        return if held.digest == resolution.digest {
            Ok((Reply::Done, Changes::none()))
        } else {
            refuse("this region already has a different resolution with that number")
        };
    }
    check_adoptable(state, resolution)?;

    let mut changes = Changes::none();
    changes.put(Row::Resolution(Arc::new(resolution.clone())));
    for number in state
        .ballots
        .keys()
        .filter(|number| **number <= resolution.number)
    {
        changes.remove(RowKey::Ballot(*number));
    }

    if !resolution.motion.lost.is_empty() {
        queue_reports_to_successor(state, &mut changes, resolution);
        revoke_late_grants(state, &mut changes, resolution);
    }
    let site = current_region(state)?;
    if reveals_predecessor(state, site, resolution) {
        changes.put(Row::Region(Arc::new(Region {
            fenced: true,
            ..site.clone()
        })));
    }

    let own = &site.name;
    for region in &resolution.motion.lost {
        let before = state.loss(region).map(|loss| loss.resolutions.clone());
        let mut resolutions = before.unwrap_or_default();
        resolutions.push(resolution.number);
        changes.put(Row::Loss(Arc::new(Loss {
            region: region.clone(),
            resolutions,
            is_lost: region != own && resolution.motion.leaves_out(region),
            was_restored: state.was_restored(region) || readmits_new_incarnation(state, resolution, region),
            merged: Vec::new(),
            merged_count: 0,
        })));
    }
    Ok((Reply::Done, changes))
}

/// Whether this site was created empty, and learns from the resolution of an earlier site of its name. Like a restored
/// one, it must then neither act for that site nor take callers, until it has the region's keys and identities.
/// Usually it has been fenced since its pairing, but a peer or a `kmsctl` of release 0.5.0 does not tell it then.
fn reveals_predecessor(state: &State, site: &Region, resolution: &Resolution) -> bool {
    state.is_new_site() && resolution.lists_predecessor_of(site) && state.has_level(MANAGEMENT_LEVEL)
}

/// Checks that the resolution directly follows this region's newest one, and was validly decided.
fn check_adoptable(state: &State, resolution: &Resolution) -> Result<(), KmsError> {
    let newest = state.newest_resolution();
    if resolution.number != newest.map_or(0, |newest| newest.number) + 1 {
        return refuse("this region does not have the preceding resolution yet");
    }
    if resolution.motion.previous != newest.map_or([0; 32], |newest| newest.digest) {
        return refuse("its predecessor differs from this region's latest resolution");
    }

    let voters: Vec<&RegionName> = resolution.votes.iter().map(|vote| &vote.region).collect();
    let known = |voter: &&RegionName| {
        let mut electorate = resolution.motion.electorate(state.council()).iter();
        electorate.any(|member| member.region == **voter)
    };
    if !voters.is_sorted_by(|a, b| a < b) || !voters.iter().all(known) {
        return refuse("its votes must come from council members, without duplicates and sorted by region");
    }
    if !resolution.motion.is_decided_by(state.council(), &voters) {
        return refuse("it has too few votes");
    }

    let promised = state.ballot(resolution.number).map(|row| &row.promised);
    if resolution.motion.is_break_glass() && promised.is_some_and(|promised| *promised > resolution.ballot) {
        return refuse("this region has since promised a higher ballot");
    }
    if let Some(reason) = state.reason_to_reject(resolution) {
        return refuse(&reason);
    }
    Ok(())
}

fn refuse<T>(text: &str) -> Result<T, KmsError> {
    Err(KmsError::Validation(format!(
        "cannot adopt the resolution: {text}"
    )))
}
