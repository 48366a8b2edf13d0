//! Parses the shares and passphrases that operators submit, and limits wrong guesses.

use super::refusal;
use kms_domain::KmsError;
use kms_platform::bucket::{Bucket, Rate};
use kms_platform::errors::OperationError;
use kms_platform::rate_clock::RateClock;
use kms_proto::admin::v1::SealSecret;
use kms_seal::{Passphrase, SealError, Secret, Share};
use std::sync::{Mutex, MutexGuard, PoisonError};
use zeroize::Zeroizing;

/// Five guesses in a row, and then one every ten seconds.
const GUESSES: Rate = Rate {
    burst: 5.0,
    per_second: 0.1,
};

/// The remaining guesses. Shares have their own allowance, so that guessing at a passphrase cannot lock out
/// their holders. Automatic seals use neither.
pub(super) struct Guesses {
    shares: Mutex<Bucket>,
    passphrases: Mutex<Bucket>,
    clock: RateClock,
}

impl Guesses {
    pub(super) fn new(clock: RateClock) -> Self {
        let full = || Mutex::new(Bucket::full(GUESSES, clock.now()));
        Self {
            shares: full(),
            passphrases: full(),
            clock,
        }
    }

    /// Runs `opening` unless too many guesses were wrong. The guess is counted first, so that a caller gains
    /// nothing by cancelling calls or sending many at once. A right guess restores the allowance.
    pub(super) async fn limit<T>(
        &self,
        secret: &Secret,
        opening: impl Future<Output = Result<T, SealError>>,
    ) -> Result<T, OperationError> {
        if !self.bucket(secret).take(GUESSES, self.clock.now()) {
            return Err(OperationError::Throttled(
                "too many wrong shares or passphrases: this node now accepts one attempt every 10 seconds"
                    .to_owned(),
            ));
        }
        let result = opening.await;
        match &result {
            Ok(_) => *self.bucket(secret) = Bucket::full(GUESSES, self.clock.now()),
            Err(error) if error.is_invalid_input() => {
                metrics::counter!("kms_seal_wrong_secrets_total").increment(1);
            }
            Err(_) => {}
        }
        result.map_err(refusal)
    }

    fn bucket(&self, secret: &Secret) -> MutexGuard<'_, Bucket> {
        let bucket = match secret {
            Secret::Shares(_) => &self.shares,
            Secret::Passphrase(_) => &self.passphrases,
        };
        bucket.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Parses the secret of a request, if it has one, and zeroizes its text.
pub fn secret(submitted: Option<SealSecret>) -> Result<Option<Secret>, OperationError> {
    let Some(SealSecret { shares, passphrase }) = submitted else {
        return Ok(None);
    };
    let texts = Zeroizing::new(shares);
    let passphrase = passphrase.map(Zeroizing::new);
    let secret = match (texts.is_empty(), passphrase) {
        (false, None) => {
            let mut shares = Vec::new();
            for text in texts.iter() {
                shares.extend(Share::parse_all(text).map_err(refusal)?);
            }
            Secret::Shares(shares)
        }
        (true, Some(text)) => Secret::Passphrase(Passphrase::new(&text).map_err(refusal)?),
        _ => {
            let message = "the secret must be either shares or a passphrase".to_owned();
            return Err(KmsError::Validation(message).into());
        }
    };
    Ok(Some(secret))
}
