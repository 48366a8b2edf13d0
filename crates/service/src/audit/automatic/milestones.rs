//! Records the milestones of wrapping key rotation, root key rotation and destruction. As with automatic key
//! events, every node records each one under the same `eventID`.

use super::{KeyEventRecorder, SERVICE};
use kms_crypto::wrap::RootKeyId;
use kms_domain::model::key_hierarchy::HierarchyEvent;
use kms_domain::vocabulary::{AccountId, Timestamp};
use kms_trail::{ADMIN_SOURCE, Entry, Event, Identity, NOTE, Record};
use serde_json::json;
use serde_json::value::to_raw_value;

impl KeyEventRecorder {
    /// Returns the record of a milestone of the log entry at `log_index`, unless the trail already has it.
    pub(super) fn milestone_entry(
        &self,
        log_index: u64,
        time: Timestamp,
        event: HierarchyEvent,
    ) -> Option<Entry> {
        let wrapping_key = |id: u64| json!({ "wrappingKeyId": id.to_string() });
        let root_key = |id| json!({ "rootKeyId": RootKeyId(id).to_string() });
        let (name, details) = match event {
            HierarchyEvent::WrappingKeyActivated(id) => ("ActivateWrappingKey", wrapping_key(id)),
            HierarchyEvent::WrappingKeyRetired(id) => ("RetireWrappingKey", wrapping_key(id)),
            HierarchyEvent::RootKeyActivated(id) => ("ActivateRootKey", root_key(id)),
            HierarchyEvent::RootKeyErased(id) => ("EraseRootKey", root_key(id)),
            HierarchyEvent::MaterialDestroyed(before) => (
                "DestroyDeletedKeyMaterial",
                json!({ "deletedBefore": text_of(before) }),
            ),
        };
        tracing::info!(event = name, %details, "a key rotation has reached a milestone");
        let id = self.new_event_id(
            log_index,
            &format!("{log_index} {name} {}", self.region),
            None,
            time,
        )?;
        // Operators belong to no account, so their records use the reserved one.
        let account = AccountId::FIRST.to_string();
        let event = Event {
            event_time: text_of(time).map(Into::into),
            user_identity: Some(Identity {
                account_id: account.as_str().into(),
                invoked_by: Some(SERVICE.into()),
                ..Identity::default()
            }),
            event_source: ADMIN_SOURCE.into(),
            event_name: name.into(),
            aws_region: self.region.as_str().into(),
            source_ip_address: Some(SERVICE.into()),
            user_agent: Some(SERVICE.into()),
            event_id: id.as_str().into(),
            event_type: NOTE.into(),
            recipient_account_id: account.as_str().into(),
            service_event_details: to_raw_value(&details).ok(),
            ..Event::new()
        };
        Some(Entry::new(&event, Record::Outcome(id.clone())))
    }
}

fn text_of(time: Timestamp) -> Option<String> {
    let seconds = i64::try_from(time.0 / 1_000).ok()?;
    Some(jiff::Timestamp::from_second(seconds).ok()?.to_string())
}
