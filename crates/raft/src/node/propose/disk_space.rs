//! Checks that the region has disk space for a proposal. The check must come before the append, because an
//! entry in the log can no longer be rejected.
//!
//! A proposal needs space on a majority of voters. One full disk blocks nothing: that node transfers
//! leadership away, and falls behind once its reserved space is used up. When a majority has only reserved
//! space left, only revocations are accepted.

mod revocations;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kms_proto::internal::raft::v1 as pb;
use kms_storage::Writable;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendResult};

use super::{Attempt, Core};
use crate::log_store::full_disk;
use crate::type_config::{NodeId, Payload, StoredMembership, TypeConfig};

/// The disk space reports of the nodes that responded recently. `None` means that the node has free space.
type Disks = BTreeMap<NodeId, Option<pb::FullDisk>>;

impl Core {
    /// The disk space report that this node sends to its leader.
    pub(crate) fn full_disk(&self) -> Option<pb::FullDisk> {
        full_disk(&self.log)
    }

    /// Appends a leader's entries. A node that is out of space stops before the first proposal and reports a
    /// partial success, so the leader sends the rest again. The node keeps voting and following the leader.
    pub(crate) async fn append_entries_that_fit(
        &self,
        mut rpc: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, RaftError<TypeConfig>> {
        let mut entries = rpc.entries.iter();
        let first_proposal = entries.position(|entry| matches!(entry.payload, Payload::Normal(_)));
        if let Some(fitting) = first_proposal
            && self.log.writable() == Writable::Membership
        {
            rpc.entries.truncate(fitting);
        }
        self.raft.append_entries(rpc).await
    }

    /// Rejects a proposal for which there is no disk space. Starts a leadership transfer if this node has
    /// less space than the majority.
    pub(super) fn check_disk_space(&self, proposal: &Bytes) -> Result<(), Attempt> {
        let mut disks = self.peers.disks.responded_within(2 * self.settings.lease());
        let own_id = self.local.node_id();
        disks.insert(own_id, self.full_disk());
        if disks.values().all(Option::is_none) {
            return Ok(());
        }

        let majority = writable_by_majority(&self.observed.membership.borrow(), &disks);
        let own = writable_on(disks.get(&own_id));
        // Full disks use up their reserves at about the same rate, so a transfer among them gains nothing
        // while this node can still propose.
        if own < majority && (majority == Writable::Everything || own < Writable::Removals) {
            self.start_leadership_transfer(&disks, majority);
            if own < Writable::Removals {
                let full = names_of_full(&disks);
                return Err(Attempt::LeaderDiskFull(format!(
                    "disk full: {full}; transferring leadership to another node"
                )));
            }
        }

        let accepted = match majority {
            Writable::Everything => return Ok(()),
            _ if majority >= self.space_needed(proposal) => return Ok(()),
            Writable::Revocations => {
                "only deletions, removals, policy changes and other revocations are accepted"
            }
            Writable::SmallRevocations => {
                "only deletions, removals, disabling and small policy changes are accepted"
            }
            Writable::Removals => "only deletions, removals and disabling are accepted",
            Writable::Accepted | Writable::Membership => "nothing can be changed",
        };
        let full = names_of_full(&disks);
        Err(Attempt::DiskFull(format!(
            "disk full: {full}; until space is freed, {accepted}"
        )))
    }

    fn space_needed(&self, bytes: &Bytes) -> Writable {
        let view = Arc::clone(&self.views.borrow());
        kms_encoding::decode_proposal(bytes).map_or(Writable::Everything, |proposal| {
            revocations::space_needed(&view.state, &proposal.command, bytes.len())
        })
    }

    /// Transfers leadership to a voter that can write at least `wanted`. A voter that is less fit to lead would
    /// only transfer it back.
    fn start_leadership_transfer(&self, disks: &Disks, wanted: Writable) {
        let own = self.link_report().fitness();
        let successor = self.best_successor(|id, fitness| {
            writable_on(disks.get(&id)) >= wanted && fitness.is_none_or(|fitness| fitness >= own)
        });
        let Some(to) = successor else {
            return;
        };
        if !self.peers.disks.begin_transfer_attempt() {
            return;
        }
        tracing::warn!(to, "this node's disk is full; transferring leadership");
        let raft = self.raft.clone();
        tokio::spawn(async move {
            if let Err(error) = raft.trigger().transfer_leader(to).await {
                tracing::info!(%error, "failed to transfer leadership");
            }
        });
    }
}

/// Lists the full data folders and their nodes, for error messages.
fn names_of_full(disks: &Disks) -> String {
    let full = disks.iter().filter_map(|(id, disk)| Some((id, disk.as_ref()?)));
    let names: Vec<String> = full
        .map(|(id, disk)| format!("{} of node {id}", disk.folder))
        .collect();
    names.join(", ")
}

/// What a node can still write, judging by its report. A node without a report accepts no proposals.
fn writable_on(disk: Option<&Option<pb::FullDisk>>) -> Writable {
    match disk {
        Some(None) => Writable::Everything,
        Some(Some(full)) if full.refuses_proposals => Writable::Accepted,
        Some(Some(full)) if full.refuses_policies => Writable::Removals,
        Some(Some(full)) if full.refuses_large_policies => Writable::SmallRevocations,
        Some(Some(_)) => Writable::Revocations,
        None => Writable::Membership,
    }
}

/// What a majority of each set of voters can still write.
///
/// A set without reports from a majority imposes no limit. Either the leader is new, or there is no quorum
/// and the proposal will fail anyway. Neither should be reported as a full disk.
fn writable_by_majority(membership: &StoredMembership, disks: &Disks) -> Writable {
    let of_set = |voters: &BTreeSet<NodeId>| {
        let mut all: Vec<Writable> = voters.iter().map(|id| writable_on(disks.get(id))).collect();
        all.sort_unstable_by(|a, b| b.cmp(a));
        let writable = all.get(voters.len() / 2).copied();
        writable.filter(|writable| *writable > Writable::Membership)
    };
    let sets = membership.membership().get_joint_config().iter();
    sets.filter_map(of_set).min().unwrap_or(Writable::Everything)
}

#[cfg(test)]
mod tests;
