//! Who may follow whom as the holder of a key's primary role.
//!
//! A region believes in a higher epoch for three reasons only: the holder it knows says so itself, that holder signed the role
//! away, or the council has named the holder's region lost and all who have a say have signed that they yield. Proofs arrive here with
//! their signatures checked (see [`crate::messages::receive()`]); this module looks at what they link, again in apply, because the epoch known
//! may have moved since the signatures were checked.

use crate::State;
use crate::council::electors::{electors_of, taken_epoch, yielded_epoch};
use crate::feature_level::{ALL_EPOCHS_LEVEL, NEW_LIFE_LEVEL};
use crate::model::council::{CouncilMember, Resolution};
use crate::model::multi_region::HandoverProof;
use crate::model::rows::Region;
use crate::vocabulary::Epoch;
use std::sync::Arc;

/// Whether the holder of `known` may be at `next` by its own word: it may raise its epoch, it never lowers it.
pub(crate) fn holder_may_be_at(known: &Epoch, next: &Epoch) -> bool {
    known == next || (known.region == next.region && known.counter < next.counter)
}

/// Whether `next` follows from `known` by the holders' own words, by resolutions, and by `proofs`, oldest first. Proofs of moves
/// before `known` are passed over, and so is one of a move that `next` still only announces.
pub(crate) fn links(state: &State, known: &Epoch, next: &Epoch, proofs: &[HandoverProof]) -> bool {
    match state.has_level(ALL_EPOCHS_LEVEL) {
        true => follows(state, known, next, proofs),
        false => follows_one_by_one(state, known, next, proofs),
    }
}

/// A move may never have been taken: a lost region may have signed its role away to one region, and another have got it by a
/// resolution. So all epochs that may have been held are looked at.
fn follows(state: &State, known: &Epoch, next: &Epoch, proofs: &[HandoverProof]) -> bool {
    let mut held = vec![known.clone()];
    held.extend(taken_without_majority(state, known));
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

/// The epochs of those who have named this region lost without a majority, where that has ended `known`. Nobody has to have yielded
/// to them: an operator here has given way to their side, whatever this region has decided meanwhile.
fn taken_without_majority(state: &State, known: &Epoch) -> Vec<Epoch> {
    let own = state.region().map(|region| &region.name);
    let ended = state.ended_by(known).into_iter();
    let later = ended.flat_map(|first| (first..).map_while(|number| state.resolution(number)));
    let names_own = |resolution: &&Arc<Resolution>| {
        resolution.motion.is_unfenced() && own.is_some_and(|own| resolution.motion.lost.contains(own))
    };
    let epochs = later.filter(names_own).flat_map(|resolution| {
        let voters = resolution.votes.iter();
        let voters = voters.filter_map(|vote| resolution.motion.member(&vote.region));
        voters.map(|voter| taken_epoch(resolution, voter))
    });
    epochs.collect()
}

/// As regions of earlier feature levels decide.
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

/// Whether a resolution has ended `held`, and everybody who has a say under the one of `next` has yielded to that region.
fn is_succeeded_by(state: &State, held: &Epoch, next: &Epoch, proofs: &[HandoverProof]) -> bool {
    let is_ended = state
        .ended_by(held)
        .is_some_and(|ended| ended <= next.generation());
    let resolution = state.resolution(next.generation()).filter(|_| is_ended);
    let Some((resolution, taker)) = resolution.and_then(|r| Some((r, r.motion.member(&next.region)?))) else {
        return false;
    };
    let mut electors = electors_of(state, resolution, &next.region).peekable();
    let has_yielded = |elector| {
        let from = yielded_epoch(resolution, elector);
        proofs.iter().any(|proof| proof.to == *next && proof.from == from)
    };
    // Those who had a say may all have got other lives since.
    let mut members = resolution.motion.members.iter();
    let has_any_yield = match state.has_level(NEW_LIFE_LEVEL) {
        true => members.any(has_yielded),
        false => electors.peek().is_some(),
    };
    *next == taken_epoch(resolution, taker) && has_any_yield && electors.all(has_yielded)
}

/// Whether a member has signed it after a loss. It gives away nothing that the member holds: every member signs one to whoever takes
/// a role, and only all of them together count. No holder ever counts to where one begins.
pub(crate) fn is_yield(proof: &HandoverProof) -> bool {
    proof.to.begins_generation() && proof.from.counter.checked_add(1) == Some(proof.to.counter)
}

/// The key that a proof is to be signed with: of a region as it is pinned, or as it was a member when it yielded.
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
    match *from == region.name {
        true => Some(&region.signing_public),
        false => state.peer(from).map(|peer| &peer.signing_public),
    }
}

/// The key with which a member has signed a move, in a life that may not be pinned any more. It may be in wrong hands since: once that
/// life has lost its place, it counts only for epochs that a resolution has ended, and leads into no later generation.
pub(crate) fn former_signer_of<'a>(state: &'a State, proof: &HandoverProof) -> Option<&'a [u8; 32]> {
    let from = &proof.from;
    let is_signer =
        |member: &CouncilMember| member.region == from.region && member.incarnation == from.incarnation;
    // The new life is pinned before it is readmitted. A proof that is dropped meanwhile cannot be shown to others later.
    let has_its_place = state.peer(&from.region).is_some() && state.council().iter().any(is_signer);
    if is_yield(proof) || !(has_its_place || state.ended_by(from).is_some()) {
        return None;
    }
    let since = (proof.to.generation().max(1)..).map_while(|number| state.resolution(number));
    let mut members = since.flat_map(|resolution| &resolution.motion.members);
    let signer = members.find(|member| is_signer(member))?;
    Some(&signer.signing_public)
}

/// A hand-over names another region at the very next counter, or at the first one of a newer generation; the counter after that
/// is the source's way back.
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
        assert_eq!(before, super::follows(&state, known, next, proofs));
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
        let mut other_life = epoch(3, "a");
        other_life.incarnation = Incarnation([0xee; 16]);
        assert!(!holder_may_be_at(&epoch(3, "a"), &other_life));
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
