//! Lists and settles the settings for which a returning region had another value than its successor.

use crate::call::AdminCall;
use crate::identities::{Page, parse_field};
use kms_authz::Authorized;
use kms_authz::key_policy::display_policy;
use kms_domain::model::history::{DisputeKind, SettleDisputes};
use kms_domain::model::iam::BuiltInPolicy;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::key::KeyName;
use kms_domain::model::kmip::KmipObject;
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::setting::{Setting, Settings, Value};
use kms_domain::vocabulary::{AccountId, IamId, Malformed, RegionName, Timestamp};
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_platform::identity::Role;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;
use prost::Message;
use std::fmt;
use std::str::FromStr;

/// A page takes no further resource once it has this size.
const PAGE_BYTES_MAX: usize = 1 << 20;

impl AdminCall {
    /// Lists the open disputes by resource.
    pub(crate) async fn list_disputes(
        &self,
        request: v1::ListDisputesRequest,
    ) -> Result<v1::ListDisputesResponse, OperationError> {
        self.scan(|state| {
            let page = Page::of(
                |after: Option<Marker>| state.disputed_records(after.map(|marker| marker.0)),
                |record: &RecordId| Marker(*record),
                |record: RecordId| record,
                request.limit,
                request.marker.as_deref(),
            )?;

            let mut disputes = Vec::new();
            let mut bytes = 0;
            let mut next_marker = page.next_marker;
            for (index, record) in page.entries.iter().enumerate() {
                let described = describe_disputes(state, *record, self.role);
                bytes += described.iter().map(Message::encoded_len).sum::<usize>();
                disputes.extend(described);

                if bytes >= PAGE_BYTES_MAX && index + 1 < page.entries.len() {
                    next_marker = Some(Marker(*record).to_string());
                    break;
                }
            }

            Ok(v1::ListDisputesResponse {
                disputes,
                truncated: next_marker.is_some(),
                next_marker,
                region: self.config.region.to_string(),
            })
        })
        .await
    }

    /// Adopts or discards the returned values of one resource.
    pub(crate) async fn settle_disputes(
        &self,
        request: v1::SettleDisputesRequest,
    ) -> Result<v1::SettleDisputesResponse, OperationError> {
        let setting: Option<Setting> = match &request.setting {
            Some(text) => Some(parse_field("setting", text)?),
            None => None,
        };

        let decide = |allowed: &Authorized| -> Result<AuthorizedChange, OperationError> {
            let record = find_record(allowed.state(), &request.arn).ok_or_else(|| {
                KmsError::NotFound(format!(
                    "{:.700} has no disputes; `kmsctl disaster review` lists the open ones",
                    request.arn
                ))
            })?;
            let command = SettleDisputes {
                record,
                setting: setting.clone(),
                adopts: request.adopt,
            };
            Ok(AuthorizedChange::new(allowed, Command::SettleDisputes(command)))
        };
        self.change(&request, decide).await?;
        Ok(v1::SettleDisputesResponse {})
    }
}

/// The last resource of a page.
struct Marker(RecordId);

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            RecordId::Key(name)
            | RecordId::EndedGrants(name, _)
            | RecordId::Grant(name, _)
            | RecordId::RemainingGrants(name, _) => {
                write!(f, "{name}")
            }
            RecordId::Identity(IdentityId::IamResource(id)) => write!(f, "{id}"),
            RecordId::Identity(IdentityId::Account(id)) => write!(f, "{id}"),
            RecordId::Identity(IdentityId::AccessKey(id)) => write!(f, "{id}"),
        }
    }
}

impl FromStr for Marker {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        if let Ok(name) = text.parse::<KeyName>() {
            return Ok(Self(name.into()));
        }

        let id = (text.parse().map(IdentityId::IamResource))
            .or_else(|_| text.parse().map(IdentityId::Account))
            .or_else(|_| text.parse().map(IdentityId::AccessKey))?;
        Ok(Self(id.into()))
    }
}

/// Finds the resource with this ARN. The region in a key's ARN is ignored, because all copies share their
/// disputes, and the operator may have listed them in another region.
fn find_record(state: &State, arn: &str) -> Option<RecordId> {
    let parts: Vec<&str> = arn.splitn(6, ':').collect();
    if let ["arn", "aws", "kms", _, account, resource] = parts[..]
        && (resource.starts_with("key/") || resource.starts_with("kmip/"))
    {
        return Some(RecordId::Key(KeyName {
            account: account.parse().ok()?,
            key_id: resource.rsplit('/').next()?.parse().ok()?,
        }));
    }

    // Both sides of a failover can have created the same name, so the index of names is not enough.
    let has_arn = |record: &RecordId| Resource::of(state, *record).is_some_and(|found| found.arn == arn);
    let mut records = state.disputed_records(None);
    records.find(|record| matches!(record, RecordId::Identity(_)) && has_arn(record))
}

/// The key, KMIP object or identity to which disputes belong.
struct Resource {
    arn: String,
    account: AccountId,
    managing_region: RegionName,
    settings: Settings,
}

/// The ARN of a key or an identity. `None` if this region no longer has it.
pub(super) fn arn_of(state: &State, record: RecordId) -> Option<String> {
    Resource::of(state, record).map(|resource| resource.arn)
}

impl Resource {
    fn of(state: &State, record: RecordId) -> Option<Self> {
        match record {
            RecordId::Key(name) => Self::of_key(state, name),
            RecordId::Identity(IdentityId::IamResource(id)) => state.iam_resource(&id).map(|row| Self {
                arn: row.arn(),
                account: row.account,
                managing_region: row.home.clone(),
                settings: row.settings(),
            }),
            RecordId::Identity(IdentityId::Account(id)) => {
                Some(Self::inactive(id, "root", &state.account(id)?.home))
            }
            RecordId::Identity(IdentityId::AccessKey(id)) => state
                .access_key(&id)
                .map(|row| Self::inactive(row.principal.account(), &format!("access-key/{id}"), &row.home)),
            RecordId::EndedGrants(..) | RecordId::Grant(..) | RecordId::RemainingGrants(..) => None,
        }
    }

    /// An account or an access key. Its only dispute is whether it should be active.
    fn inactive(account: AccountId, resource: &str, home: &RegionName) -> Self {
        Self {
            arn: format!("arn:aws:iam::{account}:{resource}"),
            account,
            managing_region: home.clone(),
            settings: Settings::from([(Setting::Status, Value::Text("inactive".to_owned()))]),
        }
    }

    fn of_key(state: &State, name: KeyName) -> Option<Self> {
        let KeyName { account, key_id } = name;
        let key = state.key(&name)?;
        let own = &state.region()?.name;

        let region = key.owner().unwrap_or(own);
        let arn = match key.kmip_object() {
            Some(object) => format!("arn:aws:kms:{region}:{account}:kmip/{}/{key_id}", object.scope),
            None => format!("arn:aws:kms:{region}:{account}:key/{key_id}"),
        };
        let managing_region = match &key.multi_region {
            Some(copy) if key.shares_settings() => copy.epoch.region.clone(),
            _ => own.clone(),
        };

        Some(Self {
            arn,
            account,
            managing_region,
            settings: key.settings(),
        })
    }
}

/// The disputes that `request` would settle.
pub(crate) fn selected_by(
    state: &State,
    request: &v1::SettleDisputesRequest,
) -> Result<Vec<v1::Dispute>, OperationError> {
    let Some(record) = find_record(state, &request.arn) else {
        return Ok(Vec::new());
    };

    let mut disputes = describe_disputes(state, record, Role::Operator);
    if let Some(text) = &request.setting {
        let setting: Setting = parse_field("setting", text)?;
        disputes.retain(|dispute| dispute.setting == setting.to_string());
    }
    Ok(disputes)
}

/// Describes the disputes of one resource. A viewer sees no values, because they include policies and tags.
fn describe_disputes(state: &State, record: RecordId, reader: Role) -> Vec<v1::Dispute> {
    let Some(resource) = Resource::of(state, record) else {
        return Vec::new();
    };

    let mut described = Vec::new();
    for dispute in state.disputes_of(record) {
        let describe = |value: &Value| match reader {
            Role::Viewer => "(shown only to auditors and operators)".to_owned(),
            _ => describe_value(state, resource.account, &dispute.setting, value),
        };
        described.push(v1::Dispute {
            arn: resource.arn.clone(),
            setting: dispute.setting.to_string(),
            returning_region: dispute.region.to_string(),
            managing_region: resource.managing_region.to_string(),
            enforced: dispute.is_enforced(),
            current_value: resource.settings.get(&dispute.setting).map(describe),
            returned_value: dispute.value.as_ref().map(describe),
            replaced: dispute.kind == DisputeKind::Replaced,
        });
    }
    described
}

/// Formats a value for an operator, with ARNs in place of unique ids.
fn describe_value(state: &State, account: AccountId, setting: &Setting, value: &Value) -> String {
    match value {
        Value::Present | Value::Reference(_) => match setting.reference(Some(value)) {
            Some(id) => iam_arn(state, id),
            None => "present".to_owned(),
        },
        Value::Policy(text) => display_policy(state, text, account),
        Value::Text(text) => text.clone(),
        Value::Seconds(seconds) => format!("{seconds} seconds"),
        Value::KmipState(object) => describe_kmip_state(object),
    }
}

fn describe_kmip_state(object: &KmipObject) -> String {
    let dates = [
        ("activation", object.activation_date),
        ("deactivation", object.deactivation_date),
        ("compromise", object.compromise_date),
        ("destruction", object.destroy_date),
    ];
    let convert = |date: Timestamp| jiff::Timestamp::from_millisecond(i64::try_from(date.0).ok()?).ok();

    let mut parts = vec![object.state.to_string()];
    for (event, date) in dates {
        parts.extend(date.and_then(convert).map(|date| format!("{event} at {date}")));
    }
    parts.join(", ")
}

/// The ARN of an IAM resource or a built-in policy, or its id if this region does not know it.
fn iam_arn(state: &State, id: IamId) -> String {
    match (BuiltInPolicy::of(&id), state.iam_resource(&id)) {
        (Some(policy), _) => policy.arn(),
        (None, Some(row)) => row.arn(),
        (None, None) => id.to_string(),
    }
}
