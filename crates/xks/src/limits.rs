//! Sizes, times and name syntax that the specification fixes.

use std::ops::RangeInclusive;
use std::time::Duration;

/// The longest plaintext that every proxy accepts. A ciphertext is as long as its plaintext.
pub const PLAINTEXT_BYTES_MAX: usize = 4300;
/// The longest additional authenticated data that every proxy accepts.
pub const AAD_BYTES_MAX: usize = 8192;
/// The longest ciphertext metadata that a proxy may return.
pub const METADATA_BYTES_MAX: usize = 20;
/// The two permitted lengths of an initialization vector.
pub const IV_BYTES: [usize; 2] = [12, 16];
/// The length of an authentication tag.
pub const TAG_BYTES: usize = 16;
/// The longest ARN in a request's metadata that every proxy accepts.
pub const ARN_CHARS_MAX: usize = 2048;
/// The longest id of an external key.
pub const KEY_ID_CHARS_MAX: usize = 128;
/// The most values in a key's `keyUsage`.
pub const KEY_USAGES_MAX: usize = 10;
/// The most entries in `ekmFleetDetails`.
pub const KEY_MANAGERS_MAX: usize = 10;
/// The longest `errorMessage`.
pub const ERROR_MESSAGE_CHARS_MAX: usize = 511;
/// The lengths of an access key id.
pub const ACCESS_KEY_ID_CHARS: RangeInclusive<usize> = 20..=30;
/// The lengths of a secret access key.
pub const SECRET_CHARS: RangeInclusive<usize> = 43..=64;
/// The end of every key store's URI path in version 1 of the API.
pub const PATH_SUFFIX: &str = "/kms/xks/v1";
/// The time for one call, including the connection and the TLS handshake.
pub const CALL_TIMEOUT: Duration = Duration::from_millis(250);
/// The largest accepted difference between a signature's time and the proxy's clock.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_secs(5 * 60);

/// Returns whether `id` can name an external key. The specification's alphabet also allows `.` and `..`,
/// which are excluded because HTTP servers resolve them to another path.
pub fn is_key_id(id: &str) -> bool {
    (1..=KEY_ID_CHARS_MAX).contains(&id.len())
        && id
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        && !matches!(id, "." | "..")
}
