//! An exhaustive search over the orders of events, for one key in three regions at the newest feature level.
//! Each event of a pair may happen at any moment, and some messages arrive late, twice or never. The
//! invariants are checked after every log entry, and the regions must converge once the faults end.

mod events;
mod fingerprint;
mod node;

use crate::settings::{is_long, late_messages_max};
use events::Event::{self, Promotion, Restore, Return, SecondPromotion};
use events::{DESTRUCTIVE_EVENTS, ROLE_EVENTS};
use node::Node;
use std::collections::{BTreeSet, VecDeque};

/// How far the key's shared revision may rise before the search stops following a path.
///
/// An unfair schedule can raise it indefinitely: a returned primary's claim names a replica that was deleted
/// since, and the successor adds and removes that replica again and again while its own record is never
/// delivered. The regions must still converge from a state at this limit.
const REVISIONS_MAX: u64 = 10;

/// Visits every reachable state, breadth first so that a failure shows a shortest path. Returns the number of
/// states, and how many of them were at the revision limit.
fn explore(events: &[Event], late_messages: usize) -> (usize, usize) {
    let first = Node::first(events, late_messages);
    let last_revision = first.revision() + REVISIONS_MAX;
    let mut seen = BTreeSet::from([first.fingerprint()]);
    let mut waiting = VecDeque::from([first]);
    let mut converged = BTreeSet::new();
    let mut at_limit = 0;
    while let Some(node) = waiting.pop_front() {
        node.assert_converges(&mut converged);
        if node.revision() >= last_revision {
            at_limit += 1;
            continue;
        }
        waiting.extend(node.successors().filter(|next| seen.insert(next.fingerprint())));
    }
    (seen.len(), at_limit)
}

/// Explores a pair of events. A pair that needs a lost region gets a promotion too, and one late message
/// less.
fn explore_pair(one: Event, other: Event, mut late_messages: usize) {
    let mut events = vec![one, other];
    let needs_loss = events.contains(&SecondPromotion) || events.contains(&Return);
    if needs_loss && !events.contains(&Promotion) {
        events.push(Promotion);
        late_messages = late_messages.saturating_sub(1);
    }
    let (states, at_limit) = explore(&events, late_messages);
    eprintln!("{events:?}, {late_messages} late messages: {states} states, {at_limit} at the revision limit");
}

/// Explores each pair of the events that can happen to the primary role.
pub(super) fn every_pair(late_messages: usize) {
    for (at, one) in ROLE_EVENTS.iter().enumerate() {
        for other in &ROLE_EVENTS[at + 1..] {
            explore_pair(*one, *other, late_messages);
        }
    }
}

/// One order shows why a yield stays in force under later resolutions: the replica could otherwise confirm a
/// change of the lost region, which is then rolled back.
#[test]
fn invariants_hold_in_every_order_of_two_role_events() {
    every_pair(late_messages_max());
}

/// The long form pairs each of these events with every other event; the default form only with a planned
/// move. These events consist of several steps, so their pairs get one late message less, and two less with a
/// restore.
#[test]
fn invariants_hold_in_every_order_with_destructive_events() {
    for (at, one) in DESTRUCTIVE_EVENTS.iter().enumerate() {
        let others = ROLE_EVENTS.iter().chain(&DESTRUCTIVE_EVENTS[at + 1..]);
        for other in others.filter(|other| is_long() || **other == Event::Move) {
            let has_restore = [one, other].iter().any(|event| matches!(event, Restore(..)));
            let late_messages = late_messages_max().saturating_sub(1 + usize::from(has_restore));
            explore_pair(*one, *other, late_messages);
        }
    }
}
