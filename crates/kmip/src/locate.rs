//! Locate.

use crate::attributes::{self, Attribute, DIGEST, NAME, UNIQUE_IDENTIFIER, USAGE_MASK};
use crate::ttlv::{Item, Value};
use crate::{Failure, Reason, Request, Scope, tag};
use kms_domain::limits::KMIP_ATTRIBUTES_MAX;
use kms_domain::model::key::Key;
use kms_domain::model::kmip::{KmipLabel, KmipObject};
use kms_domain::multi_region::KmipMatch;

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
    /// Whether a Locate examines too many objects to run among other calls.
    pub fn is_long_search(&self, request: &Request) -> bool {
        let filters = read_filters(&request.payload).unwrap_or_default();
        self.candidates(&filters).nth(SHORT_SEARCH_OBJECTS_MAX).is_some()
    }

    /// Returns the objects that a search must examine: those with its id, its name or the rarest of its indexed
    /// attributes, or else the whole scope.
    fn candidates(self, filters: &[Filter<'_>]) -> Box<dyn Iterator<Item = (&'a Key, &'a KmipObject)> + 'a> {
        if let Some(id) = filters
            .iter()
            .find(|filter| filter.attribute.name == UNIQUE_IDENTIFIER)
        {
            let found = id.attribute.value.text().ok().and_then(|id| self.resolve(id));
            return Box::new(found.into_iter());
        }
        let name = filters.iter().find_map(Filter::name);
        let indexed = filters.iter().filter(|filter| filter.is_indexed());
        let encoded: Vec<_> = indexed
            .map(|filter| (filter.attribute.name, filter.attribute.value.encode()))
            .collect();
        let attributes: Vec<_> = encoded
            .iter()
            .map(|(name, value)| (*name, value.as_slice()))
            .collect();
        match self.state.kmip_objects_with(self.account, self.name, &attributes) {
            Some(holders) if !name.as_ref().is_some_and(KmipLabel::is_unique) => Box::new(holders),
            _ => Box::new(self.state.kmip_objects_in(self.account, self.name, name)),
        }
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
        let hidden = self.hidden_by_rekey(filters.iter().find_map(Filter::name));
        Ok(self
            .candidates(&filters)
            .take_while(move |_| is_online)
            .filter(|(key, object)| !object.is_destroyed() && !key.was_destroyed())
            .filter(move |(key, _)| !hidden.contains(&key.name))
            .filter(move |(key, _)| includes_pending || !self.state.is_kmip_object_pending(key))
            .filter(move |(key, object)| {
                filters.iter().all(|filter| {
                    // An imported object also matches its internal id.
                    filter.attribute.name == UNIQUE_IDENTIFIER
                        && filter.matches(&Value::Text(key.name.key_id.to_string()))
                        || attributes::instances(key, object, filter.attribute.name, self.now)
                            .iter()
                            .any(|held| filter.matches(&held.value.value))
                })
            })
            .map(|(key, _)| key))
    }

    /// Searches this region as far as the end of the requested page.
    pub fn locate(&self, payload: &Item) -> Result<Located, Failure> {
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
        let offset = payload.optional(tag::OFFSET_ITEMS, Item::count)?.unwrap_or(0) as usize;
        let count = offset + maximum.min(IDS_PER_RESPONSE_MAX + 1);
        let found: Vec<_> = self.search(payload)?.take(count).collect();
        found
            .iter()
            .skip(offset)
            .try_for_each(|key| self.check_available(key))?;
        let is_unique = |filter: &Filter<'_>| {
            filter.attribute.name == UNIQUE_IDENTIFIER || filter.name().is_some_and(|name| name.is_unique())
        };
        Ok(Located {
            is_conclusive: !found.is_empty() && read_filters(payload)?.iter().any(is_unique),
            matches: found.into_iter().map(KmipMatch::of).collect(),
            count,
            offset,
        })
    }
}

/// The result of a Locate in one region.
pub struct Located {
    /// The oldest matches, including those before the page.
    pub matches: Vec<KmipMatch>,
    /// The number of matches up to the end of a full page.
    pub count: usize,
    /// Whether an object matches by its identifier or a unique name, so that other regions can add nothing.
    pub is_conclusive: bool,
    offset: usize,
}

impl Located {
    /// Returns the fields of the Response Payload.
    pub fn page(&self) -> Result<Vec<Item>, Failure> {
        let page = self.matches.iter().skip(self.offset);
        if page.len() > IDS_PER_RESPONSE_MAX {
            return Err(Reason::ResponseTooLarge.because(format!("more than {IDS_PER_RESPONSE_MAX} objects match; request pages with Maximum Items and Offset Items")));
        }
        Ok(page
            .map(|found| tag::UNIQUE_IDENTIFIER.text(found.unique_identifier()))
            .collect())
    }
}

/// Returns the payload of a Locate for the objects that have a label.
pub fn search_for(label: &KmipLabel) -> Item {
    let attribute = match label {
        KmipLabel::Name(name) => Attribute::new(NAME, Value::Structure(vec![tag::NAME_VALUE.text(name)])),
        KmipLabel::Identifier(id) => Attribute::new(UNIQUE_IDENTIFIER, Value::Text(id.clone())),
    };
    tag::REQUEST_PAYLOAD.structure([attribute.into_item()])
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
    fn name(&self) -> Option<KmipLabel> {
        Some(KmipLabel::Name(self.attribute.object_name().ok()??.to_owned()))
    }

    /// Whether only objects match that store this very value, or these very fields of a structure.
    fn is_indexed(&self) -> bool {
        let Attribute { name, value, .. } = &self.attribute;
        !attributes::is_derived(name)
            && !matches!(*name, NAME | USAGE_MASK)
            && !matches!(value.value, Value::DateTime(_))
    }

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
