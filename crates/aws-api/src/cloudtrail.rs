//! CloudTrail's LookupEvents. An account sees the records of its own calls, and of other accounts' calls on
//! its resources, whether this site or a stand-in served them, and whether a node or only the archive has them.

use crate::api::{AuthenticatedRequest, AwsApi};
use crate::refusal::Refusal;
use crate::request;
use crate::sigv4::Signed;
use bytes::Bytes;
use kms_authz::Action;
use kms_domain::vocabulary::{AccountId, KeyReference};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1::AuditFilter;
use kms_proto::internal::trail::v1::TrailLine;
use kms_service::audit::{Gap, Position, Reach, Unaudited};
use kms_service::{Call, ReadOnly};
use kms_trail::{Event, Identity};
use prost_types::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most events in one response.
const EVENTS_MAX: u32 = 50;

/// The operation's name, to which its pagination tokens are bound.
const LISTING: &str = "LookupEvents";

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct LookupRequest {
    lookup_attributes: Vec<Attribute>,
    start_time: Option<f64>,
    end_time: Option<f64>,
    event_category: Option<String>,
    max_results: Option<u32>,
    next_token: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Attribute {
    attribute_key: String,
    attribute_value: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct LookupResponse {
    events: Vec<LookupEvent>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct LookupEvent {
    event_id: String,
    event_name: String,
    read_only: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    access_key_id: Option<String>,
    event_time: u64,
    event_source: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    username: Option<String>,
    resources: Vec<EventResource>,
    cloud_trail_event: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct EventResource {
    resource_type: String,
    resource_name: String,
}

impl AwsApi {
    /// Runs a CloudTrail request and returns its JSON response.
    pub(crate) async fn look_up_events(
        &self,
        incoming: AuthenticatedRequest<'_>,
        signed: &Signed<'_>,
    ) -> Result<Bytes, Refusal> {
        if request::cloudtrail_operation(&signed.parts.headers) != Some(LISTING) {
            return Err(Refusal::UnknownOperation);
        }
        let call = incoming.call(ReadOnly(Action::LookupEvents), None);
        let Ok(lookup) = serde_json::from_slice(&signed.body) else {
            let error =
                OperationError::Unreadable("The request body is not a valid LookupEvents request.".into());
            return Err(self.service.reject(call, error).await.into());
        };
        let execute = async |call: Arc<Call<ReadOnly>>, ()| self.events(&call, lookup).await.map(Unaudited);
        let Unaudited(found) = self.service.handle(call, Ok(()), execute).await?;
        Ok(serde_json::to_vec(&found).unwrap_or_default().into())
    }

    async fn events(
        &self,
        call: &Call<ReadOnly>,
        lookup: LookupRequest,
    ) -> Result<LookupResponse, OperationError> {
        let account = call.account();
        let mut filter = filter_of(&lookup, account)?;
        let service = &self.service;
        let markers = service.markers()?;
        let position = match &lookup.next_token {
            None => Position::now(service.clock.now()),
            Some(token) => {
                let position = markers.verify(LISTING, account, token).ok();
                let position = position.and_then(|text| Position::from_text(&text));
                position.ok_or_else(|| {
                    cloudtrail_error("InvalidNextTokenException", "The NextToken is not valid.")
                })?
            }
        };

        let alias_target = service
            .read(call, |authorizer| {
                Ok(alias_target(authorizer.account()?.state(), account, &filter))
            })
            .await?;
        filter.resource = alias_target.or(filter.resource);

        // Search after the authorization and outside its closure. The records are on the nodes' disks, not in
        // the state, so the search need not be repeated if the authorization is.
        let limit = lookup.max_results.unwrap_or(EVENTS_MAX);
        let state = Arc::clone(&self.authenticator.node().view().state);
        let partners: Vec<_> = state
            .sites()
            .filter(|peer| service.replication.is_partner(&peer.name))
            .cloned()
            .collect();
        let reach = Reach::Region(&partners, &service.replication);
        drop(state);
        let page = service
            .audit
            .search_region(&filter, &position, limit, reach)
            .await;

        let gaps: BTreeSet<String> = page
            .gaps
            .into_iter()
            .map(|(site, gap)| text_for_account(&site, gap))
            .collect();
        let silent = gaps.into_iter().map(|text| unsearched_event(&text, call));
        let events = page
            .events
            .iter()
            .map(|(_, line)| event_for_account(line, account));
        Ok(LookupResponse {
            events: silent.chain(events).collect(),
            next_token: page
                .next
                .map(|next| markers.sign(LISTING, account, &next.to_text())),
        })
    }
}

/// Returns the ARN of the key that the filter names by an alias. As in CloudTrail, an unknown name is no error.
fn alias_target(state: &State, account: AccountId, filter: &AuditFilter) -> Option<String> {
    let alias = KeyReference::Alias(filter.resource.as_ref()?.parse().ok()?);
    Some(state.resolve(account, &alias).ok()?.arn.to_text())
}

fn cloudtrail_error(exception: &'static str, text: &str) -> OperationError {
    OperationError::CloudTrail(exception, text.to_owned())
}

fn filter_of(lookup: &LookupRequest, account: AccountId) -> Result<AuditFilter, OperationError> {
    if !(1..=EVENTS_MAX).contains(&lookup.max_results.unwrap_or(EVENTS_MAX)) {
        return Err(cloudtrail_error(
            "InvalidMaxResultsException",
            "MaxResults must be between 1 and 50.",
        ));
    }
    if lookup.event_category.is_some() {
        return Err(cloudtrail_error(
            "InvalidEventCategoryException",
            "Insights events are not supported. Omit EventCategory.",
        ));
    }
    if lookup
        .start_time
        .zip(lookup.end_time)
        .is_some_and(|(start, end)| start > end)
    {
        return Err(cloudtrail_error(
            "InvalidTimeRangeException",
            "StartTime must not be later than EndTime.",
        ));
    }
    let mut filter = AuditFilter {
        account_id: Some(account.to_string()),
        as_account: true,
        from: lookup.start_time.map(|start| time_of(start, 0)),
        // Event times are shown in whole seconds, so include all of the last second.
        to: lookup.end_time.map(|end| time_of(end, 999_000_000)),
        ..AuditFilter::default()
    };
    let invalid = |text: &str| cloudtrail_error("InvalidLookupAttributesException", text);
    let attribute = match lookup.lookup_attributes.as_slice() {
        [] => return Ok(filter),
        [one] => one,
        _ => return Err(invalid("Specify at most one lookup attribute.")),
    };
    let value = Some(attribute.attribute_value.clone());
    match attribute.attribute_key.as_str() {
        "EventId" => filter.event_id = value,
        "EventName" => filter.event_name = value,
        "ReadOnly" => match attribute.attribute_value.as_str() {
            "true" => filter.read_only = Some(true),
            "false" => filter.read_only = Some(false),
            _ => return Err(invalid("ReadOnly must be true or false.")),
        },
        "Username" => filter.user_name = value,
        "ResourceType" => filter.resource_type = value,
        "ResourceName" => filter.resource = value,
        "EventSource" => filter.event_source = value,
        "AccessKeyId" => filter.access_key_id = value,
        _ => {
            return Err(KmsError::Validation(
                "AttributeKey must be one of EventId, EventName, ReadOnly, Username, \
                 ResourceType, ResourceName, EventSource, AccessKeyId."
                    .to_owned(),
            )
            .into());
        }
    }
    Ok(filter)
}

#[allow(clippy::cast_possible_truncation)]
fn time_of(seconds: f64, nanos: i32) -> Timestamp {
    Timestamp {
        seconds: seconds as i64,
        nanos,
    }
}

/// Converts a record to the event that `account` may see. For a caller from another account, it shows only
/// the account and the principal id, and omits the authorization details but not the item count of a batch.
fn event_for_account(line: &TrailLine, account: AccountId) -> LookupEvent {
    let mut event: Event<'_> = serde_json::from_str(&line.text).unwrap_or_default();
    let is_own = event.recipient_account_id == account.to_string();
    let text = if is_own {
        without_origin(&event, &line.text)
    } else {
        redact_for_owner(&mut event, &line.text, account)
    };

    let identity = event.user_identity.unwrap_or_default();
    let resources = event.resources.into_iter().map(|resource| EventResource {
        resource_type: resource.kind.into_owned(),
        resource_name: resource.arn.into_owned(),
    });
    LookupEvent {
        event_id: event.event_id.into_owned(),
        event_name: event.event_name.into_owned(),
        read_only: event.read_only.to_string(),
        access_key_id: identity.access_key_id.map(|id| id.into_owned()),
        event_time: line.ms / 1_000,
        event_source: event.event_source.into_owned(),
        username: identity.user_name.map(|name| name.into_owned()),
        resources: resources.collect(),
        cloud_trail_event: text,
    }
}

/// Removes the access key that started the caller's session, which may belong to another account.
fn without_origin(event: &Event<'_>, text: &str) -> String {
    let identity = event.user_identity.as_ref();
    match identity.and_then(|identity| identity.origin_access_key_id.as_deref()) {
        // The identity precedes all text that a caller can choose.
        Some(id) => text.replacen(&format!(",\"originAccessKeyId\":\"{id}\""), "", 1),
        None => text.to_owned(),
    }
}

/// Reduces the `event` of another account's caller to what `account` may see. Returns the record `text` with
/// the same changes.
fn redact_for_owner(event: &mut Event<'_>, text: &str, account: AccountId) -> String {
    let caller = event.user_identity.take().unwrap_or_default();
    event.user_identity = Some(Identity {
        kind: "AWSAccount".into(),
        principal_id: caller.principal_id,
        account_id: caller.account_id,
        ..Identity::default()
    });

    let mut record: serde_json::Map<_, _> = serde_json::from_str(text).unwrap_or_default();
    record.retain(|member, _| !matches!(member.as_str(), "additionalEventData" | "chain"));
    if let Some(count) = event
        .additional_event_data
        .as_ref()
        .and_then(|data| data.item_count)
    {
        record.insert(
            "additionalEventData".to_owned(),
            serde_json::json!({"itemCount": count}),
        );
    }
    record.insert("userIdentity".to_owned(), serde_json::json!(event.user_identity));
    record.insert("recipientAccountId".to_owned(), account.to_string().into());

    // Records of earlier releases have one id for both accounts.
    record
        .entry("sharedEventID")
        .or_insert_with(|| event.event_id.as_ref().into());
    if let Some(id) = event.owners_event_id() {
        record.insert("eventID".to_owned(), id.as_str().into());
        event.event_id = id.into();
    }

    serde_json::Value::Object(record).to_string()
}

/// Describes a gap without the paths of the archive, which concern only operators.
fn text_for_account(site: &str, gap: Gap) -> String {
    match gap {
        Gap::Archive(_) => Gap::Archive("an operator's search shows why".to_owned()),
        gap => gap,
    }
    .describe(site)
}

/// Returns a placeholder event for a node, a stand-in or an archive that could not be searched. Its record has the
/// members that programs read from every record.
fn unsearched_event(text: &str, call: &Call<ReadOnly>) -> LookupEvent {
    let (name, source) = ("NodeNotSearched", "audit.concord-kms");
    let event_id = uuid::Uuid::new_v4().to_string();
    let event_time = call.context.time.0 / 1_000;
    let time = jiff::Timestamp::from_second(event_time.cast_signed()).unwrap_or_default();

    let record = serde_json::json!({
        "eventTime": time.to_string(),
        "eventSource": source,
        "eventName": name,
        "awsRegion": call.context.region.as_str(),
        "errorMessage": text,
        "eventID": event_id,
    });
    LookupEvent {
        event_id,
        event_name: name.to_owned(),
        read_only: "true".to_owned(),
        access_key_id: None,
        event_time,
        event_source: source.to_owned(),
        username: None,
        resources: Vec::new(),
        cloud_trail_event: record.to_string(),
    }
}
