//! Locate.

use crate::attributes::{self, Attribute, DIGEST, USAGE_MASK};
use crate::ttlv::{Item, Value};
use crate::{Failure, Reason, Request, Scope, tag};
use kms_domain::limits::KMIP_ATTRIBUTES_MAX;
use kms_domain::vocabulary::KmipOperation;

const IDS_PER_RESPONSE_MAX: usize = 1_000;
const SHORT_SEARCH_OBJECTS_MAX: usize = 32;

/// The bit of the Storage Status Mask for objects that are not archived, which all are.
const ONLINE: i32 = 1;

/// An attribute that an object must have.
struct Filter<'a> {
    attribute: Attribute<'a>,
    /// The other end of a range, which a request expresses by giving a date twice.
    until: Option<i64>,
}

impl Scope<'_> {
    /// Whether the request is a search that examines too many objects to run among other calls.
    pub fn is_long_search(&self, request: &Request) -> bool {
        if request.operation != KmipOperation::Locate {
            return false;
        }
        let filters = read_filters(&request.payload).unwrap_or_default();
        let name = filters
            .iter()
            .find_map(|filter| filter.attribute.object_name().ok().flatten());
        let mut candidates = self.state.kmip_objects_in(self.account, self.name, name);
        candidates.nth(SHORT_SEARCH_OBJECTS_MAX).is_some()
    }

    /// Returns the ids of the matching objects, oldest first. A search by name reads only the objects with that name.
    pub(crate) fn locate(&self, payload: &Item) -> Result<Vec<Item>, Failure> {
        payload.allow_only(&[
            tag::MAXIMUM_ITEMS,
            tag::OFFSET_ITEMS,
            tag::STORAGE_STATUS_MASK,
            tag::ATTRIBUTE,
        ])?;
        // An empty result invites a client to create a key, so a maximum or a mask of zero means "not set".
        let maximum = payload
            .optional(tag::MAXIMUM_ITEMS, Item::count)?
            .filter(|maximum| *maximum > 0)
            .map_or(usize::MAX, |maximum| maximum as usize);
        let mask = payload
            .optional(tag::STORAGE_STATUS_MASK, Item::integer)?
            .unwrap_or(0);
        let offset = payload.optional(tag::OFFSET_ITEMS, Item::count)?.unwrap_or(0);
        let filters = read_filters(payload)?;
        if mask != 0 && mask & ONLINE == 0 {
            return Ok(Vec::new());
        }
        let name = filters
            .iter()
            .find_map(|filter| filter.attribute.object_name().transpose())
            .transpose()?;
        let found: Vec<_> = self
            .state
            .kmip_objects_in(self.account, self.name, name)
            .filter(|(key, object)| !object.is_destroyed() && !key.was_destroyed())
            // A search by name must not report that a pending object's name is free, so it fails below.
            .filter(|(key, _)| name.is_some() || !self.state.is_kmip_object_pending(key))
            .filter(|(key, object)| {
                filters.iter().all(|filter| {
                    attributes::instances(key, object, filter.attribute.name, self.now)
                        .iter()
                        .any(|held| filter.matches(&held.value.value))
                })
            })
            .skip(offset as usize)
            .take(maximum.min(IDS_PER_RESPONSE_MAX + 1))
            .collect();
        if found.len() > IDS_PER_RESPONSE_MAX {
            return Err(Reason::ResponseTooLarge.because(format!("more than {IDS_PER_RESPONSE_MAX} objects match; request pages with Maximum Items and Offset Items")));
        }
        found
            .into_iter()
            .map(|(key, _)| {
                self.check_available(key)?;
                Ok(tag::UNIQUE_IDENTIFIER.text(key.name.key_id.to_string()))
            })
            .collect()
    }
}

fn read_filters(payload: &Item) -> Result<Vec<Filter<'_>>, Failure> {
    if payload.all(tag::ATTRIBUTE).count() > KMIP_ATTRIBUTES_MAX {
        return Err(
            Reason::InvalidField.because(format!("Locate accepts at most {KMIP_ATTRIBUTES_MAX} attributes"))
        );
    }
    let mut filters: Vec<Filter<'_>> = Vec::new();
    for item in payload.all(tag::ATTRIBUTE) {
        let attribute = Attribute::parse(item)?;
        if attribute.name == DIGEST {
            return Err(Reason::FeatureNotSupported.because("Locate cannot search by Digest"));
        }
        let start = filters.iter_mut().find(|filter| {
            filter.attribute.name == attribute.name
                && filter.until.is_none()
                && matches!(filter.attribute.value.value, Value::DateTime(_))
        });
        match (start, &attribute.value.value) {
            (Some(start), Value::DateTime(end)) => start.until = Some(*end),
            _ => filters.push(Filter {
                attribute,
                until: None,
            }),
        }
    }
    Ok(filters)
}

impl Filter<'_> {
    fn matches(&self, held: &Value) -> bool {
        match (&self.attribute.value.value, held) {
            (Value::DateTime(start), Value::DateTime(held)) => {
                let end = self.until.unwrap_or(*start);
                (end.min(*start)..=end.max(*start)).contains(held)
            }
            (Value::Integer(wanted), Value::Integer(held)) if self.attribute.name == USAGE_MASK => {
                wanted & held == *wanted
            }
            (Value::Structure(wanted), Value::Structure(held)) => {
                wanted.iter().all(|field| held.contains(field))
            }
            (wanted, held) => wanted == held,
        }
    }
}
