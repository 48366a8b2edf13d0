//! The cache of derived signing keys.

use super::*;
use std::cell::Cell;
use std::sync::Arc;

#[test]
fn signing_keys_are_cached_by_revision_day_and_service() {
    let keys = SigningKeys::new(region());
    let times_opened = Cell::new(0);
    let open = || {
        times_opened.set(times_opened.get() + 1);
        test_secret()
    };
    let day = |day| Date::new(2015, 8, day).unwrap();
    let first = key_scope(1, day(30), AwsService::Kms);
    let derived = keys.get_or_derive(first, open).unwrap();
    assert!(Arc::ptr_eq(&derived, &keys.get_or_derive(first, open).unwrap()));
    assert_eq!(times_opened.get(), 1);
    for other in [
        key_scope(2, day(30), AwsService::Kms),
        key_scope(1, day(31), AwsService::Kms),
        key_scope(1, day(30), AwsService::Sts),
    ] {
        keys.get_or_derive(other, open).unwrap();
    }
    assert_eq!(times_opened.get(), 4);
}

#[test]
fn unreadable_or_malformed_secret_fails_and_is_not_cached() {
    let keys = SigningKeys::new(region());
    let scope = key_scope(1, Date::new(2015, 8, 30).unwrap(), AwsService::Kms);
    let ended = keys.get_or_derive(scope, || {
        Err(OperationError::from(kms_domain::KmsError::AccessKeyEnded))
    });
    assert_eq!(ended.err().unwrap().exception(), "UnrecognizedClientException");
    for damaged in [&b"short"[..], &[0xff; 40], &[b'a'; 41]] {
        let result = keys.get_or_derive(scope, || Ok::<_, OperationError>(SecretBytes::copy_of(damaged)));
        assert_eq!(result.err().unwrap().exception(), "KMSInternalException");
    }
    assert!(keys.get_or_derive(scope, test_secret).is_ok());
}

#[test]
fn sessions_with_one_access_key_id_have_their_own_signing_keys() {
    let keys = SigningKeys::new(region());
    let key_of = |token: &str| {
        let auth = AuthHeaders {
            access_key: access_key(),
            session_token: Some(token.to_owned()),
            service: AwsService::Kms,
            signed_at: jiff::Timestamp::UNIX_EPOCH,
            signed_headers: String::new(),
            signature: [0; 32],
        };
        keys.get_or_derive(KeyScope::of(&auth, 0), test_secret).unwrap()
    };

    let first = key_of("first");
    assert!(!Arc::ptr_eq(&first, &key_of("second")));
    assert!(Arc::ptr_eq(&first, &key_of("first")));
}
