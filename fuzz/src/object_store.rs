//! Fuzzes the parsers of an S3 server's error responses, and of locations such as `s3://BUCKET/PREFIX`.

use crate::Seed;
use kms_object_store::{Error, Location};

/// The longest description of a response: the quoted text and the longest advice.
const MESSAGE_BYTES_MAX: usize = 400;

/// Checks that the description of an error response is short and printable, and that a location in a bucket
/// cannot leave its prefix and is parsed from its own text again.
pub fn object_store(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    let message = Error::from_response(403, &text).to_string();
    assert!(message.len() <= MESSAGE_BYTES_MAX, "{message}");
    assert!(
        message.bytes().all(|byte| (b' '..=b'~').contains(&byte)),
        "{message:?}"
    );

    let location = text.parse().ok().filter(Location::is_bucket);
    if let Some(location) = &location {
        let written = location.to_string();
        assert!(!written.contains("/."), "{written}");
        assert_eq!(written.parse::<Location>().ok().as_ref(), Some(location));
    }
    location.is_some() || !message.contains("HTTP status")
}

/// Returns an error response and a location.
pub fn seeds() -> Vec<Seed> {
    let denied = "<Error><Code>AccessDenied</Code><Message>Access Denied.</Message></Error>";
    let seeds = [("denied", denied), ("location", "s3://concord/prod/backups")];
    let seeds = seeds.into_iter().map(|(name, text)| Seed {
        name: name.to_owned(),
        bytes: text.into(),
    });
    seeds.collect()
}
