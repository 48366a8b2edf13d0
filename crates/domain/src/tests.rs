//! Unit tests that specify the state machine by applying commands to the state of one region.

mod aliases;
mod any_command;
mod any_identity;
mod any_message;
mod deletion;
mod fit_to_state;
mod grants;
mod iam;
mod identities;
mod importing;
mod importing_multi_region;
mod key_usage;
mod keys;
mod log_time;
mod named_rules;
mod properties;
mod replicating;
mod request_ids;
mod resolving;
mod restore;
mod rotating;
mod state_table;
mod tags;
pub(crate) mod test_region;
