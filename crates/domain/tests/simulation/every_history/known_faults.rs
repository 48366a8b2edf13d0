//! The histories that break a promise at feature level 14. They show that the search and the oracle can fail.

use super::Search;
use super::history::Event::{
    self, Call, Dismiss, FailBack, FailOver, Isolate, Protect, Readmit, Reconnect, Restore, Upgrade, Wait,
};
use super::history::{History, Layout};
use super::subject::Call::{CancelDeletion, Give, Revoke, ScheduleDeletion};
use super::subject::Kind;
use crate::released_levels::MANAGEMENT_LEVEL;
use crate::settings::newest_level;
use kms_domain::model::history::SettleDisputes;
use kms_domain::model::setting::Value;
use kms_domain::vocabulary::KmipState;
use kms_domain::{Command, Proposal};
use kms_oracle::{Access, Told, Violation};

const A: usize = 0;
const B: usize = 1;

/// A second failover erases a key whose deletion the successor has cancelled.
const CANCELLED_AT_SUCCESSOR: &[Event] = &[
    Call(ScheduleDeletion, A),
    FailOver(A, B),
    Call(CancelDeletion, B),
    FailOver(B, A),
    Wait,
];

/// The owner's cancellation leaves with its site.
const CANCELLED_AT_OWNER: &[Event] = &[
    Call(ScheduleDeletion, A),
    Isolate(B),
    Call(CancelDeletion, A),
    FailOver(A, B),
    Reconnect,
    Dismiss(A),
];

/// The backup is from before the account was protected, and the readmission undoes the disable.
const DISABLED_WHILE_FENCED: &[Event] = &[Restore(A, 0), Call(Revoke, A), Readmit];

/// The returning site deactivates the access key again.
const ENABLED_AT_SUCCESSOR: &[Event] = &[Call(Revoke, A), FailOver(A, B), Call(Give, B), Reconnect];

/// The restored owner drops the deletion, and nothing lists it.
const DROPPED_BY_RESTORE: &[Event] = &[Call(ScheduleDeletion, A), Restore(A, 1), Readmit, FailBack];

const FAULTS: [(Kind, &[Event], Violation); 5] = [
    (Kind::Key, CANCELLED_AT_SUCCESSOR, Violation::KeyIsLost),
    (
        Kind::Key,
        CANCELLED_AT_OWNER,
        Violation::AccessIsLost(Access::Existence),
    ),
    (
        Kind::Key,
        DISABLED_WHILE_FENCED,
        Violation::RevocationIsUndone(Access::Use),
    ),
    (
        Kind::AccessKey,
        ENABLED_AT_SUCCESSOR,
        Violation::AccessIsLost(Access::Use),
    ),
    (
        Kind::Key,
        DROPPED_BY_RESTORE,
        Violation::RevocationIsUndone(Access::Existence),
    ),
];

fn play<'a>(kind: Kind, level: u32, events: impl IntoIterator<Item = &'a Event>) -> History {
    History::play(Layout::TwoSitesAndWitness, kind, level, events)
}

/// The search stops at the first event after which a promise is broken, so it finds the beginning of each history.
#[test]
fn search_finds_each_fault_of_level_14() {
    for searched in [Kind::Key, Kind::AccessKey] {
        let search = Search {
            layout: Layout::TwoSitesAndWitness,
            kind: searched,
            level: MANAGEMENT_LEVEL,
            events_max: 4,
        };
        let broken = search.run().broken;

        for (_, events, _) in FAULTS.into_iter().filter(|(kind, ..)| *kind == searched) {
            assert!(
                broken.iter().any(|(found, _)| events.starts_with(found)),
                "{events:?}"
            );
        }
    }
}

#[test]
fn each_fault_ends_at_level_15() {
    for (kind, events, violation) in FAULTS {
        assert_eq!(
            play(kind, MANAGEMENT_LEVEL, events).judge(),
            Err(violation),
            "{events:?}"
        );
        assert_eq!(play(kind, newest_level(), events).judge(), Ok(()), "{events:?}");
    }
}

#[test]
fn upgrade_between_any_two_steps_loses_no_key_and_no_revocation() {
    for (kind, events, violation) in FAULTS {
        for position in 1..events.len() {
            let (before, after) = events.split_at(position);
            let upgraded = play(
                kind,
                MANAGEMENT_LEVEL,
                before.iter().chain(&[Upgrade]).chain(after),
            );

            // A takeover at level 14 does not record which deactivation it has seen, so that still applies again.
            let is_too_late = events == ENABLED_AT_SUCCESSOR && position > 1;
            let expected = if is_too_late { Err(violation) } else { Ok(()) };
            assert_eq!(upgraded.judge(), expected, "{:?}", upgraded.events);
        }
    }
}

/// An operator would otherwise be invited to schedule the deletion again.
#[test]
fn cancelled_deletion_is_not_listed_as_dropped() {
    let dropped = Told::Revoked(Access::Existence);
    for events in [
        &CANCELLED_AT_SUCCESSOR[..3],
        &CANCELLED_AT_SUCCESSOR[..4],
        &CANCELLED_AT_OWNER[..4],
    ] {
        let history = play(Kind::Key, newest_level(), events.iter().chain(&[Reconnect]));
        assert!(!history.lists(dropped), "{events:?}");
    }
    assert!(play(Kind::Key, newest_level(), DROPPED_BY_RESTORE).lists(dropped));
}

/// The search has found faults in these histories, which are longer than those that CI searches.
#[test]
fn promises_hold_in_longer_histories() {
    const C: usize = 2;
    let released = [Protect(false), Restore(A, 0), Readmit];
    let two_sites: [(Kind, &[Event], &[Event]); 5] = [
        (
            Kind::Key,
            &[Call(ScheduleDeletion, A), Wait, Restore(A, 0)],
            &[Readmit, Call(Give, A), Restore(A, 5)],
        ),
        (
            Kind::Key,
            &[FailOver(A, B), Call(ScheduleDeletion, B), FailOver(B, A)],
            &[Protect(false), Reconnect, Call(Give, A)],
        ),
        (
            Kind::Key,
            &released,
            &[Call(ScheduleDeletion, A), Restore(B, 1), Wait],
        ),
        (Kind::Grant, &released, &[Call(Revoke, A), Restore(B, 1)]),
        (
            Kind::KmipObject,
            &[Call(ScheduleDeletion, A), Wait],
            &[Restore(A, 0), Readmit, Restore(B, 0)],
        ),
    ];
    for (kind, first, then) in two_sites {
        let history = play(kind, newest_level(), first.iter().chain(then));
        assert_eq!(history.judge(), Ok(()), "{:?}", history.events);
    }

    let three_sites: [(Kind, &[Event]); 4] = [
        (
            Kind::RotatedKey,
            &[FailOver(A, B), FailOver(B, A), Restore(C, 1), Protect(false)],
        ),
        (
            Kind::Account,
            &[FailOver(A, B), FailOver(C, A), Restore(A, 0), Call(Revoke, A)],
        ),
        (
            Kind::AccessKey,
            &[Isolate(B), Call(Revoke, A), FailOver(A, B), Call(Give, A)],
        ),
        (
            Kind::KmipObject,
            &[
                Isolate(B),
                Call(ScheduleDeletion, A),
                FailOver(A, B),
                Call(CancelDeletion, A),
                Wait,
            ],
        ),
    ];
    for (kind, events) in three_sites {
        let history = History::play(Layout::ThreeSites, kind, newest_level(), events);
        assert_eq!(history.judge(), Ok(()), "{events:?}");
    }
}

/// In each history, a returning partner takes a record from a parcel before its own changes have reached the
/// primary.
#[test]
fn promises_hold_when_both_partners_have_changed_a_deletion() {
    let (schedule, cancel) = (
        |site| Call(ScheduleDeletion, site),
        |site| Call(CancelDeletion, site),
    );
    let histories: [(Kind, &[Event]); 6] = [
        (Kind::Key, &[schedule(A), FailOver(B, A), cancel(A), schedule(B)]),
        (
            Kind::KmipObject,
            &[schedule(B), FailOver(B, A), cancel(B), Isolate(A), Wait],
        ),
        (
            Kind::KmipObject,
            &[Call(Revoke, A), schedule(B), FailOver(B, A), cancel(A)],
        ),
        (
            Kind::KmipObject,
            &[Call(Revoke, A), schedule(B), Isolate(B), cancel(B)],
        ),
        (
            Kind::KmipObject,
            &[FailOver(B, A), schedule(A), cancel(A), Call(Revoke, B)],
        ),
        (
            Kind::KmipObject,
            &[FailOver(B, A), schedule(B), FailOver(A, B), Dismiss(A)],
        ),
    ];

    for (kind, events) in histories {
        let events = [FailOver(A, B)].iter().chain(events);
        let history = History::play(Layout::PartnersAndWitness, kind, newest_level(), events);
        assert_eq!(history.judge(), Ok(()), "{:?}", history.events);
    }
}

/// The returning site has only a claim to ship, and the successor comes back while that site is down again.
#[test]
fn successor_erases_the_material_that_a_returning_partner_has_deleted() {
    let events = [
        FailOver(A, B),
        Call(Give, B),
        Isolate(B),
        Call(Revoke, A),
        Isolate(A),
    ];
    let history = History::play(
        Layout::PartnersAndWitness,
        Kind::ImportedMaterial,
        newest_level(),
        &events,
    );
    assert_eq!(history.judge(), Ok(()));
}

/// Site A returns with a change of its own, and learns of B's Destroy and of its recovery only from the
/// witness.
#[test]
fn recovery_from_a_parcel_opens_a_dispute_whose_adoption_keeps_a_later_compromise() {
    let (destroy, recover) = (
        |site| Call(ScheduleDeletion, site),
        |site| Call(CancelDeletion, site),
    );
    let diverged = [FailOver(A, B), destroy(A), recover(A)];
    let collected = [destroy(B), Isolate(B), Isolate(A), recover(B), Isolate(B)];
    let compromised = [Isolate(A), Call(Revoke, B), Reconnect];
    let play = |events: &[&[Event]]| {
        History::play(
            Layout::PartnersAndWitness,
            Kind::KmipObject,
            newest_level(),
            &events.concat(),
        )
    };
    assert!(play(&[&diverged, &collected]).lists(Told::Given(Access::Existence)));

    let mut state = play(&[&diverged, &collected, &compromised]).state(B).clone();
    let key = state.keys().next().unwrap().name;
    let [dispute] = state.disputes_of(key.into()) else {
        panic!("the object has no single dispute");
    };
    assert!(matches!(&dispute.value, Some(Value::KmipState(object)) if object.compromise_date.is_none()));

    let adoption = Command::SettleDisputes(SettleDisputes {
        record: key.into(),
        setting: None,
        adopts: true,
    });
    let proposal = Proposal::internal(state.log_time(), adoption);
    state.apply(u64::MAX, &proposal).result.unwrap();
    assert_eq!(state.kmip_object(&key).unwrap().1.state, KmipState::Compromised);
}

#[test]
fn only_forgotten_calls_are_excused() {
    let restored_twice = [
        Call(ScheduleDeletion, A),
        FailOver(A, B),
        Call(CancelDeletion, B),
        Restore(B, 0),
        Readmit,
        Restore(B, 4),
        Wait,
    ];
    let reversed_while_lost = [
        FailOver(A, B),
        Call(Revoke, A),
        Call(Give, A),
        Reconnect,
        Restore(A, 2),
    ];
    for events in [&restored_twice[..], &reversed_while_lost] {
        let history = play(Kind::Key, newest_level(), events);
        assert!(history.judge().is_err() && history.is_excused(), "{events:?}");
    }

    for (kind, events, _) in FAULTS {
        assert!(!play(kind, MANAGEMENT_LEVEL, events).is_excused(), "{events:?}");
    }
}
