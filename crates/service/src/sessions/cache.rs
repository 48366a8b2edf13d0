//! Caches the contents of session tokens, so that a token and its policies are not parsed for every request.
//!
//! An entry grants nothing. Each request checks its expiry, its issuer and the key that protects it against the
//! current state, and authorization then checks the role and the blocks. The cache holds no secret access key.

use super::{OpenedToken, open_token};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use kms_authz::Session;
use kms_crypto::SecretBytes;
use kms_domain::State;
use kms_domain::vocabulary::{AccessKeyId, RegionName, Timestamp};
use kms_keyring::Keyring;
use kms_platform::errors::OperationError;
use moka::sync::Cache;
use std::sync::Arc;
use std::time::Duration;

/// The limit for all entries, as [`Entry::estimated_bytes`] counts them.
const CACHE_BYTES_MAX: u64 = 64 << 20;

/// The memory that an entry needs apart from its token and policies.
const ENTRY_BYTES: usize = 1_024;

/// A generous ratio of the size of a parsed policy to that of its text.
const PARSED_POLICY_FACTOR: usize = 16;

/// How long an entry stays in the cache, whether or not it is used.
const AGE_MAX: Duration = Duration::from_secs(300);

struct Entry {
    token: SecretBytes,
    opened: OpenedToken,
}

impl Entry {
    /// Counts the token twice, because the session repeats its contents.
    fn estimated_bytes(&self) -> u32 {
        let policy_bytes: usize = self.opened.session.policies.iter().map(|text| text.len()).sum();
        let bytes = ENTRY_BYTES + 2 * self.token.len() + PARSED_POLICY_FACTOR * policy_bytes;
        u32::try_from(bytes).unwrap_or(u32::MAX)
    }
}

/// A bounded cache of the tokens that this node has accepted. Clones share their entries.
#[derive(Clone)]
pub struct SessionCache(Cache<AccessKeyId, Arc<Entry>>);

impl Default for SessionCache {
    fn default() -> Self {
        let cache = Cache::builder()
            .max_capacity(CACHE_BYTES_MAX)
            .weigher(|_: &AccessKeyId, entry: &Arc<Entry>| entry.estimated_bytes())
            .time_to_live(AGE_MAX)
            .build();
        Self(cache)
    }
}

impl SessionCache {
    /// Like [`verify_token`](super::verify_token), but returns only the session.
    ///
    /// # Errors
    /// The same as [`verify_token`](super::verify_token).
    pub fn verify_token(
        &self,
        keyring: &Keyring,
        state: &State,
        (id, token): (AccessKeyId, &str),
        now: Timestamp,
        guest_regions: &[RegionName],
    ) -> Result<Arc<Session>, OperationError> {
        if let Some(entry) = self.0.get(&id)
            && verify_slices_are_equal(entry.token.expose(), token.as_bytes()).is_ok()
        {
            return entry.opened.accept(state, now, guest_regions);
        }

        let (opened, _) = open_token(keyring, state, (id, token))?;
        let session = opened.accept(state, now, guest_regions)?;

        let token = SecretBytes::copy_of(token.as_bytes());
        self.0.insert(id, Arc::new(Entry { token, opened }));
        Ok(session)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sessions::credentials;
    use crate::sessions::tests::session;
    use kms_authz::Issuer;
    use kms_domain::KmsError;
    use kms_domain::model::council::CouncilMember;
    use kms_keyring::TokenKey;
    use kms_keyring::testing::bootstrapped_state_with_keyring;
    use kms_platform::config::StandIn;

    /// A cache that holds the token of [`session`].
    struct Fixture {
        state: State,
        keyring: Keyring,
        cache: SessionCache,
        token: String,
    }

    impl Fixture {
        fn new() -> Self {
            let (state, keyring) = bootstrapped_state_with_keyring();
            let issued = credentials(&keyring, &state, &session(), 0, &StandIn::default());
            let fixture = Self {
                token: issued.ok().unwrap().token,
                state,
                keyring,
                cache: SessionCache::default(),
            };

            assert_eq!(*fixture.verify(&fixture.token, 9).unwrap(), session());
            assert!(fixture.cache.0.contains_key(&session().id));
            fixture
        }

        fn verify(&self, token: &str, now_ms: u64) -> Result<Arc<Session>, OperationError> {
            let presented = (session().id, token);
            self.cache
                .verify_token(&self.keyring, &self.state, presented, Timestamp(now_ms), &[])
        }
    }

    fn ended() -> Option<OperationError> {
        Some(KmsError::AccessKeyEnded.into())
    }

    #[test]
    fn cached_session_is_shared_until_it_expires() {
        let fixture = Fixture::new();
        let verify = |now_ms| fixture.verify(&fixture.token, now_ms);
        assert!(Arc::ptr_eq(&verify(8).unwrap(), &verify(9).unwrap()));
        assert_eq!(verify(10).err(), Some(OperationError::SessionExpired));
    }

    #[test]
    fn cached_session_needs_its_exact_token() {
        let fixture = Fixture::new();
        let token = fixture.token.as_str();
        let cached = fixture.verify(token, 9).unwrap();

        let mut altered = token.to_owned();
        let middle = token.len() / 2..=token.len() / 2;
        let replacement = if &token[middle.clone()] == "A" { "B" } else { "A" };
        altered.replace_range(middle, replacement);
        let longer = format!("{token}AAAA");
        for other in ["", &token[..token.len() - 4], altered.as_str(), longer.as_str()] {
            assert_eq!(fixture.verify(other, 9).err(), ended(), "{other}");
        }

        // A wrong token does not displace the right one.
        assert!(Arc::ptr_eq(&cached, &fixture.verify(token, 9).unwrap()));
    }

    #[test]
    fn cached_session_ends_with_its_wrapping_key() {
        let mut fixture = Fixture::new();
        fixture.state = State::default();
        assert_eq!(fixture.verify(&fixture.token, 9).err(), ended());
    }

    #[test]
    fn cached_session_of_a_region_that_is_not_paired_is_rejected() {
        let (state, _) = bootstrapped_state_with_keyring();
        let region = state.region().unwrap();
        let source: RegionName = "eu-west-1".parse().unwrap();
        let mut guest = session();
        guest.inherited.origins.clear();
        guest.issuer = Issuer::Home;
        let mut opened = OpenedToken {
            session: Arc::new(guest),
            source: source.clone(),
            key: TokenKey::Wrapping(region.wrapping_key),
        };

        // With a trusted key, each request decides whether the issuer's sessions are guests.
        let guest_regions = [source.clone()];
        let accepted = opened.accept(&state, Timestamp(9), &guest_regions).unwrap();
        assert_eq!(accepted.issuer, Issuer::Guest(source.clone()));
        assert_eq!(opened.accept(&state, Timestamp(9), &[]).err(), ended());

        opened.key = TokenKey::Peer {
            issuer: CouncilMember {
                region: source,
                incarnation: region.incarnation,
                signing_public: region.signing_public,
            },
            destination: region.incarnation,
        };
        assert_eq!(opened.accept(&state, Timestamp(9), &guest_regions).err(), ended());
    }
}
