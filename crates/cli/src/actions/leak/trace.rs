//! Finds what descends from a leaked access key, and what each descendant did.
//!
//! The sites know with which access key each other one was created, even if records are lost. Everything else comes
//! from the audit records, which also show the access keys that a restore has lost at one site.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kms_proto::admin::v1::{AuditFilter, FindGrantsRequest, GrantName};
use kms_trail::STS_SOURCE;
use prost_types::Timestamp;
use serde_json::Value;

use super::Leak;
use super::descendant::{Descendant, Kind, Status};
use super::known_keys::KnownKeys;
use crate::actions::audit::merged::MergedSearch;
use crate::actions::audit::record::Record;
use crate::actions::audit::target::{Scope, Target};
use crate::actions::audit::{ms_of, time};
use crate::failure::Failure;
use crate::gap::Gap;
use crate::sites::peers::Sites;
use crate::sites::reason;

/// The most records that are counted for one credential. Beyond them, only its changes are followed.
const RECORDS_MAX: usize = 100_000;

/// The most sessions, and the most changes, that get a row.
const ROWS_MAX: usize = 10_000;

/// The most grantees and sessions that get a search of their own.
const FURTHER_SEARCHES_MAX: usize = 500;

/// The limit of FindGrants.
const GRANTS_PER_CALL: usize = 100;

/// How far the clocks of two sites may differ.
const CLOCK_SKEW_MS: u64 = 300_000;

/// The leaked access key and its descendants.
#[derive(Default)]
pub(crate) struct Trace {
    found: BTreeMap<(Kind, String), Descendant>,
    pub(crate) gaps: BTreeSet<Gap>,
    /// The descendants whose records have not been searched yet.
    pending: VecDeque<(Kind, String)>,
    row_counts: BTreeMap<Kind, usize>,
}

impl Trace {
    pub(super) async fn follow(sites: &Sites, leak: &Leak<'_>) -> Result<Self, Failure> {
        let mut trace = Self::default();
        let known = Box::pin(KnownKeys::fetch(sites, &mut trace.gaps)).await;
        let since_ms = leak.since.map_or(0, ms_of);
        trace.add(Kind::AccessKey, leak.id);

        let mut further_searches = 0;
        while let Some(name) = trace.pending.pop_front() {
            if name.0 == Kind::AccessKey {
                trace.add_known_key(&name.1, &known, since_ms);
            } else if further_searches < FURTHER_SEARCHES_MAX {
                further_searches += 1;
            } else {
                let gap = format!(
                    "only the calls of {FURTHER_SEARCHES_MAX} grantees and sessions were followed: pass --since"
                );
                trace.gaps.insert(Gap::new(gap));
                continue;
            }
            Box::pin(trace.read_records(sites, &name, since_ms)).await?;
        }

        trace.set_statuses(&known.blocked);
        Box::pin(trace.find_grants(sites)).await;
        if !known.keys.contains_key(leak.id) {
            trace.gaps.insert(Gap::new(format!(
                "no site that responds has the access key {}: check the ID",
                leak.id
            )));
        }
        Ok(trace)
    }

    /// Whether nothing is missing but the archives of retired sites.
    pub(crate) fn is_complete(&self) -> bool {
        self.gaps.iter().all(Gap::is_lasting)
    }

    pub(crate) fn descendants(&self) -> impl Iterator<Item = &Descendant> {
        self.found.values()
    }

    /// Returns the rows by kind and then by age. The leaked key is the only one without a parent.
    pub(crate) fn rows(&self) -> Vec<Value> {
        let mut all = Vec::from_iter(self.descendants());
        all.sort_by_key(|each| (each.kind, each.from.is_some(), each.created_ms));
        all.into_iter().map(Descendant::row).collect()
    }

    /// Returns a descendant, which is added if it is new.
    fn add(&mut self, kind: Kind, id: &str) -> &mut Descendant {
        self.found
            .entry((kind, id.to_owned()))
            .or_insert_with_key(|name| {
                *self.row_counts.entry(kind).or_default() += 1;
                if matches!(kind, Kind::AccessKey | Kind::Grant) {
                    self.pending.push_back(name.clone());
                }
                Descendant::new(kind, id)
            })
    }

    /// Like [`Self::add`], for the kinds of which an attacker can cause any number.
    fn add_within_limit(&mut self, kind: Kind, id: &str) -> Option<&mut Descendant> {
        let is_full = self.row_counts.get(&kind).is_some_and(|count| *count >= ROWS_MAX);
        if is_full && !self.found.contains_key(&(kind, id.to_owned())) {
            self.gaps.insert(Gap::new(format!(
                "only {ROWS_MAX} sessions and as many changes are listed"
            )));
            return None;
        }
        Some(self.add(kind, id))
    }

    /// Describes an access key as the sites know it, and adds those that were created with it.
    fn add_known_key(&mut self, id: &str, known: &KnownKeys, since_ms: u64) {
        if let Some(key) = known.keys.get(id) {
            let descendant = self.add(Kind::AccessKey, id);
            descendant.principal.clone_from(&key.principal);
            descendant.created_ms = key.creation_date.map(ms_of);
            descendant.status = match key.status.as_str() {
                "Active" => Status::Active,
                "Deleted" => Status::Deleted,
                _ => Status::Inactive,
            };
            descendant.active_home = (descendant.status == Status::Active).then(|| key.home_region.clone());
        }

        for child in known
            .keys
            .values()
            .filter(|key| key.created_with.as_deref() == Some(id))
        {
            if child
                .creation_date
                .is_none_or(|created| ms_of(created) >= since_ms)
            {
                self.add(Kind::AccessKey, &child.access_key_id)
                    .from
                    .get_or_insert_with(|| id.to_owned());
            }
        }
    }

    /// Reads the records of one descendant at all sites. A grant's search also serves the grantee's other grants.
    async fn read_records(
        &mut self,
        sites: &Sites,
        name: &(Kind, String),
        since_ms: u64,
    ) -> Result<(), Failure> {
        let names = self.take_with_same_search(name);
        let descendants = Vec::from_iter(names.iter().filter_map(|name| self.found.get(name)));
        let Some(descendant) = descendants.first() else {
            return Ok(());
        };
        let (kind, id) = name;
        let created_ms = descendants.iter().map(|each| each.created_ms).min().flatten();
        let from_ms = created_ms.unwrap_or(0).saturating_sub(CLOCK_SKEW_MS);
        let mut filter = AuditFilter {
            from: Some(timestamp(from_ms.max(since_ms))),
            ..AuditFilter::default()
        };
        if *kind == Kind::Grant {
            let account = descendant
                .principal
                .strip_suffix(":root")
                .and_then(|arn| arn.rsplit(':').next());
            filter.user_name = Some(account.unwrap_or(&descendant.principal).to_owned());
        } else {
            filter.access_key_id = Some(id.clone());
        }
        let subject = filter.user_name.clone().unwrap_or_else(|| id.clone());

        let keys = descendants
            .iter()
            .map(|each| (each.id.clone(), Target(each.key_arn.clone())));
        let keys = Vec::from_iter(keys);
        let has_one_key = descendants.iter().all(|each| each.key_arn == descendant.key_arn);
        let targets = [Target(descendant.key_arn.clone().filter(|_| has_one_key))];
        let scope = Scope {
            all_regions: true,
            with_archive: true,
        };

        // A flood of reads must not hide a change, so a second search finds the changes that precede it.
        for records_max in [RECORDS_MAX, usize::MAX] {
            let mut search = MergedSearch::new(sites, scope, &filter, &targets, usize::MAX);
            let (mut count, mut last_ms, mut unread_ms) = (0, u64::MAX, None);
            while let Some(record) = search.next().await? {
                if count >= records_max && record.ms < last_ms {
                    unread_ms = Some(record.ms);
                    break;
                }
                (count, last_ms) = (count + 1, record.ms);
                if *kind != Kind::Grant {
                    self.add_call(name, &record);
                    continue;
                }
                for (grant, _) in keys.iter().filter(|(_, key)| key.is_key_of(&record)) {
                    self.add_use_of_grant(grant, &record);
                }
            }
            self.gaps.extend(search.into_gaps());

            let Some(unread_ms) = unread_ms else { break };
            self.gaps.insert(Gap::new(format!(
                "up to {}, only the changes of {subject} are counted",
                time(unread_ms)
            )));
            filter.to = Some(timestamp(unread_ms));
            filter.read_only = Some(false);
        }
        Ok(())
    }

    /// Returns `name`, and for a grant the pending ones of the same grantee. An attacker can create a grant on every key,
    /// and each search may have to read a whole archive.
    fn take_with_same_search(&mut self, name: &(Kind, String)) -> Vec<(Kind, String)> {
        let grantee_of = |name: &(Kind, String)| {
            let grant = self.found.get(name).filter(|each| each.kind == Kind::Grant);
            grant.map(|grant| &grant.principal)
        };

        let mut names = vec![name.clone()];
        if let Some(grantee) = grantee_of(name) {
            let pending = std::mem::take(&mut self.pending).into_iter();
            let (same, others): (VecDeque<_>, _) =
                pending.partition(|other| grantee_of(other) == Some(grantee));
            names.extend(same);
            self.pending = others;
        }
        names
    }

    /// Adds a record that the search for an access key, or for one of its sessions, has found.
    fn add_call(&mut self, (kind, id): &(Kind, String), record: &Record) {
        let caller = record.event.user_identity.as_ref();
        let signer = caller
            .and_then(|caller| caller.access_key_id.as_deref())
            .unwrap_or(id);
        let origin = match kind {
            // The search for its access key has found a record that names its origin.
            Kind::Session if caller.is_some_and(|caller| caller.origin_access_key_id.is_some()) => return,
            Kind::Session => self.add(Kind::Session, id).origin.clone(),
            _ => Some(id.clone()),
        };

        if signer != id
            && let Some(session) = self.add_within_limit(Kind::Session, signer)
        {
            session.principal = caller
                .and_then(|caller| caller.arn.as_deref())
                .unwrap_or_default()
                .to_owned();
            session.origin.clone_from(&origin);
            session.activity.add(record);
        } else {
            self.add(*kind, id).activity.add(record);
        }

        if record.event.event_source == STS_SOURCE {
            self.add_session(signer, origin, record);
        } else if record.event.is_change() {
            self.add_change(signer, record);
        }
    }

    fn add_session(&mut self, signer: &str, origin: Option<String>, record: &Record) {
        let response = record.response();
        let Some(id) = response["credentials"]["accessKeyId"].as_str() else {
            return;
        };
        let Some(session) = self.add_within_limit(Kind::Session, id) else {
            return;
        };

        let caller = record
            .event
            .user_identity
            .as_ref()
            .and_then(|caller| caller.arn.as_deref());
        response["assumedRoleUser"]["arn"]
            .as_str()
            .or(caller)
            .unwrap_or_default()
            .clone_into(&mut session.principal);
        session.from = Some(signer.to_owned());
        session.origin = origin;
        session.expires_at = response["credentials"]["expiration"]
            .as_str()
            .and_then(|time| time.parse().ok());

        let is_new = session.created_ms.replace(record.ms).is_none();
        if is_new && record.starts_untraced_session() {
            self.pending.push_back((Kind::Session, id.to_owned()));
        }
    }

    /// Adds what a change has created. If its record does not say, the change itself is listed.
    fn add_change(&mut self, from: &str, record: &Record) {
        let (event, response) = (&record.event, record.response());
        let parameters = event.request_parameters.as_ref();
        let parameters: Value = parameters
            .and_then(|json| serde_json::from_str(json.get()).ok())
            .unwrap_or_default();
        let key = event
            .resources
            .iter()
            .find(|resource| resource.kind == "AWS::KMS::Key");

        let descendant = if let Some(id) = response["accessKey"]["accessKeyId"].as_str() {
            self.add(Kind::AccessKey, id)
        } else if let Some((id, key)) = response["grantId"].as_str().zip(key) {
            let grant = self.add(Kind::Grant, id);
            parameters["granteePrincipal"]
                .as_str()
                .unwrap_or_default()
                .clone_into(&mut grant.principal);
            grant.key_arn = Some(key.arn.to_string());
            grant.operations = serde_json::from_value(parameters["operations"].clone()).unwrap_or_default();
            grant
        } else {
            return self.add_for_review(from, record);
        };
        descendant.from = Some(from.to_owned());
        descendant.created_ms = Some(descendant.created_ms.map_or(record.ms, |ms| ms.min(record.ms)));
    }

    /// Lists a change that is never undone automatically.
    fn add_for_review(&mut self, from: &str, record: &Record) {
        // Another search may have found the same record.
        if let Some(change) = self.add_within_limit(Kind::Change, &record.event.event_id)
            && change.from.is_none()
        {
            change.principal = record.caller();
            change.activity.add(record);
            change.from = Some(from.to_owned());
            change.created_ms = Some(record.ms);
        }
    }

    /// Adds a call of a grantee. Records do not say which grant has allowed a call, so every one counts that this grant
    /// could have allowed.
    fn add_use_of_grant(&mut self, id: &str, record: &Record) {
        let event = &record.event;
        let mut reasons = event
            .additional_event_data
            .iter()
            .flat_map(|data| &data.decided_by);
        let grant = self.add(Kind::Grant, id);
        let is_later = grant.created_ms.is_none_or(|created_ms| record.ms >= created_ms);
        if !is_later
            || !grant.allows(&event.event_name)
            || !reasons.any(|reason| reason == "allowed by a grant")
        {
            return;
        }

        // The grantee may have used a legitimate grant, so a grant that it has created is not known to be a descendant.
        grant.activity.add(record);
        if event.is_change() && record.response()["grantId"] != id {
            self.add_for_review(id, record);
        }
    }

    fn set_statuses(&mut self, blocked: &BTreeSet<String>) {
        let now = jiff::Timestamp::now();
        for each in self.found.values_mut() {
            each.status = match each.kind {
                Kind::AccessKey if blocked.contains(&each.id) => Status::Blocked,
                Kind::Session if each.expires_at.is_some_and(|time| time <= now) => Status::Ended,
                Kind::Session if each.origin.as_ref().is_some_and(|key| blocked.contains(key)) => {
                    Status::Blocked
                }
                Kind::Session if each.expires_at.is_some() => Status::Active,
                _ => each.status,
            };
        }
    }

    /// Asks every site which of the grants it still has.
    async fn find_grants(&mut self, sites: &Sites) {
        let grants = self.descendants().filter_map(|each| {
            Some(GrantName {
                key_arn: each.key_arn.clone()?,
                grant_id: each.id.clone(),
            })
        });
        let grants = Vec::from_iter(grants);

        let mut is_certain = sites.all().all(|site| site.is_witness || site.nodes.is_ok());
        for (site, nodes) in sites.responding().filter(|(site, _)| !site.is_witness) {
            for grants in grants.chunks(GRANTS_PER_CALL) {
                match nodes
                    .connection
                    .call(FindGrantsRequest {
                        grants: grants.to_vec(),
                    })
                    .await
                {
                    Ok(response) => {
                        for id in response.grant_ids {
                            self.add(Kind::Grant, &id).holders.insert(site.name.clone());
                        }
                    }
                    Err(failure) => {
                        is_certain = false;
                        self.gaps.insert(Gap::new(format!(
                            "the grants of {} are unknown: {}",
                            site.name,
                            reason(&failure)
                        )));
                        break;
                    }
                }
            }
        }

        for grant in self.found.values_mut().filter(|each| each.kind == Kind::Grant) {
            if !grant.holders.is_empty() {
                grant.status = Status::Active;
            } else if is_certain {
                grant.status = Status::Ended;
            }
        }
    }
}

fn timestamp(ms: u64) -> Timestamp {
    Timestamp {
        seconds: i64::try_from(ms / 1_000).unwrap_or(i64::MAX),
        nanos: i32::try_from(ms % 1_000 * 1_000_000).unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use kms_proto::admin::v1::AuditEvent;
    use serde_json::json;

    use super::*;

    fn record(event: &Value) -> Record {
        Record::new(AuditEvent {
            node_id: 1,
            record: event.to_string(),
        })
    }

    /// Release 0.6.0 does not record the origin of a session.
    #[test]
    fn session_without_a_recorded_origin_gets_a_search_of_its_own() {
        let mut trace = Trace::default();
        let key = (Kind::AccessKey, "AKIA1".to_owned());
        for (session, origin) in [("ASIAOLD", None), ("ASIANEW", Some("AKIA1"))] {
            let assume_role = json!({
                "eventSource": STS_SOURCE,
                "userIdentity": { "accessKeyId": "AKIA1", "originAccessKeyId": origin },
                "responseElements": { "credentials": { "accessKeyId": session } },
            });
            trace.add_call(&key, &record(&assume_role));
        }
        let old_session = (Kind::Session, "ASIAOLD".to_owned());
        assert!(trace.pending == [key, old_session.clone()]);

        let create_key = json!({
            "eventName": "CreateAccessKey",
            "userIdentity": { "accessKeyId": "ASIAOLD" },
            "responseElements": { "accessKey": { "accessKeyId": "AKIA2" } },
        });
        trace.add_call(&old_session, &record(&create_key));
        assert_eq!(
            trace.add(Kind::AccessKey, "AKIA2").from.as_deref(),
            Some("ASIAOLD")
        );
    }

    #[test]
    fn grants_of_one_grantee_share_a_search() {
        let mut trace = Trace::default();
        for (id, grantee) in [("1", "mallory"), ("2", "eve"), ("3", "mallory")] {
            trace.add(Kind::Grant, id).principal = grantee.to_owned();
        }
        trace.add(Kind::AccessKey, "AKIA1").principal = "mallory".to_owned();

        let mut searches = Vec::new();
        while let Some(name) = trace.pending.pop_front() {
            let names = trace.take_with_same_search(&name);
            searches.push(Vec::from_iter(names.into_iter().map(|(_, id)| id)).join(" "));
        }
        assert_eq!(searches, ["1 3", "2", "AKIA1"]);
    }

    #[test]
    fn grant_that_a_grantee_created_is_reviewed_and_not_revoked() {
        let mut trace = Trace::default();
        trace.add(Kind::Grant, "leaked").operations = vec!["CreateGrant".to_owned()];
        let create_grant = json!({
            "eventID": "event",
            "eventName": "CreateGrant",
            "responseElements": { "grantId": "unrelated" },
            "resources": [{ "accountId": "111122223333", "type": "AWS::KMS::Key", "ARN": "key" }],
            "additionalEventData": { "decidedBy": ["allowed by a grant"] },
        });

        trace.add_use_of_grant("leaked", &record(&create_grant));

        let found = Vec::from_iter(trace.descendants().map(|each| (each.kind, each.id.as_str())));
        assert!(found == [(Kind::Grant, "leaked"), (Kind::Change, "event")]);
    }
}
