//! Validates the parameters of custom key stores against the AWS service model. No error quotes a secret.

use kms_domain::KmsError;
use kms_domain::vocabulary::KeyStoreType;
use kms_service::validation::{constraint, text_within};
use kms_xks::Credential;
use zeroize::Zeroizing;

const PASSWORD_CHARS: std::ops::RangeInclusive<usize> = 7..=32;

/// The secrets of a request.
pub(super) struct Secrets {
    pub(super) password: Option<Zeroizing<String>>,
    /// The access key id and the secret access key.
    pub(super) credential: Option<(String, Zeroizing<String>)>,
}

impl Secrets {
    /// The validated password, if the request has one.
    pub(super) fn password(&self) -> Result<Option<&str>, KmsError> {
        match self.password.as_deref() {
            Some(password) if !PASSWORD_CHARS.contains(&password.chars().count()) => Err(secret_constraint(
                "keyStorePassword",
                "Member must have length between 7 and 32",
            )),
            password => Ok(password.map(String::as_str)),
        }
    }

    /// The validated credential, if the request has one.
    pub(super) fn credential(&self) -> Result<Option<Credential>, KmsError> {
        let credential = self
            .credential
            .as_ref()
            .map(|(id, secret)| Credential::new(id, secret));
        credential
            .transpose()
            .map_err(|error| secret_constraint("xksProxyAuthenticationCredential", &error.to_string()))
    }
}

fn secret_constraint(member: &str, constraint: &str) -> KmsError {
    KmsError::Validation(format!(
        "1 validation error detected: Value at '{member}' failed to satisfy constraint: {constraint}"
    ))
}

/// Checks the length of a `CustomKeyStoreId`. An id of another form is merely not found.
pub(crate) fn check_id(id: &str) -> Result<(), KmsError> {
    text_within("customKeyStoreId", id, 1, 64)
}

pub(super) fn check_name(member: &str, name: &str) -> Result<(), KmsError> {
    text_within(member, name, 1, 256)
}

pub(super) fn check_cluster_id(id: &str) -> Result<(), KmsError> {
    text_within("cloudHsmClusterId", id, 19, 24)?;
    let is_valid = |rest: &str| {
        rest.bytes()
            .all(|byte| byte.is_ascii_alphabetic() || matches!(byte, b'2'..=b'7'))
    };
    let matches = id.strip_prefix("cluster-").is_some_and(is_valid);
    check_pattern("cloudHsmClusterId", id, matches, "cluster-[2-7a-zA-Z]{11,16}")
}

pub(super) fn check_uri_endpoint(endpoint: &str) -> Result<(), KmsError> {
    text_within("xksProxyUriEndpoint", endpoint, 10, 128)?;
    let matches = endpoint
        .strip_prefix("https://")
        .is_some_and(|host| has_only(host, b".-"));
    check_pattern(
        "xksProxyUriEndpoint",
        endpoint,
        matches,
        "^https://[a-zA-Z0-9.-]+$",
    )
}

pub(super) fn check_uri_path(path: &str) -> Result<(), KmsError> {
    text_within("xksProxyUriPath", path, 10, 128)?;
    let matches = path.rsplit_once("/kms/xks/v").is_some_and(|(prefix, version)| {
        let is_prefix =
            prefix.is_empty() || (prefix.len() > 1 && prefix.starts_with('/') && has_only(prefix, b"/_-"));
        is_prefix && (1..=2).contains(&version.len()) && version.bytes().all(|byte| byte.is_ascii_digit())
    });
    let pattern = r"^(/[a-zA-Z0-9\/_-]+/kms/xks/v\d{1,2})$|^(/kms/xks/v\d{1,2})$";
    check_pattern("xksProxyUriPath", path, matches, pattern)
}

pub(crate) fn check_xks_key_id(id: &str) -> Result<(), KmsError> {
    text_within("xksKeyId", id, 1, 128)?;
    check_pattern("xksKeyId", id, has_only(id, b"-_."), "^[a-zA-Z0-9-_.]+$")?;
    if kms_xks::limits::is_key_id(id) {
        Ok(())
    } else {
        Err(constraint(
            "xksKeyId",
            id,
            "Member must be usable as a segment of a URI path",
        ))
    }
}

/// Accepts only a public endpoint, without any setting of a VPC endpoint service.
pub(super) fn check_connectivity(
    connectivity: Option<&str>,
    names_vpc_service: bool,
) -> Result<(), KmsError> {
    match connectivity {
        None | Some("PUBLIC_ENDPOINT") if !names_vpc_service => Ok(()),
        None | Some("PUBLIC_ENDPOINT" | "VPC_ENDPOINT_SERVICE") => Err(KmsError::UnsupportedOperation(
            "VPC endpoint services are not supported. Use PUBLIC_ENDPOINT: an operator can map its URI to a \
             private address."
                .into(),
        )),
        Some(other) => {
            let set = "Member must satisfy enum value set: [PUBLIC_ENDPOINT, VPC_ENDPOINT_SERVICE]";
            Err(constraint("xksProxyConnectivity", other, set))
        }
    }
}

/// Returns a parameter that this type of key store requires.
pub(super) fn required<T>(store_type: KeyStoreType, member: &str, value: Option<T>) -> Result<T, KmsError> {
    value.ok_or_else(|| {
        KmsError::Validation(format!(
            "{member} is required for a custom key store of type {store_type}."
        ))
    })
}

/// Rejects the first of these members that is present, because it belongs to the other type of key store.
pub(super) fn reject_members(store_type: KeyStoreType, members: &[(&str, bool)]) -> Result<(), KmsError> {
    match members.iter().find(|(_, is_present)| *is_present) {
        None => Ok(()),
        Some((member, _)) => Err(KmsError::Validation(format!(
            "{member} is not valid for a custom key store of type {store_type}."
        ))),
    }
}

/// Whether `text` has only ASCII letters, digits and these punctuation characters.
fn has_only(text: &str, punctuation: &[u8]) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || punctuation.contains(&byte))
}

fn check_pattern(member: &str, text: &str, matches: bool, pattern: &str) -> Result<(), KmsError> {
    if matches {
        Ok(())
    } else {
        Err(constraint(
            member,
            text,
            &format!("Member must satisfy regular expression pattern: {pattern}"),
        ))
    }
}
