//! Parses a token and verifies its signature (RFC 7515). `jsonwebtoken` verifies every algorithm except
//! ES512, for which it cannot even parse the header.

use super::TokenError;
use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, JwkSet, KeyAlgorithm};
use jsonwebtoken::{Algorithm, DecodingKey, Validation, decode};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};
use zeroize::Zeroizing;

/// The longest token, in characters, as in AWS STS.
const TOKEN_CHARS_MAX: usize = 20_000;

/// The accepted algorithms. All are asymmetric, so only the provider can produce a signature.
const ALGORITHMS: [&str; 9] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512",
];

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Extensions that the verifier must understand. None are supported.
    crit: Option<IgnoredAny>,
}

/// A well-formed token whose signature has not been checked.
pub struct UnverifiedToken {
    token: Zeroizing<String>,
    header: Header,
    issuer: String,
    claims: Map<String, Value>,
}

impl UnverifiedToken {
    /// Parses a token. SDKs send a token file as it is, so surrounding white space and a byte-order mark
    /// are ignored.
    ///
    /// # Errors
    /// If the text is not a JSON Web Token with an issuer and an accepted algorithm.
    pub fn parse(text: &str) -> Result<Self, TokenError> {
        let token = text.trim_start_matches('\u{feff}').trim_ascii();
        if token.len() > TOKEN_CHARS_MAX {
            let text = format!("The web identity token has more than {TOKEN_CHARS_MAX} characters");
            return Err(TokenError::Invalid(text));
        }
        let (header, claims) = decode_parts(token).ok_or_else(|| {
            TokenError::invalid(
                "The token is not a JSON Web Token: expected three base64url parts, separated by dots",
            )
        })?;
        if !ALGORITHMS.contains(&header.alg.as_str()) {
            let accepted = ALGORITHMS.join(", ");
            return Err(TokenError::Invalid(format!(
                "The token's signing algorithm must be one of {accepted}"
            )));
        }
        if header.crit.is_some() {
            return Err(TokenError::invalid(
                "The token has a crit header, and no extensions are supported",
            ));
        }
        let issuer = claims.get("iss").and_then(Value::as_str);
        Ok(Self {
            token: Zeroizing::new(token.to_owned()),
            header,
            issuer: issuer.ok_or_else(|| TokenError::missing_claim("iss"))?.to_owned(),
            claims,
        })
    }

    /// The issuer that the token names.
    pub(super) fn issuer(&self) -> &str {
        &self.issuer
    }

    /// Whether the set has the key that the token names. A token without a key id matches every key.
    pub(super) fn names_key_in(&self, keys: &JwkSet) -> bool {
        keys.keys.iter().any(|key| self.names(key))
    }

    fn names(&self, key: &Jwk) -> bool {
        self.header.kid.is_none() || self.header.kid == key.common.key_id
    }

    /// Returns the token's claims.
    ///
    /// # Errors
    /// If none of these keys has signed the token.
    pub(super) fn claims_signed_by(&self, keys: &JwkSet) -> Result<&Map<String, Value>, TokenError> {
        if !self.names_key_in(keys) {
            return Err(TokenError::invalid(
                "Couldn't retrieve verification key from your identity provider: its key set lacks the token's key",
            ));
        }
        let has_signed = |key: &Jwk| match self.header.alg.parse() {
            Ok(algorithm) => self.verify(key, algorithm).is_some(),
            Err(_) => self.verify_es512(key).is_some(),
        };
        if keys.keys.iter().filter(|key| self.names(key)).any(has_signed) {
            Ok(&self.claims)
        } else {
            Err(TokenError::invalid(
                "The token's signature does not match the provider's key",
            ))
        }
    }

    fn verify(&self, key: &Jwk, algorithm: Algorithm) -> Option<()> {
        if key
            .common
            .key_algorithm
            .is_some_and(|of_key| of_key != KeyAlgorithm::from(algorithm))
        {
            return None;
        }
        // Times and audiences are checked in `token.rs`, against the node's clock and the provider's client
        // ids.
        let mut validation = Validation::new(algorithm);
        validation.required_spec_claims.clear();
        (validation.validate_exp, validation.validate_aud) = (false, false);
        let key = DecodingKey::from_jwk(key).ok()?;
        decode::<IgnoredAny>(self.token.as_str(), &key, &validation)
            .ok()
            .map(drop)
    }

    /// Verifies an ES512 signature. The key's `alg` is not checked, because P-521 is used for no other
    /// algorithm.
    fn verify_es512(&self, key: &Jwk) -> Option<()> {
        let point = match &key.algorithm {
            AlgorithmParameters::EllipticCurve(point) if point.curve == EllipticCurve::P521 => point,
            _ => return None,
        };
        let (signed, signature) = self.token.rsplit_once('.')?;
        let [x, y, signature] =
            [point.x.as_str(), point.y.as_str(), signature].map(|part| URL_SAFE_NO_PAD.decode(part).ok());
        // The uncompressed point encoding of SEC 1.
        let public = [vec![4], x?, y?].concat();
        UnparsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, public)
            .verify(signed.as_bytes(), &signature?)
            .ok()
    }
}

/// Decodes the header and the claims of a token in compact serialization.
fn decode_parts(token: &str) -> Option<(Header, Map<String, Value>)> {
    let mut parts = token.split('.');
    let mut next = || URL_SAFE_NO_PAD.decode(parts.next()?).ok();
    let header = next()?;
    let claims = next()?;
    let _signature = next()?;
    if parts.next().is_some() {
        return None;
    }
    serde_json::from_slice(&header)
        .ok()
        .zip(serde_json::from_slice(&claims).ok())
}
