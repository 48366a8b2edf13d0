//! Failback: returns the primary roles that this region took over to their original region, using planned
//! moves, and then the accounts.

pub(crate) mod accounts;

use crate::call::AdminCall;
use crate::council::region_name;
use crate::identities::parse_field;
use futures_util::{StreamExt, stream};
use kms_domain::limits::KEYS_PER_SETTLEMENT_MAX;
use kms_domain::model::command::{BeginHandovers, UpdatePrimaryRegion};
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::key_state::KeyState;
use kms_domain::model::multi_region::RecordId;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_raft::View;
use kms_service::change::AuthorizedChange;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The most moves that one call starts.
const KEYS_PER_CALL: usize = 1_000;

/// The marker of the page after the last key. No key's name looks like it.
const ACCOUNTS_MARKER: &str = "accounts";

/// The most proposals in flight at once.
const CONCURRENT_MOVES_MAX: usize = 64;

/// How long a call waits for the outcome of its moves.
const MOVES_TIMEOUT: Duration = Duration::from_secs(20);

/// How long the first call waits for the region to catch up, unless that makes progress.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(20);

/// How long it waits at least, before it lets its caller report the progress.
const CATCH_UP_WAIT_MIN: Duration = Duration::from_secs(2);

/// The change in a backlog that counts as progress. Ordinary traffic causes smaller ones.
const PROGRESS_RECORDS_MIN: u64 = 500;

/// How often a waiting call checks the backlog.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl AdminCall {
    /// Moves one page of keys, and reports how many moved, are unfinished or were refused. The accounts are the last page.
    pub(crate) async fn give_back_keys(
        &self,
        request: v1::GiveBackKeysRequest,
    ) -> Result<v1::GiveBackKeysResponse, OperationError> {
        let region = region_name(&request.region)?;
        let is_at_accounts = request.marker() == ACCOUNTS_MARKER;
        let after = Some(request.marker()).filter(|marker| !marker.is_empty() && !is_at_accounts);
        let after: Option<KeyName> = after.map(|marker| parse_field("marker", marker)).transpose()?;

        let view = self.view_after_first_heartbeats().await?;
        if view.state.peer(&region).is_none() {
            return Err(KmsError::RegionNotPaired(region).into());
        }
        if view.state.is_lost(&region) && !self.can_take_part(&region) {
            let text =
                format!("{region} has not returned, so no key can move to it: see `kmsctl disaster status`");
            return Err(KmsError::IdentityConflict(text).into());
        }
        drop(view);
        self.replication.end_probation(&region).await;

        if is_at_accounts {
            return Box::pin(self.give_back_accounts(&region)).await;
        }
        if after.is_none() && self.is_still_catching_up(&region).await {
            return Ok(v1::GiveBackKeysResponse {
                next_marker: Some(String::new()),
                moved: Some(0),
                ..Default::default()
            });
        }

        let view = self.raft.view();
        let list_page = || -> Vec<KeyName> {
            let keys = view.state.keys_inherited_from(&region, after);
            keys.filter(|key| came_from(&view.state, key, &region))
                .map(|key| key.name)
                .take(KEYS_PER_CALL)
                .collect()
        };
        let keys = self.service.scan(&self.call, list_page).await?;
        let next_marker = if keys.len() == KEYS_PER_CALL {
            keys.last().map(ToString::to_string)
        } else {
            (accounts::accounts_left(&view.state, &region) > 0).then(|| ACCOUNTS_MARKER.to_owned())
        };

        let (earlier, new): (Vec<KeyName>, Vec<KeyName>) = keys
            .into_iter()
            .partition(|key| is_moving(&view.state, key, &region));
        drop(view);

        let batches: Vec<_> = new
            .chunks(KEYS_PER_SETTLEMENT_MAX)
            .map(|keys| self.begin_moves(keys, &region, request.keeps_imported_material))
            .collect();
        let refusals: Vec<_> = stream::iter(batches)
            .buffered(CONCURRENT_MOVES_MAX)
            .concat()
            .await;
        let refusals = BTreeMap::from_iter(refusals);

        let mut awaited = earlier.clone();
        awaited.extend(new.iter().filter(|key| !refusals.contains_key(key)));
        let refused = refusals
            .into_iter()
            .map(|(key, reason)| v1::KeyRefusal {
                key: key.to_string(),
                reason,
            })
            .collect();

        let view = self.await_moves(&awaited, &region).await;
        let mut response = v1::GiveBackKeysResponse {
            next_marker,
            refused,
            ..Default::default()
        };
        for key in &awaited {
            if is_moving(&view.state, key, &region) {
                response.unfinished += 1;
            } else if let Some(reason) = reason_not_moved(&view.state, key, &region) {
                response.declined += 1;
                response.refused.push(v1::KeyRefusal {
                    key: key.to_string(),
                    reason,
                });
                continue;
            }
            response.moving += u64::from(!earlier.contains(key));
        }
        response.moved = Some(awaited.len() as u64 - response.unfinished - response.declined);
        Ok(response)
    }

    /// Waits for `region` to acknowledge the records that it missed, because no key can move before that. Returns
    /// whether it is making progress and needs more time. Without progress, the keys that are ready move anyway.
    async fn is_still_catching_up(&self, region: &RegionName) -> bool {
        let began = Instant::now();
        let before = self.raft.view().state.backlog(region);
        while began.elapsed() < CATCH_UP_TIMEOUT {
            let view = self.raft.view();
            if has_caught_up(&view.state, region) {
                return false;
            }

            // A returned region refuses each record until it has reported its copy, which clears the refusal.
            let backlog = view.state.backlog(region);
            let acknowledged = before.records.saturating_sub(backlog.records);
            let progress = acknowledged.max(before.refused.abs_diff(backlog.refused));
            if progress >= PROGRESS_RECORDS_MIN && began.elapsed() >= CATCH_UP_WAIT_MIN {
                return true;
            }
            sleep(POLL_INTERVAL).await;
        }
        false
    }

    /// Begins the moves of a batch of keys. Returns those that could not begin, each with the reason.
    async fn begin_moves(
        &self,
        keys: &[KeyName],
        region: &RegionName,
        keeps_imports: bool,
    ) -> Vec<(KeyName, String)> {
        let begun = self.step(|allowed| {
            let state = allowed.state();
            let handover = |key: &KeyName| self.handover(state, *key, region, keeps_imports);
            let command = match keys {
                [key] => Command::UpdatePrimaryRegion(handover(key)?),
                _ => Command::BeginHandovers(BeginHandovers {
                    handovers: keys.iter().filter_map(|key| handover(key).ok()).collect(),
                }),
            };
            Ok(AuthorizedChange::new(allowed, command))
        });
        let begun = match begun.await {
            Ok(begun) => begun,
            Err(error) => return keys.iter().map(|key| (*key, error.to_string())).collect(),
        };

        // A key that has neither left nor begun to was passed over. Trying it again shows why.
        let state = begun.state();
        let has_stayed = |name: &&KeyName| {
            !is_moving(state, name, region) && state.key(name).is_none_or(|key| !key.is_replica())
        };
        let refusal = |key: &KeyName| {
            let error = self.handover(state, *key, region, keeps_imports).err()?;
            Some((*key, error.to_string()))
        };
        keys.iter().filter(has_stayed).filter_map(refusal).collect()
    }

    /// Moves one key's primary role to `target`, or waits for such a move that has already begun.
    pub(crate) async fn move_primary(&self, key: KeyName, target: &RegionName) -> Result<(), OperationError> {
        if !is_moving(&self.raft.view().state, &key, target) {
            let begun = self.step(|allowed| {
                let handover = self.handover(allowed.state(), key, target, false)?;
                Ok(AuthorizedChange::new(
                    allowed,
                    Command::UpdatePrimaryRegion(handover),
                ))
            });
            begun.await?;
        }
        let view = self.await_moves(&[key], target).await;
        if is_moving(&view.state, &key, target) {
            return Err(OperationError::Unconfirmed(format!(
                "{target} has not taken the primary role yet; the move continues once it responds"
            )));
        }
        match reason_not_moved(&view.state, &key, target) {
            Some(reason) => Err(KmsError::IdentityConflict(reason).into()),
            None => Ok(()),
        }
    }

    /// Waits up to `MOVES_TIMEOUT` for the target to accept or decline each move, and returns the latest
    /// view.
    async fn await_moves(&self, keys: &[KeyName], target: &RegionName) -> Arc<View> {
        let mut views = self.raft.watch_views();
        let mut remaining = keys.iter().peekable();
        let finished = views.wait_for(|view| {
            while remaining
                .next_if(|key| !is_moving(&view.state, key, target))
                .is_some()
            {}
            remaining.peek().is_none()
        });
        drop(tokio::time::timeout(MOVES_TIMEOUT, finished).await);
        self.raft.view()
    }

    /// Builds the command that moves one key's primary role to `target`, if that is allowed.
    fn handover(
        &self,
        state: &State,
        name: KeyName,
        target: &RegionName,
        keeps_imports: bool,
    ) -> Result<UpdatePrimaryRegion, OperationError> {
        let (key, arn) = state.existing_key(&name)?;
        if keeps_imports && state.failback_erases_material(key) {
            let text = "moving it would erase the material that was imported here";
            return Err(KmsError::IdentityConflict(text.to_owned()).into());
        }

        let (from, to) = state.next_epoch(key, &arn, target)?;
        let handover = UpdatePrimaryRegion {
            key: name,
            target: target.clone(),
            proof: self.keyring.sign_handover(state, &name, from, to)?,
        };
        state.check_handover(&handover)?;
        Ok(handover)
    }
}

/// Whether a failback to `region` would move the key's primary role.
pub(crate) fn came_from(state: &State, key: &Arc<Key>, region: &RegionName) -> bool {
    let copy = key.multi_region.as_ref();
    copy.is_some_and(|copy| copy.lost_home.as_ref() == Some(region))
        && !key.is_replica()
        && (state.is_active_primary(key) || is_moving(state, &key.name, region))
}

/// Whether a failback to `region` would try to move any key.
pub(crate) fn has_keys_of(state: &State, region: &RegionName) -> bool {
    keys_of(state, region).next().is_some()
}

/// Whether one of those keys can be expected to move. A multi-Region key that is disabled on either side stays until its
/// owner acts, which may be never.
pub(crate) fn has_movable_keys_of(state: &State, region: &RegionName) -> bool {
    keys_of(state, region).any(|key| {
        let target = key
            .multi_region
            .as_ref()
            .and_then(|copy| copy.replicas.get(region));
        let is_usable = matches!(key.state(), KeyState::Enabled | KeyState::Updating);
        key.owner() == Some(region) || (is_usable && target.is_some_and(|replica| replica.declined.is_none()))
    })
}

/// The keys that a failback tries to move. A multi-Region key without a replica in `region` is not among them.
fn keys_of<'a>(state: &'a State, region: &'a RegionName) -> impl Iterator<Item = &'a Arc<Key>> {
    state.keys_inherited_from(region, None).filter(move |key| {
        let mut copies = key.multi_region.iter();
        let has_target = key.owner() == Some(region) || copies.any(|copy| copy.replicas.contains_key(region));
        has_target && came_from(state, key, region)
    })
}

/// Whether `region` has the identities and the keys that would move to it, and no handover would queue behind many records.
fn has_caught_up(state: &State, region: &RegionName) -> bool {
    let is_awaited = |record: RecordId| match record {
        RecordId::Key(name) => {
            state.key(&name).is_some_and(|key| came_from(state, key, region))
                && !is_moving(state, &name, region)
        }
        // Callers return with the keys, and may use access keys that were created during the outage.
        RecordId::Identity(_) => true,
        RecordId::EndedGrants(..) | RecordId::Grant(..) | RecordId::RemainingGrants(..) => false,
    };

    state.backlog(region).records <= KEYS_PER_CALL as u64
        && !state.outbox_of(region, None).any(|row| is_awaited(row.record))
}

fn is_moving(state: &State, key: &KeyName, target: &RegionName) -> bool {
    let handover = state
        .key(key)
        .and_then(|key| key.multi_region.as_ref()?.handover.as_ref());
    handover.is_some_and(|handover| handover.target == *target)
}

/// Returns why the primary role is still here after a move has ended, or `None` if it has moved.
fn reason_not_moved(state: &State, key: &KeyName, target: &RegionName) -> Option<String> {
    let copy = state
        .key(key)
        .filter(|key| !key.is_replica())?
        .multi_region
        .as_ref()?;
    let declined = copy
        .replicas
        .get(target)
        .and_then(|replica| replica.declined.as_ref());
    Some(match declined {
        Some(reason) => format!("{target} declined the primary role: {}", reason.as_str()),
        None => format!("{target} has no replica that can take the primary role"),
    })
}
