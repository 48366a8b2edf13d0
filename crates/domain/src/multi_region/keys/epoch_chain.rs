//! Decides whether a later epoch legitimately follows the one that a copy knows.
//!
//! A region accepts a later epoch for three reasons only:
//!
//! - The known primary raised its own epoch.
//! - The known primary signed a handover to another region.
//! - The council declared the primary's region lost, and every elector signed a yield.
//!
//! [`crate::messages::receive()`] has already verified the signatures. This module checks that the proofs
//! form a chain. Apply checks that again, because the known epoch may have changed in between.

use crate::State;
use crate::council::electors::{electors_of, taken_epoch, yielded_epoch};
use crate::feature_level::{ALL_EPOCHS_LEVEL, READMISSION_LEVEL, SPLIT_BRAIN_REPLICAS_LEVEL};
use crate::model::council::{CouncilMember, Resolution};
use crate::model::multi_region::{HandoverProof, MultiRegion};
use crate::model::rows::Region;
use crate::vocabulary::Epoch;
use std::sync::Arc;

/// Whether `next` needs no proof: it is `known`, or a higher epoch of the same region.
pub(crate) fn holder_may_be_at(known: &Epoch, next: &Epoch) -> bool {
    known == next || (known.region == next.region && known.counter < next.counter)
}

/// Whether a chain of epochs leads from `known` to `next`, given the resolutions and `proofs`, oldest first.
/// Ignores proofs from before `known`, and the proof of a handover that is only offered so far.
pub(crate) fn links(state: &State, known: &Epoch, next: &Epoch, proofs: &[HandoverProof]) -> bool {
    if !state.has_level(ALL_EPOCHS_LEVEL) {
        return follows_one_by_one(state, known, next, proofs);
    }
    let mut held = taken_without_majority(state, known);
    held.push(known.clone());
    follows(state, held, next, proofs)
}

/// Whether the copy's record stems from a takeover on a losing side of a split brain.
///
/// The copy that took the role knows under which resolution. A new replica does not, and cannot check its
/// first record. Its record counts as revoked if no resolution here accounts for the last takeover.
pub(crate) fn has_revoked_record(state: &State, copy: &MultiRegion) -> bool {
    if state.has_revoked_takeover(copy) {
        return true;
    }

    let has_ended = state.is_break_glass() && state.ended_by(&copy.epoch).is_some();
    let is_checked = has_ended && state.has_level(SPLIT_BRAIN_REPLICAS_LEVEL);
    if !is_checked {
        return false;
    }
    let Some(takeover) = copy.takeovers.last() else {
        return false;
    };

    let mut taken = Vec::new();
    let numbers = takeover.stamp.epoch.generation() + 1..=copy.epoch.generation();
    for resolution in numbers.map_while(|number| state.resolution(number)) {
        for taker in &resolution.motion.members {
            let epoch = taken_epoch(resolution, taker);
            let mut electors = electors_of(state, resolution, &taker.region);
            if electors.all(|elector| has_yielded(resolution, elector, &epoch, &copy.proofs)) {
                taken.push(epoch);
            }
        }
    }
    !follows(state, taken, &copy.epoch, &copy.proofs)
}

/// Follows the proofs from every epoch that may have been held. The chain can fork: a lost region may have
/// signed a handover that was never accepted, while another region took the role by failover.
fn follows(state: &State, mut held: Vec<Epoch>, next: &Epoch, proofs: &[HandoverProof]) -> bool {
    for proof in proofs {
        let may_sign = is_one_step(proof) && !is_yield(proof);
        let leads = |held: &Epoch| {
            (may_sign && holder_may_be_at(held, &proof.from))
                || is_succeeded_by(state, held, &proof.to, proofs)
        };
        if held.iter().any(leads) {
            held.push(proof.to.clone());
        }
    }
    held.iter().any(|held| holder_may_be_at(held, next))
}

/// The epochs of the regions that declared this one lost by break-glass, at or after the end of `known`. They
/// need no yields: by adopting those resolutions, an operator here has accepted that side of the split brain.
/// The same holds if this region has voted to retire from a council of two, which leaves no elector.
fn taken_without_majority(state: &State, known: &Epoch) -> Vec<Epoch> {
    let own = state.region().map(|region| &region.name);
    let ended = state.ended_by(known).into_iter();
    let later = ended.flat_map(|first| (first..).map_while(|number| state.resolution(number)));
    let names_own = |resolution: &&Arc<Resolution>| {
        let motion = &resolution.motion;
        own.is_some_and(|own| {
            let retires_one_of_two = motion.retires(own) && motion.members.len() == 2;
            retires_one_of_two || (motion.is_break_glass() && motion.lost.contains(own))
        })
    };
    let epochs = later.filter(names_own).flat_map(|resolution| {
        let voters = resolution.votes.iter();
        let voters = voters.filter_map(|vote| resolution.motion.member(&vote.region));
        voters.map(|voter| taken_epoch(resolution, voter))
    });
    epochs.collect()
}

/// Follows a single chain without forks. This is the rule below feature level 4.
fn follows_one_by_one(state: &State, known: &Epoch, next: &Epoch, proofs: &[HandoverProof]) -> bool {
    let mut held = known;
    for proof in proofs {
        if holder_may_be_at(held, next) {
            return true;
        }
        let signed_away = is_one_step(proof) && !is_yield(proof) && holder_may_be_at(held, &proof.from);
        if signed_away || is_succeeded_by(state, held, &proof.to, proofs) {
            held = &proof.to;
        }
    }
    holder_may_be_at(held, next)
}

/// Whether `next` took the role by failover: a resolution has ended `held`, and `proofs` contains the yield
/// of every elector of `next`.
fn is_succeeded_by(state: &State, held: &Epoch, next: &Epoch, proofs: &[HandoverProof]) -> bool {
    let is_ended = state
        .ended_by(held)
        .is_some_and(|ended| ended <= next.generation());
    if !is_ended {
        return false;
    }

    let resolution = state.resolution(next.generation());
    let Some((resolution, taker)) = resolution.and_then(|r| Some((r, r.motion.member(&next.region)?))) else {
        return false;
    };
    let mut electors = electors_of(state, resolution, &next.region).peekable();
    let has_yielded = |elector| has_yielded(resolution, elector, next, proofs);
    // All electors may have been replaced by new incarnations since. Still require at least one member's
    // yield.
    let mut members = resolution.motion.members.iter();
    let has_any_yield = if state.has_level(READMISSION_LEVEL) {
        members.any(has_yielded)
    } else {
        electors.peek().is_some()
    };
    *next == taken_epoch(resolution, taker) && has_any_yield && electors.all(has_yielded)
}

fn has_yielded(
    resolution: &Resolution,
    elector: &CouncilMember,
    to: &Epoch,
    proofs: &[HandoverProof],
) -> bool {
    let from = yielded_epoch(resolution, elector);
    proofs.iter().any(|proof| proof.to == *to && proof.from == from)
}

/// Whether a proof is a yield and not a handover. A yield steps from the last counter before a generation,
/// which no real epoch reaches. It transfers nothing by itself, even if its signer is a primary: only the
/// yields of all electors together count.
pub(crate) fn is_yield(proof: &HandoverProof) -> bool {
    proof.to.begins_generation() && proof.from.counter.checked_add(1) == Some(proof.to.counter)
}

/// Whether a proof is the yield of a witness, which needs no signature. A former member may have been one, and its yield
/// is no longer needed in any case.
pub(crate) fn is_implied_yield(state: &State, proof: &HandoverProof) -> bool {
    let region = &proof.from.region;
    is_yield(proof) && proof.signature.is_empty() && (state.is_witness(region) || !state.is_member(region))
}

/// The public key that must have signed `proof`. For a handover this is the paired region's key. For a yield
/// it is the member's key in the resolution.
pub(crate) fn signer_of<'a>(
    state: &'a State,
    region: &'a Region,
    proof: &HandoverProof,
) -> Option<&'a [u8; 32]> {
    let from = &proof.from.region;
    if is_yield(proof) {
        let member = state.resolution(proof.to.generation())?.motion.member(from)?;
        return Some(&member.signing_public);
    }
    if *from == region.name {
        Some(&region.signing_public)
    } else {
        state.peer(from).map(|peer| &peer.signing_public)
    }
}

/// The public key of a council member's incarnation that signed a handover and may no longer be paired.
///
/// That key may have leaked with the old disks. Once the incarnation is replaced, the key is therefore valid
/// only for handovers out of an ended epoch, and never into a generation after its membership.
pub(crate) fn former_signer_of<'a>(state: &'a State, proof: &HandoverProof) -> Option<&'a [u8; 32]> {
    let from = &proof.from;
    let is_signer =
        |member: &CouncilMember| member.region == from.region && member.incarnation == from.incarnation;
    // A new incarnation is paired before it is readmitted, and the old key must stay valid in between. A
    // proof that is dropped then could not be passed on to other regions later.
    let has_its_place = state.peer(&from.region).is_some() && state.council().iter().any(is_signer);
    if is_yield(proof) || !(has_its_place || state.ended_by(from).is_some()) {
        return None;
    }
    let since = (proof.to.generation().max(1)..).map_while(|number| state.resolution(number));
    let mut members = since.flat_map(|resolution| &resolution.motion.members);
    let signer = members.find(|member| is_signer(member))?;
    Some(&signer.signing_public)
}

/// Whether a proof has the form of a handover: to another region, at the next counter or at the first counter
/// of a newer generation. The counter after that is reserved for the sender, in case the target declines.
pub(crate) fn is_one_step(proof: &HandoverProof) -> bool {
    let next = proof.from.counter.checked_add(1) == Some(proof.to.counter);
    let begins = proof.from.generation() < proof.to.generation() && proof.to.begins_generation();
    (next || begins) && proof.from.region != proof.to.region
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::holder_may_be_at;
    use crate::State;
    use crate::model::multi_region::HandoverProof;
    use crate::vocabulary::{Epoch, Incarnation, first_counter};

    fn links(known: &Epoch, next: &Epoch, proofs: &[HandoverProof]) -> bool {
        let state = State::default();
        let before = super::follows_one_by_one(&state, known, next, proofs);
        assert_eq!(before, super::follows(&state, vec![known.clone()], next, proofs));
        before
    }

    fn epoch(counter: u64, region: &str) -> Epoch {
        Epoch {
            counter,
            region: region.parse().unwrap(),
            incarnation: Incarnation([region.as_bytes()[0]; 16]),
        }
    }

    fn proof(from: Epoch, to: Epoch) -> HandoverProof {
        HandoverProof {
            from,
            to,
            signature: [0; 64].into(),
        }
    }

    #[test]
    fn holder_may_raise_its_epoch_but_not_lower_it() {
        assert!(holder_may_be_at(&epoch(3, "a"), &epoch(5, "a")));
        assert!(!holder_may_be_at(&epoch(3, "a"), &epoch(2, "a")));
        assert!(!holder_may_be_at(&epoch(3, "a"), &epoch(4, "b")));
    }

    #[test]
    fn other_incarnation_cannot_hold_the_same_epoch_counter() {
        let mut other_incarnation = epoch(3, "a");
        other_incarnation.incarnation = Incarnation([0xee; 16]);
        assert!(!holder_may_be_at(&epoch(3, "a"), &other_incarnation));
    }

    #[test]
    fn proofs_link_across_several_handovers_and_a_declined_one() {
        let proofs = [
            proof(epoch(1, "a"), epoch(2, "b")),
            proof(epoch(4, "b"), epoch(5, "c")),
        ];
        assert!(links(&epoch(1, "a"), &epoch(5, "c"), &proofs));
        assert!(links(&epoch(2, "b"), &epoch(5, "c"), &proofs));
        assert!(!links(&epoch(2, "x"), &epoch(5, "c"), &proofs));
        assert!(!links(&epoch(1, "a"), &epoch(5, "c"), &proofs[1..]));
    }

    #[test]
    fn offered_handover_does_not_unseat_the_holder() {
        let announced = [proof(epoch(1, "a"), epoch(2, "b"))];
        assert!(links(&epoch(1, "a"), &epoch(1, "a"), &announced));
        assert!(links(&epoch(1, "a"), &epoch(3, "a"), &announced));
    }

    #[test]
    fn yield_does_not_count_as_a_handover_by_its_signer() {
        let begins = first_counter(1);
        let yielded = [proof(epoch(begins - 1, "a"), epoch(begins, "d"))];
        assert!(!links(&epoch(3, "a"), &epoch(begins, "d"), &yielded));
        let moved = [proof(epoch(3, "a"), epoch(begins, "d"))];
        assert!(links(&epoch(3, "a"), &epoch(begins, "d"), &moved));
    }

    #[test]
    fn proof_that_skips_or_wraps_the_counter_links_nothing() {
        let skips = [proof(epoch(1, "a"), epoch(3, "b"))];
        assert!(!links(&epoch(1, "a"), &epoch(3, "b"), &skips));
        let same = [proof(epoch(u64::MAX, "a"), epoch(0, "b"))];
        assert!(!links(&epoch(1, "a"), &epoch(7, "b"), &same));
    }
}
