//! Calls the handler of a command.

use super::Outcome;
use super::aliases::{at_successor, copy_peer_aliases, create_alias, delete_alias, update_alias};
use super::backup;
use super::council::{adopt_resolution, ballots};
use super::grants::{create_grant, end_grant, replication};
use super::identities::{
    block_identity, create_access_key, create_account, delete_access_key, delete_account, put_iam_resource,
    put_provider_keys, record_last_uses, set_access_key_status, set_account_status,
};
use super::import::{delete_imported_key_material, import_key_material, put_import_parameters};
use super::key_hierarchy;
use super::key_stores::{
    connect_key_store, count_encryptions, create_key_in_store, create_key_store, delete_key_store,
    update_key_store,
};
use super::keys::{
    adopt_key, cancel_key_deletion, create_key, create_service_key, disable_key, enable_key, put_key_policy,
    read_through, record_key_usage, recover_key, schedule_key_deletion, tag_resource, untag_resource,
    update_key_description,
};
use super::messages::{accept_identity, accept_shipment, record_identity_receipt, record_receipt};
use super::multi_region::{link_key, replicate_key, update_primary_region};
use super::parcels::{accept_parcel, change_peer_key, holding, sending};
use super::proxy_stores;
use super::recovery::{
    abandon_replicas, exclude_replicas, join_council, lift_fence, list_lost_revocations, record_predecessor,
    record_return, record_rollback, remake_replicas, restore_blocks, settle_disputes, settle_loss,
    settle_lost_revocation, settle_rolled_back, suspend_failover, take_homes,
};
use super::regions::{
    add_hpke_key, bootstrap, mark_all_dirty, pair_region, pulse, put_endpoints, raise_feature_level,
    renew_peer_hpke_key, unpair_region, update_peer_blocks,
};
use super::rotation::{
    disable_key_rotation, enable_key_rotation, rotate_key_automatically, rotate_key_on_demand,
    rotate_to_imported_material,
};
use super::{kmip, kmip_regions, protection, revocation_lists};
use crate::{Command, Proposal, State};

/// Calls a handler, passing the whole proposal if the command table specifies that.
macro_rules! call_handler {
    ($state:ident, $proposal:ident, $command:ident, $module:ident, $handler:ident, proposal) => {
        $module::$handler($state, $proposal, $command)
    };
    ($state:ident, $proposal:ident, $command:ident, $module:ident, $handler:ident,) => {
        $module::$handler($state, $command)
    };
}

macro_rules! dispatch {
    ($(
        $(#[$doc:meta])* $level:literal $access:ident $name:ident($content:ty) $(in $message:ident)?
            $({ $($field:ident),+ })? by $module:ident::$handler:ident($($proposal_argument:ident)?);
    )+) => {
        /// Calls the handler of the proposal's command.
        pub(crate) fn dispatch(state: &State, proposal: &Proposal) -> Outcome {
            match &proposal.command {
                $(Command::$name(command) => {
                    call_handler!(state, proposal, command, $module, $handler, $($proposal_argument)?)
                })+
            }
        }
    };
}

crate::every_command!(dispatch);
