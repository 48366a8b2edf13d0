//! Key states, and the operations that each state allows.
//!
//! `table.rs` holds the table of operations by state. `usable.rs` turns a cell of that table into an error,
//! or into a [`UsableKey`], which proves that the key's state was checked.

mod table;
pub(crate) mod usable;

pub use crate::model::key_state::KeyState;
pub use table::{Ability, Refusal, Verdict, verdict};
pub use usable::{UsableKey, check_state};

use crate::State;
use crate::model::key::Key;
use crate::vocabulary::ConnectionState;

impl State {
    /// The state that DescribeKey reports and that operations are checked against. A key whose custom key
    /// store is not connected is Unavailable, unless it is pending deletion.
    pub fn key_state(&self, key: &Key) -> KeyState {
        match self.key_store_of(key) {
            Some(store) if store.state != ConnectionState::Connected && key.deletion.is_none() => {
                KeyState::Unavailable
            }
            _ => key.state(),
        }
    }
}
