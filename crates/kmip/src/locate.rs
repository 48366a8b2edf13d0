//! Locate.

use crate::attributes::{self, Attribute, DIGEST, NAME, UNIQUE_IDENTIFIER, USAGE_MASK};
use crate::ttlv::{Item, Value};
use crate::{Failure, Reason, Request, Scope, tag};
use kms_domain::limits::KMIP_ATTRIBUTES_MAX;
use kms_domain::model::key::Key;
use kms_domain::model::kmip::KmipObject;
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

impl<'a> Scope<'a> {
    /// Whether the request is a search that examines too many objects to run among other calls.
    pub fn is_long_search(&self, request: &Request) -> bool {
        if request.operation != KmipOperation::Locate {
            return false;
        }
        let filters = read_filters(&request.payload).unwrap_or_default();
        self.candidates(&filters).nth(SHORT_SEARCH_OBJECTS_MAX).is_some()
    }

    /// Returns the objects that a search must examine. With an id or a name, those are only the ones that have it.
    fn candidates(self, filters: &[Filter<'_>]) -> impl Iterator<Item = (&'a Key, &'a KmipObject)> + use<'a> {
        let id = filters
            .iter()
            .find(|filter| filter.attribute.name == UNIQUE_IDENTIFIER);
        let name = filters
            .iter()
            .find_map(|filter| filter.attribute.object_name().ok().flatten());
        let with_id = id.and_then(|id| self.find(id.attribute.value.text().ok()?.parse().ok()?));
        let listed = id
            .is_none()
            .then(|| self.state.kmip_objects_in(self.account, self.name, name));
        with_id.into_iter().chain(listed.into_iter().flatten())
    }

    /// Returns all objects that match the payload of a Locate, oldest first.
    pub fn search<'p>(
        self,
        payload: &'p Item,
    ) -> Result<impl Iterator<Item = &'a Key> + use<'a, 'p>, Failure> {
        // An empty result invites a client to create a key, so a mask of zero means "not set".
        let is_online = payload
            .optional(tag::STORAGE_STATUS_MASK, Item::integer)?
            .is_none_or(|mask| mask == 0 || mask & ONLINE != 0);
        let filters = read_filters(payload)?;
        // A search by name or id must not report that a pending object is absent.
        let includes_pending = filters
            .iter()
            .any(|filter| matches!(filter.attribute.name, NAME | UNIQUE_IDENTIFIER));
        Ok(self
            .candidates(&filters)
            .take_while(move |_| is_online)
            .filter(|(key, object)| !object.is_destroyed() && !key.was_destroyed())
            .filter(move |(key, _)| includes_pending || !self.state.is_kmip_object_pending(key))
            .filter(move |(key, object)| {
                filters.iter().all(|filter| {
                    attributes::instances(key, object, filter.attribute.name, self.now)
                        .iter()
                        .any(|held| filter.matches(&held.value.value))
                })
            })
            .map(|(key, _)| key))
    }

    /// Returns the ids of one page of the matching objects.
    pub(crate) fn locate(&self, payload: &Item) -> Result<Vec<Item>, Failure> {
        payload.allow_only(&[
            tag::MAXIMUM_ITEMS,
            tag::OFFSET_ITEMS,
            tag::STORAGE_STATUS_MASK,
            tag::ATTRIBUTE,
        ])?;
        // An empty result invites a client to create a key, so a maximum of zero means "not set".
        let maximum = payload
            .optional(tag::MAXIMUM_ITEMS, Item::count)?
            .filter(|maximum| *maximum > 0)
            .map_or(usize::MAX, |maximum| maximum as usize);
        let offset = payload.optional(tag::OFFSET_ITEMS, Item::count)?.unwrap_or(0);
        let found: Vec<_> = self
            .search(payload)?
            .skip(offset as usize)
            .take(maximum.min(IDS_PER_RESPONSE_MAX + 1))
            .collect();
        if found.len() > IDS_PER_RESPONSE_MAX {
            return Err(Reason::ResponseTooLarge.because(format!("more than {IDS_PER_RESPONSE_MAX} objects match; request pages with Maximum Items and Offset Items")));
        }
        found
            .into_iter()
            .map(|key| {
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
        // A malformed name would match nothing, and look free.
        attribute.object_name()?;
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
