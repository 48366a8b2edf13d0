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
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};

/// The limit for all entries, as [`CachedToken::estimated_bytes`] counts them.
const CACHE_BYTES_MAX: usize = 64 << 20;

/// The memory that an entry needs apart from its token and policies. More than half is for its signing key.
const ENTRY_BYTES: usize = 2_560;

/// A generous ratio of the size of a parsed policy to that of its text.
const PARSED_POLICY_FACTOR: usize = 16;

/// How long an entry is used after it was cached.
const AGE_MAX: Duration = Duration::from_secs(300);

/// An authentic token. `K` is the protocol's signing key.
pub struct CachedToken<K> {
    token: SecretBytes,
    opened: OpenedToken,
    cached_at: Instant,
    signing_key: Mutex<Option<Arc<K>>>,
}

impl<K> CachedToken<K> {
    /// The signing key that was last derived from this token's secret. The issuer of a token chooses its access key id,
    /// so the id alone would not identify that secret.
    pub fn signing_key(&self) -> MutexGuard<'_, Option<Arc<K>>> {
        self.signing_key.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts the token twice, because the session repeats its contents.
    fn estimated_bytes(&self) -> usize {
        let policy_bytes: usize = self.opened.session.policies.iter().map(|text| text.len()).sum();
        ENTRY_BYTES + 2 * self.token.len() + PARSED_POLICY_FACTOR * policy_bytes
    }

    fn has_expired(&self, now: Instant) -> bool {
        now.duration_since(self.cached_at) >= AGE_MAX
    }
}

/// The oldest entry leaves first, so a lookup changes nothing. Tracking each entry's use would cost more than
/// opening a token again every few minutes.
struct Entries<K> {
    by_id: HashMap<AccessKeyId, Arc<CachedToken<K>>>,
    /// All entries that count towards `bytes`, oldest first. A newer one may have replaced an entry in `by_id`.
    by_age: VecDeque<Arc<CachedToken<K>>>,
    bytes: usize,
}

impl<K> Entries<K> {
    fn insert(&mut self, entry: Arc<CachedToken<K>>) {
        let now = entry.cached_at;
        self.bytes += entry.estimated_bytes();
        self.by_id.insert(entry.opened.session.id, Arc::clone(&entry));
        self.by_age.push_back(entry);

        while let Some(oldest) = self
            .by_age
            .pop_front_if(|oldest| self.bytes > CACHE_BYTES_MAX || oldest.has_expired(now))
        {
            self.bytes -= oldest.estimated_bytes();
            let id = oldest.opened.session.id;
            if self
                .by_id
                .get(&id)
                .is_some_and(|known| Arc::ptr_eq(known, &oldest))
            {
                self.by_id.remove(&id);
            }
        }
    }
}

/// A bounded cache of the tokens that this node has accepted.
pub struct SessionCache<K>(RwLock<Entries<K>>);

impl<K> Default for SessionCache<K> {
    fn default() -> Self {
        Self(RwLock::new(Entries {
            by_id: HashMap::new(),
            by_age: VecDeque::new(),
            bytes: 0,
        }))
    }
}

impl<K> SessionCache<K> {
    /// Like [`verify_token`](super::verify_token), but returns the token's entry instead of its secret.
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
    ) -> Result<(Arc<Session>, Arc<CachedToken<K>>), OperationError> {
        if let Some(entry) = self.get(&id)
            && verify_slices_are_equal(entry.token.expose(), token.as_bytes()).is_ok()
        {
            return Ok((entry.opened.accept(state, now, guest_regions)?, entry));
        }

        let (opened, _) = open_token(keyring, state, (id, token))?;
        let session = opened.accept(state, now, guest_regions)?;

        let entry = Arc::new(CachedToken {
            token: SecretBytes::copy_of(token.as_bytes()),
            opened,
            cached_at: Instant::now(),
            signing_key: Mutex::new(None),
        });
        let mut entries = self.0.write().unwrap_or_else(PoisonError::into_inner);
        entries.insert(Arc::clone(&entry));
        Ok((session, entry))
    }

    fn get(&self, id: &AccessKeyId) -> Option<Arc<CachedToken<K>>> {
        let entries = self.0.read().unwrap_or_else(PoisonError::into_inner);
        entries
            .by_id
            .get(id)
            .filter(|entry| !entry.has_expired(Instant::now()))
            .cloned()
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
        cache: SessionCache<&'static str>,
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
            assert!(fixture.cache.get(&session().id).is_some());
            fixture
        }

        fn verify(&self, token: &str, now_ms: u64) -> Result<Arc<Session>, OperationError> {
            let presented = (session().id, token);
            self.cache
                .verify_token(&self.keyring, &self.state, presented, Timestamp(now_ms), &[])
                .map(|(session, _)| session)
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
    fn tokens_with_one_access_key_id_have_their_own_signing_keys() {
        let fixture = Fixture::new();
        let signing_key = || fixture.cache.get(&session().id).unwrap().signing_key().clone();
        *fixture.cache.get(&session().id).unwrap().signing_key() = Some(Arc::new("of the first secret"));
        fixture.verify(&fixture.token, 9).unwrap();
        assert!(signing_key().is_some());

        let other = credentials(
            &fixture.keyring,
            &fixture.state,
            &session(),
            0,
            &StandIn::default(),
        );
        fixture.verify(&other.ok().unwrap().token, 9).unwrap();
        assert_eq!(signing_key(), None);
    }

    #[test]
    fn oldest_entries_leave_when_they_expire_or_the_cache_is_full() {
        let began = Instant::now();
        let entry = |number: u8, token_bytes: usize, cached_at: Instant| {
            let session = Arc::new(Session {
                id: AccessKeyId::temporary([number; 10]),
                ..session()
            });
            Arc::new(CachedToken::<()> {
                token: SecretBytes::from_vec(vec![0; token_bytes]),
                opened: OpenedToken {
                    session,
                    source: "us-east-1".parse().unwrap(),
                    key: TokenKey::Wrapping(1),
                },
                cached_at,
                signing_key: Mutex::new(None),
            })
        };
        let mut entries = SessionCache::default().0.into_inner().unwrap();
        let mut insert = |entry| {
            entries.insert(entry);
            [1, 2, 3].map(|number| entries.by_id.contains_key(&AccessKeyId::temporary([number; 10])))
        };

        insert(entry(1, 1, began));
        insert(entry(2, 1, began));
        // The expiry of a replaced entry does not remove its successor.
        assert_eq!(insert(entry(1, 1, began + AGE_MAX)), [true, false, false]);

        // A token counts twice.
        let half = CACHE_BYTES_MAX / 4;
        assert_eq!(insert(entry(2, half, began + AGE_MAX)), [true, true, false]);
        assert_eq!(insert(entry(3, half, began + AGE_MAX)), [false, false, true]);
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
