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
fn session_reuses_its_signing_key_only_for_the_same_scope() {
    let here = SigningKeys::new(region());
    let elsewhere = SigningKeys::new("ap-south-1".parse().unwrap());
    let day = |day| Date::new(2015, 8, day).unwrap();

    for (keys, scope, is_reused) in [
        (&here, (day(30), AwsService::Kms), true),
        (&here, (day(31), AwsService::Kms), false),
        (&here, (day(30), AwsService::Sts), false),
        (&elsewhere, (day(30), AwsService::Kms), false),
    ] {
        let mut last = None;
        let first = here.reuse_or_derive(&mut last, (day(30), AwsService::Kms), test_secret);
        let second = keys.reuse_or_derive(&mut last, scope, test_secret).unwrap();
        assert_eq!(Arc::ptr_eq(&first.unwrap(), &second), is_reused, "{scope:?}");
        assert!(Arc::ptr_eq(&last.unwrap(), &second));
    }
}
