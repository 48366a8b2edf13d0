//! Translates the resource that a search names into a filter for each site.

use kms_proto::admin::v1::{AuditFilter, SearchAuditTrailRequest};
use prost_types::Timestamp;

use super::record::Record;
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::sites::peers::Sites;

/// Which records a search covers.
#[derive(Clone, Copy)]
pub(crate) struct Scope {
    /// Whether it covers all records of the other sites, or only what they did for the selected region.
    pub(crate) all_regions: bool,
    pub(crate) with_archive: bool,
}

/// The resource of a search, which is not an alias's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target(pub(crate) Option<String>);

impl Target {
    /// Returns the filter's resource, or the key to which its alias points now. Each region can have its own.
    pub(crate) async fn resolve(
        sites: &Sites,
        scope: Scope,
        filter: &AuditFilter,
    ) -> Result<Vec<Self>, Failure> {
        if !filter
            .resource
            .as_ref()
            .is_some_and(|name| name.starts_with("alias/"))
        {
            return Ok(vec![Self(filter.resource.clone())]);
        }

        let selected = sites.selected();
        let mut keys = Vec::new();
        let mut first_failure = None;
        for (site, nodes) in sites.responding() {
            let is_stand_in = site.name != selected.name && !scope.all_regions;
            let request = SearchAuditTrailRequest {
                filter: Some(AuditFilter {
                    // The time range is empty, so that the nodes read no records.
                    to: Some(Timestamp::default()),
                    served_for: is_stand_in.then(|| selected.name.clone()),
                    ..filter.clone()
                }),
                ..Default::default()
            };
            match Box::pin(nodes.connection.call(request)).await {
                Ok(response) => {
                    let key = Self(Some(
                        response.alias_target.ok_or(Failure::Incomplete("AliasTarget"))?,
                    ));
                    if !keys.contains(&key) {
                        keys.push(key);
                    }
                }
                Err(failure) if matches!(failure.exit_code(), ExitCode::NotFound | ExitCode::Unavailable) => {
                    first_failure.get_or_insert(failure);
                }
                Err(failure) => return Err(failure),
            }

            // Only while the selected site is down does a stand-in speak for its aliases.
            if !scope.all_regions && (selected.nodes.is_ok() || !keys.is_empty()) {
                break;
            }
        }

        match (first_failure, &selected.nodes) {
            (Some(failure), Ok(_)) if keys.is_empty() => Err(failure),
            (_, Err(problem)) if keys.is_empty() => Err(Failure::NodeNotReady(format!(
                "no other site knows that alias, and {} cannot be asked ({problem}): search by the key's ID",
                selected.name
            ))),
            _ => Ok(keys),
        }
    }

    /// Whether this is the ARN of a key that a call has named. It selects the same records as [`Self::filter_at`].
    pub(crate) fn is_key_of(&self, record: &Record) -> bool {
        let Some((owner, id)) = self.0.as_deref().and_then(key_of) else {
            return false;
        };
        let data = record.event.additional_event_data.as_ref();
        let addressed = data.and_then(|data| data.addressed_region.as_deref());

        let mut named = record.event.resources.iter().filter_map(|each| key_of(&each.arn));
        named.any(|(region, other)| {
            other == id && (!id.starts_with("mrk-") || [region, addressed].contains(&owner))
        })
    }

    /// Returns the filter for one site. `region` is the region whose records are wanted, or `None` for all.
    pub(super) fn filter_at(&self, site: &str, region: Option<&String>, filter: &AuditFilter) -> AuditFilter {
        let (resource, region) = match self.0.as_deref().and_then(key_of) {
            // All records of a single-Region key are wanted, although a stand-in names it by an ARN of its own.
            Some((_, id)) if !id.starts_with("mrk-") => (Some(id.to_owned()), None),
            Some((Some(owner), id)) if owner != site => (Some(id.to_owned()), Some(owner)),
            Some((Some(_), _)) => (self.0.clone(), None),
            _ => (self.0.clone(), region.map(String::as_str)),
        };
        AuditFilter {
            resource,
            served_for: region.filter(|region| *region != site).map(str::to_owned),
            ..filter.clone()
        }
    }
}

/// Splits the name of a key into its region, if it is an ARN, and its id. Returns `None` for another resource.
fn key_of(name: &str) -> Option<(Option<&str>, &str)> {
    if let Some(rest) = name.strip_prefix("arn:aws:kms:") {
        let (region, rest) = rest.split_once(':')?;
        return Some((Some(region), rest.split_once(':')?.1.strip_prefix("key/")?));
    }
    let id = name.strip_prefix("key/").unwrap_or(name);
    (id.starts_with("mrk-") || uuid::Uuid::try_parse(id).is_ok()).then_some((None, id))
}

#[cfg(test)]
mod tests {
    use super::{AuditFilter, Record, Target};

    #[test]
    fn stand_in_is_asked_for_its_own_copy_of_a_key() {
        const ID: &str = "1234abcd-12ab-34cd-56ef-1234567890ab";
        let arn = |region: &str, id: &str| format!("arn:aws:kms:{region}:111122223333:key/{id}");

        for (named, site, resource, served_for) in [
            (arn("us", ID), "eu", ID.to_owned(), None),
            (format!("key/{ID}"), "eu", ID.to_owned(), None),
            (arn("us", "mrk-1"), "us", arn("us", "mrk-1"), None),
            (arn("us", "mrk-1"), "eu", "mrk-1".to_owned(), Some("us")),
            (arn("eu", "mrk-1"), "eu", arn("eu", "mrk-1"), None),
            ("mrk-1".to_owned(), "eu", "mrk-1".to_owned(), Some("us")),
            ("role/a".to_owned(), "eu", "role/a".to_owned(), Some("us")),
        ] {
            let filter =
                Target(Some(named.clone())).filter_at(site, Some(&"us".to_owned()), &AuditFilter::default());
            let found = (filter.resource, filter.served_for.as_deref());
            assert_eq!(found, (Some(resource), served_for), "{named} at {site}");
        }
    }

    #[test]
    fn key_of_a_record_includes_a_stand_ins_copy_but_no_other_replica() {
        let arn = |region: &str, id: &str| format!("arn:aws:kms:{region}:111122223333:key/{id}");
        let is_key_of = |id: &str, named: &str, addressed: Option<&str>| {
            let event = serde_json::json!({
                "resources": [{ "accountId": "111122223333", "type": "AWS::KMS::Key", "ARN": named }],
                "additionalEventData": { "addressedRegion": addressed },
            });
            let record = Record::new(kms_proto::admin::v1::AuditEvent {
                node_id: 1,
                record: event.to_string(),
            });
            Target(Some(arn("us-east-1", id))).is_key_of(&record)
        };

        assert!(is_key_of("1", &arn("eu-west-1", "1"), Some("us-east-1")));
        assert!(!is_key_of("1", &arn("us-east-1", "2"), None));
        assert!(is_key_of("mrk-1", &arn("us-east-1", "mrk-1"), None));
        assert!(is_key_of("mrk-1", &arn("eu-west-1", "mrk-1"), Some("us-east-1")));
        assert!(!is_key_of("mrk-1", &arn("eu-west-1", "mrk-1"), None));
    }
}
