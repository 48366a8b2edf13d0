//! Resolves a split brain, in which two sides have each declared the other lost. The side that gives way
//! adopts the other side's resolutions.

use crate::commands::Outcome;
use crate::model::command::JoinCouncil;
use crate::model::council::Resolution;
use crate::model::recovery::Loss;
use crate::model::rows::{Row, RowKey};
use crate::recovery::homes::queue_reports_to_successor;
use crate::recovery::late_grants::revoke_late_grants;
use crate::rules::region::current_region;
use crate::vocabulary::RegionName;
use crate::{Changes, KmsError, Reply, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Replaces this region's resolutions with the other side's, from the point where they diverge. The other
/// side must have declared this region lost in a later generation than any that this region reached. That
/// ends this region's epochs, so that its keys and identities follow the other side.
pub(crate) fn handle(state: &State, command: &JoinCouncil) -> Outcome {
    let own = &current_region(state)?.name;
    let Some((first, newest)) = command.resolutions.first().zip(command.resolutions.last()) else {
        return refuse(format!(
            "there is nothing to settle: {own} already has all of the other region's resolutions. If there is \
             a split brain, two operators must first declare {own} lost in the other region: `kmsctl \
             disaster promote --lost {own} --although-it-answers --break-glass`"
        ));
    };
    check_chain(state, first, &command.resolutions)?;

    // Only a break-glass resolution moves the surviving side into a generation above every role that this
    // side may have taken.
    let declares_own_loss =
        |resolution: &&Resolution| resolution.motion.lost.contains(own) && resolution.motion.is_break_glass();
    let loss_resolution = command.resolutions.iter().rev().find(declares_own_loss);
    let reached = state.generation().max(state.newest_failback());
    let Some(loss_resolution) = loss_resolution.filter(|loss_resolution| loss_resolution.number > reached)
    else {
        let kept_region = newest
            .votes
            .first()
            .map_or("the other side", |vote| vote.region.as_str());
        return refuse(format!(
            "{kept_region} has not declared {own} lost by break-glass since the latest failover in {own}. Two \
             operators must first run this in {kept_region}: `kmsctl disaster promote --lost {own} \
             --although-it-answers --break-glass`"
        ));
    };

    let mut changes = Changes::none();
    for number in state.resolutions.keys().filter(|number| **number >= first.number) {
        changes.remove(RowKey::Resolution(*number));
    }
    for resolution in &command.resolutions {
        changes.put(Row::Resolution(Arc::new(resolution.clone())));
    }
    let is_loss = |resolution: &&Resolution| resolution.motion.lost.contains(own);
    if let Some(loss) = command.resolutions.iter().find(is_loss) {
        revoke_late_grants(state, &mut changes, loss);
    }
    for number in state.ballots.keys() {
        changes.remove(RowKey::Ballot(*number));
    }

    let kept = state
        .resolutions
        .values()
        .filter(|kept| kept.number < first.number);
    let all: Vec<&Resolution> = kept.map(|kept| &**kept).chain(&command.resolutions).collect();
    write_losses(state, own, &all, &mut changes);
    queue_reports_to_successor(state, &mut changes, loss_resolution);
    Ok((Reply::Done, changes))
}

/// Checks that `resolutions`, which begin with `first`, continue those that this region keeps, and that each
/// has enough votes.
fn check_chain(state: &State, first: &Resolution, resolutions: &[Resolution]) -> Result<(), KmsError> {
    let kept = |number: u64| state.resolution(number).filter(|kept| kept.number < first.number);
    let mut before = kept(first.number.saturating_sub(1)).map(|kept| &**kept);
    for resolution in resolutions {
        let (number, digest) = before
            .map(|before| (before.number, before.digest))
            .unwrap_or_default();
        if resolution.number != number + 1 || resolution.motion.previous != digest {
            return refuse(format!(
                "resolution {} does not continue the chain of resolutions",
                resolution.number
            ));
        }

        let members = before.map_or(&[][..], |before| &before.motion.members);
        let voters: Vec<&RegionName> = resolution.votes.iter().map(|vote| &vote.region).collect();
        if !resolution.motion.is_decided_by(members, &voters) {
            return refuse(format!("resolution {} has too few votes", resolution.number));
        }
        before = Some(resolution);
    }
    Ok(())
}

/// Rebuilds the loss rows from these resolutions alone.
fn write_losses(state: &State, own: &RegionName, all: &[&Resolution], changes: &mut Changes) {
    let mut losses: BTreeMap<&RegionName, Vec<u64>> = BTreeMap::new();
    for resolution in all {
        for region in &resolution.motion.lost {
            losses.entry(region).or_default().push(resolution.number);
        }
    }
    let known: BTreeSet<&RegionName> = state.losses().map(|loss| &loss.region).collect();
    for region in known.into_iter().filter(|region| !losses.contains_key(region)) {
        changes.remove(RowKey::Loss(region.clone()));
    }
    for (region, resolutions) in losses {
        let before = state.loss(region).filter(|loss| loss.resolutions == resolutions);
        changes.put(Row::Loss(Arc::new(Loss {
            region: region.clone(),
            resolutions,
            is_lost: region != own && before.is_none_or(|loss| loss.is_lost),
            was_restored: before.is_some_and(|loss| loss.was_restored),
            merged: before.map(|loss| loss.merged.clone()).unwrap_or_default(),
            merged_count: before.map_or(0, |loss| loss.merged_count),
        })));
    }
}

fn refuse<T>(text: String) -> Result<T, KmsError> {
    Err(KmsError::Validation(text))
}
