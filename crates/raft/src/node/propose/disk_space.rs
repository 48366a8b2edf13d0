//! Whether the region's disks have room for a proposal, decided before it enters the log: what is in a log cannot be
//! refused any more.
//!
//! A proposal needs room on a majority. One node with a full disk stops nobody: it gives up the lead, and falls behind when
//! what it keeps aside is used up. When a majority has only that, what takes rights away is accepted and nothing else.

mod revocations;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kms_proto::internal::raft::v1 as pb;
use kms_proto::protocol_text::disk_full;
use kms_storage::Writable;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};

use super::{Attempt, Core};
use crate::log_store::full_disk;
use crate::type_config::{NodeId, Payload, StoredMembership, TypeConfig};

/// The full disks among those that were heard of.
type Disks = BTreeMap<NodeId, Option<pb::FullDisk>>;

impl Core {
    /// What this node tells its leader of its disk.
    pub(crate) fn full_disk(&self) -> Option<pb::FullDisk> {
        full_disk(&self.log)
    }

    /// Takes what a leader sends, but for the proposals that this node has no room for: the leader sends them again. The
    /// node goes on voting and being led.
    pub(crate) async fn append_entries_that_fit(
        &self,
        mut rpc: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RaftError<TypeConfig>> {
        let mut entries = rpc.entries.iter();
        let first_proposal = entries.position(|entry| matches!(entry.payload, Payload::Normal(_)));
        let Some(fitting) = first_proposal.filter(|_| self.log.writable() == Writable::Membership) else {
            return self.raft.append_entries(rpc).await;
        };
        rpc.entries.truncate(fitting);
        let taken = rpc.entries.last().map(|entry| entry.log_id).or(rpc.prev_log_id);
        Ok(match self.raft.append_entries(rpc).await? {
            AppendEntriesResponse::Success => AppendEntriesResponse::PartialSuccess(taken),
            refused => refused,
        })
    }

    /// Refuses a proposal for which there is no room.
    pub(super) fn check_disk_space(&self, proposal: &Bytes) -> Result<(), Attempt> {
        let mut disks = self.peers.disks.responded_within(2 * self.settings.lease());
        let own_id = self.local.node_id();
        disks.insert(own_id, self.full_disk());
        if disks.values().all(Option::is_none) {
            return Ok(());
        }
        let majority = writable_by_majority(&self.observed.membership.borrow(), &disks);
        let own = writable_on(disks.get(&own_id));
        if own < majority {
            self.start_leadership_transfer(&disks, majority);
            if own < Writable::KeptAside {
                let full = names_of_full(&disks);
                return Err(Attempt::LeaderDiskFull(disk_full(&format!(
                    "{full}; transferring leadership to another node"
                ))));
            }
        }
        let accepted = match majority {
            Writable::Everything => return Ok(()),
            Writable::KeptAside if self.may_use_reserve(proposal) => return Ok(()),
            Writable::KeptAside => {
                "only deletions, removals, policy changes and other revocations are accepted"
            }
            Writable::Accepted | Writable::Membership => "nothing can be changed",
        };
        let full = names_of_full(&disks);
        Err(Attempt::DiskFull(disk_full(&format!(
            "{full}; until space is freed, {accepted}"
        ))))
    }

    fn may_use_reserve(&self, proposal: &Bytes) -> bool {
        let view = Arc::clone(&self.views.borrow());
        let proposal = kms_encoding::decode_proposal(proposal);
        proposal.is_ok_and(|proposal| revocations::may_use_reserve(&view.state, &proposal.command))
    }

    /// Lets another node lead that has more room, the one whose log is the longest.
    fn start_leadership_transfer(&self, disks: &Disks, wanted: Writable) {
        let metrics = self.raft.metrics();
        let replication = metrics.borrow_watched().replication.clone();
        let others = replication.into_iter().flatten();
        let others =
            others.filter(|(id, _)| *id != self.local.node_id() && writable_on(disks.get(id)) >= wanted);
        let Some((to, _)) = others.max_by_key(|(_, matched)| matched.as_ref().map(|id| id.index)) else {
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

/// The folders of full disks, as an operator looks for them.
fn names_of_full(disks: &Disks) -> String {
    let full = disks.iter().filter_map(|(id, disk)| Some((id, disk.as_ref()?)));
    let names: Vec<String> = full
        .map(|(id, disk)| format!("{} of node {id}", disk.folder))
        .collect();
    names.join(", ")
}

/// The room that a node has for proposals; a silent one takes none.
fn writable_on(disk: Option<&Option<pb::FullDisk>>) -> Writable {
    match disk {
        Some(None) => Writable::Everything,
        Some(Some(full)) if !full.takes_nothing => Writable::KeptAside,
        Some(Some(_)) => Writable::Accepted,
        None => Writable::Membership,
    }
}

/// The room that a majority has at least, of each set of voters. While no majority was heard of, its lead is new, or it
/// will not answer the proposal either: that is no lack of room.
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
