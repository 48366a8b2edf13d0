//! Issues and verifies temporary credentials: an access key id, a secret and a session token.
//!
//! The token contains the whole session, so nothing is stored in the replicated state. Deleting a role or
//! user invalidates its sessions.

mod cache;

pub use cache::{CachedToken, SessionCache};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kms_authz::{Federated, InheritedAttributes, Issuer, Session, Via};
use kms_crypto::SecretBytes;
use kms_crypto::access_key::generate_access_key_secret;
use kms_domain::model::identity::{AccessKeyStatus, IdentityId};
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::{AccessKeyId, RegionName, Timestamp};
use kms_domain::{KmsError, State};
use kms_keyring::{Keyring, TokenKey};
use kms_platform::config::StandIn;
use kms_platform::errors::OperationError;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use zeroize::{Zeroize, Zeroizing};

/// The maximum size of a token before base64 encoding. The encoded token must fit in an HTTP header.
const TOKEN_BYTES_MAX: usize = 7_500;
/// The length of the longest session token, in base64.
pub const TOKEN_CHARS_MAX: usize = TOKEN_BYTES_MAX * 4 / 3;

/// The entry of [`TokenPayload::policies`] that stands for a managed policy. Readers drop it. It denies everything,
/// so that a reader which failed to do so would not widen the session's access.
const DENY_ALL: &str = r#"{"Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#;

/// The maximum duration of any session (36 hours, for a user's session).
pub const SESSION_SECONDS_MAX: u32 = 129_600;

/// How long a guest session is accepted after it was issued.
const GUEST_SESSION_MS_MAX: u64 = 3_600_000;
/// How far the clock of a guest session's issuer may be ahead.
const ISSUER_AHEAD_MS_MAX: u64 = 300_000;

/// The JSON payload that is encrypted in a token. The member names are part of the token format.
#[derive(Serialize, Deserialize)]
struct TokenPayload {
    principal: String,
    of: String,
    name: String,
    secret: String,
    policies: Vec<String>,
    /// The ids of the managed session policies. `policies` ends with one placeholder for each, and readers drop
    /// that many entries. Without the placeholders, they would drop the session's own policies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    managed: Vec<String>,
    tags: BTreeMap<String, String>,
    /// The name and source ARN of the service that acts on the caller's behalf.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    via: Option<(String, Option<String>)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    source_account: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    source_identity: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    transitive: Vec<String>,
    /// The provider, subject, audience and authentication methods of the web identity that started the
    /// session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    federated: Option<(String, String, String, Vec<String>)>,
    /// The ids in [`InheritedAttributes::origins`]. Tokens from earlier versions have none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    origins: Vec<String>,
    #[serde(rename = "begun")]
    issued_ms: u64,
    #[serde(rename = "ends")]
    expires_ms: u64,
    /// The SHA-256 digest of the rest of the token, in base64. Tokens from earlier versions have none.
    rest: Option<String>,
}

impl Drop for TokenPayload {
    fn drop(&mut self) {
        self.secret.zeroize();
    }
}

/// The secret access key and session token returned to the caller.
pub struct Credentials {
    /// The secret access key.
    pub secret: Zeroizing<String>,
    /// The session token.
    pub token: String,
}

/// Creates the credentials of a session. The token is padded to at least `token_chars_min` characters.
///
/// # Errors
/// - [`OperationError::SessionTooLarge`] if the policies and tags make the token too long.
/// - [`KmsError::Fenced`] in a fenced region. The caller's access may have been revoked since the backup, and
///   the session would outlive the fence.
pub fn credentials(
    keyring: &Keyring,
    state: &State,
    session: &Session,
    token_chars_min: usize,
    stand_in: &StandIn,
) -> Result<Credentials, OperationError> {
    state.check_fence()?;

    let secret = keyring.with_rng(|rng| generate_access_key_secret(rng))?;
    let secret = String::from_utf8(secret.expose().to_vec());
    let secret = Zeroizing::new(
        secret.map_err(|_| KmsError::Internal("the generated secret is not valid UTF-8".into()))?,
    );
    let mut payload = payload_of(session, &secret);

    let peers = accepting_peers(state, session, stand_in);
    let mut encode = |padding: usize| -> Result<String, OperationError> {
        let json = |rest: &[u8]| {
            payload.rest = Some(STANDARD.encode(rest));
            // JSON may start with white space.
            let mut json = Zeroizing::new(vec![b' '; padding]);
            serde_json::to_writer(&mut *json, &payload)
                .map_err(|_| KmsError::Internal("cannot serialize the session".into()))?;
            Ok(json)
        };
        let scope = (peers.as_slice(), session.via.is_some(), TOKEN_BYTES_MAX);
        Ok(STANDARD.encode(keyring.encrypt_session(state, session.id, json, scope)?))
    };

    let mut token = encode(0)?;
    if token.len() < token_chars_min {
        // Base64 turns 3 bytes into 4 characters.
        token = encode((token_chars_min - token.len()).div_ceil(4) * 3)?;
    }
    if token.len() > TOKEN_CHARS_MAX {
        Err(OperationError::SessionTooLarge)
    } else {
        Ok(Credentials { secret, token })
    }
}

/// Builds the contents of a session's token, apart from the digest of the token's other parts.
fn payload_of(session: &Session, secret: &str) -> TokenPayload {
    let placeholders = std::iter::repeat_n(DENY_ALL, session.managed_policies.len());
    let policies = session.policies.iter().map(|text| &**text).chain(placeholders);

    TokenPayload {
        principal: session.principal.to_string(),
        of: session.of.to_string(),
        name: session.name.clone(),
        secret: secret.to_string(),
        policies: policies.map(str::to_owned).collect(),
        managed: session.managed_policies.iter().map(ToString::to_string).collect(),
        tags: session.tags.clone(),
        via: session
            .via
            .as_ref()
            .map(|via| (via.service.clone(), via.source_arn.clone())),
        source_account: session.via.as_ref().and_then(|via| via.source_account.clone()),
        source_identity: session.inherited.source_identity.clone(),
        transitive: session.inherited.tag_keys.clone(),
        federated: session
            .federated
            .clone()
            .map(|known| (known.provider, known.subject, known.audience, known.methods)),
        origins: session
            .inherited
            .origins
            .iter()
            .map(IdentityId::bare_id)
            .collect(),
        issued_ms: session.issued_at.0,
        expires_ms: session.expires_at.0,
        rest: None,
    }
}

/// Returns the peers that would accept a new session. Stand-ins come first, because a token has space for only
/// a few regions.
fn accepting_peers<'s>(state: &'s State, session: &Session, stand_in: &StandIn) -> Vec<&'s Arc<PeerRegion>> {
    if session.via.is_some() {
        return Vec::new();
    }
    let home = state.iam_resource(&session.of).map(|row| &row.home);
    let is_home = state.region().is_some_and(|region| home == Some(&region.name));
    let mut peers: Vec<_> = state
        .sites()
        .filter(|peer| is_home || stand_in.guest_regions().contains(&peer.name))
        .filter(|peer| state.hpke_expiry_time(session.issued_at) <= peer.hpke_valid_until)
        .collect();
    peers.sort_by_key(|peer| !stand_in.regions.contains(&peer.name));
    peers
}

/// Decrypts and validates a token, and returns its session and secret access key.
///
/// # Errors
/// - [`OperationError::SessionExpired`] if the token is valid but has expired.
/// - [`KmsError::AccessKeyEnded`] if the token was altered, belongs to another access key, or was issued by a
///   peer that is not the home region of its role or user, unless it is a valid guest session from one of
///   `guest_regions`.
pub fn verify_token(
    keyring: &Keyring,
    state: &State,
    (id, token): (AccessKeyId, &str),
    now: Timestamp,
    guest_regions: &[RegionName],
) -> Result<(Session, SecretBytes), OperationError> {
    let (opened, secret) = open_token(keyring, state, (id, token))?;
    let session = opened.accept(state, now, guest_regions)?;
    Ok((Arc::unwrap_or_clone(session), secret))
}

/// The contents of an authentic token, apart from its secret. They do not mean that the session is still valid.
struct OpenedToken {
    /// The session of another region has the issuer [`Issuer::Home`], which [`Self::accept`] checks.
    session: Arc<Session>,
    source: RegionName,
    key: TokenKey,
}

impl OpenedToken {
    /// Returns the session as the region accepts it now. Every check that depends on the state or on the time belongs
    /// here, because [`SessionCache`] repeats only this step.
    fn accept(
        &self,
        state: &State,
        now: Timestamp,
        guest_regions: &[RegionName],
    ) -> Result<Arc<Session>, OperationError> {
        let invalid = || OperationError::from(KmsError::AccessKeyEnded);
        if !self.key.is_trusted(state) {
            return Err(invalid());
        }

        let is_own = self.session.issuer == Issuer::ThisRegion;
        let session = if is_own || may_issue_session(state, &self.source, &self.session) {
            Arc::clone(&self.session)
        } else if guest_regions.contains(&self.source) {
            Arc::new(Session {
                expires_at: guest_expiry(state, &self.source, &self.session, now).ok_or_else(invalid)?,
                issuer: Issuer::Guest(self.source.clone()),
                ..Session::clone(&self.session)
            })
        } else {
            return Err(invalid());
        };

        if session.expires_at <= now {
            return Err(OperationError::SessionExpired);
        }
        Ok(session)
    }
}

/// Decrypts and parses a token, and returns its contents and its secret access key.
fn open_token(
    keyring: &Keyring,
    state: &State,
    (id, token): (AccessKeyId, &str),
) -> Result<(OpenedToken, SecretBytes), OperationError> {
    let invalid = || OperationError::from(KmsError::AccessKeyEnded);
    if token.len() > TOKEN_CHARS_MAX {
        return Err(invalid());
    }

    let token = STANDARD.decode(token).map_err(|_| invalid())?;
    let opened = keyring.decrypt_session(state, id, &token)?;
    let mut payload: TokenPayload = serde_json::from_slice(opened.session.expose()).map_err(|_| invalid())?;
    let mut session = take_session(id, &mut payload).ok_or_else(invalid)?;

    let is_altered = payload
        .rest
        .as_ref()
        .is_some_and(|rest| *rest != STANDARD.encode(opened.rest));
    if is_altered || session.via.is_some() != opened.is_service_session {
        return Err(invalid());
    }

    session.issuer = match opened.key {
        TokenKey::Wrapping(_) => Issuer::ThisRegion,
        TokenKey::Peer { .. } => Issuer::Home,
    };
    let contents = OpenedToken {
        session: Arc::new(session),
        source: opened.source,
        key: opened.key,
    };
    Ok((contents, SecretBytes::copy_of(payload.secret.as_bytes())))
}

/// Moves the session out of a token's contents, or returns `None` if they are malformed. The caller must
/// determine the issuer.
fn take_session(id: AccessKeyId, payload: &mut TokenPayload) -> Option<Session> {
    let own = payload.policies.len().saturating_sub(payload.managed.len());
    let managed: Result<_, _> = payload.managed.iter().map(|id| id.parse()).collect();
    let origins: Option<_> = payload
        .origins
        .iter()
        .map(|id| IdentityId::from_bare_id(id))
        .collect();

    Some(Session {
        id,
        principal: payload.principal.parse().ok()?,
        of: payload.of.parse().ok()?,
        name: std::mem::take(&mut payload.name),
        policies: payload.policies.drain(..own).map(Into::into).collect(),
        managed_policies: managed.ok()?,
        tags: std::mem::take(&mut payload.tags),
        via: payload.via.take().map(|(service, source_arn)| Via {
            service,
            source_arn,
            source_account: payload.source_account.take(),
        }),
        inherited: InheritedAttributes {
            tag_keys: std::mem::take(&mut payload.transitive),
            source_identity: payload.source_identity.take(),
            origins: origins?,
        },
        federated: payload
            .federated
            .take()
            .map(|(provider, subject, audience, methods)| Federated {
                provider,
                subject,
                audience,
                methods,
            }),
        issuer: Issuer::ThisRegion,
        issued_at: Timestamp(payload.issued_ms),
        expires_at: Timestamp(payload.expires_ms),
    })
}

/// Returns when a guest session expires here, or `None` if it is not acceptable. An issuer that is cut off
/// does not learn of revocations, so the access key that started the session must be active in this region.
fn guest_expiry(state: &State, issuer: &RegionName, session: &Session, now: Timestamp) -> Option<Timestamp> {
    let issued_at_max = match state.loss(issuer).filter(|loss| loss.is_lost) {
        Some(loss) => state
            .resolution(*loss.resolutions.last()?)?
            .motion
            .last_session_of(issuer),
        None => now.plus_ms(ISSUER_AHEAD_MS_MAX),
    };
    let has_active_keys = session.inherited.origins.iter().all(|origin| match origin {
        IdentityId::AccessKey(id) => state
            .access_key(id)
            .is_some_and(|row| row.status == AccessKeyStatus::Active),
        IdentityId::Account(_) | IdentityId::IamResource(_) => true,
    });
    let is_acceptable = has_active_keys && session.via.is_none() && session.issued_at <= issued_at_max;
    is_acceptable.then(|| {
        session
            .expires_at
            .min(session.issued_at.plus_ms(GUEST_SESSION_MS_MAX))
    })
}

/// Whether other regions fully accept a session from `region`: it is the home of the role or user, or it was
/// the home when the session started and has since been declared lost or given the account back. That region
/// could forge the times, so its sessions must expire within the maximum session duration after the resolution.
pub fn may_issue_session(state: &State, region: &RegionName, session: &Session) -> bool {
    let Some(row) = state.iam_resource(&session.of) else {
        return false;
    };
    let longest_ms = u64::from(SESSION_SECONDS_MAX) * 1_000;
    let was_before = |lost_at: Timestamp| {
        session.issued_at <= lost_at && session.expires_at <= lost_at.plus_ms(longest_ms)
    };
    row.home == *region
        || state
            .taken_from(region, &row.home, row.revision)
            .is_some_and(was_before)
        || state
            .last_session_before_failback(row.account, region)
            .is_some_and(was_before)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_keyring::testing::bootstrapped_state_with_keyring;

    pub(super) fn session() -> Session {
        Session {
            id: AccessKeyId::temporary([1; 10]),
            principal: "arn:aws:sts::111122223333:assumed-role/job/one".parse().unwrap(),
            of: "AROAAAAAAAAAAAAAAAAAA".parse().unwrap(),
            name: "one".into(),
            policies: vec!["{}".into()],
            managed_policies: Vec::new(),
            inherited: InheritedAttributes {
                origins: vec![
                    IdentityId::Account("111122223333".parse().unwrap()),
                    IdentityId::AccessKey(AccessKeyId::from_random([3; 10])),
                    IdentityId::IamResource("AIDAAAAAAAAAAAAAAAAAA".parse().unwrap()),
                ],
                ..InheritedAttributes::default()
            },
            tags: BTreeMap::from([("a".into(), "b".into())]),
            federated: Some(Federated {
                provider: "arn:aws:iam::111122223333:oidc-provider/issuer.example".into(),
                subject: "job".into(),
                audience: "sts".into(),
                methods: vec!["pwd".into()],
            }),
            via: None,
            issuer: Issuer::ThisRegion,
            issued_at: Timestamp(1),
            expires_at: Timestamp(10),
        }
    }

    #[test]
    fn guest_session_lasts_an_hour_and_needs_its_access_key() {
        let (state, _) = bootstrapped_state_with_keyring();
        let issuer: RegionName = "eu-west-1".parse().unwrap();
        let expiry = |session: &Session| guest_expiry(&state, &issuer, session, Timestamp(5));
        let mut guest = session();
        assert_eq!(expiry(&guest), None, "its access key is unknown");
        guest.inherited.origins.truncate(1);
        assert_eq!(expiry(&guest), Some(Timestamp(10)));
        guest.expires_at = Timestamp(u64::MAX);
        assert_eq!(expiry(&guest), Some(Timestamp(3_600_001)));
        guest.issued_at = Timestamp(3_600_000);
        assert_eq!(expiry(&guest), None, "it is postdated");
    }

    #[test]
    fn token_is_rejected_if_altered_expired_or_for_another_key() {
        let (state, keyring) = bootstrapped_state_with_keyring();
        let session = session();
        let fenced = state
            .clone()
            .restored_as(&keyring.generate_incarnation(&state, Timestamp(1)).ok().unwrap());
        let refused = credentials(&keyring, &fenced.unwrap(), &session, 0, &StandIn::default())
            .err()
            .unwrap();
        assert!(refused.to_string().contains("is fenced"), "{refused}");
        let issued = credentials(&keyring, &state, &session, 0, &StandIn::default())
            .ok()
            .unwrap();
        let opens =
            |id, token: &str, now| verify_token(&keyring, &state, (id, token), Timestamp(now), &[]).ok();
        let (opened, secret) = opens(session.id, &issued.token, 9).unwrap();
        assert_eq!(
            (opened, secret.expose()),
            (session.clone(), issued.secret.as_bytes())
        );
        let late = verify_token(&keyring, &state, (session.id, &issued.token), Timestamp(10), &[]);
        assert_eq!(late.err(), Some(OperationError::SessionExpired));
        assert!(opens(AccessKeyId::temporary([2; 10]), &issued.token, 9).is_none());
        let longer = [STANDARD.decode(&issued.token).unwrap(), vec![0, 1, 7]].concat();
        assert!(opens(session.id, &STANDARD.encode(longer), 9).is_none());
        for index in 0..issued.token.len() {
            let mut altered = issued.token.clone().into_bytes();
            altered[index] = if altered[index] == b'A' { b'B' } else { b'A' };
            let altered = String::from_utf8(altered).unwrap();
            assert!(opens(session.id, &altered, 9).is_none(), "{index}");
        }
    }

    /// A node that reads a token drops one entry of `policies` for each managed policy, whatever the entry contains.
    #[test]
    fn token_has_a_placeholder_for_each_managed_policy() {
        let ids = ["ANPAAAAAAAAAAAAAAAAAA", "ANPABAAAAAAAAAAAAAAAA"];
        let session = Session {
            managed_policies: ids.map(|id| id.parse().unwrap()).into(),
            ..session()
        };
        let mut payload = payload_of(&session, "secret");
        assert_eq!(payload.policies, ["{}", DENY_ALL, DENY_ALL]);
        assert_eq!(take_session(session.id, &mut payload), Some(session));
    }

    #[test]
    fn token_in_the_oldest_format_is_accepted() {
        let (state, keyring) = bootstrapped_state_with_keyring();
        let id = AccessKeyId::temporary([1; 10]);
        let json =
            br#"{"principal":"arn:aws:sts::111122223333:assumed-role/job/one","of":"AROAAAAAAAAAAAAAAAAAA",
            "name":"one","secret":"s","policies":["{}"],"tags":{},"begun":1,"ends":10}"#;
        let payload = |_: &[u8]| Ok(Zeroizing::new(json.to_vec()));
        let token = keyring.encrypt_session(&state, id, payload, (&[][..], false, TOKEN_BYTES_MAX));
        let opened = verify_token(
            &keyring,
            &state,
            (id, &STANDARD.encode(token.unwrap())),
            Timestamp(9),
            &[],
        );
        assert_eq!(opened.ok().unwrap().0.policies, ["{}".into()]);
    }
}
