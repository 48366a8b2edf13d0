//! Fuzzes the parsers of ARNs, alias names, region names and key references.

use crate::Seed;
use crate::inputs::text;
use crate::key_id::check_canonical_text;
use kms_domain::vocabulary::{AliasName, KeyArn, KeyReference, Principal, RegionName};
use kms_platform::errors::OperationError;
use kms_service::validation::{
    KeyForms, {self},
};

/// The size limit of an error message, which quotes at most 256 characters of the input.
const ERROR_BYTES_MAX: usize = 256 * 4 + 512;

/// Checks that every parsed name displays as it was written, that the server's validation accepts exactly
/// what the domain types accept, and that error messages stay short.
pub fn arn(bytes: &[u8]) -> bool {
    let Some(text) = text(bytes) else {
        return false;
    };
    let reference = text.parse::<KeyReference>();
    if let Ok(reference) = &reference {
        assert_eq!(spelled(reference), text);
    }
    let is_key_arn = check_canonical_text::<KeyArn>(text);
    assert_eq!(is_key_arn, matches!(reference, Ok(KeyReference::KeyArn(_))));
    let is_alias = check_canonical_text::<AliasName>(text);
    assert_eq!(is_alias, matches!(reference, Ok(KeyReference::Alias(_))));
    let is_region = check_canonical_text::<RegionName>(text);
    let is_principal = check_canonical_text::<Principal>(text);

    let any = validation::key_reference("keyId", text, KeyForms::Any);
    assert_eq!(any.is_ok(), reference.is_ok());
    let no_alias = validation::key_reference("keyId", text, KeyForms::IdOrArn);
    assert_eq!(no_alias.is_ok(), names_a_key(&reference));
    let alias = validation::alias_name(text);
    assert_eq!(alias.is_ok(), is_alias);
    let region = validation::region_name("replicaRegion", text);
    assert_eq!(region.is_ok(), is_region);
    let errors = [
        any.err(),
        no_alias.err(),
        alias.err(),
        region.err().map(Into::into),
    ];
    assert!(errors.iter().flatten().all(is_short));
    reference.is_ok() || is_region || is_principal
}

fn spelled(reference: &KeyReference) -> String {
    match reference {
        KeyReference::KeyId(id) => id.to_string(),
        KeyReference::KeyArn(arn) => arn.to_string(),
        KeyReference::Alias(alias) => alias.to_string(),
        KeyReference::AliasArn(arn) => arn.to_string(),
    }
}

fn names_a_key<E>(reference: &Result<KeyReference, E>) -> bool {
    matches!(reference, Ok(KeyReference::KeyId(_) | KeyReference::KeyArn(_)))
}

fn is_short(error: &OperationError) -> bool {
    error.to_string().len() <= ERROR_BYTES_MAX
}

/// One seed per form of name.
pub fn seeds() -> Vec<Seed> {
    let texts = [
        ("key-id", "5a5a5a5a-5a5a-5a5a-5a5a-5a5a5a5a5a5a"),
        (
            "key-arn",
            "arn:aws:kms:us-east-1:123456789012:key/mrk-00112233445566778899aabbccddeeff",
        ),
        ("alias", "alias/aws/s3"),
        ("alias-arn", "arn:aws:kms:eu-west-1:123456789012:alias/pay_roll-1"),
        ("principal", "arn:aws:iam::123456789012:user/alice"),
        ("region", "ap-southeast-1"),
    ];
    texts.map(|(name, text)| Seed::new(name, text)).into()
}
