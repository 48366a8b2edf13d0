//! RegionStatus: reports the node's own view, without contacting any other node.

mod health;
mod key_warnings;

pub use health::is_split_brain;

use crate::call::AdminCall;
use crate::convert::{member, members, time};
use kms_domain::vocabulary::Timestamp;
use kms_platform::errors::OperationError;
use kms_platform::readiness::ReadinessStatus;
use kms_proto::admin::v1;
use kms_storage::{DATA_FORMAT_VERSION, DataFolder};
use std::time::Duration;

/// The longest wait for the size of the log, after which it is reported as zero.
const SIZES_TIMEOUT: Duration = Duration::from_secs(1);

impl AdminCall {
    /// Returns the node's status from its memory and the sizes of its files. This works without quorum.
    pub(crate) async fn region_status(
        &self,
        _: v1::RegionStatusRequest,
    ) -> Result<v1::RegionStatusResponse, OperationError> {
        let view = self.raft.view();
        let status = self.raft.status();
        let region = view.state.region();
        let log_time = region.map(|r| r.log_time).filter(|t| t.0 > 0);
        Ok(v1::RegionStatusResponse {
            cluster: self.config.cluster.clone(),
            region: self.config.region.to_string(),
            incarnation: region.map(|r| r.incarnation.to_string()).unwrap_or_default(),
            node_id: status.node_id,
            store_id: status.store_id.to_string(),
            leader_id: status.leader,
            term: status.term,
            last_log_index: status.last_log_index.unwrap_or(0),
            last_log_term: Some(self.disk.log().last().map_or(0, |last| last.term)),
            applied_index: view.applied_index().unwrap_or(0),
            committed_index: status.committed_index.unwrap_or(0),
            snapshot_index: status.snapshot_index.unwrap_or(0),
            purged_index: status.purged_index.unwrap_or(0),
            state_hash: view.hash.to_string(),
            state_hash_index: view.applied_index().unwrap_or(0),
            members: members(&status),
            storage: Some(sizes(&self.disk, status.snapshot_bytes).await),
            boot_count: status.boot_count,
            feature_level: region.map_or(0, |r| r.feature_level),
            data_format_version: DATA_FORMAT_VERSION,
            key_count: view.state.key_count() as u64,
            uptime_s: self.started_at.elapsed().as_secs(),
            software_version: kms_version::VERSION.to_owned(),
            software_commit: self.commit.to_owned(),
            log_time: log_time.map(time),
            not_serving_reason: match self.readiness.status() {
                ReadinessStatus::Serving => None,
                ReadinessStatus::NotServing(reason) => Some(reason),
            },
            clock_offset_ms: self.clock.offset_ms(),
            newest_feature_level: self.raft.feature_level(),
            fenced_reason: region.filter(|region| region.fenced).map(|_| {
                let waits_for = self.fence_reason(&view.state);
                waits_for.unwrap_or_else(|| "it is about to serve again".to_owned())
            }),
            key_hierarchy: kms_tasks::hierarchy::status(&view.state, &self.raft.member_ids()),
            health: Some(self.health(&view).await),
            is_from_setup: self.config.is_from_setup,
            approvals: self.config.admin.approvals,
            revoked_certificates: crate::revoked_certificates(&self.tls),
            seals: Some(self.seals.status()),
            audit_trail: {
                let trail = self.audit.status();
                let keep_s = u64::from(self.config.audit.keep_days) * 86_400;
                Some(v1::AuditTrailStatus {
                    retention_s: Some(
                        trail
                            .capacity_ms(self.clock.now().0)
                            .map_or(keep_s, |ms| keep_s.min(ms / 1_000)),
                    ),
                    problem: trail.problem,
                    bytes: trail.bytes,
                    archive: self.audit.archive_status(),
                    since: trail.oldest_ms.map(|ms| time(Timestamp(ms))),
                })
            },
            is_formatted: true,
            former_members: self
                .raft
                .former_members()
                .iter()
                .map(|former| member(former, None))
                .collect(),
            reuses_node_ids: true,
            ..self.rebuilder.status()
        })
    }
}

async fn sizes(disk: &DataFolder, snapshot_bytes: u64) -> v1::StorageSizes {
    let log = disk.path().join("log.redb");
    let measured = tokio::task::spawn_blocking(move || std::fs::metadata(log).map_or(0, |file| file.len()));
    // The status is needed most when the disk hangs.
    let measured = tokio::time::timeout(SIZES_TIMEOUT, measured).await;
    v1::StorageSizes {
        log_bytes: measured.ok().and_then(Result::ok).unwrap_or_default(),
        image_bytes: disk.image_bytes(),
        snapshot_bytes,
    }
}
