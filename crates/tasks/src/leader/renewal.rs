//! Renews the HPKE key that other regions use to encrypt key material for this region.
//!
//! The old key can still decrypt. Peer regions fetch the new key, and accept it if the pinned signing key has
//! signed it.

use super::{Leader, propose};
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Command, Guard, State};
use kms_keyring::HPKE_VALIDITY_DAYS;

/// The key is renewed halfway through its validity, which leaves peers the other half to fetch the new one.
const RENEW_BEFORE_DAYS: u32 = HPKE_VALIDITY_DAYS / 2;

/// Generates and proposes the next HPKE key if the current one is halfway through its validity in log time.
pub(super) async fn renew_hpke_key(leader: &Leader) {
    let view = leader.raft.view();
    let Some(log_time) = renewal_time(&view.state) else {
        return;
    };
    match leader.keyring.next_hpke_key(&view.state, log_time) {
        Ok(row) => {
            tracing::info!(id = row.id, "renewing the region's HPKE key");
            propose(leader, Guard::default(), Command::AddHpkeKey(Box::new(row))).await;
        }
        Err(error) => tracing::warn!(%error, "cannot generate a new HPKE key"),
    }
}

/// Returns the log time if the key is due for renewal.
fn renewal_time(state: &State) -> Option<Timestamp> {
    let region = state.region()?;
    let row = state.hpke_key(region.hpke_key)?;
    let due = region.log_time.plus_days(RENEW_BEFORE_DAYS) > row.valid_until;
    due.then_some(region.log_time)
}
