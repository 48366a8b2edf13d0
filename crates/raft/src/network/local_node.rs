//! This node's identity in internal calls, and the checks of a peer's identity.
//!
//! TLS verifies the certificate. This module verifies the disk behind it: the cluster, the store id, and the
//! boot count and nonce. A boot count lower than one seen before reveals an old copy of the disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kms_proto::internal::raft::v1 as pb;
use kms_storage::{DataFolder, PeerPresence, PeerRefused, StoreId};
use tokio::sync::watch;

use super::exclusion::{Exclusion, MembershipReports};
use super::old_members::OldMembers;
use crate::state_machine::View;
use crate::type_config::NodeId;
use crate::wire::store_id_from_pb;

/// The identity in a peer's certificate. The server's TLS layer adds it to the extensions of every request on
/// the raft listener. A request without it is rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallingNode {
    /// Region named by the certificate.
    pub region: String,
    /// Node named by the certificate.
    pub node_id: NodeId,
}

/// Why a peer is rejected. The text is safe to send to the peer: it contains only ids and counts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub(crate) struct PeerRejection {
    pub(crate) text: String,
    /// Set if the peer's disk is an old copy: the highest boot count seen for that store.
    pub(crate) seen_boot_count: Option<u64>,
    /// Whether the node id belongs to a different store.
    pub(crate) other_disk: bool,
}

impl PeerRejection {
    fn plain(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            seen_boot_count: None,
            other_disk: false,
        }
    }
}

impl From<PeerRefused> for PeerRejection {
    fn from(error: PeerRefused) -> Self {
        let seen_boot_count = match error {
            PeerRefused::OlderBoot { highest, .. } => Some(highest),
            PeerRefused::OtherNonce { count, .. } => Some(count),
            // A wrong store does not prove an old copy, and a lagging member may still expect an earlier
            // store. These peers are rejected without being made to stop.
            PeerRefused::OtherStore { .. } | PeerRefused::Storage { .. } => None,
        };
        Self {
            text: error.to_string(),
            seen_boot_count,
            other_disk: matches!(error, PeerRefused::OtherStore { .. }),
        }
    }
}

/// How long a peer's previous boot count is still accepted. It covers messages that were in flight when the
/// peer raised its count.
const PREVIOUS_BOOT_GRACE: Duration = Duration::from_secs(5);

/// A peer's last two accepted boot counts and nonces since this process started.
struct RecentBoots {
    current: PeerPresence,
    previous: Option<(PeerPresence, Instant)>,
}

/// The local side of every internal call.
pub(crate) struct LocalNode {
    disk: Arc<DataFolder>,
    recent_boots: Mutex<BTreeMap<NodeId, RecentBoots>>,
    superseded: watch::Sender<Option<String>>,
    /// What other members report about this node's membership.
    pub(crate) reports: MembershipReports,
    pub(crate) old_members: OldMembers,
}

impl LocalNode {
    pub(crate) fn new(disk: Arc<DataFolder>, views: watch::Receiver<Arc<View>>) -> Self {
        Self {
            disk,
            recent_boots: Mutex::new(BTreeMap::new()),
            superseded: watch::Sender::new(None),
            reports: MembershipReports::default(),
            old_members: OldMembers::new(views),
        }
    }

    pub(crate) fn node_id(&self) -> NodeId {
        self.disk.identity().node_id
    }

    pub(crate) fn region(&self) -> &str {
        &self.disk.identity().region
    }

    pub(crate) fn store_id(&self) -> StoreId {
        self.disk.store_id()
    }

    pub(crate) fn generation(&self) -> u32 {
        self.disk.generation()
    }

    /// Builds the header of a call to `target`, or of a response if `target` is 0.
    pub(crate) fn header(&self, target: NodeId) -> pb::CallHeader {
        let identity = self.disk.identity();
        let boot = self.disk.boot();
        pb::CallHeader {
            cluster_id: identity.cluster.clone(),
            region: identity.region.clone(),
            node_id: identity.node_id,
            store_id: Bytes::copy_from_slice(&self.disk.store_id().0),
            boot_count: boot.count,
            boot_nonce: Bytes::copy_from_slice(&boot.nonce),
            target_node_id: target,
            generation: self.generation(),
        }
    }

    /// Checks that `header` is from this cluster and region and is addressed to `target`.
    pub(crate) fn check_header_scope(
        &self,
        header: &pb::CallHeader,
        target: NodeId,
    ) -> Result<(), PeerRejection> {
        let identity = self.disk.identity();
        if header.cluster_id != identity.cluster {
            return Err(PeerRejection::plain(format!(
                "the peer is from a different cluster, {:?}",
                header.cluster_id
            )));
        }
        if header.region != identity.region {
            return Err(PeerRejection::plain(format!(
                "the peer is from a different region, {:?}",
                header.region
            )));
        }
        if header.target_node_id != target {
            return Err(PeerRejection::plain(format!(
                "the call is for node {}, not {target}",
                header.target_node_id
            )));
        }
        Ok(())
    }

    /// Checks the store id, boot count and nonce in `header`, and returns the store id. `expected` is the
    /// store in the membership, if there is one. A higher boot count is recorded durably before this returns.
    pub(crate) async fn check_boot(
        &self,
        header: &pb::CallHeader,
        expected: Option<StoreId>,
    ) -> Result<StoreId, PeerRejection> {
        let store_id =
            store_id_from_pb(&header.store_id).map_err(|error| PeerRejection::plain(error.to_string()))?;
        let boot_nonce = header.boot_nonce.as_ref().try_into();
        let presence = PeerPresence {
            store_id,
            boot_count: header.boot_count,
            boot_nonce: boot_nonce.map_err(|_| PeerRejection::plain("malformed boot nonce"))?,
        };
        match self.disk.check_peer(header.node_id, presence, expected).await {
            Ok(()) => self.record_boot(header.node_id, presence),
            // The nonce exists only in the peer's memory, so an old copy of its disk cannot present it.
            Err(PeerRefused::OlderBoot { .. }) if self.is_previous_boot(header.node_id, presence) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(store_id)
    }

    /// Builds the status details that reject the boot count in `header` as outdated. The caller verifies
    /// them.
    pub(crate) fn stale_boot_rejection(
        &self,
        header: &pb::CallHeader,
        seen_boot_count: u64,
    ) -> pb::CallerRefused {
        pb::CallerRefused {
            header: Some(self.header(0)),
            store_id: header.store_id.clone(),
            boot_count: header.boot_count,
            boot_nonce: header.boot_nonce.clone(),
            seen_boot_count,
            reason: pb::caller_refused::Reason::StaleBoot.into(),
        }
    }

    /// Builds the status details for a rejection that is not about the boot count.
    pub(crate) fn rejection_details(&self, reason: pb::caller_refused::Reason) -> pb::CallerRefused {
        pb::CallerRefused {
            header: Some(self.header(0)),
            reason: reason.into(),
            ..Default::default()
        }
    }

    /// Records that the region expects this node to have a different store, `expected` if it is known.
    pub(crate) fn record_disk_mismatch(&self, expected: Option<StoreId>) {
        self.reports.exclude(Exclusion::OtherDisk {
            node_id: self.node_id(),
            expected,
            found: self.store_id(),
        });
    }

    /// Handles a rejection by member `from`, which TLS has authenticated and whose store should be
    /// `store_id`. Only a rejection of the boot count can stop this node. The other reasons trigger an
    /// introduction or are reported to the operator.
    pub(crate) async fn handle_rejection(
        &self,
        from: NodeId,
        store_id: StoreId,
        refusal: &pb::CallerRefused,
    ) {
        use pb::caller_refused::Reason;
        match refusal.reason() {
            Reason::StaleBoot => self.handle_stale_boot_rejection(from, store_id, refusal).await,
            Reason::Unknown => self.reports.unknown_to(from),
            Reason::Removed => self.reports.exclude(Exclusion::Removed {
                node_id: self.node_id(),
            }),
            Reason::OtherDisk => self.record_disk_mismatch(None),
        }
    }

    /// Verifies a member's claim that this disk is an old copy. If the claim holds, marks the disk durably as
    /// superseded and stops the node.
    ///
    /// One member's claim is enough. A node that one member rejects and another accepts may be exactly the
    /// old copy that votes twice in a term and loses acknowledged writes: the first member saw the newer boot
    /// count while the second was down. Requiring a majority would defeat the check. Trusting one member adds
    /// no risk, because a malicious member could also become the leader and rewrite the log.
    ///
    /// The claim must meet two conditions:
    /// - It comes from a member with the store in this node's membership and a current boot count. This rules
    ///   out removed nodes, emptied disks and old copies.
    /// - It is about this node's current boot count and nonce. The rejection of a delayed earlier call proves
    ///   nothing.
    async fn handle_stale_boot_rejection(
        &self,
        from: NodeId,
        store_id: StoreId,
        refusal: &pb::CallerRefused,
    ) {
        let boot = self.disk.boot();
        let is_current_boot = refusal.store_id[..] == self.disk.store_id().0[..]
            && refusal.boot_count == boot.count
            && refusal.boot_nonce[..] == boot.nonce[..];
        let Some(header) = &refusal.header else { return };

        let is_relevant = is_current_boot && refusal.seen_boot_count >= boot.count && header.node_id == from;
        let is_verified = if is_relevant && self.check_header_scope(header, 0).is_ok() {
            self.check_boot(header, Some(store_id)).await.is_ok()
        } else {
            false
        };
        if !is_verified {
            tracing::debug!(
                peer = from,
                "ignoring a stale-disk rejection that is outdated or cannot be verified"
            );
            return;
        }

        let seen = refusal.seen_boot_count;
        let reason = format!("it has seen boot count {seen}, this disk is at {}", boot.count);
        tracing::error!(peer = from, %reason, "stopping the node because its data folder is an old copy");
        if let Err(error) = self.disk.mark_superseded(from, reason.clone()).await {
            // A failed write poisons the log, which also stops the node.
            tracing::error!(%error, "failed to mark the data folder as an old copy");
        }
        self.superseded.send_replace(Some(format!(
            "its data folder is an old copy, according to node {from}: {reason}"
        )));
    }

    /// Subscribes to the reason why this disk is superseded. It is `None` until a peer proves that the disk
    /// is an old copy.
    pub(crate) fn watch_superseded(&self) -> watch::Receiver<Option<String>> {
        self.superseded.subscribe()
    }

    pub(crate) fn is_superseded(&self) -> bool {
        self.superseded.borrow().is_some()
    }

    fn record_boot(&self, node_id: NodeId, presence: PeerPresence) {
        let mut recent_boots = self.recent_boots.lock().unwrap_or_else(PoisonError::into_inner);
        match recent_boots.get_mut(&node_id) {
            Some(boots) if boots.current == presence => {}
            Some(boots) => {
                boots.previous = Some((boots.current, Instant::now()));
                boots.current = presence;
            }
            None => {
                let boots = RecentBoots {
                    current: presence,
                    previous: None,
                };
                recent_boots.insert(node_id, boots);
            }
        }
    }

    fn is_previous_boot(&self, node_id: NodeId, presence: PeerPresence) -> bool {
        let recent_boots = self.recent_boots.lock().unwrap_or_else(PoisonError::into_inner);
        let previous = recent_boots.get(&node_id).and_then(|boots| boots.previous);
        previous.is_some_and(|(previous_boot, since)| {
            previous_boot == presence && since.elapsed() < PREVIOUS_BOOT_GRACE
        })
    }
}
