//! A search of every short history of callers' and operators' events, on the real state machine. After each
//! history, all faults end and the [oracle](kms_oracle) judges the promises.
//!
//! The connected sites run until they are idle after each event. That leaves out the order of messages, which
//! [`super::every_order`] covers, and lets this search go deeper.

mod history;
mod known_faults;
mod subject;

use crate::settings::{history_events_max, is_long, newest_level};
use crate::simulation::harness::parallel::run_in_parallel;
use history::{Event, History, Layout};
use kms_oracle::Violation;
use std::cmp::Ordering;
use std::sync::Mutex;
use subject::Kind;

/// The length of the histories at which a search branches out over all processors. There are some hundreds of them.
const BRANCH_EVENTS: usize = 2;

/// The histories that one search visits.
#[derive(Debug, Clone, Copy)]
struct Search {
    layout: Layout,
    kind: Kind,
    level: u32,
    events_max: usize,
}

/// The result of a search.
#[derive(Default)]
struct Findings {
    histories: usize,
    /// The histories that break a promise, shortest first. They are not extended.
    broken: Vec<(Vec<Event>, Violation)>,
    /// The number of histories that need the exception for forgotten calls. They are not extended either.
    excused: usize,
}

impl Findings {
    /// Counts a history, and returns whether it keeps the promises.
    fn judge(&mut self, history: &History) -> bool {
        self.histories += 1;
        let Err(violation) = history.judge() else {
            return true;
        };

        if history.is_excused() {
            self.excused += 1;
        } else {
            self.broken.push((history.events.clone(), violation));
        }
        false
    }

    fn add(&mut self, other: Self) {
        self.histories += other.histories;
        self.broken.extend(other.broken);
        self.excused += other.excused;
    }
}

impl Search {
    fn run(self) -> Findings {
        let mut findings = Findings::default();
        let mut branches = vec![self.play(&[])];
        for _ in 0..BRANCH_EVENTS {
            let longer = branches
                .into_iter()
                .flat_map(|history| self.extend(history, &mut findings));
            branches = longer.collect();
        }

        // A history cannot move to another thread, so each thread plays the events of its branch again.
        let branches = Vec::from_iter(branches.into_iter().map(|history| history.events.clone()));
        let findings = Mutex::new(findings);
        run_in_parallel(branches, |events| {
            let mut found = Findings::default();
            self.visit(self.play(&events), &mut found);
            findings.lock().unwrap().add(found);
        });

        let mut findings = findings.into_inner().unwrap();
        findings.broken.sort_by_key(|(events, _)| events.len());
        findings
    }

    fn play(self, events: &[Event]) -> History {
        History::play(self.layout, self.kind, self.level, events)
    }

    fn visit(self, history: History, findings: &mut Findings) {
        for longer in self.extend(history, findings) {
            self.visit(longer, findings);
        }
    }

    /// Judges a history. If it keeps the promises, returns the histories that are one event longer.
    fn extend(self, mut history: History, findings: &mut Findings) -> impl Iterator<Item = History> + use<> {
        let events = if findings.judge(&history) {
            history.take_backups();
            self.next_events(&history)
        } else {
            Vec::new()
        };
        events.into_iter().filter_map(move |event| history.then(event))
    }

    /// Only a waiting period shows what a site does before the faults end, so a full history may end with one more.
    fn next_events(self, history: &History) -> Vec<Event> {
        match history.events.len().cmp(&self.events_max) {
            Ordering::Less => history.next_events(self.kind.calls()),
            Ordering::Equal => vec![Event::Wait],
            Ordering::Greater => Vec::new(),
        }
    }
}

/// Searches both installations without partners. Each event has about twice as many choices with three sites, so those
/// histories are shorter.
fn assert_promises_hold(kind: Kind, events_max: usize) {
    assert_promises_hold_in(Layout::TwoSitesAndWitness, kind, events_max);
    assert_promises_hold_in(Layout::ThreeSites, kind, (events_max - 1).min(4));
}

fn assert_promises_hold_in(layout: Layout, kind: Kind, events_max: usize) {
    let search = Search {
        layout,
        kind,
        level: newest_level(),
        events_max,
    };
    let findings = search.run();
    eprintln!(
        "{search:?}: {} histories, {} excused",
        findings.histories, findings.excused
    );

    for (events, violation) in findings.broken.iter().take(20) {
        eprintln!("{violation}: {events:?}");
    }
    assert_eq!(findings.broken.len(), 0, "histories of {kind:?} break a promise");
}

/// Only the state of a protected key gets the longest histories.
fn shorter_events_max() -> usize {
    history_events_max().min(5)
}

/// Histories of partners take the longest to search. Outside the long tier, only the first of these subjects gets the
/// full length.
fn assert_partners_refuse(kinds: &[Kind]) {
    for (position, kind) in kinds.iter().enumerate() {
        let saved = usize::from(position > 0 && !is_long());
        assert_promises_hold_in(Layout::PartnersAndWitness, *kind, shorter_events_max() - saved);
    }
}

#[test]
fn promises_hold_for_the_state_of_a_protected_key() {
    assert_promises_hold(Kind::Key, history_events_max());
}

#[test]
fn promises_hold_for_the_material_of_a_protected_key() {
    for kind in [Kind::RotatedKey, Kind::ImportedMaterial] {
        assert_promises_hold(kind, shorter_events_max());
    }
}

#[test]
fn promises_hold_for_the_permissions_of_a_protected_key() {
    for kind in [Kind::Grant, Kind::AdjacentGrant, Kind::KeyPolicy] {
        assert_promises_hold(kind, shorter_events_max());
    }
}

#[test]
fn promises_hold_for_identities() {
    for kind in [Kind::AccessKey, Kind::Account, Kind::UserPolicy] {
        assert_promises_hold(kind, shorter_events_max());
    }
}

#[test]
fn promises_hold_for_multi_region_keys_and_kmip_objects() {
    for kind in [Kind::MultiRegionKey, Kind::KmipObject] {
        assert_promises_hold(kind, shorter_events_max());
    }
}

#[test]
fn partners_refuse_a_revoked_key_before_the_faults_end() {
    assert_partners_refuse(&[Kind::Key, Kind::ImportedMaterial, Kind::Grant, Kind::KeyPolicy]);
}

#[test]
fn partners_refuse_a_revoked_identity_before_the_faults_end() {
    assert_partners_refuse(&[Kind::AccessKey, Kind::Account, Kind::UserPolicy]);
}

#[test]
fn partners_refuse_a_revoked_kmip_object_before_the_faults_end() {
    assert_promises_hold_in(Layout::PartnersAndWitness, Kind::KmipObject, shorter_events_max());
}

/// Without restores these subjects have few histories, so theirs are longer.
#[test]
fn partners_agree_on_blocks_and_on_regional_copies() {
    for kind in [Kind::Block, Kind::RegionalCopy] {
        assert_promises_hold_in(Layout::PartnersAndWitness, kind, history_events_max() + 1);
    }
}
