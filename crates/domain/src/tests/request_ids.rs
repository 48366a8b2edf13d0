//! A retried request gets its stored reply. Stored replies are limited in age and number.

use super::test_region::{TestRegion, create_key, visible_rows};
use crate::limits::{ANSWER_RETENTION_MS, ANSWERS_PER_PRINCIPAL_MAX, ANSWERS_PER_PULSE_MAX};
use crate::vocabulary::Principal;
use crate::{Applied, Command, Guard, KmsError, Reply, RequestKey};

fn alice() -> Principal {
    principal("alice")
}

fn principal(name: &str) -> Principal {
    format!("arn:aws:iam::111122223333:user/{name}")
        .parse()
        .expect("principal")
}

fn request(operation: &str, id: &str, hash: u8) -> RequestKey {
    RequestKey {
        operation: operation.into(),
        id: id.into(),
        parameters_hash: [hash; 32],
    }
}

fn send(region: &mut TestRegion, caller: &Principal, request: RequestKey, command: Command) -> Applied {
    let mut proposal = region.proposal(command);
    proposal.principal = Some(caller.clone());
    proposal.request = Some(request);
    region.apply(&proposal)
}

#[test]
fn retry_returns_the_stored_reply_and_changes_nothing() {
    let mut region = TestRegion::new();
    let create = || Command::CreateKey(Box::new(create_key(1)));
    let first = send(&mut region, &alice(), request("CreateKey", "1", 7), create());
    let before = region.state.clone();
    // The retry carries a different key id, as it would if the node built the command again.
    let retry = Command::CreateKey(Box::new(create_key(2)));
    let second = send(&mut region, &alice(), request("CreateKey", "1", 7), retry);
    assert_eq!(first.result, second.result);
    assert_eq!((second.changes.len(), second.effects.len()), (0, 0));
    assert_eq!(region.state, before);
    let request_key = request("CreateKey", "1", 7);
    assert_eq!(
        region.state.cached_reply(&alice(), &request_key),
        Some(first.result)
    );
}

#[test]
fn retry_gets_its_reply_even_if_its_guard_is_stale() {
    let mut region = TestRegion::new();
    let name = region.create(1);
    let read = region.key(name).revisions.authz;
    let mut proposal = region.proposal(Command::DisableKey(name));
    proposal.principal = Some(alice());
    proposal.request = Some(request("DisableKey", "1", 0));
    proposal.guard = Guard {
        keys: vec![(name, Some(read))],
        ..Guard::default()
    };
    assert_eq!(region.apply(&proposal).result, Ok(Reply::Done));
    assert_eq!(region.apply(&proposal).result, Ok(Reply::Done));
}

#[test]
fn request_id_reused_with_other_parameters_is_refused() {
    let mut region = TestRegion::new();
    let name = region.create(1);
    let disable = || Command::DisableKey(name);
    send(&mut region, &alice(), request("DisableKey", "1", 7), disable());
    let reused = send(&mut region, &alice(), request("DisableKey", "1", 8), disable());
    assert_eq!(reused.result, Err(KmsError::RequestIdReused));
}

#[test]
fn request_id_is_scoped_to_its_principal_and_operation() {
    let mut region = TestRegion::new();
    let name = region.create(1);
    send(
        &mut region,
        &alice(),
        request("DisableKey", "1", 7),
        Command::DisableKey(name),
    );
    let enabled = send(
        &mut region,
        &alice(),
        request("EnableKey", "1", 8),
        Command::EnableKey(name),
    );
    assert_eq!(enabled.result, Ok(Reply::Done));
    let bob = principal("bob");
    let disabled = send(
        &mut region,
        &bob,
        request("DisableKey", "1", 9),
        Command::DisableKey(name),
    );
    assert_eq!((disabled.result, disabled.changes.len()), (Ok(Reply::Done), 2));
}

#[test]
fn refusal_is_not_stored_for_retries() {
    let mut region = TestRegion::new();
    let name = super::test_region::key_name(1);
    let refused = send(
        &mut region,
        &alice(),
        request("EnableKey", "1", 0),
        Command::EnableKey(name),
    );
    assert!(refused.result.is_err() && refused.changes.is_empty());
    region.create(1);
    let done = send(
        &mut region,
        &alice(),
        request("EnableKey", "1", 0),
        Command::EnableKey(name),
    );
    assert_eq!(done.result, Ok(Reply::Done));
}

#[test]
fn ids_and_operation_names_are_bounded() {
    let mut region = TestRegion::new();
    let name = region.create(1);
    let long = "x".repeat(129);
    let bad = [
        request("DisableKey", "", 0),
        request("DisableKey", &long, 0),
        request(&long, "1", 0),
    ];
    for request in bad {
        let refused = send(&mut region, &alice(), request, Command::DisableKey(name));
        assert_eq!(
            refused.result.expect_err("refused").exception(),
            "ValidationException"
        );
    }
}

#[test]
fn stored_replies_expire_after_ten_minutes_in_bounded_batches() {
    let mut region = TestRegion::new();
    let name = region.create(1);
    let many = ANSWERS_PER_PULSE_MAX + 10;
    for number in 0..many {
        let request_key = request("EnableKey", &number.to_string(), 0);
        send(&mut region, &alice(), request_key, Command::EnableKey(name));
    }
    region.now = region.now.plus_ms(ANSWER_RETENTION_MS - 1);
    region.pulse();
    assert_eq!(region.state.answer_count_of(&alice()), many);
    region.now = region.now.plus_ms(1);
    region.pulse();
    assert_eq!(region.state.answer_count_of(&alice()), 10);
    assert!(region.state.wants_pulse(region.now));
    region.pulse();
    assert_eq!(region.state.answer_count_of(&alice()), 0);
    assert!(!region.state.wants_pulse(region.now));
}

#[test]
fn stored_replies_are_limited_per_principal() {
    let mut region = TestRegion::new();
    let name = region.create(1);
    let bob = principal("bob");
    send(
        &mut region,
        &bob,
        request("EnableKey", "bob", 0),
        Command::EnableKey(name),
    );
    let visible = visible_rows(&region.state);
    for number in 0..ANSWERS_PER_PRINCIPAL_MAX + 5 {
        let request_key = request("EnableKey", &number.to_string(), 0);
        send(&mut region, &alice(), request_key, Command::EnableKey(name));
    }
    assert_eq!(region.state.answer_count_of(&alice()), ANSWERS_PER_PRINCIPAL_MAX);
    for (number, kept) in [
        (0, false),
        (4, false),
        (5, true),
        (ANSWERS_PER_PRINCIPAL_MAX + 4, true),
    ] {
        let request_key = request("EnableKey", &number.to_string(), 0);
        assert_eq!(
            region.state.cached_reply(&alice(), &request_key).is_some(),
            kept,
            "{number}"
        );
    }
    assert_eq!(region.state.answer_count_of(&bob), 1);
    assert_eq!(visible_rows(&region.state), visible);
}
