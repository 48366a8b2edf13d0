//! Validates the claims of a JSON Web Token (RFC 7519), and derives the caller's identity from them.

use super::TokenError;
use super::claims::{condition_keys, session_name, session_tags};
use kms_authz::{Parameter, WebIdentity};
use kms_domain::model::iam::IamResource;
use kms_domain::vocabulary::Timestamp;
use serde_json::{Map, Value};

/// How far a provider's clock may be ahead, in milliseconds.
const AHEAD_MS_MAX: u64 = 300_000;

/// Validates the claims of a token whose signature is correct, and returns the identity that they describe.
/// `trust_policy` is that of the role to assume, or a JSON array of its versions.
///
/// # Errors
/// If a required claim is missing, or the token is not valid now or not meant for a client of the provider.
pub(super) fn identity(
    claims: &Map<String, Value>,
    provider: &IamResource,
    trust_policy: &str,
    now: Timestamp,
) -> Result<WebIdentity, TokenError> {
    let missing = TokenError::missing_claim;
    let text = |name: &str| claims.get(name).and_then(Value::as_str);

    let issuer = format!("https://{}", provider.name);
    if text("iss") != Some(&issuer) {
        return Err(TokenError::invalid(
            "The token's iss claim does not match the provider's URL",
        ));
    }
    let subject = text("sub").ok_or_else(|| missing("sub"))?;
    check_validity_period(claims, now)?;
    let client_id = matching_client_id(claims, provider)?.to_owned();

    let address = provider.name.to_lowercase();
    let mut known = condition_keys(claims, &address, trust_policy);
    // Conditions see the matching client id as `aud`, and the token's original audience as `oaud`.
    let original = known.insert(format!("{address}:aud"), Parameter::One(client_id.clone().into()));
    if let Some(original) = original {
        known.insert(format!("{address}:oaud"), original);
    }

    Ok(WebIdentity {
        provider: provider
            .arn()
            .parse()
            .map_err(|_| TokenError::invalid("The provider's ARN is not valid"))?,
        provider_id: provider.id,
        subject: subject.to_owned(),
        audience: client_id,
        session_name: session_name(claims)?,
        tags: session_tags(claims)?,
        claims: known,
    })
}

fn check_validity_period(claims: &Map<String, Value>, now: Timestamp) -> Result<(), TokenError> {
    let time = |name: &str| match claims.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(value) => match value.as_f64() {
            Some(seconds) => Ok(Some(Timestamp((seconds * 1_000.0) as u64))),
            None => Err(TokenError::Invalid(format!(
                "The token's {name} claim must be a number"
            ))),
        },
    };

    let expires = time("exp")?.ok_or_else(|| TokenError::missing_claim("exp"))?;
    if expires <= now {
        return Err(TokenError::Expired);
    }

    let begins = time("nbf")?.max(time("iat")?);
    if begins.is_some_and(|begins| begins > now.plus_ms(AHEAD_MS_MAX)) {
        return Err(TokenError::invalid("The token is not valid yet"));
    }
    Ok(())
}

/// Returns the first client that the token names and the provider lists.
fn matching_client_id<'c>(
    claims: &'c Map<String, Value>,
    provider: &IamResource,
) -> Result<&'c str, TokenError> {
    let client_ids = provider.provider.as_ref().map(|provider| &provider.client_ids);
    let audience = match claims.get("aud") {
        Some(Value::String(one)) => vec![one.as_str()],
        Some(Value::Array(many)) => many.iter().filter_map(Value::as_str).collect(),
        _ => return Err(TokenError::missing_claim("aud")),
    };

    // As in AWS, the authorized party (`azp`) takes precedence. Keycloak names the client only there.
    let authorized_party = claims.get("azp").and_then(Value::as_str);
    authorized_party
        .into_iter()
        .chain(audience)
        .find(|one| client_ids.is_some_and(|ids| ids.contains(*one)))
        .ok_or_else(|| TokenError::invalid("Incorrect token audience"))
}

#[cfg(test)]
mod tests {
    use super::super::UnverifiedToken;
    use super::super::claims::{ONE_TAG, TAGS};
    use super::super::key_set::{read_keys, usable_keys};
    use super::*;
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, KeyPair,
    };
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
    use kms_domain::model::iam::Provider;
    use kms_domain::vocabulary::{IamId, IamKind};
    use serde_json::json;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);

    fn part(json: &Value) -> String {
        URL_SAFE_NO_PAD.encode(json.to_string())
    }

    /// Generates a provider's key pair, and the key set that the provider publishes.
    fn key_pair(id: &str) -> (EcdsaKeyPair, String) {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
        let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
        let [x, y] = [x, y].map(|part| URL_SAFE_NO_PAD.encode(part));
        let key =
            json!({"kty": "EC", "crv": "P-256", "use": "sig", "alg": "ES256", "kid": id, "x": x, "y": y});
        let other = json!({"kty": "oct", "k": "c2VjcmV0", "kid": "symmetric"});
        (pair, json!({"keys": [{"kty": "new"}, other, key]}).to_string())
    }

    fn signed(pair: &EcdsaKeyPair, id: &str, claims: &Value) -> String {
        signed_with(pair, &json!({"alg": "ES256", "kid": id}), claims)
    }

    fn signed_with(pair: &EcdsaKeyPair, header: &Value, claims: &Value) -> String {
        let message = format!("{}.{}", part(header), part(claims));
        let signature = pair.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    fn claims() -> Value {
        json!({"iss": "https://Issuer.example", "sub": "job", "aud": ["x", "sts.amazonaws.com"], "exp": 1_800_000_010,
            "iat": 1_800_000_000, "groups": ["a", "b"], "email_verified": true})
    }

    fn provider() -> IamResource {
        let known = Provider {
            client_ids: ["sts.amazonaws.com".to_owned()].into(),
            ..Provider::default()
        };
        let id = IamId::from_random(IamKind::Provider, [1; 17]);
        let (account, home) = ("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        IamResource {
            provider: Some(known),
            ..IamResource::new(id, account, "Issuer.example", NOW, home)
        }
    }

    fn verify_token(token: &str, key_set: &str) -> Result<WebIdentity, TokenError> {
        let (token, keys) = (
            UnverifiedToken::parse(token)?,
            read_keys(&usable_keys(key_set).unwrap())?,
        );
        identity(token.claims_signed_by(&keys)?, &provider(), "", NOW)
    }

    #[test]
    fn valid_token_yields_its_subject_audience_and_claims() {
        let (pair, keys) = key_pair("k1");
        let identity = verify_token(&signed(&pair, "k1", &claims()), &keys).unwrap();
        assert_eq!(
            (identity.subject.as_str(), identity.audience.as_str()),
            ("job", "sts.amazonaws.com")
        );
        let one = |text: &str| Some(Parameter::One(text.to_owned().into()));
        assert_eq!(identity.claims.get("issuer.example:sub").cloned(), one("job"));
        assert_eq!(
            identity.claims.get("issuer.example:aud").cloned(),
            one("sts.amazonaws.com")
        );
        assert!(matches!(
            identity.claims["issuer.example:groups"],
            Parameter::Many(_)
        ));
        assert_eq!(
            identity.claims.get("issuer.example:email_verified").cloned(),
            one("true")
        );
    }

    #[test]
    fn azp_sets_the_audience_and_both_tag_formats_are_read() {
        let (pair, keys) = key_pair("k1");
        let mut claims = claims();
        claims["aud"] = json!("account");
        claims["azp"] = json!("sts.amazonaws.com");
        claims[TAGS] = json!({"principal_tags": {"team": ["shop"]}});
        claims[format!("{ONE_TAG}stage")] = json!("test");
        let identity = verify_token(&signed(&pair, "k1", &claims), &keys).unwrap();
        assert_eq!(identity.audience, "sts.amazonaws.com");
        assert_eq!(
            identity.claims["issuer.example:oaud"],
            Parameter::One("account".into())
        );
        assert_eq!(json!(identity.tags), json!({"team": "shop", "stage": "test"}));
        claims[format!("{ONE_TAG}stage")] = json!(7);
        assert!(verify_token(&signed(&pair, "k1", &claims), &keys).is_err());
    }

    #[test]
    fn es512_tokens_get_the_same_checks() {
        let [pair, other] =
            [(); 2].map(|()| EcdsaKeyPair::generate(&ECDSA_P521_SHA512_FIXED_SIGNING).unwrap());
        let (x, y) = pair.public_key().as_ref()[1..].split_at(66);
        let [x, y] = [x, y].map(|part| URL_SAFE_NO_PAD.encode(part));
        let keys =
            json!({"keys": [{"kty": "EC", "crv": "P-521", "alg": "ES512", "kid": "k1", "x": x, "y": y}]})
                .to_string();
        let header = json!({"alg": "ES512", "kid": "k1"});
        assert_eq!(
            verify_token(&signed_with(&pair, &header, &claims()), &keys)
                .unwrap()
                .subject,
            "job"
        );
        assert!(verify_token(&signed_with(&other, &header, &claims()), &keys).is_err());
        for header in [
            json!({"alg": "ES512", "kid": "k2"}),
            json!({"alg": "ES256", "kid": "k1"}),
            json!({"alg": "ES512", "kid": "k1", "crit": ["exp"]}),
        ] {
            assert!(
                verify_token(&signed_with(&pair, &header, &claims()), &keys).is_err(),
                "{header}"
            );
        }
    }

    #[test]
    fn token_with_bad_claims_or_signature_is_rejected() {
        let (pair, keys) = key_pair("k1");
        for (name, value, code) in [
            ("iss", json!("https://issuer.example"), "InvalidIdentityToken"),
            ("aud", json!("somebody"), "InvalidIdentityToken"),
            ("aud", Value::Null, "InvalidIdentityToken"),
            ("sub", Value::Null, "InvalidIdentityToken"),
            ("exp", json!(1_800_000_000), "ExpiredTokenException"),
            ("exp", Value::Null, "InvalidIdentityToken"),
            ("nbf", json!(1_800_000_400), "InvalidIdentityToken"),
        ] {
            let mut claims = claims();
            claims[name] = value;
            let refused = verify_token(&signed(&pair, "k1", &claims), &keys).unwrap_err();
            assert_eq!(refused.code(), code, "{name}");
        }
        // A different key with the same id, and a key id that the provider does not publish.
        let (other, _) = key_pair("k1");
        assert!(verify_token(&signed(&other, "k1", &claims()), &keys).is_err());
        assert!(verify_token(&signed(&pair, "k2", &claims()), &keys).is_err());
        let token = signed(&pair, "k1", &claims());
        for place in (0..token.len()).step_by(7) {
            let mut altered = token.clone().into_bytes();
            altered[place] = if altered[place] == b'A' { b'B' } else { b'A' };
            let altered = String::from_utf8(altered).unwrap();
            assert!(
                verify_token(&altered, &keys).is_err() || place + 2 >= token.len(),
                "{place}"
            );
        }
    }

    #[test]
    fn symmetric_unsigned_and_malformed_tokens_are_rejected() {
        let (_, keys) = key_pair("k1");
        let secret = EncodingKey::from_secret(b"secret").unwrap();
        let header = Header {
            kid: Some("symmetric".to_owned()),
            ..Header::new(Algorithm::HS256)
        };
        let symmetric = encode(&header, &claims(), &secret).unwrap();
        let unsigned = format!("{}.{}.", part(&json!({"alg": "none"})), part(&claims()));
        for token in [
            symmetric,
            unsigned,
            String::new(),
            "a.b.c".to_owned(),
            "x".repeat(20_001),
        ] {
            assert!(verify_token(&token, &keys).is_err());
        }
        assert_eq!(
            usable_keys(r#"{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}"#),
            None
        );
        assert_eq!(usable_keys("[]"), None);
    }
}
