//! Reads a signature from the query string. Programs give a presigned GetCallerIdentity to another service to
//! prove their identity. No other operation may be presigned, because URLs end up in logs.

use super::AwsService;
use super::auth_headers::{SECURITY_TOKEN, X_AMZ_DATE};
use crate::query;
use crate::refusal::Refusal;
use crate::sts::GET_CALLER_IDENTITY;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderValue, Uri};

const SIGNATURE: &str = "X-Amz-Signature=";

/// The longest lifetime, which is that of AWS STS. It also applies if `X-Amz-Expires` is absent or 0, as it is
/// with the SDKs for Go.
const LIFETIME_S_MAX: u64 = 15 * 60;

/// An extension that marks a request whose authentication headers came from its query string.
#[derive(Clone)]
pub(crate) struct Presigned {
    /// The original query string without the signature.
    pub(super) signed_query: String,
    pub(super) lifetime_ms: u64,
}

impl Presigned {
    /// Returns the extension if the request was presigned.
    pub(crate) fn of(parts: &Parts) -> Option<&Self> {
        parts.extensions.get()
    }

    /// Converts a presigned GetCallerIdentity to a request with authentication headers, so that the usual checks
    /// apply to it. Any other request stays unchanged.
    ///
    /// # Errors
    /// If a parameter of the signature is missing, repeated or malformed, or contradicts a header.
    pub(crate) fn move_to_headers(parts: &mut Parts) -> Result<(), Refusal> {
        let is_presigned = |query: &&str| {
            query.contains(SIGNATURE) && query.contains(GET_CALLER_IDENTITY) && parts.uri.path() == "/"
        };
        let Some(query) = parts.uri.query().filter(is_presigned) else {
            return Ok(());
        };
        let request = query::read(AwsService::Sts, query.as_bytes())?;
        if request.action != GET_CALLER_IDENTITY {
            return Ok(());
        }

        let invalid =
            |name: &str| Refusal::Incomplete(format!("The presigned request has no valid '{name}'."));
        let required = |name: &str| request.parameters.get(name).ok_or_else(|| invalid(name));
        let authorization = format!(
            "{} Credential={}, SignedHeaders={}, Signature={}",
            required("X-Amz-Algorithm")?,
            required("X-Amz-Credential")?,
            required("X-Amz-SignedHeaders")?.to_ascii_lowercase(),
            required("X-Amz-Signature")?,
        );
        let lifetime_s = match request.parameters.get("X-Amz-Expires").map(|text| text.parse()) {
            None | Some(Ok(0)) => LIFETIME_S_MAX,
            Some(Ok(seconds)) => LIFETIME_S_MAX.min(seconds),
            Some(Err(_)) => return Err(invalid("X-Amz-Expires")),
        };

        let token = request.parameters.get("X-Amz-Security-Token");
        let headers = [
            (AUTHORIZATION, &authorization),
            (X_AMZ_DATE.clone(), required("X-Amz-Date")?),
        ];
        for (name, text) in headers
            .into_iter()
            .chain(token.map(|token| (SECURITY_TOKEN.clone(), token)))
        {
            let value = HeaderValue::from_str(text).map_err(|_| invalid(name.as_str()))?;
            if parts.headers.get_all(&name).iter().any(|sent| *sent != value) {
                return Err(Refusal::Incomplete(format!(
                    "The '{name}' header contradicts the query string."
                )));
            }
            parts.headers.insert(name, value);
        }

        let signed: Vec<&str> = query
            .split('&')
            .filter(|pair| !pair.starts_with(SIGNATURE))
            .collect();
        parts.extensions.insert(Self {
            signed_query: signed.join("&"),
            lifetime_ms: lifetime_s * 1_000,
        });

        // The operation has no parameters. SDKs move their headers into the query string, where they stay signed.
        parts.uri = match parts.uri.authority() {
            Some(host) => format!("https://{host}/?Action={GET_CALLER_IDENTITY}"),
            None => format!("/?Action={GET_CALLER_IDENTITY}"),
        }
        .parse::<Uri>()
        .map_err(|_| invalid("host"))?;
        Ok(())
    }
}
