//! Parses a request's authentication headers: the access key, the time and the credential scope.
//!
//! Their format, age and scope are checked before the body or the state is read, so that invalid requests are
//! cheap to reject.

use super::{AwsService, Presigned, signing_time};
use crate::refusal::Refusal;
use http::header::{AUTHORIZATION, DATE, HOST};
use http::{HeaderMap, HeaderName};
use jiff::civil::Date;
use kms_domain::vocabulary::{AccessKeyId, RegionName, Timestamp};
use std::borrow::Cow;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const TERMINATOR: &str = "aws4_request";
pub(super) static X_AMZ_DATE: HeaderName = HeaderName::from_static("x-amz-date");
pub(super) static SECURITY_TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

/// The headers that the node acts on. If one were repeated, a proxy in front of the node could check or log
/// another value than the one that takes effect.
const AT_MOST_ONCE: [&str; 7] = [
    "host",
    "content-type",
    "content-length",
    "x-amz-date",
    "x-amz-target",
    "x-amz-security-token",
    kms_service::call::REQUEST_ID_HEADER,
];

/// The most characters of a caller's text that an error message repeats.
const ECHO_CHARS_MAX: usize = 64;

/// Authentication headers that are well-formed, recent and scoped to the expected region and service. The
/// signature has not been verified yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AuthHeaders {
    /// The access key named in the credential.
    pub(crate) access_key: AccessKeyId,
    /// The session token, which is present exactly for temporary access keys.
    pub(crate) session_token: Option<String>,
    /// The service in the credential scope.
    pub(crate) service: AwsService,
    /// The time in X-Amz-Date, or else in Date.
    pub(crate) signed_at: jiff::Timestamp,
    /// The names of the signed headers, separated by semicolons.
    pub(super) signed_headers: String,
    /// The signature.
    pub(crate) signature: [u8; 32],
}

impl AuthHeaders {
    /// Returns the date in the credential scope.
    pub(crate) fn scope_date(&self) -> Date {
        signing_time::scope_date(self.signed_at)
    }

    /// Returns the signing time in milliseconds since 1970. The skew check has excluded earlier dates.
    pub(super) fn signed_at_ms(&self) -> u64 {
        u64::try_from(self.signed_at.as_millisecond()).unwrap_or_default()
    }
}

/// Returns the region in the credential scope, without validating anything.
pub(crate) fn scope_region(headers: &HeaderMap) -> Option<&str> {
    scope(headers)?.nth(2)
}

/// Returns the service in the credential scope, without validating anything.
pub(crate) fn scope_service(headers: &HeaderMap) -> Option<&str> {
    scope(headers)?.nth(3)
}

fn scope(headers: &HeaderMap) -> Option<std::str::Split<'_, char>> {
    let authorization = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (_, credential) = authorization.split_once("Credential=")?;
    Some(credential.split('/'))
}

/// Parses and validates the authentication headers.
///
/// # Errors
/// If a header is missing, repeated or malformed, the date is too old or too new, or the scope names another
/// region or service.
pub(crate) fn parse_auth_headers(
    headers: &HeaderMap,
    presigned: Option<&Presigned>,
    service: AwsService,
    region: &RegionName,
    now: Timestamp,
) -> Result<AuthHeaders, Refusal> {
    let mut authorizations = headers.get_all(AUTHORIZATION).iter();
    let authorization = match (authorizations.next(), authorizations.next()) {
        (None, _) => return Err(Refusal::Unsigned),
        (Some(one), None) => one
            .to_str()
            .map_err(|_| incomplete("The 'Authorization' header is not ASCII."))?,
        (Some(_), Some(_)) => return Err(repeated("authorization")),
    };

    // Search for repeated names only if some header is repeated.
    if headers.len() != headers.keys_len()
        && let Some(name) = AT_MOST_ONCE
            .iter()
            .find(|name| headers.get_all(**name).iter().count() > 1)
    {
        return Err(repeated(name));
    }
    if !headers.contains_key(HOST) {
        return Err(incomplete("The request has no 'Host' header."));
    }

    let parameters = Parameters::read(authorization)?;
    let date = signed_date(headers)?;
    let signed_at = signing_time::parse(&date).ok_or_else(|| malformed_date(&date))?;
    signing_time::check_clock_skew(signed_at, presigned, now)?;

    let access_key = access_key_in_scope(parameters.credential, service, region, &date)?;

    // Some clients send an empty token when AWS_SESSION_TOKEN is set but empty.
    let session_token = headers
        .get(&SECURITY_TOKEN)
        .filter(|token| !token.is_empty())
        .map(|token| std::str::from_utf8(token.as_bytes()).unwrap_or_default());
    // Temporary access keys require a token, and other keys must not have one.
    if access_key.is_temporary() != session_token.is_some() {
        return Err(Refusal::UnknownClient);
    }

    Ok(AuthHeaders {
        access_key,
        session_token: session_token.map(str::to_owned),
        service,
        signed_at,
        signed_headers: parameters.signed_headers.to_owned(),
        signature: signature_bytes(parameters.signature)
            .ok_or_else(|| incomplete("The 'Signature' parameter is not 64 lower-case hex digits."))?,
    })
}

fn incomplete(text: impl Into<String>) -> Refusal {
    Refusal::Incomplete(text.into())
}

fn repeated(header: &str) -> Refusal {
    incomplete(format!("The request has more than one '{header}' header."))
}

fn echo(text: &str) -> String {
    text.chars().take(ECHO_CHARS_MAX).collect()
}

/// The parameters of an Authorization header.
struct Parameters<'a> {
    credential: &'a str,
    signed_headers: &'a str,
    signature: &'a str,
}

impl<'a> Parameters<'a> {
    /// Requires exactly one Credential, SignedHeaders and Signature, in any order, and ignores other
    /// parameters. The list of signed headers is checked during verification.
    fn read(authorization: &'a str) -> Result<Self, Refusal> {
        let (algorithm, rest) = authorization.split_once(' ').unwrap_or((authorization, ""));
        if algorithm != ALGORITHM {
            return Err(incomplete(format!(
                "Unsupported AWS 'algorithm': '{}'.",
                echo(algorithm)
            )));
        }

        let mut credential = None;
        let mut signed_headers = None;
        let mut signature = None;
        for parameter in rest.split(',').map(str::trim).filter(|p| !p.is_empty()) {
            let Some((name, value)) = parameter.split_once('=') else {
                return Err(incomplete(format!(
                    "'{}' not a valid key=value pair (missing equal-sign) in Authorization header.",
                    echo(parameter)
                )));
            };
            let slot = match name {
                "Credential" => &mut credential,
                "SignedHeaders" => &mut signed_headers,
                "Signature" => &mut signature,
                _ => continue,
            };
            let earlier = slot.replace(value);
            if earlier.is_some() {
                return Err(incomplete(format!(
                    "Authorization header has more than one '{name}' parameter."
                )));
            }
        }

        match (credential, signed_headers, signature) {
            (Some(credential), Some(signed_headers), Some(signature)) => Ok(Self {
                credential,
                signed_headers,
                signature,
            }),
            (None, ..) => Err(missing("Credential")),
            (_, None, _) => Err(missing("SignedHeaders")),
            (.., None) => Err(missing("Signature")),
        }
    }
}

fn missing(parameter: &str) -> Refusal {
    incomplete(format!("Authorization header requires '{parameter}' parameter."))
}

/// Returns the signing time as it appears in the string to sign. It comes from X-Amz-Date, or else from Date,
/// which may also have HTTP's usual format.
pub(super) fn signed_date(headers: &HeaderMap) -> Result<Cow<'_, str>, Refusal> {
    if let Some(value) = headers.get(&X_AMZ_DATE) {
        return Ok(value.to_str().unwrap_or_default().into());
    }

    let value = headers.get(DATE).ok_or_else(|| {
        incomplete("Authorization header requires existence of either a 'X-Amz-Date' or a 'Date' header.")
    })?;
    let text = value.to_str().unwrap_or_default();
    Ok(signing_time::from_http_date(text).map_or(Cow::Borrowed(text), Cow::Owned))
}

fn malformed_date(date: &str) -> Refusal {
    incomplete(format!(
        "Date must be in ISO-8601 'basic format'. Got '{}'. See http://en.wikipedia.org/wiki/ISO_8601",
        echo(date)
    ))
}

/// Checks the scope of a credential such as `AKIA.../20261127/us-east-1/kms/aws4_request`, and returns its
/// access key.
fn access_key_in_scope(
    credential: &str,
    service: AwsService,
    region: &RegionName,
    signed_date: &str,
) -> Result<AccessKeyId, Refusal> {
    let mut parts = credential.split('/');
    let [
        Some(access_key),
        Some(date),
        Some(scope_region),
        Some(scope_service),
        Some(terminator),
        None,
    ] = std::array::from_fn(|_| parts.next())
    else {
        return Err(incomplete(format!(
            "Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term, got '{}'",
            echo(credential)
        )));
    };
    let wrong = |text: String| Err(Refusal::Mismatch(text));
    if scope_region != region.as_str() {
        return wrong(format!(
            "Credential should be scoped to a valid region, not '{}'.",
            echo(scope_region)
        ));
    }
    if scope_service != service.as_str() {
        return wrong(format!(
            "Credential should be scoped to correct service: '{}'.",
            service.as_str()
        ));
    }
    if terminator != TERMINATOR {
        return wrong(format!(
            "Credential should be scoped with a valid terminator: '{TERMINATOR}', not '{}'.",
            echo(terminator)
        ));
    }
    let (expected, _) = signed_date.split_once('T').unwrap_or_default();
    if date != expected {
        return wrong(format!(
            "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: '{}' != \
             '{expected}', from '{signed_date}'.",
            echo(date),
        ));
    }
    // A malformed id gets the same error as an unknown key, so that the response reveals nothing more.
    access_key.parse().map_err(|_| Refusal::UnknownClient)
}

/// Decodes a signature of 64 lower-case hexadecimal digits.
pub(super) fn signature_bytes(hex: &str) -> Option<[u8; 32]> {
    let mut bytes = [0; 32];
    base16ct::lower::decode(hex, &mut bytes).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::signature_bytes;

    #[test]
    fn signature_is_32_pairs_of_lower_case_hex_digits() {
        for (pair, byte) in [
            ("00", Some(0)),
            ("af", Some(0xaf)),
            ("Af", None),
            ("+f", None),
            ("f+", None),
            ("++", None),
            ("-0", None),
            (" f", None),
            ("0x", None),
            ("é", None),
        ] {
            assert_eq!(
                signature_bytes(&pair.repeat(32)),
                byte.map(|byte| [byte; 32]),
                "{pair}"
            );
        }
        for length in [0, 62, 63, 65, 66] {
            assert_eq!(signature_bytes(&"0".repeat(length)), None, "{length}");
        }
    }
}
