//! Parses a request's authentication headers: the access key, the time and the credential scope.
//!
//! Their format, age and scope are checked before the body or the state is read, so that invalid requests are
//! cheap to reject.

use super::AwsService;
use super::fast_path::signature_bytes;
use crate::http::refusal::Refusal;
use chrono::{DateTime, NaiveDate, Utc};
use http::header::{AUTHORIZATION, HOST};
use http::{HeaderMap, HeaderName};
use kms_domain::vocabulary::{AccessKeyId, RegionName, Timestamp};

/// The largest allowed difference between the caller's clock and the node's.
pub(super) const SKEW_MAX_MS: u64 = 5 * 60 * 1_000;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const TERMINATOR: &str = "aws4_request";
const DATE_FORMAT: &str = "%Y%m%dT%H%M%SZ";
pub(super) static X_AMZ_DATE: HeaderName = HeaderName::from_static("x-amz-date");
static SECURITY_TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

/// Headers that affect how a request is handled, and would be ambiguous if they were repeated.
const AT_MOST_ONCE: [&str; 8] = [
    "host",
    "content-type",
    "content-length",
    "x-amz-date",
    "x-amz-target",
    "x-amz-content-sha256",
    "x-amz-security-token",
    crate::service::call::REQUEST_ID_HEADER,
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
    /// The time in X-Amz-Date.
    pub(crate) signed_at: DateTime<Utc>,
    /// The names of the signed headers, separated by semicolons.
    pub(super) signed_headers: String,
    /// The signature.
    pub(crate) signature: [u8; 32],
}

impl AuthHeaders {
    /// Returns X-Amz-Date in milliseconds since 1970. The skew check has excluded earlier dates.
    pub(super) fn signed_at_ms(&self) -> u64 {
        u64::try_from(self.signed_at.timestamp_millis()).unwrap_or_default()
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
    let signed_at = instant(date)?;
    check_clock_skew(signed_at, now)?;
    let access_key = access_key_in_scope(parameters.credential, service, region, date)?;
    let session_token = headers
        .get(&SECURITY_TOKEN)
        .map(|token| token.to_str().unwrap_or_default());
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
    /// Requires exactly one Credential, SignedHeaders and Signature, in any order. The list of signed headers
    /// is checked during verification.
    fn read(authorization: &'a str) -> Result<Self, Refusal> {
        let (algorithm, rest) = authorization.split_once(' ').unwrap_or((authorization, ""));
        if algorithm != ALGORITHM {
            return Err(incomplete(format!(
                "Unsupported AWS 'algorithm': '{}'.",
                echo(algorithm)
            )));
        }
        let (mut credential, mut signed_headers, mut signature) = (None, None, None);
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
                _ => {
                    return Err(incomplete(format!(
                        "'{}' is not a parameter of the Authorization header.",
                        echo(name)
                    )));
                }
            };
            if slot.replace(value).is_some() {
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

/// Returns the value of X-Amz-Date.
fn signed_date(headers: &HeaderMap) -> Result<&str, Refusal> {
    match headers.get(&X_AMZ_DATE) {
        Some(value) => Ok(value.to_str().unwrap_or_default()),
        None => Err(incomplete(
            "Authorization header requires existence of a 'X-Amz-Date' header.",
        )),
    }
}

/// Parses a time in ISO 8601 basic format, in exactly the form `20261127T081530Z`.
fn instant(date: &str) -> Result<DateTime<Utc>, Refusal> {
    let read = || {
        let (day, time) = date.strip_suffix('Z')?.split_once('T')?;
        let [year_0, year_1, month, day] = pairs(day)?;
        let [hour, minute, second] = pairs(time)?;
        let year = i32::try_from(year_0 * 100 + year_1).ok()?;
        let day = NaiveDate::from_ymd_opt(year, month, day)?;
        Some(day.and_hms_opt(hour, minute, second)?.and_utc())
    };
    read().ok_or_else(|| {
        incomplete(format!(
            "Date must be in ISO-8601 'basic format'. Got '{}'. See http://en.wikipedia.org/wiki/ISO_8601",
            echo(date)
        ))
    })
}

/// Parses exactly `N` two-digit decimal numbers.
fn pairs<const N: usize>(text: &str) -> Option<[u32; N]> {
    let (pairs, rest) = text.as_bytes().as_chunks::<2>();
    let pairs: &[[u8; 2]; N] = pairs.try_into().ok()?;
    let digits = rest.is_empty() && pairs.as_flattened().iter().all(u8::is_ascii_digit);
    digits.then(|| pairs.map(|[tens, ones]| u32::from(tens - b'0') * 10 + u32::from(ones - b'0')))
}

/// Checks that a signature is neither expired nor dated too far ahead.
pub(super) fn check_clock_skew(signed_at: DateTime<Utc>, now: Timestamp) -> Result<(), Refusal> {
    let now = at_ms(now.0);
    let (earliest, latest) = (
        now - chrono::Duration::milliseconds(SKEW_MAX_MS.cast_signed()),
        now + chrono::Duration::milliseconds(SKEW_MAX_MS.cast_signed()),
    );
    let shown = |time: DateTime<Utc>| time.format(DATE_FORMAT).to_string();
    let text = if signed_at < earliest {
        format!(
            "Signature expired: {} is now earlier than {} ({} - 5 min.)",
            shown(signed_at),
            shown(earliest),
            shown(now)
        )
    } else if signed_at > latest {
        format!(
            "Signature not yet current: {} is still later than {} ({} + 5 min.)",
            shown(signed_at),
            shown(latest),
            shown(now)
        )
    } else {
        return Ok(());
    };
    Err(Refusal::Mismatch(text))
}

/// Converts a time of the node's clock, clamped to the range that the library can represent.
pub(super) fn at_ms(unix_ms: u64) -> DateTime<Utc> {
    /// The end of the year 9999.
    const MS_MAX: i64 = 253_402_300_799_000;
    let held = i64::try_from(unix_ms).unwrap_or(MS_MAX).min(MS_MAX);
    DateTime::from_timestamp_millis(held).unwrap_or_default()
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
