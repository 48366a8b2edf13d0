//! The passes that follow every handler. Each checks or completes the pending changes, so that no handler can
//! forget its rule.
//!
//! A pass sees the state before the command, and the changes of the handler and of the earlier passes. Each
//! runs once, so it must follow those that write what it reads. Released logs are replayed in this order, and
//! a different one therefore needs a new feature level.

use crate::commands::kmip::request_dropped_replicas;
use crate::commands::protection::keep_protected;
use crate::commands::recovery::merged_changes::record_merged_changes;
use crate::commands::recovery::settle_rolled_back::remove_repeated_changes;
use crate::multi_region::edits::record_edits;
use crate::multi_region::grants::queue::queue_changed_grants;
use crate::multi_region::grants::senders::record_former_primaries;
use crate::multi_region::keys::deletions::restart_waiting_periods;
use crate::multi_region::keys::kmip::release_confirmed_objects;
use crate::multi_region::keys::linking::keep_linked;
use crate::multi_region::outbox::ship_awaited_first;
use crate::multi_region::parcel_queue::queue_for_recipients;
use crate::rules::backup::track_waiting_materials;
use crate::{Changes, KmsError, Proposal, State};

/// Runs every pass on a handler's `changes`. Only the first two can reject the command.
pub(super) fn run_passes(
    state: &State,
    log_index: u64,
    proposal: &Proposal,
    changes: &mut Changes,
) -> Result<(), KmsError> {
    let command = &proposal.command;

    // Independent: only a handler creates a key.
    state.check_strands_no_key(changes)?;

    // Needs no other pass. It rebuilds a key's link from the stored row, so it would undo the work of an
    // earlier pass on that link. It also adds keys to the changes, such as the one that an alias names.
    keep_linked(state, command, changes)?;

    // Needs no other pass: only a handler drops a replica.
    request_dropped_replicas(state, log_index, changes);

    // Follows `keep_linked`, because it can add a disable to a link, and must see the keys that were added.
    keep_protected(state, log_index, command, changes);

    // Follows `keep_protected`, which restarts a waiting period itself when the key's owner is dismissed.
    // This pass skips a deletion that has already changed.
    restart_waiting_periods(state, changes);

    // Follows `keep_linked` and `keep_protected`, because it compares the rolled-back changes with the key's
    // linked settings and replicas.
    remove_repeated_changes(state, changes);

    // Follows `keep_linked`, because it writes to the link.
    record_former_primaries(state, changes);

    // Follows `keep_protected`, which gives a new key its owner and requests the copies that receive grants.
    queue_changed_grants(state, changes);

    // Follows `request_dropped_replicas`, because the number of copies that an object needs can depend on
    // its replicas, including those that were just requested again.
    release_confirmed_objects(state, changes);

    // Follows `keep_linked`, which completes the settings that it compares, and `keep_protected`, whose newly
    // protected keys need a history. An edit carries the key's final shared revision, which those two,
    // `request_dropped_replicas` and `restart_waiting_periods` can raise.
    record_edits(state, command, changes);

    // Independent: no other pass creates a key, or uses the `authz` revision of a new one.
    changes.start_authz_revisions_at(log_index, |key| state.key(key).is_none());

    // Independent: only a handler writes a material, and no other pass reads the rows that this one writes.
    track_waiting_materials(state, log_index, changes);

    // Follows `keep_protected`, because it reads a key's disables. For the commands that it examines, no
    // other pass changes what it compares.
    record_merged_changes(state, proposal, changes);

    // Follows every pass that writes a key, an IAM resource or the outbox. It selects from the outbox entries
    // of this command, and compares their rows with the stored ones.
    queue_for_recipients(state, log_index, proposal, changes);

    // Follows the passes that write the outbox, because it selects from those entries too. They are the four
    // that raise the shared revision, and `queue_changed_grants`. It adds only effects.
    ship_awaited_first(state, proposal, changes);

    Ok(())
}
