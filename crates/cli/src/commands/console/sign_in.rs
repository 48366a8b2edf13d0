//! The one-time code in the printed link, and the bearer tokens that it buys.
//!
//! Only digests are stored and compared, so the time that a comparison takes reveals nothing about a secret.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use sha2::{Digest, Sha256};
use uuid::Uuid;

const CODE_LIFETIME: Duration = Duration::from_secs(60);

/// The lifetime of a token. It covers a shift, so that it does not end during an incident.
const TOKEN_LIFETIME: Duration = Duration::from_secs(12 * 3_600);

/// The most tabs that can be signed in. Another sign-in invalidates the oldest token.
const TOKENS_MAX: usize = 16;

/// The code and the tokens that are valid.
#[derive(Default)]
pub(super) struct SignIn {
    code: Option<Secret>,
    tokens: VecDeque<Secret>,
}

struct Secret {
    digest: [u8; 32],
    expires_at: Instant,
}

impl SignIn {
    /// Returns a new code, which replaces any unused one.
    pub(super) fn issue_code(&mut self, now: Instant) -> String {
        let (text, code) = Secret::generate(now + CODE_LIFETIME);
        self.code = Some(code);
        text
    }

    /// Exchanges the code for a token. Returns `None` if the code is wrong, used or expired.
    pub(super) fn redeem(&mut self, code: &str, now: Instant) -> Option<String> {
        self.code.take_if(|valid| valid.matches(code, now))?;
        let (text, token) = Secret::generate(now + TOKEN_LIFETIME);
        if self.tokens.len() == TOKENS_MAX {
            self.tokens.pop_front();
        }
        self.tokens.push_back(token);
        Some(text)
    }

    pub(super) fn accepts(&self, token: &str, now: Instant) -> bool {
        self.tokens.iter().any(|valid| valid.matches(token, now))
    }
}

impl Secret {
    /// Generates 122 random bits, and returns their text together with the stored form.
    fn generate(expires_at: Instant) -> (String, Self) {
        let text = Uuid::new_v4().simple().to_string();
        let digest = Sha256::digest(&text).into();
        (text, Self { digest, expires_at })
    }

    fn matches(&self, text: &str, now: Instant) -> bool {
        now < self.expires_at && self.digest == <[u8; 32]>::from(Sha256::digest(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_works_once_and_survives_a_wrong_guess() {
        let (mut sign_in, now) = (SignIn::default(), Instant::now());
        let code = sign_in.issue_code(now);
        assert!(sign_in.redeem("", now).is_none() && !sign_in.accepts(&code, now));
        let token = sign_in.redeem(&code, now).unwrap();
        assert!(sign_in.accepts(&token, now));
        assert!(sign_in.redeem(&code, now).is_none() && sign_in.redeem(&token, now).is_none());
    }

    #[test]
    fn codes_and_tokens_expire() {
        let (mut sign_in, now) = (SignIn::default(), Instant::now());
        let code = sign_in.issue_code(now);
        assert!(sign_in.redeem(&code, now + CODE_LIFETIME).is_none());
        let newer = sign_in.issue_code(now);
        assert!(sign_in.redeem(&code, now).is_none());
        let token = sign_in.redeem(&newer, now).unwrap();
        assert!(!sign_in.accepts(&token, now + TOKEN_LIFETIME));
    }

    #[test]
    fn oldest_token_is_dropped_at_the_limit() {
        let (mut sign_in, now) = (SignIn::default(), Instant::now());
        let mut tokens = Vec::new();
        for _ in 0..=TOKENS_MAX {
            let code = sign_in.issue_code(now);
            tokens.push(sign_in.redeem(&code, now).unwrap());
        }
        assert!(!sign_in.accepts(&tokens[0], now) && sign_in.accepts(&tokens[1], now));
    }
}
