//! Restores a region: writes its state to one node's empty data folder, as a new incarnation that starts
//! fenced.

use super::contents::{Contents, ContentsError, Origin};
use super::seal_changes::restore_seals;
use super::store::settle;
use kms_crypto::wrap::RootKeyId;
use kms_domain::model::backup::SettledHistory;
use kms_domain::model::command::SettleLostRevocation;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Command, Proposal, State};
use kms_keyring::seal::offline::seals_of;
use kms_platform::config::Config;
use kms_platform::data_folder::rebuild::{self, Rebuild};
use kms_platform::data_folder::{log_options, owner};
use kms_raft::{MemberStatus, NodeId, member_ids, used_disks, write_restored_state};
use kms_seal::Seal;
use kms_service::audit::TrailStart;
use kms_storage::DataFolder;
use kms_text::{count, escape_for_terminal};
use kms_trail::{GENERATION_MAX, Hex, Note, writer_id};
use std::path::Path;

/// A summary of a completed restore.
#[derive(Debug)]
pub struct Restored {
    /// The log time of the state.
    pub as_of: Timestamp,
    /// The number of keys in the state.
    pub keys: usize,
    /// The revocations that only the audit archive had, and that were applied.
    pub applied: Vec<String>,
    /// How the node's new audit trail begins.
    pub trail: TrailStart,
    /// A warning for the operator about restored access that may have been revoked since.
    pub access_warning: String,
    /// A description of which former nodes' audit trails were kept.
    pub audit_trails: String,
    /// The root key of the restored region.
    pub root_key: RootKeyId,
    /// The node's seals of that key.
    pub seals: Vec<Seal>,
    /// Notes for the operator about seals that were removed, or may have been.
    pub seal_notes: Vec<String>,
}

/// The node on which a region is restored.
pub struct Destination {
    /// The Raft address at which other nodes reach it.
    pub address: String,
    /// The lowest generation that its disk may get.
    pub generation_min: u32,
    /// Whether the node is still writing an old audit trail, so that the caller must start [`Restored::trail`].
    pub is_running: bool,
}

/// Restores the region's state into the configured data folder, which must be empty.
///
/// # Errors
/// See [`ContentsError`]. An interrupted restore can be run again.
pub async fn restore(
    config: &Config,
    contents: Contents,
    destination: Destination,
    now: Timestamp,
) -> Result<Restored, ContentsError> {
    let node = seals_of(config);
    contents.verify_secrets()?;
    let Contents {
        replay,
        origin,
        keyring,
        seals,
        mut settled,
        later,
    } = contents;
    let is_newest = later.is_newest(config, &replay, &origin);
    let examined = later.exchanges.clone();
    let lost_revocations = later.finish(config, &replay, &origin).await;
    let mut state = replay.state;
    let log_index = replay.last.index;
    let members = replay.members;
    let saved_region = state.region().cloned();

    let survivor = match &origin {
        Origin::Survivor(folder) => Some(folder.as_path()),
        Origin::Backup(_) => {
            state.release_waiting_materials();
            None
        }
    };

    let generation = new_generation(config.node_id, &used_disks(&members)?, destination.generation_min)?;

    let former_key = keyring.signing_key(&state);
    let former_key = former_key.map_err(|error| ContentsError::Refused(error.to_string()))?;
    let former_members = member_ids(&members)?.into_iter();
    let trail = TrailStart {
        writer: writer_id(config.node_id, generation),
        survivor: survivor.map(Path::to_owned),
        unsigned_writer: None,
        notes: vec![Note::RegionRestored {
            former_nodes: former_members
                .map(|(node_id, generation)| writer_id(node_id, generation))
                .collect(),
            former_key: Hex(*former_key.verifying_key().as_bytes()),
            log_index: Some(log_index),
        }],
    };

    if let Some(region) = state.region() {
        settled.push(SettledHistory {
            incarnation: region.incarnation,
            last_index: log_index,
            is_ancestor: true,
        });
        state.settle_histories(settle(region, settled));
    }

    let incarnation = keyring.generate_incarnation(&state, now)?;
    let mut state = state
        .restored_as(&incarnation)
        .ok_or_else(|| ContentsError::Inconsistent("the region was never bootstrapped".to_owned()))?;
    state.prepare_comparison(is_newest, examined);
    state.store_lost_revocations(lost_revocations);
    let applied = apply_accepted_revocations(&mut state, log_index, now);

    let disk = DataFolder::begin_restore(
        &config.data_dir,
        &owner(config),
        generation,
        &keyring,
        log_options(&config.data_dir),
    )?;

    // The seals are stored after the folder has proved to be empty, and before the state that needs them.
    let root = keyring.root();
    let is_of_root = |seal: &Seal| seal.root_key == root.id();
    let seal_notes = restore_seals(config, saved_region.as_deref(), &node, seals, &root).await?;

    let audit_trails = if destination.is_running {
        Ok(String::new())
    } else {
        trail.begin(config, now.0).await
    };
    if generation > 0 {
        rebuild::record(&config.data_dir, Rebuild::Restored)
            .map_err(|error| ContentsError::File(config.data_dir.clone(), error))?;
    }
    let restored = Restored {
        audit_trails: audit_trails
            .map_err(|error| ContentsError::Refused(format!("cannot begin the audit trail: {error}")))?,
        as_of: state.region().and_then(|region| region.as_of).unwrap_or_default(),
        keys: state.key_count(),
        trail,
        access_warning: access_warning(&state, &applied),
        root_key: root.id(),
        seals: node.list()?.into_iter().filter(is_of_root).collect(),
        seal_notes,
        applied,
    };

    let writing = tokio::task::spawn_blocking(move || {
        write_restored_state(&disk, &state, log_index, &members, &destination.address)?;
        disk.end_restore()
    });
    writing
        .await
        .map_err(|error| ContentsError::Refused(error.to_string()))??;
    Ok(restored)
}

/// Chooses a generation with which the restored node's trail has a higher id than all earlier ones. A verifier relies on
/// that to tell which trails the region's former key may have signed.
fn new_generation(node_id: NodeId, used: &[MemberStatus], least: u32) -> Result<u32, ContentsError> {
    let is_new_id = used
        .iter()
        .all(|disk| writer_id(disk.node_id, disk.generation) < node_id);
    let newest = used.iter().map(|disk| disk.generation).max().unwrap_or(0);

    let generation = least.max(if is_new_id { 0 } else { newest + 1 });
    if generation > GENERATION_MAX {
        return Err(ContentsError::Refused(format!(
            "a region's disks cannot have more than {GENERATION_MAX} generations"
        )));
    }
    Ok(generation)
}

/// Applies the revocations that need no operator, and describes them. The leader applies those that must wait for a peer.
fn apply_accepted_revocations(state: &mut State, log_index: u64, now: Timestamp) -> Vec<String> {
    let accepted: Vec<_> = state.accepted_revocations().cloned().collect();
    let mut applied = Vec::new();
    for row in accepted {
        if row.revocation.obstacle(state).is_some() {
            continue;
        }
        let description = row.revocation.describe(state);
        let command = Command::SettleLostRevocation(SettleLostRevocation {
            id: row.id,
            applies: true,
        });
        if state
            .apply(log_index, &Proposal::internal(now, command))
            .result
            .is_ok()
        {
            applied.push(description);
        }
    }
    applied
}

fn access_warning(state: &State, applied: &[String]) -> String {
    let mut lines =
        vec!["Warning: access that was revoked after this state was saved is in force again.".to_owned()];
    lines.extend(state.restored_access().iter().map(|access| {
        let remedy = if access.corrected_by_peers {
            "peer regions correct that at readmission"
        } else {
            "check manually"
        };
        format!(
            "  {}: {}, which may have been {} since; {remedy}",
            access.kind, access.count, access.risk
        )
    }));
    let blocks = match state.peers().next() {
        Some(_) => "Blocks that were added since return from the peer regions that have stored them.",
        None => "Blocks that were added since are lost: add them again.",
    };
    lines.push(format!("{blocks} `kmsctl disaster review` lists all this again."));

    if !applied.is_empty() {
        let revocations = count(applied.len(), "revocation");
        lines.push(format!(
            "\nApplied {revocations} that only the audit archive had:"
        ));
        lines.extend(
            applied
                .iter()
                .map(|action| format!("  {}", escape_for_terminal(action))),
        );
    }

    let lost = state.outstanding_revocations(None).count();
    if lost > 0 {
        lines.push(format!(
            "\nThe list of lost revocations has {}. `kmsctl disaster revocations list` shows it. Apply or \
             discard each item before you lift the fence.",
            count(lost, "item")
        ));
    }
    lines.join("\n")
}
