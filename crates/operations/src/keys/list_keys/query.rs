//! The filters and the order of a search.

use super::visible::{Viewer, VisibleKey};
use kms_domain::KmsError;
use kms_domain::key_states::KeyState;
use kms_domain::limits::{TAG_KEY_CHARS_MAX, TAG_VALUE_CHARS_MAX};
use kms_domain::state::Direction;
use kms_domain::vocabulary::{KeyId, KeySpec, KeyUsage};
use kms_proto::kms::v1;
use kms_service::validation::{constraint, text_within};

const TEXT_CHARS_MAX: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
enum SortBy {
    Alias,
    CreationDate,
    KeySpec,
    KeyState,
}

impl SortBy {
    const ALL: &[Self] = &[Self::Alias, Self::CreationDate, Self::KeySpec, Self::KeyState];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Alias => "Alias",
            Self::CreationDate => "CreationDate",
            Self::KeySpec => "KeySpec",
            Self::KeyState => "KeyState",
        }
    }
}

/// A validated search.
pub(super) struct Query {
    /// The text to find, in lower case.
    text: Option<String>,
    state: Option<KeyState>,
    spec: Option<KeySpec>,
    usage: Option<KeyUsage>,
    is_service_key: Option<bool>,
    tag_key: Option<String>,
    tag_value: Option<String>,
    sort_by: SortBy,
    pub(super) direction: Direction,
}

impl Query {
    pub(super) fn parse(search: v1::KeySearch) -> Result<Self, KmsError> {
        if let Some(text) = &search.text {
            text_within("search.text", text, 1, TEXT_CHARS_MAX)?;
        }
        if let Some(key) = &search.tag_key {
            text_within("search.tagKey", key, 1, TAG_KEY_CHARS_MAX)?;
        }
        if let Some(value) = &search.tag_value {
            text_within("search.tagValue", value, 0, TAG_VALUE_CHARS_MAX)?;
            if search.tag_key.is_none() {
                return Err(constraint(
                    "search.tagValue",
                    value,
                    "Member requires search.tagKey",
                ));
            }
        }
        let manager = |is_service: bool| if is_service { "AWS" } else { "CUSTOMER" };
        Ok(Self {
            text: search.text.map(|text| text.to_lowercase()),
            state: choice(
                "search.keyState",
                search.key_state,
                KeyState::ALL,
                KeyState::as_str,
            )?,
            spec: choice("search.keySpec", search.key_spec, KeySpec::ALL, KeySpec::as_str)?,
            usage: choice(
                "search.keyUsage",
                search.key_usage,
                KeyUsage::ALL,
                KeyUsage::as_str,
            )?,
            is_service_key: choice("search.keyManager", search.key_manager, &[true, false], manager)?,
            tag_key: search.tag_key,
            tag_value: search.tag_value,
            sort_by: choice("search.sortBy", search.sort_by, SortBy::ALL, SortBy::as_str)?
                .unwrap_or(SortBy::Alias),
            direction: match search.descending {
                Some(true) => Direction::Descending,
                _ => Direction::Ascending,
            },
        })
    }

    /// Whether the keys are wanted in the order of their aliases, and at most the few service keys are left out. A page
    /// then needs no scan.
    pub(super) fn follows_alias_index(&self) -> bool {
        let Self {
            text: None,
            state: None,
            spec: None,
            usage: None,
            tag_key: None,
            ..
        } = self
        else {
            return false;
        };
        self.sort_by == SortBy::Alias && !self.wants_service_keys()
    }

    pub(super) fn wants_service_keys(&self) -> bool {
        self.is_service_key == Some(true)
    }

    /// Counts the matches of a query that [follows the alias index](Self::follows_alias_index).
    pub(super) fn count(&self, viewer: &Viewer<'_>) -> usize {
        let service_keys = viewer.service_keys();
        viewer
            .key_count()
            .saturating_sub(service_keys.filter(|key| !self.matches(key)).count())
    }

    pub(super) fn position_if_matching(&self, viewer: &Viewer<'_>, id: KeyId) -> Option<String> {
        let key = viewer.key(id)?;
        self.matches(&key).then(|| self.position(&key))
    }

    fn matches(&self, key: &VisibleKey<'_>) -> bool {
        self.is_service_key
            .is_none_or(|wanted| key.is_service_key() == wanted)
            && self.state.is_none_or(|wanted| key.state() == Some(wanted))
            && self
                .spec
                .is_none_or(|wanted| key.described().is_some_and(|row| row.spec == wanted))
            && self
                .usage
                .is_none_or(|wanted| key.described().is_some_and(|row| row.usage == wanted))
            && self.matches_text(key)
            && self.matches_tag(key)
    }

    fn matches_text(&self, key: &VisibleKey<'_>) -> bool {
        let Some(wanted) = self.text.as_deref() else {
            return true;
        };
        let contains = |text: &str| text.to_lowercase().contains(wanted);
        // Every alias has this prefix, so a part of it must not match.
        let ignored = if wanted.starts_with("alias/") {
            ""
        } else {
            "alias/"
        };
        contains(&key.id().to_string())
            || key
                .aliases()
                .into_iter()
                .any(|alias| contains(alias.strip_prefix(ignored).unwrap_or(alias)))
            || key.described().is_some_and(|row| contains(&row.description))
    }

    fn matches_tag(&self, key: &VisibleKey<'_>) -> bool {
        let Some(name) = &self.tag_key else {
            return true;
        };
        key.tags()
            .and_then(|tags| tags.get(name))
            .is_some_and(|value| self.tag_value.as_ref().is_none_or(|wanted| value == wanted))
    }

    /// Returns the name of the order. It starts every marker's position, which means nothing in another order.
    pub(super) fn order(&self) -> String {
        let direction = if self.direction == Direction::Descending {
            '-'
        } else {
            '+'
        };
        format!("{}{direction}", self.sort_by.as_str())
    }

    /// Returns a unique text by which the key sorts. Keys without a visible value come last in both directions.
    fn position(&self, key: &VisibleKey<'_>) -> String {
        let value = match self.sort_by {
            SortBy::Alias => key.aliases().first().map(|alias| alias.to_lowercase()),
            SortBy::CreationDate => key.described().map(|row| format!("{:020}", row.creation_date.0)),
            SortBy::KeySpec => key.described().map(|row| row.spec.to_string()),
            SortBy::KeyState => key.state().map(|state| state.as_str().to_owned()),
        };
        let rank = u8::from(value.is_some() == (self.direction == Direction::Descending));
        format!("{rank}{} {}", value.unwrap_or_default(), key.id())
    }

    /// Splits a position into the value, which is empty if the key has none, and the key's id.
    pub(super) fn value_and_id(position: &str) -> Option<(&str, KeyId)> {
        let (value, id) = position.get(1..)?.rsplit_once(' ')?;
        Some((value, id.parse().ok()?))
    }
}

/// Parses an optional member whose value must be the name of one of `all`.
fn choice<T: Copy>(
    member: &str,
    given: Option<String>,
    all: &[T],
    name: impl Fn(T) -> &'static str,
) -> Result<Option<T>, KmsError> {
    let Some(given) = given else {
        return Ok(None);
    };
    if let Some(found) = all.iter().find(|value| name(**value) == given) {
        return Ok(Some(*found));
    }
    let names: Vec<&str> = all.iter().copied().map(name).collect();
    let rule = format!("Member must satisfy enum value set: [{}]", names.join(", "));
    Err(constraint(member, &given, &rule))
}
