//! The leader's failover task. After a region is lost, it claims that region's primary roles in batches,
//! resumes changes that the loss was blocking, and takes over its identities. It also records the region's
//! return, and takes the accounts that another region gives back.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kms_domain::limits::KEYS_PER_SETTLEMENT_MAX;
use kms_domain::model::command::{SettleLoss, TakeHomes};
use kms_domain::model::identity::IdentityId;
use kms_domain::model::key::KeyName;
use kms_domain::state::ClaimStatus;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, State};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::fence::lift_fence;
use super::returns::record_returns;
use crate::driver::council::propose;
use crate::driver::{Shared, idle_scan_interval};

/// How often the leader checks for failover work.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How often all keys and identities are scanned while a lost region has not returned.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);

/// The least time between two scans for each key that they examine, so that a large region spends only a small part of
/// its time on them.
const SCAN_PAUSE_PER_KEY: Duration = Duration::from_micros(50);

/// How long the task proposes keys before it attends to identities and returning regions again.
const SETTLING_TIME_MAX: Duration = Duration::from_secs(1);

/// How long a region waits for the regions before it, once their claims have stopped changing its orphans.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The orphans that a region has not claimed, because a region before it in the failover order has not settled.
///
/// Waiting only saves messages, and it must end. An earlier region may be unable to settle until this one claims: a
/// former primary follows no newer record until a claimant has accepted its unreplicated key material.
struct WaitingOrphans {
    generation: u64,
    orphans: Vec<(KeyName, ClaimStatus)>,
    listed_at: Instant,
}

impl WaitingOrphans {
    async fn list(state: &Arc<State>) -> Self {
        let orphans = scan(state, |state| {
            let orphans = state.orphans_to_claim();
            orphans.map(|key| (key.name, state.claim_status(key))).collect()
        });
        Self {
            generation: state.generation(),
            orphans: orphans.await,
            listed_at: Instant::now(),
        }
    }

    /// Lists the orphans again after each [`STALL_TIMEOUT`], and returns true if none has changed in that time.
    async fn detect_stall(&mut self, state: &Arc<State>) -> bool {
        if self.listed_at.elapsed() < STALL_TIMEOUT {
            return false;
        }
        let listed = Self::list(state).await;
        let earlier = std::mem::replace(self, listed);
        self.generation == earlier.generation && self.orphans == earlier.orphans
    }
}

/// The last completed scan of the orphans, the keys or the identities.
#[derive(Clone, Copy)]
struct Scan {
    /// The number of the resolution that the scan was made for.
    resolution: u64,
    finished_at: Instant,
}

impl Scan {
    fn finished_now(resolution: u64) -> Self {
        Self {
            resolution,
            finished_at: Instant::now(),
        }
    }

    fn is_outdated(self, resolution: u64, interval: Duration) -> bool {
        self.resolution != resolution || self.finished_at.elapsed() >= interval
    }
}

/// What the failover task remembers from one poll to the next.
#[derive(Default)]
struct Failover {
    waiting: Option<WaitingOrphans>,
    /// The keys that the last scans found, and that have not been proposed yet.
    unsettled: VecDeque<KeyName>,
    /// The generation and the number of orphans at the last scan, and since when they have been so.
    orphans_since: Option<((u64, usize), Instant)>,
    orphan_scan: Option<Scan>,
    key_scan: Option<Scan>,
    identity_scan: Option<Scan>,
    failback_scan: Option<Scan>,
    /// Since when this task has seen no lost region.
    complete_since: Option<Instant>,
}

impl Failover {
    /// Returns the time between scans. A region reports its identities after it has returned, and stays fenced
    /// until they are taken over. The scans therefore slow down gradually, and never stop.
    fn scan_interval(&mut self, state: &State) -> Duration {
        if state
            .losses()
            .any(|loss| loss.is_lost && !state.is_retired(&loss.region))
        {
            self.complete_since = None;
        }

        let complete_for = self.complete_since.get_or_insert_with(Instant::now).elapsed();
        (complete_for / 4)
            .max(SCAN_INTERVAL)
            .min(idle_scan_interval(state))
    }

    /// Returns the orphans to claim now: none while this region waits for the regions before it.
    async fn select_orphans(&mut self, shared: &Shared, state: &Arc<State>) -> Vec<KeyName> {
        let orphan_count = state.orphan_count();
        if orphan_count == 0 {
            self.waiting = None;
            return Vec::new();
        }

        let generation = state.generation();
        let is_scan_due = self
            .orphan_scan
            .is_none_or(|scan| scan.is_outdated(generation, scan_pause(orphan_count)));
        if !is_scan_due {
            return Vec::new();
        }

        if !is_next(shared, state) {
            let Some(waiting) = &mut self.waiting else {
                self.waiting = Some(WaitingOrphans::list(state).await);
                return Vec::new();
            };
            if !waiting.detect_stall(state).await {
                return Vec::new();
            }
        }

        self.waiting = None;
        let select: fn(&State) -> Vec<KeyName> = if self.expects_records(shared, state) {
            |state| {
                let changed = state
                    .orphans_to_claim()
                    .filter(|key| !state.can_rejoin_unchanged(key));
                changed.map(|key| key.name).collect()
            }
        } else {
            |state| state.orphans_to_claim().map(|key| key.name).collect()
        };
        let orphans = scan(state, select).await;
        self.orphan_scan = Some(Scan::finished_now(generation));
        orphans
    }

    /// Whether a region before this one has records left to send, and they keep reducing the orphans. The unchanged
    /// keys then need no claim.
    fn expects_records(&mut self, shared: &Shared, state: &State) -> bool {
        let orphans = (state.generation(), state.orphan_count());
        let (_, since) = *self.orphans_since.insert(match self.orphans_since {
            Some((earlier, since)) if earlier == orphans => (earlier, since),
            _ => (orphans, Instant::now()),
        });

        let is_sending = |region: &&RegionName| {
            let heartbeat = shared.heartbeats.of(region).filter(|last| last.problem.is_none());
            let response = heartbeat.and_then(|heartbeat| heartbeat.response);
            response.is_some_and(|response| response.pending_records > 0)
        };
        since.elapsed() < STALL_TIMEOUT && state.preceding_regions().iter().any(is_sending)
    }

    /// Returns the keys whose changes a loss has blocked, and the handovers to relay, after each new resolution and
    /// periodically.
    async fn select_blocked_keys(&mut self, state: &Arc<State>, interval: Duration) -> Vec<KeyName> {
        let newest = state.newest_resolution().map_or(0, |newest| newest.number);
        let interval = interval.max(scan_pause(state.key_count()));
        let is_scan_due = self
            .key_scan
            .is_none_or(|scan| scan.is_outdated(newest, interval));
        if !is_scan_due {
            return Vec::new();
        }

        let keys = scan(state, |state| {
            let blocked = state.keys_blocked_by_loss().map(|key| key.name);
            blocked.chain(state.handovers_to_relay()).collect()
        })
        .await;
        self.key_scan = Some(Scan::finished_now(newest));
        keys
    }

    /// Proposes `SettleLoss` for the selected keys in batches, for up to [`SETTLING_TIME_MAX`]. The next poll continues.
    async fn settle_keys(&mut self, shared: &Shared, state: &Arc<State>, interval: Duration) {
        if self.unsettled.is_empty() {
            let mut keys = BTreeSet::from_iter(self.select_orphans(shared, state).await);
            keys.extend(self.select_blocked_keys(state, interval).await);
            self.unsettled = keys.into_iter().collect();
        }

        let began = Instant::now();
        while !self.unsettled.is_empty() && began.elapsed() < SETTLING_TIME_MAX {
            let length = self.unsettled.len().min(KEYS_PER_SETTLEMENT_MAX);
            let keys = self.unsettled.range(..length).copied().collect();
            if !propose_all(shared, vec![Command::SettleLoss(SettleLoss { keys })]).await {
                return;
            }
            self.unsettled.drain(..length);
        }
    }

    /// Takes over the lost regions' identities, once the other regions have sent their copies.
    async fn inherit_identities(&mut self, shared: &Shared, state: &State, interval: Duration) {
        // Scan identities rarely: there may be a million access keys, and none to take over for years.
        let generation = state.generation();
        let is_scan_due = self
            .identity_scan
            .is_none_or(|scan| scan.is_outdated(generation, interval));
        if !is_scan_due || !all_have_reported(shared, state) {
            return;
        }

        let succeeded = take_homes(shared, state, &state.homes_to_take()).await;
        if succeeded {
            self.identity_scan = Some(Scan::finished_now(generation));
        }
    }

    /// Takes the accounts that the council has given back to this region, once their giver has shipped its last changes.
    async fn complete_failbacks(&mut self, shared: &Shared, state: &State, interval: Duration) {
        let newest = state.newest_resolution().map_or(0, |newest| newest.number);
        let is_scan_due = self
            .failback_scan
            .is_none_or(|scan| scan.is_outdated(newest, interval));
        if !is_scan_due || state.check_fence().is_err() {
            return;
        }

        let mut is_complete = true;
        let resolutions: Vec<_> = state.failbacks_to_complete().collect();
        for resolution in resolutions {
            let is_ready = state
                .awaited_giver(resolution)
                .is_none_or(|giver| shared.heartbeats.has_shipped_identities(giver, resolution.number));

            // The state is read after the heartbeat, so that it has every record that the giver has shipped.
            is_complete &= is_ready && {
                let state = shared.region.state();
                take_homes(shared, &state, &state.homes_given_back(resolution)).await
            };
        }
        if is_complete {
            self.failback_scan = Some(Scan::finished_now(newest));
        }
    }
}

/// Runs the failover work while this node leads, until cancelled.
pub(crate) async fn run_failover_tasks(shared: Arc<Shared>, cancel: CancellationToken) {
    let mut failover = Failover::default();
    loop {
        tokio::select! {
            () = cancel.cancelled() => return,
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }

        let state = shared.region.state();
        let leads = shared.region.leads();
        // A re-created site is fenced even if no region was ever lost.
        if leads {
            lift_fence(&shared, &state).await;
        }
        if state.generation() == 0 || !leads {
            failover = Failover::default();
            continue;
        }

        record_returns(&shared, &state).await;

        let interval = failover.scan_interval(&state);
        failover.settle_keys(&shared, &state, interval).await;
        failover.inherit_identities(&shared, &state, interval).await;
        failover.complete_failbacks(&shared, &state, interval).await;
    }
}

/// Whether every region before this one in the failover order has finished claiming primary roles.
fn is_next(shared: &Shared, state: &State) -> bool {
    state
        .preceding_regions()
        .iter()
        .all(|region| has_settled(shared, state, region))
}

fn has_settled(shared: &Shared, state: &State, region: &RegionName) -> bool {
    let heartbeat = shared.heartbeats.of(region);
    let response = heartbeat.and_then(|heartbeat| heartbeat.response);
    response.is_some_and(|response| response.settled_resolution == state.generation())
}

/// Whether every other surviving region in the failover order has settled, which includes sending its copies
/// of the lost regions' identities to the successor region.
fn all_have_reported(shared: &Shared, state: &State) -> bool {
    let own = state.region().map(|region| &region.name);
    state.newest_loss().is_some_and(|newest| {
        let members = state.council().iter().map(|member| &member.region);
        let mut up = members.filter(|region| Some(*region) != own && !newest.motion.leaves_out(region));
        up.all(|region| !newest.motion.order.contains(region) || has_settled(shared, state, region))
    })
}

/// Makes this region the home of identities that it inherits. Returns whether all commands succeeded.
async fn take_homes(shared: &Shared, state: &State, identities: &[IdentityId]) -> bool {
    let command = |identities: &[IdentityId]| {
        Command::TakeHomes(TakeHomes {
            resolution: state.generation(),
            identities: identities.to_vec(),
        })
    };
    let commands = identities.chunks(KEYS_PER_SETTLEMENT_MAX).map(command);
    propose_all(shared, commands.collect()).await
}

/// Runs a scan of the keys on a blocking thread. If that fails, the result is empty, and a later scan makes up for it.
async fn scan<T: Send + 'static>(state: &Arc<State>, work: fn(&State) -> Vec<T>) -> Vec<T> {
    let state = Arc::clone(state);
    let scanned = tokio::task::spawn_blocking(move || work(&state)).await;
    scanned.unwrap_or_default()
}

fn scan_pause(keys: usize) -> Duration {
    SCAN_PAUSE_PER_KEY.saturating_mul(u32::try_from(keys).unwrap_or(u32::MAX))
}

/// Proposes the commands in order, and stops at the first failure. Returns whether all succeeded.
async fn propose_all(shared: &Shared, commands: Vec<Command>) -> bool {
    for command in commands {
        let deadline = Instant::now() + shared.limits.region_timeout;
        if let Err(error) = propose(shared, command, deadline).await {
            tracing::warn!(%error, "a failover step failed and will be retried");
            return false;
        }
    }
    true
}
