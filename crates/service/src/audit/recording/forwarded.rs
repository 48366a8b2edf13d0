//! Records the calls that this region forwards. The region that runs such a call has the full record, under the same
//! request id. The record here says who called, where the call went, and what the caller received.

use super::{Recording, describe, event_id, outcome_entry, recorded_code, unwritten};
use crate::audit::Audit;
use crate::{Call, CallAction, ReadOnly};
use kms_domain::vocabulary::RegionName;
use kms_platform::errors::OperationError;
use kms_trail::{Entry, Record, WriteError};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The records of a read that this region has tried, and may still forward. They are written unless the call is
/// recorded as forwarded instead, even if it is cancelled.
pub struct HeldRecords {
    audit: Arc<Audit>,
    entries: Mutex<Vec<Entry>>,
}

impl HeldRecords {
    /// Creates an empty holder for the trail of `audit`.
    pub fn new(audit: Arc<Audit>) -> Self {
        Self {
            audit,
            entries: Mutex::default(),
        }
    }

    /// Writes the records. This must succeed before the caller receives this region's own response.
    ///
    /// # Errors
    /// If the trail cannot be written.
    pub async fn write(&self) -> Result<(), OperationError> {
        let entries = std::mem::take(&mut *self.entries());
        if entries.is_empty() {
            return Ok(());
        }

        let written = self.audit.write(entries).await;
        written.map_err(|error| unwritten(error, false))
    }

    /// Runs `forwarding`, which writes a record of its own unless it returns `None`. Only then are these records kept.
    pub async fn replace_with<T>(&self, forwarding: impl Future<Output = Option<T>>) -> Option<T> {
        let entries = std::mem::take(&mut *self.entries());
        let response = forwarding.await;
        if response.is_none() {
            *self.entries() = entries;
        }
        response
    }

    fn entries(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for HeldRecords {
    fn drop(&mut self) {
        for entry in self.entries().drain(..) {
            self.audit.trail.write_detached(entry);
        }
    }
}

impl fmt::Debug for HeldRecords {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("HeldRecords").finish_non_exhaustive()
    }
}

impl<'a, A: CallAction> Recording<'a, A> {
    /// Returns the holder of the call's records, if it has one. The outcome of a change is never held.
    pub(super) fn held_records(&self) -> Option<&'a HeldRecords> {
        if self.is_change {
            return None;
        }
        self.call.routing.as_ref()?.held_records()
    }
}

impl Audit {
    pub(super) async fn write_or_hold(
        &self,
        entries: impl IntoIterator<Item = Entry>,
        held: Option<&HeldRecords>,
    ) -> Result<(), WriteError> {
        let Some(held) = held else {
            return self.write(entries).await;
        };
        held.entries().extend(entries);
        Ok(())
    }

    /// Checks that the trail can record a call that is about to be forwarded. `is_change` is whether it is a change in
    /// the other region.
    ///
    /// # Errors
    /// If the trail's disk hangs, or its remaining space is kept for more urgent calls.
    pub fn check_forwardable(&self, call: &Call<ReadOnly>, is_change: bool) -> Result<(), OperationError> {
        self.check_writable(&call.context.caller, call.action.0, is_change)
    }

    /// Records a call that was forwarded to the region `to`, with the code and the message of its error if it failed.
    /// The call changes nothing in this region, so a restore does not look for it among the lost changes.
    ///
    /// # Errors
    /// If the trail cannot be written. The caller must then receive that error instead of the response.
    pub async fn record_forwarded(
        &self,
        call: &Call<ReadOnly>,
        is_change: bool,
        to: &RegionName,
        error: Option<(String, String)>,
    ) -> Result<(), OperationError> {
        let has_changed = is_change && error.is_none();
        if is_change {
            let is_refused = error
                .as_ref()
                .is_some_and(|(code, _)| code != "DependencyTimeoutException");
            self.rations
                .record_outcome(self.reserve.writable(), &call.context.caller, is_refused);
        }

        let entry = self.forwarded_entry(call, to, error);
        match self.write([entry]).await {
            Ok(()) => Ok(()),
            // The other region may have made a change although it did not respond.
            Err(error) if is_change && !has_changed => Err(OperationError::Timeout(format!(
                "the request was forwarded to {to}, but {error}"
            ))),
            Err(error) => Err(unwritten(error, has_changed)),
        }
    }

    /// Records a call that was cancelled while it waited for the region `to`, without waiting for the disk.
    pub fn queue_cancelled_forward(&self, call: &Call<ReadOnly>, to: &RegionName) {
        let error = describe(call.action.0, &OperationError::Cancelled);
        self.trail
            .write_detached(self.forwarded_entry(call, to, Some(error)));
    }

    fn forwarded_entry(
        &self,
        call: &Call<ReadOnly>,
        to: &RegionName,
        error: Option<(String, String)>,
    ) -> Entry {
        let recording = Recording {
            audit: self,
            call,
            action: call.action.0,
            account: call.account(),
            is_change: false,
            event_id: event_id(call.context.time.0),
            parameters: None,
            aliased: None,
            awaits_outcome: false,
        };

        let error = error.map(|(code, message)| (recorded_code(&code), message));
        let view = self.node.view();
        let mut event = recording.event(&view.state, &[], error);
        event.additional_event_data.get_or_insert_default().forwarded_to = Some(to.to_string());
        outcome_entry(event, Record::Plain)
    }
}
