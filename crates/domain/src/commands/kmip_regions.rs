//! Stores the KMIP coverage and reservations of regions.

use super::Outcome;
use crate::limits::{KMIP_ATTRIBUTES_MAX, KMIP_EXCEPTIONS_MAX, KMIP_RESERVATIONS_MAX, PEER_REGIONS_MAX};
use crate::model::kmip_regions::{KmipRegion, RecordKmipCoverage, ReserveKmipChange};
use crate::vocabulary::{Incarnation, RegionName};
use crate::{Changes, KmsError, Reply, Row, State};

impl State {
    /// Whether a heartbeat response changes anything other than the stored log index.
    pub fn needs_kmip_coverage(&self, command: &RecordKmipCoverage) -> bool {
        with_coverage(self, command).is_ok_and(|row| row.is_some())
    }
}

pub(crate) fn record_coverage(state: &State, command: &RecordKmipCoverage) -> Outcome {
    let mut changes = Changes::none();
    if let Some(row) = with_coverage(state, command)? {
        changes.put(Row::KmipRegion(row.into()));
    }
    Ok((Reply::Done, changes))
}

/// Returns the peer's new row, or `None` if the report is outdated or has no news.
fn with_coverage(state: &State, command: &RecordKmipCoverage) -> Result<Option<KmipRegion>, KmsError> {
    let new = &command.coverage;
    if new.holders.len() > PEER_REGIONS_MAX || new.exceptions.len() > KMIP_EXCEPTIONS_MAX {
        return Err(KmsError::Validation("the KMIP coverage is too large".into()));
    }
    let mut row = row_of(state, &command.region, command.incarnation)?;
    let reservations = row.reservations.len();
    row.reservations.retain(|held| {
        held.is_recent(command.sent_at) || !(held.labels.is_empty() || command.has_shipped_all)
    });
    let has_news = row.coverage.replace(new.clone()).is_none_or(|old| {
        let is_same =
            (old.copies, &old.holders, &old.exceptions) == (new.copies, &new.holders, &new.exceptions);
        old.log_index <= new.log_index && (!is_same || row.reservations.len() < reservations)
    });
    Ok(has_news.then_some(row))
}

pub(crate) fn reserve(state: &State, command: &ReserveKmipChange) -> Outcome {
    state.check_fence()?;
    let new = &command.reservation;
    if new.labels.len() > KMIP_ATTRIBUTES_MAX + 1 {
        return Err(KmsError::Validation("the object has too many names".into()));
    }
    if let Some((rival, _)) = state
        .rival_kmip_reservations(command)
        .find(|(_, held)| held.is_recent(new.at))
    {
        return Err(KmsError::AlreadyExists(format!(
            "{rival} is assigning the same name or identifier"
        )));
    }

    let mut row = row_of(state, &command.region, command.incarnation)?;
    let is_peer = state.peer(&command.region).is_some();
    row.reservations.retain(|held| {
        let is_repeated =
            held.is_in(new.key.account, &new.scope) && held.labels.is_empty() && new.has_too_few_copies;
        !is_repeated && (is_peer || held.is_recent(new.at))
    });

    if row.reservations.len() >= KMIP_RESERVATIONS_MAX {
        let oldest = row
            .reservations
            .iter()
            .position(|held| !held.is_recent(new.at) && !held.has_too_few_copies)
            .ok_or_else(|| KmsError::LimitExceeded("too many KMIP changes are in progress".into()))?;
        row.reservations.remove(oldest);
    }
    row.reservations.push(new.clone());

    let mut changes = Changes::none();
    changes.put(Row::KmipRegion(row.into()));
    Ok((Reply::Done, changes))
}

/// Returns a region's row, without the reservations whose changes have arrived.
fn row_of(state: &State, region: &RegionName, incarnation: Incarnation) -> Result<KmipRegion, KmsError> {
    if state.current_incarnation(region) != Some(incarnation) {
        return Err(KmsError::RegionNotPaired(region.clone()));
    }
    let mut row = state.kmip_region(region).cloned().unwrap_or_else(|| KmipRegion {
        region: region.clone(),
        incarnation,
        coverage: None,
        reservations: Vec::new(),
    });
    row.reservations
        .retain(|held| held.has_too_few_copies || !state.has_reserved_change(held));
    Ok(row)
}
