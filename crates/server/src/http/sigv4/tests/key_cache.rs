//! The cache of derived signing keys.

use super::*;
use std::cell::Cell;

#[test]
fn a_derived_key_is_kept_for_its_revision_day_and_service_only() {
    let keys = SigningKeys::new(region());
    let times_opened = Cell::new(0);
    let open = || {
        times_opened.set(times_opened.get() + 1);
        opened()
    };
    let day = |day| NaiveDate::from_ymd_opt(2015, 8, day).unwrap();
    let first = derived_for(1, day(30), Scoped::Kms);
    let derived = keys.get_or_derive(first, open).unwrap();
    assert!(derived == keys.get_or_derive(first, open).unwrap());
    assert_eq!(times_opened.get(), 1);
    for other in [
        derived_for(2, day(30), Scoped::Kms),
        derived_for(1, day(31), Scoped::Kms),
        derived_for(1, day(30), Scoped::Sts),
    ] {
        keys.get_or_derive(other, open).unwrap();
    }
    assert_eq!(times_opened.get(), 4);
}

#[test]
fn a_secret_that_does_not_open_or_is_no_secret_is_a_refusal_and_is_not_kept() {
    let keys = SigningKeys::new(region());
    let wanted = derived_for(1, NaiveDate::from_ymd_opt(2015, 8, 30).unwrap(), Scoped::Kms);
    let ended = keys.get_or_derive(wanted, || {
        Err(OperationError::from(kms_domain::KmsError::AccessKeyEnded))
    });
    assert_eq!(ended.err().unwrap().exception(), "UnrecognizedClientException");
    for damaged in [&b"short"[..], &[0xff; 40], &[b'a'; 41]] {
        let result = keys.get_or_derive(wanted, || Ok::<_, OperationError>(SecretBytes::copy_of(damaged)));
        assert_eq!(result.err().unwrap().exception(), "KMSInternalException");
    }
    assert!(keys.get_or_derive(wanted, opened).is_ok());
}
