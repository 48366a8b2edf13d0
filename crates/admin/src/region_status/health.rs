//! Builds `NodeHealth`, the input of `kmsctl status`.

use super::key_warnings;
use crate::call::AdminCall;
use crate::certificates::{expiries, personal_expiries};
use crate::recovery::failback::accounts::has_accounts_of;
use crate::recovery::failback::{has_keys_of, has_movable_keys_of};
use kms_domain::State;
use kms_domain::council::is_known_as;
use kms_domain::limits::LOG_TIME_LAG_MS_MAX;
use kms_domain::model::identity::AccountStatus;
use kms_domain::model::rows::PeerRegion;
use kms_domain::recovery::FenceReason;
use kms_domain::vocabulary::{AccountId, RegionName, Timestamp};
use kms_platform::clock::milliseconds;
use kms_proto::admin::v1;
use kms_proto::outage::KMIP_DOUBT;
use kms_raft::View;
use kms_replication::{PeerHeartbeat, automatic_failovers};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for counts that scan the state. A late response would make a large, healthy region look
/// unreachable, so it is sent without them instead.
const SCAN_TIMEOUT: Duration = Duration::from_millis(500);

impl AdminCall {
    /// Reports the node's health without contacting any other node.
    pub(super) async fn health(&self, view: &Arc<View>) -> v1::NodeHealth {
        let restart_problems = self.restart_check.problems().await;
        let configuration = self.restart_check.configuration().await;
        let state = &view.state;
        let disk = self.disk.space();
        let backup = self.config.backup.as_ref();
        let backup_age_s = self.backups.as_ref().and_then(|backups| backups.age_s());
        let backup_age = backup_age_s.and_then(|age_s| Duration::try_from_secs_f64(age_s).ok());
        let stalls = self.raft.log_stalls();
        let now = self.clock.now();
        let log_time = Some(state.log_time()).filter(|time| time.0 > 0);

        let previous_kms_accounts: Vec<_> = self
            .key_stores
            .previous
            .clients
            .iter()
            .map(|client| regional_account(client.account, &client.region))
            .collect();
        let paused_accounts: Vec<_> = state
            .read_throughs()
            .filter(|row| row.paused_at.is_some())
            .map(|row| regional_account(row.account, &row.region))
            .collect();

        let health = v1::NodeHealth {
            log_time_offset_ms: log_time.and_then(|time| time.0.checked_signed_diff(now.0)),
            log_time_hold_ms: log_time
                .and_then(|time| self.clock.remaining_hold(time, now))
                .map(milliseconds),
            restart_problems,
            snapshot_damage: self.raft.snapshot_health().damage,
            snapshot_failure: self.raft.snapshot_health().write_failure,
            expiring_keys: key_warnings::expiring(&self.service.refused_keys, view, now),
            needed_keys_pending_deletion: key_warnings::pending_deletion(&self.service, view, now),
            configuration,
            unprotected_keys: self
                .config
                .stand_in
                .iter()
                .flat_map(|section| state.gaps(&state.without_retired(&section.regions)))
                .map(|(gap, keys)| (gap.as_str().to_owned(), keys))
                .collect(),
            protected_accounts: crate::protection::settings(state)
                .map(|(account, partners)| {
                    let partners = state.without_retired(partners);
                    (
                        account,
                        Vec::from_iter(partners.iter().map(RegionName::as_str)).join(","),
                    )
                })
                .collect(),
            // An empty witness must not be taken for a site that needs a restore.
            witness: state
                .region()
                .map_or(self.config.witness, |region| region.is_witness),
            protection_problem: crate::protection_problem(&self.config, state),
            previous_kms: previous_kms_accounts.iter().map(ToString::to_string).collect(),
            previous_kms_accounts,
            migration_problem: self.key_stores.previous.problem(state),
            paused_previous_kms: paused_accounts.iter().map(ToString::to_string).collect(),
            paused_previous_kms_accounts: paused_accounts,
            identity_rows: state.identity_rows().map(identity_rows).into(),
            clocks_disputed: self.clock.is_disputed(),
            commits_stalled_ms: stalls.commits.map(milliseconds),
            resigned_after_stall_ms: stalls.resigned.map(milliseconds),
            stalled_members: stalls.members,
            has_quorum: self.raft.has_quorum(),
            disk_free_bytes: disk.free_bytes,
            disk_full: disk.refuses_changes,
            audit_free_bytes: self.audit.space().free_bytes,
            audit_files_damaged: self.audit.status().files_damaged,
            backup_interval_s: backup.map(|backup| u64::from(backup.every_h) * 3_600),
            backup_age_s: backup_age.map(|age| age.as_secs()),
            backup_missing: backup_age_s.is_some_and(f64::is_infinite),
            continuous_backup: Some(self.continuous_backup(view)),
            backup_checks: self.backups.as_ref().map(|backups| backups.checks()),
            certificates: expiries(&self.tls),
            personal_certificates: personal_expiries(&self.tls),
            fence_cause: fence_cause(state).map(str::to_owned),
            council_resolution: state.newest_resolution().map_or(0, |newest| newest.number),
            loss_resolution: state.generation(),
            break_glass: state.newest_loss().is_some_and(|loss| {
                loss.motion.is_break_glass() && !loss.motion.lost.contains(&self.config.region)
            }),
            standing_in_for: self.standing_in_for(state),
            unchecked_partners: self.replication.unchecked_partners(state),
            undelivered_partners: self.replication.undelivered_partners(state),
            stand_in_partners: self.replication.stand_in_partners(state).into_iter().collect(),
            balancer_outdated: self.readiness.has_outdated_balancer(),
            balancer_check_age_ms: self.readiness.balancer_check_age().map(milliseconds),
            balancers: self.readiness.balancers(),
            automatic_failover: self.automatic_failover(state),
            balancer_silent: self.readiness.has_silent_balancer(),
            http_port: self
                .config
                .http
                .as_ref()
                .map(|http| u32::from(http.listen.port())),
            outage_forecast: Some(self.outage_forecast(state)),
            superseded_by: self
                .replication
                .superseded_by(state)
                .as_ref()
                .map(ToString::to_string),
            key_stores: self.key_stores.health(state),
            object_store_failures: self.store_health.report(),
            kmip_problems: Default::default(),
            keys_without_primary: None,
            keys_with_rolled_back_changes: None,
            lost_revocations: state.outstanding_revocations(None).take(1).count() as u64,
            undecided_revocations: 0,
            disputed_resources: None,
            merged_changes: state.losses().map(|loss| loss.merged_count).sum(),
            peers: state.peers().map(|peer| self.peer_health(state, peer)).collect(),
        };

        // If the scan takes too long, the report omits its counts.
        let view = Arc::clone(view);
        let partial = health.clone();
        let scan = tokio::task::spawn_blocking(move || with_counts(partial, &view.state, now));
        match tokio::time::timeout(SCAN_TIMEOUT, scan).await {
            Ok(Ok(complete)) => complete,
            _ => health,
        }
    }

    /// A retired region has no other site, so serving its callers is not a sign of an outage.
    fn standing_in_for(&self, state: &State) -> Vec<String> {
        let mut regions = self.readiness.standing_in_for();
        regions.retain(|name| {
            !name
                .parse::<RegionName>()
                .is_ok_and(|region| state.is_retired(&region))
        });
        regions
    }

    fn outage_forecast(&self, state: &State) -> v1::OutageForecast {
        let section = self.config.stand_in.clone().unwrap_or_default();
        let forecast =
            state.outage_forecast(&state.without_retired(&section.regions), section.guest_sessions);
        let kmip = state.kmip_scopes().next().map(|_| KMIP_DOUBT.to_owned());

        v1::OutageForecast {
            accepts_guests: section.guest_sessions,
            stopping_keys: forecast
                .stopping
                .into_iter()
                .map(|(gap, keys)| (gap.as_str().to_owned(), keys))
                .collect(),
            doubts: forecast
                .doubts
                .into_iter()
                .map(|doubt| doubt.as_str().to_owned())
                .chain(kmip)
                .collect(),
            copies_checksums: self
                .config
                .stand_in_partners()
                .map(|partner| (partner.to_string(), state.copies_checksum(partner)))
                .collect(),
        }
    }

    /// Returns this node's view of a peer, except for what it would give back in a failback.
    pub(crate) fn peer_contact(&self, state: &State, peer: &PeerRegion) -> v1::PeerHealth {
        let heartbeat = self.replication.heartbeat(&peer.name);
        let heartbeat = heartbeat.as_ref();
        let member = state.council().iter().find(|member| member.region == peer.name);

        v1::PeerHealth {
            region: peer.name.to_string(),
            incarnation: peer.incarnation.to_string(),
            last_heard_ms: heartbeat.map(|heartbeat| milliseconds(heartbeat.silent_for)),
            problem: heartbeat.and_then(|heartbeat| heartbeat.problem.clone()),
            outage: heartbeat.and_then(|heartbeat| heartbeat.faults.outage.clone()),
            write_problem: heartbeat.and_then(|heartbeat| heartbeat.faults.write_problem.clone()),
            clock_offset_ms: heartbeat.and_then(|heartbeat| Some(heartbeat.response?.clock_offset_ms)),
            council_member: member.is_some(),
            awaits_readmission: member.is_some_and(|member| !is_known_as(state, member)),
            lost: state.is_lost(&peer.name),
            witness: peer.is_witness,
            feature_level: self.replication.feature_level(&peer.name),
            split_brain: heartbeat.is_some_and(|heartbeat| is_split_brain(state, &peer.name, heartbeat)),
            ..Default::default()
        }
    }

    pub(crate) fn peer_health(&self, state: &State, peer: &PeerRegion) -> v1::PeerHealth {
        let has_accounts = has_accounts_of(state, &peer.name);
        let automatic_failovers = automatic_failovers(state, &peer.name);

        v1::PeerHealth {
            lag_ms: self
                .replication
                .peer(&peer.name)
                .and_then(|shipping| shipping.pending_since)
                .map(|since| milliseconds(since.elapsed())),
            // Otherwise the keys decide, which `with_counts` examines.
            awaits_failback: has_accounts.then_some(true),
            automatic_failovers,
            awaits_automatic_failback: automatic_failovers > 0
                && !state.is_lost(&peer.name)
                && (has_accounts || has_movable_keys_of(state, &peer.name)),
            balancer_reached_ms: self.readiness.partner_reached_age(&peer.name).map(milliseconds),
            ..self.peer_contact(state, peer)
        }
    }
}

fn regional_account(account: AccountId, region: &RegionName) -> v1::RegionalAccount {
    v1::RegionalAccount {
        account_id: account.to_string(),
        region: region.to_string(),
    }
}

fn identity_rows((kind, rows, rows_max): (&str, usize, usize)) -> v1::IdentityRows {
    v1::IdentityRows {
        kind: kind.to_owned(),
        rows: rows as u64,
        rows_max: rows_max as u64,
    }
}

fn fence_cause(state: &State) -> Option<&'static str> {
    state.region().filter(|region| region.fenced)?;
    Some(match state.fence_reason() {
        _ if state.dismissed_by().is_some() => "DISMISSED",
        _ if state.restored_copy().is_some() => "REPLACED",
        Some(FenceReason::NewIncarnation) => "ROLLED_BACK",
        Some(FenceReason::Revocations(_)) => "LOST_REVOCATIONS",
        Some(FenceReason::NoPeers) => "NO_PEERS",
        Some(FenceReason::Readmission) => "NOT_READMITTED",
        Some(FenceReason::Admission) => "NOT_ADMITTED",
        Some(FenceReason::Keys(_) | FenceReason::Homes(_)) | None => "CATCHING_UP",
    })
}

/// Fills in the fields whose cost grows with the state. In a healthy region, it scans almost nothing.
fn with_counts(mut health: v1::NodeHealth, state: &State, now: Timestamp) -> v1::NodeHealth {
    health.keys_without_primary = Some(state.orphan_count() as u64);
    health.keys_with_rolled_back_changes = Some(state.rolled_back_changes().count() as u64);
    health.lost_revocations = state.outstanding_revocations(None).count() as u64;
    health.undecided_revocations = crate::recovery::lost_revocations::count_undecided(state);
    health.disputed_resources = Some(state.disputed_records(None).count() as u64);
    for problem in crate::kmip_problems(state, now).into_values().flatten() {
        *health.kmip_problems.entry(problem.to_owned()).or_default() += 1;
    }

    // The outbox's timestamps are in log time, which may be held.
    let log_now = now.min(state.log_time().plus_ms(LOG_TIME_LAG_MS_MAX));
    for (report, peer) in health.peers.iter_mut().zip(state.peers()) {
        let oldest = state.backlog(&peer.name).oldest;
        report.lag_ms = report
            .lag_ms
            .max(Some(oldest.map_or(0, |since| log_now.since_ms(since))));

        report.awaits_failback = Some(report.awaits_failback() || has_keys_of(state, &peer.name));
        report.imported_keys = state.imports_inherited_from(&peer.name) as u64;

        if report.problem.is_some() && !report.lost {
            let accounts = state
                .accounts()
                .filter(|account| account.home == peer.name && account.status != AccountStatus::Deleted);
            report.primary_keys = Some(state.primary_count_of(&peer.name) as u64);
            report.home_accounts = Some(accounts.count() as u64);
        }
    }
    health
}

/// Whether the last heartbeat of `peer` shows a split brain: the peer holds conflicting resolutions, or it is
/// running and has not adopted the break-glass resolution that declared it lost.
pub fn is_split_brain(state: &State, peer: &RegionName, heartbeat: &PeerHeartbeat) -> bool {
    let Some(response) = heartbeat.response else {
        return false;
    };
    if !state.is_member(peer) || heartbeat.problem.is_some() {
        return false;
    }

    let is_break_glass = state
        .newest_loss()
        .is_some_and(|loss| loss.motion.is_break_glass());
    let ignores_loss = state.is_lost(peer) && response.newest_resolution < state.generation();
    response.disagrees(state) || (is_break_glass && ignores_loss)
}
