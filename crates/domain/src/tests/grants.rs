//! Grants are found through an index, without scanning all grants of a key.

use crate::limits::ENDED_RANGES_PER_KEY_MAX;
use crate::model::grant::{EndedGrants, Grant, GrantConstraint, GrantPrincipal};
use crate::model::key::KeyName;
use crate::model::rows::Row;
use crate::multi_region::grants::has_room_for;
use crate::state::GrantQuery;
use crate::vocabulary::{AccountId, EncryptionContext, GrantId, GrantOperation, KeyId, Timestamp};
use crate::{Changes, State};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

fn pairs(volume: u8) -> BTreeMap<String, String> {
    [("app".into(), "db".into()), ("volume".into(), volume.to_string())].into()
}

fn grant(volume: u8) -> Grant {
    Grant {
        key: KeyName::FIRST,
        id: GrantId([volume; 32]),
        name: String::new(),
        creation_date: Timestamp(0),
        grantee: principal("volumes"),
        retiring: None,
        issuing_account: AccountId::FIRST,
        operations: [GrantOperation::Decrypt].into(),
        constraint: Some(GrantConstraint {
            is_subset: true,
            context: pairs(volume),
        }),
    }
}

fn principal(arn: &str) -> GrantPrincipal {
    GrantPrincipal {
        arn: arn.into(),
        id: None,
    }
}

fn state_with(grants: impl IntoIterator<Item = Grant>) -> State {
    let mut changes = Changes::none();
    for grant in grants {
        changes.put(Row::Grant(Arc::new(grant)));
    }

    let mut state = State::default();
    state.write(changes.into_parts().0);
    state
}

#[test]
fn grant_lookup_examines_only_the_matching_grant() {
    let state = state_with((0..200).map(grant));
    for (volume, more) in (0..210).flat_map(|volume| [(volume, 0), (volume, 1), (volume, 20)]) {
        let mut context = pairs(volume);
        context.extend((0..more).map(|at| (format!("more-{at}"), String::new())));
        let context = EncryptionContext::new(context).expect("a context");
        let looked_at = Cell::new(0);
        let fits = |grant: &Grant| {
            looked_at.set(looked_at.get() + 1);
            grant.constraint.iter().all(|wants| wants.fits(&context))
        };
        let has = |operation| {
            let sought = || GrantQuery::new([operation].into_iter()).with_pairs(context.pairs(), true);
            state.has_grant("volumes", KeyName::FIRST, sought, fits)
        };
        assert_eq!(has(GrantOperation::Decrypt), volume < 200);
        assert!(!has(GrantOperation::Encrypt));
        assert_eq!(looked_at.get(), u8::from(volume < 200));
    }
}

#[test]
fn grant_lookup_finds_exactly_the_constraints_that_fit() {
    // Each bit of the number selects a pair.
    let selected = |number: u8| -> BTreeMap<String, String> {
        let bits = (0..8_u8).filter(|bit| (number >> bit) & 1 == 1);
        bits.map(|bit| (format!("pair-{bit}"), String::new())).collect()
    };
    let numbers = || (0..=u8::MAX).step_by(3);
    let is_subset = |number: u8| number.is_multiple_of(2);
    let state = state_with(numbers().map(|number| Grant {
        constraint: Some(GrantConstraint {
            is_subset: is_subset(number),
            context: selected(number),
        }),
        ..grant(number)
    }));

    for request in 0..=u8::MAX {
        let context = EncryptionContext::new(selected(request)).expect("a context");
        let query =
            || GrantQuery::new([GrantOperation::Decrypt].into_iter()).with_pairs(context.pairs(), true);
        let examined = RefCell::new(Vec::new());
        state.has_grant("volumes", KeyName::FIRST, query, |grant| {
            examined.borrow_mut().push(grant.id.0[0]);
            false
        });

        let mut examined = examined.into_inner();
        examined.sort_unstable();
        let fitting: Vec<u8> = numbers()
            .filter(|&number| number == request || (is_subset(number) && number & request == number))
            .collect();
        assert_eq!(examined, fitting, "{request:08b}");
    }
}

#[test]
fn listing_by_grantee_yields_only_its_grants() {
    let state = state_with((0..200_u8).map(|volume| Grant {
        grantee: principal(&format!("team-{}", volume % 50)),
        ..grant(volume)
    }));
    let listed = |after: Option<GrantId>| -> Vec<u8> {
        let grants = state.grants_to(KeyName::FIRST, "team-7", after);
        grants.map(|grant| grant.id.0[0]).collect()
    };

    assert_eq!(listed(None), [7, 57, 107, 157]);
    assert_eq!(listed(Some(GrantId([57; 32]))), [107, 157]);
}

#[test]
fn listing_retirable_grants_examines_a_hidden_key_once() {
    let visible = KeyName {
        key_id: KeyId::uuid([7; 16]),
        ..KeyName::FIRST
    };
    let state = state_with((0..200_u8).map(|volume| Grant {
        key: if volume < 198 { KeyName::FIRST } else { visible },
        retiring: Some(principal("operator")),
        ..grant(volume)
    }));

    let examined = Cell::new(0);
    let is_visible = |key: &KeyName| {
        examined.set(examined.get() + 1);
        *key == visible
    };
    assert_eq!(state.grants_retirable_by("operator", None, is_visible).count(), 2);
    assert_eq!(examined.get(), 3);
}

#[test]
fn quota_of_ended_ranges_stops_only_new_ranges_that_revoke_nothing() {
    let only = |id: GrantId| EndedGrants::only(KeyName::FIRST, id);
    let numbered = |number: u64| {
        let mut id = [0; 32];
        id[24..].copy_from_slice(&number.to_be_bytes());
        only(GrantId(id))
    };
    let live = only(grant(7).id);
    let unknown = only(grant(8).id);

    let mut state = state_with([grant(7)]);
    for number in 0..ENDED_RANGES_PER_KEY_MAX {
        assert!(has_room_for(&state, unknown));
        let row = Row::EndedGrants(Arc::new(numbered(2 * number)));
        state.write_row(row.key(), Some(row));
    }

    assert!(!has_room_for(&state, unknown));
    assert!(has_room_for(&state, live));
    assert!(has_room_for(&state, numbered(1)));
}
