//! Whether a provider's key has signed a token (RFC 7515). `jsonwebtoken` checks all signatures but ES512, of which it reads not even the header.

use super::TokenRefused;
use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, JwkSet, KeyAlgorithm};
use jsonwebtoken::{Algorithm, DecodingKey, Validation, decode};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value};

/// Signatures that anybody can check and only the provider can make.
const ALGORITHMS: [&str; 9] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512",
];

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Extensions that must be understood; none is.
    crit: Option<IgnoredAny>,
}

/// A token of which nobody knows yet who has made it.
pub(super) struct Unproven<'a> {
    token: &'a str,
    header: Header,
    claims: Map<String, Value>,
}

impl<'a> Unproven<'a> {
    /// # Errors
    /// When it is no token, or nobody could check its signature.
    pub(super) fn read(token: &'a str) -> Result<Self, TokenRefused> {
        let mut parts = token.split('.');
        let read: Option<(Header, _)> = json(parts.next()).zip(json(parts.next()));
        match read {
            Some((header, claims)) if ALGORITHMS.contains(&header.alg.as_str()) && header.crit.is_none() => {
                Ok(Self {
                    token,
                    header,
                    claims,
                })
            }
            _ => Err(TokenRefused::invalid(
                "Couldn't retrieve verification key from your identity provider: the token is no JSON Web Token signed with an accepted algorithm",
            )),
        }
    }

    /// Who would have to have signed it.
    pub(super) fn claimed_issuer(&self) -> Option<&str> {
        self.claims.get("iss")?.as_str()
    }

    /// And with which key.
    pub(super) fn key_id(&self) -> Option<&str> {
        self.header.kid.as_deref()
    }

    /// What it claims.
    ///
    /// # Errors
    /// Unless one of these keys has signed it.
    pub(super) fn claims_signed_by(self, keys: &JwkSet) -> Result<Map<String, Value>, TokenRefused> {
        let is_named = |key: &&Jwk| self.header.kid.is_none() || self.header.kid == key.common.key_id;
        let has_signed = |key: &Jwk| match self.header.alg.parse() {
            Ok(algorithm) => self.verify(key, algorithm).is_some(),
            Err(_) => self.verify_es512(key).is_some(),
        };
        match keys.keys.iter().filter(is_named).any(has_signed) {
            true => Ok(self.claims),
            false => Err(TokenRefused::invalid(
                "The token's signature is of no key of its provider",
            )),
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
        // Times and audiences are for those who know the region's time and the provider's clients.
        let mut validation = Validation::new(algorithm);
        validation.required_spec_claims.clear();
        (validation.validate_exp, validation.validate_aud) = (false, false);
        let key = DecodingKey::from_jwk(key).ok()?;
        decode::<IgnoredAny>(self.token, &key, &validation).ok().map(drop)
    }

    /// A key on this curve is for nothing else.
    fn verify_es512(&self, key: &Jwk) -> Option<()> {
        let point = match &key.algorithm {
            AlgorithmParameters::EllipticCurve(point) if point.curve == EllipticCurve::P521 => point,
            _ => return None,
        };
        let (signed, signature) = self.token.rsplit_once('.')?;
        let [x, y, signature] =
            [point.x.as_str(), point.y.as_str(), signature].map(|part| URL_SAFE_NO_PAD.decode(part).ok());
        // Uncompressed, as SEC 1 writes it.
        let public = [vec![4], x?, y?].concat();
        UnparsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, public)
            .verify(signed.as_bytes(), &signature?)
            .ok()
    }
}

fn json<T: DeserializeOwned>(part: Option<&str>) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part?).ok()?).ok()
}
