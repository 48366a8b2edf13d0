//! Serializes an event to the same bytes as its derived `Serialize`, which the tests use as the reference.
//!
//! Every call writes an event, and serde_json would search each member name and value for characters to
//! escape, one byte at a time.

use super::{Additional, Event, Identity, Resource};
use serde::Serialize;
use serde_json::value::RawValue;

/// The initial capacity for an event's JSON.
const USUAL_BYTES: usize = 1_024;

impl Event<'_> {
    /// Serializes the event.
    pub(crate) fn to_json(&self) -> Vec<u8> {
        let mut json = Json(Vec::with_capacity(USUAL_BYTES));
        json.open(b'{');
        json.optional("eventTime", self.event_time.as_deref());
        json.member("eventVersion").text(&self.event_version);
        if let Some(identity) = &self.user_identity {
            json.member("userIdentity").identity(identity);
        }
        json.member("eventSource").text(&self.event_source);
        json.member("eventName").text(&self.event_name);
        json.member("awsRegion").text(&self.aws_region);
        json.optional("sourceIPAddress", self.source_ip_address.as_deref());
        json.optional("userAgent", self.user_agent.as_deref());
        json.optional("errorCode", self.error_code.as_deref());
        json.optional("errorMessage", self.error_message.as_deref());
        json.member("requestParameters")
            .raw(self.request_parameters.as_deref());
        json.member("responseElements")
            .raw(self.response_elements.as_deref());
        if let Some(additional) = &self.additional_event_data {
            json.member("additionalEventData").additional(additional);
        }
        json.optional("requestID", self.request_id.as_deref());
        json.unless_empty("eventID", &self.event_id);
        json.member("readOnly").value(&self.read_only);
        if !self.resources.is_empty() {
            json.member("resources").list(&self.resources, Json::resource);
        }
        json.member("eventType").text(&self.event_type);
        json.member("managementEvent").value(&self.management_event);
        json.unless_empty("recipientAccountId", &self.recipient_account_id);
        json.optional("sharedEventID", self.shared_event_id.as_deref());
        json.member("eventCategory").text(&self.event_category);
        json.optional_value("serviceEventDetails", self.service_event_details.as_ref());
        json.optional_value("copyOf", self.copy_of.as_ref());
        json.close(b'}');
        json.remove_comma();
        json.0
    }
}

/// JSON under construction. Each value is followed by a comma, which a closing bracket removes.
struct Json(Vec<u8>);

impl Json {
    fn identity(&mut self, identity: &Identity<'_>) {
        self.open(b'{');
        self.unless_empty("type", &identity.kind);
        self.optional("principalId", identity.principal_id.as_deref());
        self.optional("arn", identity.arn.as_deref());
        self.member("accountId").text(&identity.account_id);
        self.optional("accessKeyId", identity.access_key_id.as_deref());
        self.optional("userName", identity.user_name.as_deref());
        self.optional("identityProvider", identity.identity_provider.as_deref());
        self.optional("invokedBy", identity.invoked_by.as_deref());
        self.optional_value("sessionContext", identity.session_context.as_ref());
        self.close(b'}');
    }

    fn additional(&mut self, additional: &Additional) {
        self.open(b'{');
        self.member("decidedBy")
            .list(&additional.decided_by, |json, reason| json.text(reason));
        self.optional_value("logIndex", additional.log_index.as_ref());
        self.optional_value("itemCount", additional.item_count.as_ref());
        self.close(b'}');
    }

    fn resource(&mut self, resource: &Resource<'_>) {
        self.open(b'{');
        self.unless_empty("accountId", &resource.account_id);
        self.member("type").text(&resource.kind);
        self.member("ARN").text(&resource.arn);
        self.close(b'}');
    }

    /// Writes a member's name, which must need no escaping. Inlining turns the copy into a few instructions.
    #[inline(always)]
    fn member(&mut self, name: &'static str) -> &mut Self {
        self.0.push(b'"');
        self.0.extend_from_slice(name.as_bytes());
        self.0.extend_from_slice(b"\":");
        self
    }

    #[inline(always)]
    fn optional(&mut self, name: &'static str, text: Option<&str>) {
        if let Some(text) = text {
            self.member(name).text(text);
        }
    }

    #[inline(always)]
    fn unless_empty(&mut self, name: &'static str, text: &str) {
        self.optional(name, Some(text).filter(|text| !text.is_empty()));
    }

    fn optional_value(&mut self, name: &'static str, value: Option<&impl Serialize>) {
        if let Some(value) = value {
            self.member(name).value(value);
        }
    }

    fn text(&mut self, text: &str) {
        // Without an early exit, the compiler checks many bytes at once.
        let is_special = |byte: u8| (byte < b' ') | (byte == b'"') | (byte == b'\\');
        if text.bytes().fold(false, |found, byte| found | is_special(byte)) {
            return self.value(&text);
        }
        self.0.push(b'"');
        self.0.extend_from_slice(text.as_bytes());
        self.0.extend_from_slice(b"\",");
    }

    fn raw(&mut self, json: Option<&RawValue>) {
        self.0
            .extend_from_slice(json.map_or("null", RawValue::get).as_bytes());
        self.0.push(b',');
    }

    fn value(&mut self, value: &impl Serialize) {
        // Every member can be serialized, and writing to a `Vec` cannot fail.
        let _ = serde_json::to_writer(&mut self.0, value);
        self.0.push(b',');
    }

    fn list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        self.open(b'[');
        items.iter().for_each(|item| write(self, item));
        self.close(b']');
    }

    fn open(&mut self, bracket: u8) {
        self.0.push(bracket);
    }

    fn close(&mut self, bracket: u8) {
        self.remove_comma();
        self.0.extend_from_slice(&[bracket, b',']);
    }

    fn remove_comma(&mut self) {
        self.0.pop_if(|last| *last == b',');
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Digest, Link};
    use std::borrow::Cow;

    /// Returns an event with every member. It lists them all, so that a new one does not compile until it is
    /// tested.
    fn complete_event(suffix: &str) -> Event<'static> {
        let text = |number: u8| Cow::from(format!("{number}{suffix}"));
        let raw = |number| serde_json::value::to_raw_value(&[text(number)]).ok();
        let resource = Resource {
            account_id: text(1),
            kind: text(2),
            arn: text(3),
        };
        Event {
            event_time: Some(text(4)),
            event_version: text(5),
            user_identity: Some(Identity {
                kind: text(6),
                principal_id: Some(text(7)),
                arn: Some(text(8)),
                account_id: text(9),
                access_key_id: Some(text(10)),
                user_name: Some(text(11)),
                identity_provider: Some(text(12)),
                invoked_by: Some(text(13)),
                session_context: Some(Box::default()),
            }),
            event_source: text(14),
            event_name: text(15),
            aws_region: text(16),
            source_ip_address: Some(text(17)),
            user_agent: Some(text(18)),
            error_code: Some(text(19)),
            error_message: Some(text(20)),
            request_parameters: raw(21).map(Cow::Owned),
            response_elements: raw(22).map(Cow::Owned),
            additional_event_data: Some(Additional {
                decided_by: vec![text(23).into_owned(), text(24).into_owned()],
                log_index: Some(u64::MAX),
                item_count: Some(0),
            }),
            request_id: Some(text(25)),
            event_id: text(26),
            read_only: false,
            resources: vec![resource, Resource::default()],
            event_type: text(27),
            management_event: true,
            recipient_account_id: text(28),
            shared_event_id: Some(text(29)),
            event_category: text(30),
            service_event_details: raw(31),
            copy_of: Some(Link {
                node: 1,
                sequence: 2,
                ms: 3,
                previous: Digest([4; 32]),
            }),
        }
    }

    #[test]
    fn json_equals_the_derived_form_for_all_members_and_characters() {
        let empty_members = Event {
            user_identity: Some(Identity::default()),
            user_agent: Some("".into()),
            additional_event_data: Some(Additional::default()),
            ..Event::new()
        };
        let mut events = vec![Event::default(), empty_members];
        for character in ('\0'..='\u{ff}').chain(['\u{2028}', '\u{1f511}']) {
            events.push(complete_event(&character.to_string()));
            events.push(complete_event(&format!("{0}{character}{0}", "x".repeat(70))));
        }
        for event in events {
            let json = String::from_utf8(event.to_json()).unwrap();
            assert_eq!(json, serde_json::to_string(&event).unwrap());
        }
    }
}
