//! Bootstrap: creates a region from nodes that do not belong to one yet.

use crate::TRANSFER_TIMEOUT;
use crate::call::AdminCall;
use crate::membership::new_node;
use kms_domain::{Command, KmsError, Proposal};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_raft::NewNode;
use kms_tasks::backup::BackupStore;
use tokio::time::Instant;

/// The maximum number of voters in a new region.
const MEMBERS_MAX: usize = 7;

impl AdminCall {
    /// A bootstrap cannot be approved, because tokens need a region. One operator could otherwise turn a spare
    /// node into a second region of this name, with their own root key, whose backups a restore would prefer.
    async fn check_store_has_no_backup(&self) -> Result<(), OperationError> {
        let Ok(store) = BackupStore::open(&self.config) else {
            return Ok(());
        };
        let newest = Box::pin(store.newest_time(jiff::Timestamp::MAX)).await;
        match newest.map_err(|error| OperationError::Unavailable(error.to_string()))? {
            None => Ok(()),
            Some(_) => Err(refused(format!(
                "approvals are on, and {} has backups of this region: restore it, or move them away to recreate it",
                store.location()
            ))),
        }
    }

    /// Forms a Raft group from the listed nodes and generates the region's keys. An interrupted bootstrap can
    /// be repeated.
    pub(crate) async fn bootstrap(
        &self,
        request: v1::BootstrapRequest,
    ) -> Result<v1::BootstrapResponse, OperationError> {
        let region = &self.config.region;
        if request.region != region.as_str() {
            return Err(refused(format!(
                "this node belongs to region {region}, not {:?}",
                request.region
            )));
        }
        let members = members(&request.members)?;
        if !members.iter().any(|member| member.node_id == self.config.node_id) {
            let text = format!(
                "the members must include this node (node {})",
                self.config.node_id
            );
            return Err(refused(text));
        }
        if self.config.admin.approvals {
            self.check_store_has_no_backup().await?;
        }

        let now = self.clock.now();
        let mut first =
            self.keyring
                .generate_bootstrap(&self.config.cluster, region, now, self.raft.feature_level())?;
        first.is_witness = self.config.witness;
        let incarnation = first.incarnation;
        let wrapping_key = first.wrapping_key.id;

        let proposal = Proposal::internal(now, Command::Bootstrap(first));
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        self.raft.bootstrap(&members, &proposal, deadline).await?.reply?;

        Ok(v1::BootstrapResponse {
            cluster: self.config.cluster.clone(),
            incarnation: incarnation.to_string(),
            leader_id: self.raft.status().leader.unwrap_or_default(),
            wrapping_key_id: wrapping_key.to_string(),
        })
    }
}

fn members(listed: &[v1::NodeAddress]) -> Result<Vec<NewNode>, OperationError> {
    if listed.is_empty() || listed.len() > MEMBERS_MAX {
        return Err(refused(format!(
            "a new region must have 1 to {MEMBERS_MAX} members"
        )));
    }
    let mut members: Vec<NewNode> = Vec::new();
    for member in listed {
        if member.node_id == 0 {
            return Err(refused("node ids must be at least 1".to_owned()));
        }
        if members.iter().any(|known| known.address == member.raft_address) {
            return Err(refused(format!(
                "two members have address {}",
                member.raft_address
            )));
        }
        if members.iter().any(|known| known.node_id == member.node_id) {
            return Err(refused(format!("two members have id {}", member.node_id)));
        }
        members.push(new_node(member)?);
    }
    Ok(members)
}

fn refused(text: String) -> OperationError {
    KmsError::Validation(text).into()
}
