//! An independent SigV4 signer, and other helpers for the signature tests.

mod aws_vectors;
mod differential;
mod key_cache;
mod malformed_headers;
mod signatures;
mod unusual_clients;

use super::*;
use crate::api::parse_request_head;
use crate::refusal::Refusal;
use crate::request::protocol;
use aws_lc_rs::hmac;
use base16ct::lower::encode_string as hex;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Request, Uri};
use jiff::civil::Date;
use kms_crypto::SecretBytes;
use kms_domain::vocabulary::{AccessKeyId, RegionName, Timestamp};
use kms_platform::errors::OperationError;
use sha2::{Digest, Sha256};

const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
const ACCESS_KEY: &str = "AKIAIOSFODNN7EXAMPLE";
/// 2015-08-30T12:36:00Z, when the vectors were signed.
const VECTORS_AT: Timestamp = Timestamp(1_440_938_160_000);
const MINUTE_MS: u64 = 60_000;

fn region() -> RegionName {
    "us-east-1".parse().unwrap()
}

fn access_key() -> AccessKeyId {
    ACCESS_KEY.parse().unwrap()
}

fn key_scope(revision: u64, date: Date, service: AwsService) -> KeyScope {
    KeyScope {
        access_key: access_key(),
        revision,
        date,
        service,
    }
}

fn test_secret() -> Result<SecretBytes, OperationError> {
    Ok(SecretBytes::copy_of(SECRET.as_bytes()))
}

/// A request to sign. The signer shares no code with the verifier.
#[derive(Clone)]
struct Signing {
    secret: &'static str,
    access_key: &'static str,
    method: &'static str,
    uri: String,
    region: &'static str,
    service: &'static str,
    scope_date: &'static str,
    date: &'static str,
    headers: Vec<(&'static str, String)>,
    signed: Vec<&'static str>,
    payload: Option<&'static str>,
    body: &'static str,
}

const KMS_BODY: &str = r#"{"KeyId":"alias/a"}"#;

/// A DescribeKey request as an SDK signs it.
fn describe_key() -> Signing {
    Signing {
        secret: SECRET,
        access_key: ACCESS_KEY,
        method: "POST",
        uri: "/".to_owned(),
        region: "us-east-1",
        service: "kms",
        scope_date: "20150830",
        date: "20150830T123600Z",
        headers: vec![
            ("host", "127.0.0.1:7106".to_owned()),
            ("content-type", "application/x-amz-json-1.1".to_owned()),
            ("x-amz-date", "20150830T123600Z".to_owned()),
            ("x-amz-target", "TrentService.DescribeKey".to_owned()),
            ("user-agent", "aws-cli".to_owned()),
        ],
        signed: vec!["content-type", "host", "x-amz-date", "x-amz-target"],
        payload: None,
        body: KMS_BODY,
    }
}

fn get_caller_identity() -> Signing {
    let mut signing = describe_key();
    signing.service = "sts";
    signing.set("content-type", "application/x-www-form-urlencoded; charset=utf-8");
    signing.headers.retain(|(name, _)| *name != "x-amz-target");
    signing.signed.retain(|name| *name != "x-amz-target");
    signing.body = "Action=GetCallerIdentity&Version=2011-06-15";
    signing
}

fn hmac(key: &[u8], data: &str) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    hmac::sign(&key, data.as_bytes()).as_ref().to_vec()
}

impl Signing {
    fn set(&mut self, name: &'static str, value: &str) {
        self.headers.retain(|(other, _)| *other != name);
        self.headers.push((name, value.to_owned()));
    }

    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    /// Computes the Authorization header as described in
    /// <https://docs.aws.amazon.com/IAM/latest/UserGuide/create-signed-request.html>.
    fn authorization(&self) -> String {
        let payload = self
            .payload
            .map_or_else(|| hex(&Sha256::digest(self.body)), str::to_owned);
        let values = |name: &str| -> String {
            let of_name: Vec<&str> = self
                .headers
                .iter()
                .filter(|(other, _)| *other == name)
                .map(|(_, value)| value.as_str())
                .collect();
            of_name.join(",")
        };
        let headers: String = self
            .signed
            .iter()
            .map(|name| format!("{name}:{}\n", values(name)))
            .collect();
        let (path, query) = self.uri.split_once('?').unwrap_or((self.uri.as_str(), ""));
        let names = self.signed.join(";");
        let canonical = format!("{}\n{path}\n{query}\n{headers}\n{names}\n{payload}", self.method);
        let scope = format!(
            "{}/{}/{}/aws4_request",
            self.scope_date, self.region, self.service
        );
        let to_sign = format!(
            "AWS4-HMAC-SHA256\n{}\n{scope}\n{}",
            self.date,
            hex(&Sha256::digest(canonical))
        );
        let key = [self.scope_date, self.region, self.service, "aws4_request"]
            .iter()
            .fold(format!("AWS4{}", self.secret).into_bytes(), |key, part| {
                hmac(&key, part)
            });
        format!(
            "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={}",
            self.access_key,
            hex(&hmac(&key, &to_sign))
        )
    }

    fn sign(&self) -> ReceivedRequest {
        let mut request = Request::builder().method(self.method).uri(self.uri.as_str());
        for (name, value) in &self.headers {
            request = request.header(*name, value.as_bytes());
        }
        request = request.header("authorization", self.authorization());
        let (parts, ()) = request.body(()).unwrap().into_parts();
        ReceivedRequest {
            parts,
            body: Bytes::from_static(self.body.as_bytes()),
        }
    }
}

/// A signed request as the server receives it.
#[derive(Clone, Debug)]
struct ReceivedRequest {
    parts: Parts,
    body: Bytes,
}

impl ReceivedRequest {
    fn set(&mut self, name: &'static str, value: &str) {
        self.parts.headers.insert(
            HeaderName::from_static(name),
            HeaderValue::from_str(value).unwrap(),
        );
    }

    fn add(&mut self, name: &'static str, value: &str) {
        self.parts.headers.append(
            HeaderName::from_static(name),
            HeaderValue::from_str(value).unwrap(),
        );
    }

    fn authorization(&self) -> String {
        self.parts.headers["authorization"].to_str().unwrap().to_owned()
    }

    fn verified_at(mut self, now: Timestamp) -> Result<(), Refusal> {
        let protocol = protocol(&self.parts.headers, self.parts.uri.query());
        let auth = parse_request_head(&mut self.parts, protocol, &region(), now)?;
        if auth.access_key != access_key() {
            return Err(Refusal::UnknownClient);
        }
        let scope = key_scope(1, auth.scope_date(), auth.service);
        let key = SigningKeys::new(region()).get_or_derive(scope, test_secret)?;
        verify(&self.parts, self.body, &auth, &key, now).map(|_| ())
    }

    fn verified(self) -> Result<(), Refusal> {
        self.verified_at(VECTORS_AT)
    }
}

/// Returns "accepted", or the error's code and message.
fn summary(result: Result<(), Refusal>) -> String {
    match result {
        Ok(()) => "accepted".to_owned(),
        Err(refusal) => {
            let error = refusal.to_json_error();
            format!("{}: {}", error.code, error.message.unwrap_or_default())
        }
    }
}

const MISMATCH: &str = "InvalidSignatureException: The request signature we calculated does not match the signature you \
                        provided. Check your AWS Secret Access Key and signing method. Consult the service documentation \
                        for details.";
