//! Verifies a request's SigV4 signature by signing the request again.

use std::time::{Duration, SystemTime};

use http::header::{AUTHORIZATION, HOST};
use http::request::Parts;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use subtle::ConstantTimeEq;

use super::Rejection;
use crate::limits::CLOCK_SKEW_MAX;
use crate::signing::{SERVICE, Signable, sign};
use crate::{Credential, ErrorName};

const DATE_HEADER: &str = "x-amz-date";
const DATE_FORMAT: &str = "%Y%m%dT%H%M%SZ";
/// KMS signs two or three headers.
const SIGNED_HEADERS_MAX: usize = 32;

/// The signature that a request presents. Nothing in it is authenticated until [`Self::verify`] succeeds.
pub struct PresentedSignature<'a> {
    /// The credential that the request names.
    pub access_key_id: &'a str,
    region: &'a str,
    time: SystemTime,
    path: &'a str,
    /// The signed headers, without the date.
    headers: Vec<(&'a str, &'a str)>,
    hex: &'a str,
}

impl<'a> PresentedSignature<'a> {
    /// Parses the headers of a POST request, and checks that it was signed within five minutes of `now`.
    ///
    /// # Errors
    /// AuthenticationFailedException, with the cause.
    pub fn parse(request: &'a Parts, now: SystemTime) -> Result<Self, Rejection> {
        let malformed = || failed("the Authorization header is not an AWS4-HMAC-SHA256 signature");
        let [credential, names, hex] =
            components(single_header(request, AUTHORIZATION.as_str())?).ok_or_else(malformed)?;
        let scope: Vec<&str> = credential.splitn(5, '/').collect();
        let [access_key_id, day, region, service, "aws4_request"] = scope[..] else {
            return Err(malformed());
        };
        if service != SERVICE {
            return Err(failed(format!(
                "the request must be signed for the service {SERVICE}"
            )));
        }

        let date = single_header(request, DATE_HEADER)?;
        let time = recent_time(date, now)?;
        if date.get(..8) != Some(day) {
            return Err(failed("the date in the credential scope differs from X-Amz-Date"));
        }

        let headers = signed_headers(request, names)?;
        Ok(Self {
            access_key_id,
            region,
            time,
            path: request.uri.path(),
            headers,
            hex,
        })
    }

    /// Checks that the request, with this `body`, was signed with `credential` for `region`.
    ///
    /// # Errors
    /// AuthenticationFailedException, with the cause.
    pub fn verify(&self, credential: &Credential, region: &str, body: &[u8]) -> Result<(), Rejection> {
        let request = Signable {
            region: self.region,
            time: self.time,
            path: self.path,
            headers: &self.headers,
            body,
        };
        let expected = sign(credential, &request).map_err(|error| failed(error.to_string()))?;
        if !bool::from(expected.hex.as_bytes().ct_eq(self.hex.as_bytes())) {
            return Err(failed(
                "the signature is wrong; check the secret access key, and that no load balancer changes the Host \
                 header, the path or the body",
            ));
        }
        if self.region != region {
            return Err(failed(format!(
                "the request is signed for region {}, but this store serves region {region}",
                self.region
            )));
        }
        Ok(())
    }
}

fn failed(message: impl AsRef<str>) -> Rejection {
    Rejection::new(ErrorName::AuthenticationFailed, message)
}

/// Splits an Authorization header into its Credential, SignedHeaders and Signature.
fn components(header: &str) -> Option<[&str; 3]> {
    let mut parts = header.strip_prefix("AWS4-HMAC-SHA256 ")?.splitn(3, ',');
    let mut next = |name| parts.next()?.trim_start_matches(' ').strip_prefix(name);
    Some([next("Credential=")?, next("SignedHeaders=")?, next("Signature=")?])
}

fn single_header<'a>(request: &'a Parts, name: &str) -> Result<&'a str, Rejection> {
    let mut values = request.headers.get_all(name).into_iter();
    let value = match (values.next(), values.next()) {
        (Some(value), None) => value.to_str().ok(),
        // HTTP/2 carries the host in the URI.
        (None, _) if name == HOST.as_str() => request.uri.authority().map(|authority| authority.as_str()),
        _ => None,
    };
    value.ok_or_else(|| {
        failed(format!(
            "the request must have exactly one {name} header, in ASCII"
        ))
    })
}

fn recent_time(date: &str, now: SystemTime) -> Result<SystemTime, Rejection> {
    let parsed = DateTime::strptime(DATE_FORMAT, date).ok();
    let parsed = parsed.filter(|parsed| parsed.strftime(DATE_FORMAT).to_string() == date);
    let time = parsed.and_then(|parsed| Offset::UTC.to_timestamp(parsed).ok());
    let seconds = time.and_then(|time| u64::try_from(time.as_second()).ok());
    let seconds = seconds.ok_or_else(|| failed("X-Amz-Date must have the form YYYYMMDDTHHMMSSZ"))?;
    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
    let (skew, direction) = match now.duration_since(time) {
        Ok(age) => (age, "before"),
        Err(ahead) => (ahead.duration(), "after"),
    };
    if skew > CLOCK_SKEW_MAX {
        return Err(failed(format!(
            "the request was signed {} s {direction} the proxy's time, and the limit is {} s; check the clocks",
            skew.as_secs(),
            CLOCK_SKEW_MAX.as_secs()
        )));
    }
    Ok(time)
}

fn signed_headers<'a>(request: &'a Parts, names: &'a str) -> Result<Vec<(&'a str, &'a str)>, Rejection> {
    let names: Vec<&str> = names.splitn(SIGNED_HEADERS_MAX, ';').collect();
    if !names.contains(&HOST.as_str()) || !names.contains(&DATE_HEADER) {
        return Err(failed("SignedHeaders must include host and x-amz-date"));
    }
    let names = names.into_iter().filter(|name| *name != DATE_HEADER);
    names
        .map(|name| Ok((name, single_header(request, name)?)))
        .collect()
}
