//! JSON Web Tokens (RFC 7519): what one claims, and whom that proves, by the region's time.

use super::TokenRefused;
use super::signature::Unproven;
use jsonwebtoken::jwk::{AlgorithmParameters, JwkSet, PublicKeyUse};
use kms_authz::{Parameter, WebIdentity};
use kms_domain::iam::IamResource;
use kms_domain::vocabulary::Timestamp;
use serde::Deserialize;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Characters of a token, as AWS STS bounds them.
const TOKEN_CHARS_MAX: usize = 20_000;
/// How far a provider's clock may be ahead, in milliseconds.
const AHEAD_MS_MAX: u64 = 300_000;
/// The claim that holds a session's tags; where a provider cannot nest claims, each is one of its own behind [`ONE_TAG`].
const TAGS: &str = "https://aws.amazon.com/tags";
const ONE_TAG: &str = "https://aws.amazon.com/tags/principal_tags/";

/// What a token says of its origin, before anybody knows whether that is true.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Claimed {
    pub(super) issuer: String,
    pub(super) key_id: Option<String>,
}

/// Reads who would have to have signed a token.
///
/// # Errors
/// When it is none, or nobody could check its signature.
pub(super) fn claimed(token: &str) -> Result<Claimed, TokenRefused> {
    if token.len() > TOKEN_CHARS_MAX {
        let text = format!("The web identity token has more than {TOKEN_CHARS_MAX} characters");
        return Err(TokenRefused::Invalid(text));
    }
    let unproven = Unproven::read(token)?;
    let issuer = unproven
        .claimed_issuer()
        .ok_or_else(|| missing("iss"))?
        .to_owned();
    Ok(Claimed {
        issuer,
        key_id: unproven.key_id().map(str::to_owned),
    })
}

fn missing(claim: &str) -> TokenRefused {
    TokenRefused::Invalid(format!("Missing a required claim: {claim}"))
}

/// Whom a token proves, if one of these keys signed it and it is meant for a client of the provider, now.
///
/// # Errors
/// Whatever is wrong with it.
pub(super) fn proven(
    token: &str,
    keys: &JwkSet,
    provider: &IamResource,
    now: Timestamp,
) -> Result<WebIdentity, TokenRefused> {
    let claims = Unproven::read(token)?.claims_signed_by(keys)?;
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    let issuer = format!("https://{}", provider.name);
    if text("iss") != Some(&issuer) {
        return Err(TokenRefused::invalid("The token is of another issuer"));
    }
    let subject = text("sub").ok_or_else(|| missing("sub"))?;
    let time = |name: &str| {
        claims
            .get(name)
            .and_then(Value::as_f64)
            .map(|seconds| Timestamp((seconds * 1_000.0) as u64))
    };
    if time("exp").ok_or_else(|| missing("exp"))? <= now {
        return Err(TokenRefused::Expired);
    }
    let begins = time("nbf").max(time("iat"));
    if begins.is_some_and(|begins| begins > now.plus_ms(AHEAD_MS_MAX)) {
        return Err(TokenRefused::invalid("The token is not valid yet"));
    }
    let client_ids = provider.provider.as_ref().map(|provider| &provider.client_ids);
    let audience = match claims.get("aud") {
        Some(Value::String(one)) => vec![one.as_str()],
        Some(Value::Array(many)) => many.iter().filter_map(Value::as_str).collect(),
        _ => return Err(missing("aud")),
    };
    // The client that has asked for the token goes first, as at AWS: Keycloak names it there alone.
    let meant = text("azp")
        .into_iter()
        .chain(audience)
        .find(|one| client_ids.is_some_and(|ids| ids.contains(*one)));
    let meant = meant
        .ok_or_else(|| TokenRefused::invalid("Incorrect token audience"))?
        .to_owned();
    let address = provider.name.to_lowercase();
    let mut known: BTreeMap<String, Parameter> = claims
        .iter()
        .filter_map(|(name, value)| Some((format!("{address}:{}", name.to_lowercase()), parameter(value)?)))
        .collect();
    // Whatever else the token is meant for, conditions see the client of this provider.
    if let Some(original) = known.insert(format!("{address}:aud"), Parameter::One(meant.clone().into())) {
        known.insert(format!("{address}:oaud"), original);
    }
    Ok(WebIdentity {
        provider: provider
            .arn()
            .parse()
            .map_err(|_| TokenRefused::invalid("The provider has no ARN"))?,
        provider_id: provider.id,
        subject: subject.to_owned(),
        audience: meant,
        tags: session_tags(&claims)?,
        claims: known,
    })
}

/// The tags that a token gives a session, as AWS STS has them in it.
fn session_tags(claims: &Map<String, Value>) -> Result<BTreeMap<String, String>, TokenRefused> {
    #[derive(Deserialize)]
    struct Given {
        principal_tags: BTreeMap<String, Vec<String>>,
    }
    let unreadable = || TokenRefused::invalid("The token's tags cannot be read");
    let mut tags = BTreeMap::new();
    if let Some(given) = claims.get(TAGS) {
        let given = Given::deserialize(given)
            .map_err(|_| unreadable())?
            .principal_tags;
        tags.extend(
            given
                .into_iter()
                .map(|(name, values)| (name, values.into_iter().next().unwrap_or_default())),
        );
    }
    for (name, value) in claims {
        if let Some(name) = name.strip_prefix(ONE_TAG) {
            let value = value.get(0).unwrap_or(value).as_str().ok_or_else(unreadable)?;
            tags.insert(name.to_owned(), value.to_owned());
        }
    }
    Ok(tags)
}

/// What conditions can read of a claim: a text, or a list of texts.
fn parameter(value: &Value) -> Option<Parameter> {
    match value {
        Value::String(text) => Some(Parameter::One(text.clone().into())),
        Value::Array(texts) => {
            let texts = texts.iter().map(|text| text.as_str().map(str::to_owned));
            texts.collect::<Option<_>>().map(Parameter::Many)
        }
        _ => None,
    }
}

/// A key set as it is kept.
pub(super) fn read_keys(key_set: &str) -> Result<JwkSet, TokenRefused> {
    serde_json::from_str(key_set).map_err(|_| TokenRefused::invalid("The provider's keys cannot be read"))
}

/// The public keys of a set that can check a token's signature, as JSON; `None` if there are none.
pub(crate) fn usable_keys(key_set: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Listed {
        keys: Vec<Value>,
    }
    // One key of an unknown kind must not hide the others.
    let listed: Listed = serde_json::from_str(key_set).ok()?;
    let mut set = JwkSet {
        keys: listed
            .keys
            .into_iter()
            .filter_map(|key| serde_json::from_value(key).ok())
            .collect(),
    };
    set.keys.retain(|key| {
        let signs = matches!(key.common.public_key_use, None | Some(PublicKeyUse::Signature));
        let is_public = matches!(
            key.algorithm,
            AlgorithmParameters::RSA(_) | AlgorithmParameters::EllipticCurve(_)
        );
        signs && is_public
    });
    (!set.keys.is_empty())
        .then(|| serde_json::to_string(&set).ok())
        .flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, KeyPair,
    };
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
    use kms_domain::iam::Provider;
    use kms_domain::vocabulary::{IamId, IamKind};
    use serde_json::json;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);

    fn part(json: &Value) -> String {
        URL_SAFE_NO_PAD.encode(json.to_string())
    }

    /// A provider's key pair, and what it tells of it.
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

    fn prove(token: &str, key_set: &str) -> Result<WebIdentity, TokenRefused> {
        claimed(token)?;
        proven(
            token,
            &read_keys(&usable_keys(key_set).unwrap())?,
            &provider(),
            NOW,
        )
    }

    #[test]
    fn a_token_of_the_provider_for_its_client_proves_its_subject() {
        let (pair, keys) = key_pair("k1");
        let identity = prove(&signed(&pair, "k1", &claims()), &keys).unwrap();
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
        assert!(!identity.claims.contains_key("issuer.example:email_verified"));
    }

    #[test]
    fn the_client_that_asked_for_a_token_is_its_audience_and_tags_are_read_in_both_forms() {
        let (pair, keys) = key_pair("k1");
        let mut claims = claims();
        claims["aud"] = json!("account");
        claims["azp"] = json!("sts.amazonaws.com");
        claims[TAGS] = json!({"principal_tags": {"team": ["shop"]}});
        claims[format!("{ONE_TAG}stage")] = json!("test");
        let identity = prove(&signed(&pair, "k1", &claims), &keys).unwrap();
        assert_eq!(identity.audience, "sts.amazonaws.com");
        assert_eq!(
            identity.claims["issuer.example:oaud"],
            Parameter::One("account".into())
        );
        assert_eq!(json!(identity.tags), json!({"team": "shop", "stage": "test"}));
        claims[format!("{ONE_TAG}stage")] = json!(7);
        assert!(prove(&signed(&pair, "k1", &claims), &keys).is_err());
    }

    #[test]
    fn a_token_signed_with_es512_is_held_to_the_same() {
        let [pair, other] =
            [(); 2].map(|()| EcdsaKeyPair::generate(&ECDSA_P521_SHA512_FIXED_SIGNING).unwrap());
        let (x, y) = pair.public_key().as_ref()[1..].split_at(66);
        let [x, y] = [x, y].map(|part| URL_SAFE_NO_PAD.encode(part));
        let keys =
            json!({"keys": [{"kty": "EC", "crv": "P-521", "alg": "ES512", "kid": "k1", "x": x, "y": y}]})
                .to_string();
        let header = json!({"alg": "ES512", "kid": "k1"});
        assert_eq!(
            prove(&signed_with(&pair, &header, &claims()), &keys)
                .unwrap()
                .subject,
            "job"
        );
        assert!(prove(&signed_with(&other, &header, &claims()), &keys).is_err());
        for header in [
            json!({"alg": "ES512", "kid": "k2"}),
            json!({"alg": "ES256", "kid": "k1"}),
            json!({"alg": "ES512", "kid": "k1", "crit": ["exp"]}),
        ] {
            assert!(
                prove(&signed_with(&pair, &header, &claims()), &keys).is_err(),
                "{header}"
            );
        }
    }

    #[test]
    fn whatever_is_wrong_with_a_token_it_proves_nobody() {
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
            let refused = prove(&signed(&pair, "k1", &claims), &keys).unwrap_err();
            assert_eq!(refused.code(), code, "{name}");
        }
        // Another key under the same name, and a name that the provider does not tell.
        let (other, _) = key_pair("k1");
        assert!(prove(&signed(&other, "k1", &claims()), &keys).is_err());
        assert!(prove(&signed(&pair, "k2", &claims()), &keys).is_err());
        let token = signed(&pair, "k1", &claims());
        for place in (0..token.len()).step_by(7) {
            let mut altered = token.clone().into_bytes();
            altered[place] = if altered[place] == b'A' { b'B' } else { b'A' };
            let altered = String::from_utf8(altered).unwrap();
            assert!(
                prove(&altered, &keys).is_err() || place + 2 >= token.len(),
                "{place}"
            );
        }
    }

    #[test]
    fn what_anybody_could_have_signed_proves_nothing() {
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
            assert!(prove(&token, &keys).is_err());
        }
        assert_eq!(
            usable_keys(r#"{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}"#),
            None
        );
        assert_eq!(usable_keys("[]"), None);
    }
}
