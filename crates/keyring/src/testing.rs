//! States for the tests of other crates.

// A panic is how a test fails.
#![allow(clippy::unwrap_used)]

use crate::Keyring;
use kms_crypto::wrap::RootKey;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Command, Guard, Proposal, State};
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;

/// The state of a region that has just been bootstrapped.
pub fn bootstrapped_state() -> State {
    bootstrapped_state_with_keyring().0
}

/// The state of a newly bootstrapped region, with the keyring that unwraps its keys.
pub fn bootstrapped_state_with_keyring() -> (State, Keyring) {
    let keyring = Keyring::new(RootKey::generate(&mut UnwrapErr(SysRng)));
    let region = "us-east-1".parse().unwrap();
    let now = Timestamp(1_700_000_000_000);
    let bootstrap = keyring.generate_bootstrap("local", &region, now, 1).unwrap();
    let proposal = Proposal {
        time: now,
        principal: None,
        request: None,
        guard: Guard::default(),
        command: Command::Bootstrap(bootstrap),
    };
    let mut state = State::default();
    assert!(state.apply(1, &proposal).result.is_ok());
    (state, keyring)
}
