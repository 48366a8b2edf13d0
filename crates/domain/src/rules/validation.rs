//! Validates text from callers: descriptions, names, policies and tags.

use crate::KmsError;
use crate::limits::{
    ACCOUNT_NAME_CHARS_MAX, DESCRIPTION_CHARS_MAX, KEY_TEXT_BYTES_MAX, MATERIAL_DESCRIPTION_CHARS_MAX,
    POLICY_BYTES_MAX, TAG_KEY_CHARS_MAX, TAG_VALUE_CHARS_MAX, TAGS_PER_KEY_MAX, TAGS_PER_REQUEST_MAX,
    USER_NAME_CHARS_MAX,
};
use crate::model::key::Key;
use crate::vocabulary::Principal;
use crate::vocabulary::tags::Tags;
use std::collections::BTreeSet;

/// Checks the length of a key's description.
///
/// # Errors
/// [`KmsError::Validation`].
pub fn check_description(description: &str) -> Result<(), KmsError> {
    if description.chars().count() > DESCRIPTION_CHARS_MAX {
        return Err(KmsError::Validation(format!(
            "Description must have length less than or equal to {DESCRIPTION_CHARS_MAX}"
        )));
    }
    Ok(())
}

/// Validates the description of imported key material. AWS's pattern is `[a-zA-Z0-9:/_\s.-]+`.
///
/// # Errors
/// [`KmsError::Validation`].
pub fn check_material_description(description: &str) -> Result<(), KmsError> {
    // Only ASCII white space is allowed, because the full set differs between Unicode versions.
    let allowed =
        |c: char| c.is_ascii_alphanumeric() || matches!(c, ':' | '/' | '_' | '.' | '-' | ' ' | '\t'..='\r');
    let has_valid_length = (1..=MATERIAL_DESCRIPTION_CHARS_MAX).contains(&description.chars().count());
    if has_valid_length && description.chars().all(allowed) {
        return Ok(());
    }
    Err(KmsError::Validation(format!(
        "KeyMaterialDescription must be 1 to {MATERIAL_DESCRIPTION_CHARS_MAX} characters long and contain \
         only letters, digits, white space and : / _ . -"
    )))
}

/// Validates an account's name. Control characters are rejected, because the name appears in tables and
/// files.
///
/// # Errors
/// [`KmsError::Validation`].
pub fn check_account_name(name: &str) -> Result<(), KmsError> {
    let allowed = |c: char| c == ' ' || c.is_ascii_graphic() || c >= '\u{a0}';
    let has_valid_length = (1..=ACCOUNT_NAME_CHARS_MAX).contains(&name.chars().count());
    if has_valid_length && name.chars().all(allowed) {
        return Ok(());
    }
    Err(KmsError::Validation(format!(
        "an account name must be 1 to {ACCOUNT_NAME_CHARS_MAX} printable characters"
    )))
}

/// Checks that a principal is a user without a path, `arn:aws:iam::ACCOUNT:user/NAME`. Only users have access
/// keys.
///
/// # Errors
/// [`KmsError::Validation`].
pub fn check_user(principal: &Principal) -> Result<(), KmsError> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '+' | '=' | ',' | '.' | '@' | '-');
    let name = principal
        .arn()
        .rsplit_once(':')
        .and_then(|(_, resource)| resource.strip_prefix("user/"))
        .unwrap_or_default();
    if (1..=USER_NAME_CHARS_MAX).contains(&name.len()) && name.chars().all(allowed) {
        return Ok(());
    }
    Err(KmsError::Validation(format!(
        "an access key's principal must have the form arn:aws:iam::<account>:user/<name>, with a name of 1 \
         to {USER_NAME_CHARS_MAX} letters, digits and _ + = , . @ -"
    )))
}

/// Checks the size of a key policy. The policy evaluator checks its syntax.
///
/// # Errors
/// [`KmsError::LimitExceeded`], because AWS KMS treats the size as a resource quota.
pub fn check_policy(policy: &str) -> Result<(), KmsError> {
    if policy.len() > POLICY_BYTES_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "A key policy document must not exceed {POLICY_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

/// Checks the combined size of all caller-supplied text in a key. The individual limits count characters, but
/// storage is limited in bytes.
///
/// # Errors
/// [`KmsError::LimitExceeded`].
pub fn check_text_bytes(key: &Key) -> Result<(), KmsError> {
    let replicas = key.multi_region.iter().flat_map(|m| m.replicas.values());
    let for_replicas: usize = replicas
        .filter_map(|replica| replica.creation.as_ref())
        .map(|c| text_bytes(&c.description, &c.policy, &c.tags) + c.principal.arn().len())
        .sum();
    let own = text_bytes(&key.description, &key.policy, &key.tags);
    let linked = key.link().into_iter().flat_map(|link| &link.aliases);
    let linked: usize = linked.map(|alias| alias.as_str().len()).sum();
    if own + linked + for_replicas > KEY_TEXT_BYTES_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "the description, policy and tags of a key, together with those of its replicas that are still \
             being created, must not exceed {KEY_TEXT_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

fn text_bytes(description: &str, policy: &str, tags: &Tags) -> usize {
    let tags: usize = tags.iter().map(|(key, value)| key.len() + value.len()).sum();
    description.len() + policy.len() + tags
}

/// Checks all tags of a key.
///
/// # Errors
/// [`KmsError::Tag`].
pub fn check_tags(tags: &Tags) -> Result<(), KmsError> {
    if tags.len() > TAGS_PER_KEY_MAX {
        return Err(KmsError::Tag("Too many tags".into()));
    }
    tags.iter().try_for_each(|(key, value)| check_tag(key, value))
}

/// Validates the tags in a request and converts them to a map.
///
/// # Errors
/// [`KmsError::Tag`] if a tag is malformed or reserved, a key is repeated, or there are too many.
pub fn tags_from_list(list: &[(String, String)]) -> Result<Tags, KmsError> {
    check_request_length(list.len())?;
    let mut tags = Tags::new();
    for (key, value) in list {
        check_tag(key, value)?;
        let previous = tags.insert(key.clone(), value.clone());
        if previous.is_some() {
            return Err(KmsError::Tag("Duplicate tag keys".into()));
        }
    }
    Ok(tags)
}

/// Validates the tag keys in an UntagResource request and converts them to a set.
///
/// # Errors
/// [`KmsError::Tag`] if a key is malformed or reserved, or there are too many.
pub fn tag_keys_from_list(list: &[String]) -> Result<BTreeSet<String>, KmsError> {
    check_request_length(list.len())?;
    list.iter().try_for_each(|key| check_tag_key(key))?;
    Ok(list.iter().cloned().collect())
}

fn check_request_length(length: usize) -> Result<(), KmsError> {
    if length > TAGS_PER_REQUEST_MAX {
        return Err(KmsError::Tag("Too many tags".into()));
    }
    Ok(())
}

fn check_tag(key: &str, value: &str) -> Result<(), KmsError> {
    check_tag_key(key)?;
    if value.chars().count() > TAG_VALUE_CHARS_MAX {
        return Err(KmsError::Tag(format!(
            "A tag value must not exceed {TAG_VALUE_CHARS_MAX} characters"
        )));
    }
    check_characters(value)
}

fn check_tag_key(key: &str) -> Result<(), KmsError> {
    if !(1..=TAG_KEY_CHARS_MAX).contains(&key.chars().count()) {
        return Err(KmsError::Tag(format!(
            "A tag key must be 1 to {TAG_KEY_CHARS_MAX} characters long"
        )));
    }
    let reserved = key
        .get(..4)
        .is_some_and(|prefix| prefix.eq_ignore_ascii_case("aws:"));
    if reserved {
        return Err(KmsError::Tag("Tags beginning with aws: are reserved".into()));
    }
    check_characters(key)
}

/// Checks the characters of a tag. AWS allows letters, digits, spaces and `_ . : / = + - @`. Outside ASCII
/// this function allows everything except control characters: the set of letters depends on the compiler's
/// Unicode version, and all nodes must reach the same result.
fn check_characters(text: &str) -> Result<(), KmsError> {
    let allowed = |c: char| {
        if c.is_ascii() {
            c.is_ascii_alphanumeric() || matches!(c, ' ' | '_' | '.' | ':' | '/' | '=' | '+' | '-' | '@')
        } else {
            c >= '\u{a0}'
        }
    };
    if text.chars().all(allowed) {
        return Ok(());
    }
    Err(KmsError::Tag(
        "A tag may contain only letters, digits, spaces and _ . : / = + - @".into(),
    ))
}
