//! Supplies the values of condition keys for a request.
//!
//! See <https://docs.aws.amazon.com/kms/latest/developerguide/conditions-kms.html> and
//! <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_condition-keys.html>.

use crate::case_insensitive::CaseInsensitiveIndex;
use crate::hypothesis::Hypothesis;
use crate::identity::Identity;
use crate::key_policy::{POLICY_NAME, find_iam_resource};
use crate::parameters::{constraint_type, reads_boundary};
use crate::{Action, Caller, Parameter, Request, Resource, Via};
use jiff::SignedDuration;
use jiff::civil::DateTime;
use kms_domain::model::grant::Grant;
use kms_domain::model::iam::{BuiltInPolicy, IamResource};
use kms_domain::model::key::Key;
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::vocabulary::{AliasName, IamKind, KeyOrigin, RegionName, Timestamp};
use kms_domain::{Operation, State};
use kms_policy::{Assumptions, Fact, Facts};
use std::cell::OnceCell;
use std::collections::BTreeSet;

/// The source of condition key values for one request and one resource.
pub(crate) struct RequestFacts<'a> {
    pub(crate) state: &'a State,
    pub(crate) request: &'a Request<'a>,
    pub(crate) identity: &'a Identity<'a>,
    pub(crate) resource: &'a Resource,
    /// The region that conditions see.
    pub(crate) region: &'a RegionName,
    /// The key's aliases in that region, if they are not this region's.
    pub(crate) aliases: Option<&'a BTreeSet<AliasName>>,
    /// The caller's ARN and unique id.
    pub(crate) caller: (&'a str, &'a str),
    /// The caller's service principals, if it is a configured service.
    pub(crate) service_names: &'a [String],
    pub(crate) hypothesis: Option<&'a Hypothesis<'a>>,
    pub(crate) cache: FactCache<'a>,
}

/// Lookups cached for the duration of one decision. The evaluator charges only a small cost for each
/// condition key, so repeated lookups must be cheap.
#[derive(Default)]
pub(crate) struct FactCache<'a> {
    context: CaseInsensitiveIndex<'a>,
    resource_tags: CaseInsensitiveIndex<'a>,
    session_tags: CaseInsensitiveIndex<'a>,
    principal_tags: CaseInsensitiveIndex<'a>,
    request_tags: CaseInsensitiveIndex<'a>,
    iam_resource: OnceCell<Option<&'a IamResource>>,
}

#[cfg(test)]
thread_local! {
    /// The condition keys queried on this thread. Tests use it to compare the work of decisions without
    /// timing them.
    pub(crate) static QUERIED_KEYS: std::cell::RefCell<Vec<String>> = const { std::cell::RefCell::new(Vec::new()) };
}

impl Facts for RequestFacts<'_> {
    fn fact(&self, key: &str) -> Fact<'_> {
        #[cfg(test)]
        QUERIED_KEYS.with_borrow_mut(|keys| keys.push(key.to_owned()));
        if let Some(given) = self.request.parameters.get(key) {
            return given;
        }
        let claimed = match &self.request.context.caller {
            Caller::WebIdentity(identity) => identity.claims.get(key).map(Parameter::fact),
            Caller::Session(session) => session.federated.as_ref().and_then(|known| known.fact(key)),
            _ => None,
        };
        if let Some(claimed) = claimed {
            return claimed;
        }
        match key.split_once(':') {
            Some(("kms", name)) => self.kms_fact(name),
            Some(("aws", name)) => self.global_fact(name),
            Some(("iam", name)) => self.iam_fact(name),
            _ => Fact::Absent,
        }
    }

    fn assumptions(&self) -> Option<&dyn Assumptions> {
        Some(self.hypothesis?)
    }
}

impl<'a> RequestFacts<'a> {
    fn kms_fact(&self, name: &str) -> Fact<'_> {
        if let Some(pair) = name.strip_prefix("encryptioncontext:") {
            return self.cache.context.get(self.context(), pair);
        }
        match name {
            "viaservice" => match self.via() {
                Some(via) => one(format!("{}.{}.amazonaws.com", via.service, self.region)),
                None => Fact::Absent,
            },
            "customermasterkeyspec" => self.fact("kms:keyspec"),
            "customermasterkeyusage" => self.fact("kms:keyusage"),
            "multiregionkeytype" if self.key().is_none() => {
                match self.request.parameters.get("kms:multiregion") {
                    Some(Fact::One(wanted)) if wanted == "true" => Fact::One("PRIMARY".into()),
                    _ => Fact::Absent,
                }
            }
            "grantconstrainttype" => {
                let constraint = self.request.grant.and_then(|grant| grant.constraint.as_ref());
                constraint.map_or(Fact::Absent, |constraint| {
                    Fact::One(constraint_type(constraint).into())
                })
            }
            // A key has only one policy.
            "policyname" if self.is_one_of(&[Operation::GetKeyPolicy, Operation::PutKeyPolicy]) => {
                Fact::One(POLICY_NAME.into())
            }
            "trailingdayswithoutkeyusage"
                if self.is_one_of(&[Operation::DisableKey, Operation::ScheduleKeyDeletion]) =>
            {
                self.key()
                    .map_or(Fact::Absent, |key| one(self.days_unused(key).to_string()))
            }
            "calleraccount" => one(self.request.context.caller.principal().account().to_string()),
            "encryptioncontextkeys" => {
                let names: Vec<_> = self.context().map(|(name, _)| name.into()).collect();
                if names.is_empty() {
                    Fact::Absent
                } else {
                    Fact::Many(names)
                }
            }
            "requestalias" => match self.resource {
                Resource::Key(resolved) => resolved
                    .alias
                    .as_ref()
                    .map_or(Fact::Absent, |alias| one(alias.alias.to_string())),
                Resource::Alias(_, alias) => one(alias.to_string()),
                _ => Fact::Absent,
            },
            "resourcealiases" => match (self.key(), self.aliases) {
                (Some(_), Some(aliases)) => {
                    Fact::Many(aliases.iter().map(|alias| alias.as_str().into()).collect())
                }
                (Some(key), None) => {
                    let aliases = self.state.visible_aliases(key);
                    Fact::Many(aliases.map(|alias| alias.as_str().into()).collect())
                }
                (None, _) => Fact::Absent,
            },
            _ => self.key().map_or(Fact::Absent, |key| key_fact(key, name)),
        }
    }

    fn is_one_of(&self, operations: &[Operation]) -> bool {
        matches!(self.request.action, Action::Kms(operation) if operations.contains(&operation))
    }

    /// Whole days since the key's last use in this region, or since its creation if it was never used.
    fn days_unused(&self, key: &Key) -> u64 {
        let flushed = self.state.key_usage(&key.name).map(|usage| usage.at);
        let last_use = flushed.max(self.request.parameters.unflushed_use);
        let since = last_use.unwrap_or(key.creation_date);
        self.request.context.time.0.saturating_sub(since.0) / DAY_MS
    }

    /// The encryption context pairs of the request, or of the grant that it would create or remove.
    fn context(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let own = self.request.encryption_context.into_iter();
        let of_grant = self.request.grant.into_iter().flat_map(Grant::pairs);
        own.flat_map(|context| context.pairs()).chain(of_grant)
    }

    fn global_fact(&self, name: &str) -> Fact<'_> {
        let context = self.request.context;
        if let Some(tag) = name.strip_prefix("resourcetag/") {
            return self.cache.resource_tags.get(pairs_of(self.resource_tags()), tag);
        }

        let session = match &context.caller {
            Caller::Session(session) => Some(session),
            _ => None,
        };
        let role_session = session.filter(|session| session.of.kind() == IamKind::Role);
        if let Some(tag) = name.strip_prefix("principaltag/") {
            // Session tags override the tags of the role or user.
            let of_session = pairs_of(session.map(|session| &session.tags));
            let of_principal = pairs_of(self.identity.user.map(|user| &user.tags));
            return match self.cache.session_tags.get(of_session, tag) {
                Fact::Absent => self.cache.principal_tags.get(of_principal, tag),
                given => given,
            };
        }
        if let Some(tag) = name.strip_prefix("requesttag/") {
            return self.cache.request_tags.get(pairs_of(self.request.tags), tag);
        }

        let (arn, id) = self.caller;
        if let Caller::WebIdentity(identity) = &context.caller {
            // A web identity is not a principal of the account, so the principal keys are absent.
            match name {
                "federatedprovider" => return Fact::One(identity.provider.arn().into()),
                "principalarn" | "principalaccount" | "principaltype" | "userid" | "username" => {
                    return Fact::Absent;
                }
                _ => {}
            }
        }

        match name {
            "principalarn" => match (session, self.identity.user) {
                // Use the current ARN: the user's name or path may have changed since the session started.
                (Some(_), Some(row)) => one(row.arn()),
                _ => Fact::One(arn.into()),
            },
            "principalaccount" => one(context.caller.principal().account().to_string()),
            "principaltype" => Fact::One(
                if role_session.is_some() {
                    "AssumedRole"
                } else {
                    "User"
                }
                .into(),
            ),
            "userid" => match role_session {
                Some(session) => one(format!("{id}:{}", session.name)),
                None => Fact::One(id.into()),
            },
            "username" if role_session.is_some() || matches!(context.caller, Caller::ProxyStore { .. }) => {
                Fact::Absent
            }
            "username" => match session.and(self.identity.user) {
                Some(user) => Fact::One(user.name.as_str().into()),
                None => Fact::One(arn.rsplit('/').next().unwrap_or_default().into()),
            },
            "tokenissuetime" => session.map_or(Fact::Absent, |session| one(iso_8601(session.issued_at))),
            // There is no multi-factor authentication. AWS sets this key to false for temporary credentials,
            // except for federated ones.
            "multifactorauthpresent" if session.is_some_and(|session| session.federated.is_none()) => {
                Fact::One("false".into())
            }
            "sourceidentity" => {
                let identity = session.and_then(|session| session.inherited.source_identity.as_deref());
                identity.map_or(Fact::Absent, |identity| Fact::One(identity.into()))
            }
            "sourceip" => one(context.source.to_canonical().to_string()),
            "useragent" => match &context.user_agent {
                Some(agent) => Fact::One((&**agent).into()),
                None => Fact::Absent,
            },
            "securetransport" => one(context.is_secure.to_string()),
            "currenttime" => one(iso_8601(context.time)),
            "epochtime" => one((context.time.0 / 1_000).to_string()),
            "requestedregion" => one(self.region.to_string()),
            "viaawsservice" => one(self.via().is_some().to_string()),
            "principalisawsservice" => one((!self.service_names.is_empty()).to_string()),
            "principalservicename" => self
                .service_names
                .first()
                .map_or(Fact::Absent, |name| Fact::One(name.into())),
            "principalservicenameslist" => Fact::Many(self.service_names.iter().map(Into::into).collect()),
            "calledvia" | "calledviafirst" | "calledvialast" => {
                let called = self.via().map(|via| format!("{}.amazonaws.com", via.service));
                match (called, name) {
                    (None, _) => Fact::Absent,
                    (Some(service), "calledvia") => Fact::Many(vec![service.into()]),
                    (Some(service), _) => one(service),
                }
            }
            "sourcearn" => match self.source_arn() {
                Some(arn) => Fact::One(arn.into()),
                None => Fact::Absent,
            },
            "sourceaccount" => match self.source_account() {
                Some(account) if !account.is_empty() => Fact::One(account.into()),
                _ => Fact::Absent,
            },
            "resourceaccount" => match self.resource.account() {
                Some(account) => one(account.to_string()),
                None => Fact::Absent,
            },
            "tagkeys" => match self.request.tags {
                Some(tags) if !tags.is_empty() => {
                    Fact::Many(tags.keys().map(|tag| tag.as_str().into()).collect())
                }
                _ => Fact::Absent,
            },
            _ => Fact::Absent,
        }
    }

    /// Returns the tags of the key or IAM resource. A key that is being created has the tags of the request.
    fn resource_tags(&self) -> Option<&'a Tags> {
        if let Some(key) = self.key() {
            return Some(&key.tags);
        }
        if let Some(row) = self.iam_resource() {
            return Some(&row.tags);
        }
        if self.is_one_of(&[Operation::CreateKey]) {
            return self.request.tags;
        }
        None
    }

    /// The service that acts on the caller's behalf, if any.
    fn via(&self) -> Option<&Via> {
        match &self.request.context.caller {
            Caller::Session(session) => session.via.as_ref(),
            _ => None,
        }
    }

    fn source_arn(&self) -> Option<&str> {
        self.via()?.source_arn.as_deref()
    }

    fn source_account(&self) -> Option<&str> {
        let given = self.via()?.source_account.as_deref();
        given.or_else(|| self.source_arn()?.split(':').nth(4))
    }

    fn iam_fact(&self, name: &str) -> Fact<'_> {
        let Some(row) = self.iam_resource() else {
            return Fact::Absent;
        };
        if let Some(tag) = name.strip_prefix("resourcetag/") {
            return self.cache.resource_tags.get(pairs_of(Some(&row.tags)), tag);
        }
        if name != "permissionsboundary" {
            return Fact::Absent;
        }

        match row.boundary {
            Some(id) if reads_boundary(self.request.action.name()) => BuiltInPolicy::of(&id)
                .map(BuiltInPolicy::arn)
                .or_else(|| self.state.iam_resource(&id).map(|policy| policy.arn()))
                .map_or(Fact::Absent, one),
            _ => Fact::Absent,
        }
    }

    /// The IAM resource that the request targets.
    fn iam_resource(&self) -> Option<&'a IamResource> {
        let own = self.request.context.caller.principal().account();
        match self.resource {
            Resource::Iam(owner, _) if *owner != own => None,
            Resource::Iam(_, arn) | Resource::Role(_, arn) => *self
                .cache
                .iam_resource
                .get_or_init(|| find_iam_resource(self.state, arn).map(|row| &**row)),
            _ => None,
        }
    }

    fn key(&self) -> Option<&'a Key> {
        match self.resource {
            Resource::Key(resolved) => Some(&resolved.key),
            _ => None,
        }
    }
}

fn one(value: String) -> Fact<'static> {
    Fact::One(value.into())
}

fn key_fact(key: &Key, name: &str) -> Fact<'static> {
    let copy = if key.owner().is_none() {
        key.multi_region.as_ref()
    } else {
        None
    };
    match name {
        "keyspec" => Fact::One(key.spec.as_str().into()),
        "keyusage" => Fact::One(key.usage.as_str().into()),
        "keyorigin" => Fact::One(KeyOrigin::as_str(key.origin).into()),
        "multiregion" => one(copy.is_some().to_string()),
        "multiregionkeytype" => match copy.map(|copy| copy.role) {
            Some(Role::Primary) => Fact::One("PRIMARY".into()),
            Some(Role::Replica) => Fact::One("REPLICA".into()),
            None => Fact::Absent,
        },
        _ => Fact::Absent,
    }
}

fn pairs_of(tags: Option<&Tags>) -> impl Iterator<Item = (&str, &str)> {
    let tags = tags.into_iter().flatten();
    tags.map(|(name, value)| (name.as_str(), value.as_str()))
}

/// Formats a time like `2026-12-24T13:49:32Z`. A time after the year 9999 becomes that year's last second.
fn iso_8601(time: Timestamp) -> String {
    const UNIX_EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

    let seconds = i64::try_from(time.0 / 1_000).unwrap_or(i64::MAX);
    let utc = UNIX_EPOCH.saturating_add(SignedDuration::from_secs(seconds));
    format!("{utc:.0}Z")
}

#[cfg(test)]
mod tests {
    use super::iso_8601;
    use kms_domain::vocabulary::Timestamp;
    use kms_domain::vocabulary::time::DAY_MS;

    #[test]
    fn timestamps_are_formatted_as_iso_8601() {
        for (seconds, expected) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_798_120_172, "2026-12-24T13:49:32Z"),
            (4_107_542_399, "2100-02-28T23:59:59Z"),
        ] {
            assert_eq!(iso_8601(Timestamp(seconds * 1_000)), expected);
        }
    }

    #[test]
    fn fractions_are_dropped_and_the_year_has_four_digits() {
        assert_eq!(iso_8601(Timestamp(1_999)), "1970-01-01T00:00:01Z");
        assert_eq!(iso_8601(Timestamp(u64::MAX)), "9999-12-31T23:59:59Z");
    }

    /// The calendar repeats every 400 years.
    #[test]
    fn first_and_last_day_of_every_month_are_formatted() {
        let date = |days: u64| iso_8601(Timestamp(days * DAY_MS));
        let mut days = 0;
        for year in 1970..=2400 {
            let is_leap_year = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
            let lengths = [
                31,
                28 + u64::from(is_leap_year),
                31,
                30,
                31,
                30,
                31,
                31,
                30,
                31,
                30,
                31,
            ];
            for (month, length) in (1..).zip(lengths) {
                assert_eq!(date(days), format!("{year}-{month:02}-01T00:00:00Z"));
                days += length;
                assert_eq!(date(days - 1), format!("{year}-{month:02}-{length}T00:00:00Z"));
            }
        }
    }
}
