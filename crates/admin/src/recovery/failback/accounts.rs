//! The last step of a failback: the council gives the accounts back to their former home.

use super::POLL_INTERVAL;
use crate::call::AdminCall;
use crate::council::VOTING_TIMEOUT;
use kms_domain::State;
use kms_domain::limits::ACCOUNTS_PER_FAILBACK_MAX;
use kms_domain::model::council::{Failback, Motion};
use kms_domain::vocabulary::RegionName;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a call waits for the sites to exchange their changes to the accounts.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long it waits for the region to take the accounts.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(15);

/// The number of accounts that are still to be given to `region`, or to arrive there.
pub(super) fn accounts_left(state: &State, region: &RegionName) -> u64 {
    (state.accounts_to_give_back(region).count() + state.accounts_moving_to(region).count()) as u64
}

/// Whether a failback to `region` has accounts to move or to wait for.
pub(crate) fn has_accounts_of(state: &State, region: &RegionName) -> bool {
    state.accounts_moving_to(region).next().is_some() || state.accounts_to_give_back(region).next().is_some()
}

impl AdminCall {
    /// Gives back the accounts whose home was `region`, and waits until that region manages them.
    pub(super) async fn give_back_accounts(
        &self,
        region: &RegionName,
    ) -> Result<v1::GiveBackKeysResponse, OperationError> {
        let view = self.view().await?;
        let before = accounts_left(&view.state, region);
        let mut response = v1::GiveBackKeysResponse {
            moved: Some(0),
            ..Default::default()
        };

        response.accounts_problem = self.resolve_failback(region).await.err();
        let mut views = self.raft.watch_views();
        let arrived = views.wait_for(|view| view.state.accounts_moving_to(region).next().is_none());
        drop(timeout(ARRIVAL_TIMEOUT, arrived).await);

        response.unfinished_accounts = accounts_left(&self.raft.view().state, region);
        response.moved_accounts = before.saturating_sub(response.unfinished_accounts);
        if response.unfinished_accounts > 0 && response.accounts_problem.is_none() {
            response.accounts_problem = Some(format!(
                "the council has decided the move, and it completes as soon as {region} hears from this region"
            ));
        }
        Ok(response)
    }

    /// Has the council decide the move. The error says why it has not.
    async fn resolve_failback(&self, region: &RegionName) -> Result<(), String> {
        let deadline = Instant::now() + EXCHANGE_TIMEOUT;
        loop {
            let view = self.raft.view();
            if view.state.accounts_to_give_back(region).next().is_none() {
                return Ok(());
            }
            match self.reason_to_wait(&view.state, region) {
                None => break,
                Some(reason) if Instant::now() >= deadline => return Err(reason),
                Some(_) => sleep(POLL_INTERVAL).await,
            }
        }

        let build_motion = |state: &State| Ok(self.failback_motion(state, region));
        let decided = self
            .replication
            .resolve(build_motion, Instant::now() + VOTING_TIMEOUT)
            .await;
        self.replication.broadcast_newest_resolution().await;
        decided.map_err(|error| error.to_string())
    }

    fn reason_to_wait(&self, state: &State, region: &RegionName) -> Option<String> {
        // An account cannot be changed from the resolution until its new home takes it, so that must be ready.
        let newest = state.newest_resolution().map_or(0, |newest| newest.number);
        let is_ready = !state.is_lost(region) && self.replication.has_shipped_identities(region, newest);
        if !is_ready {
            return Some(format!("{region} is unreachable, fenced or still catching up"));
        }

        let behind = state.site_behind_for_failback(region)?;
        Some(format!(
            "{behind} has not received all changes to them: see `kmsctl replication status`"
        ))
    }

    /// The proposal for the next accounts, or `None` once all are decided.
    fn failback_motion(&self, state: &State, region: &RegionName) -> Option<Motion> {
        let accounts: Vec<_> = state
            .accounts_to_give_back(region)
            .take(ACCOUNTS_PER_FAILBACK_MAX)
            .collect();
        if accounts.is_empty() {
            return None;
        }

        Some(Motion {
            failback: Some(Failback {
                from: self.config.region.clone(),
                to: region.clone(),
                accounts,
            }),
            ..self.blank_motion(state, &format!("failback of accounts to {region}"))
        })
    }
}
