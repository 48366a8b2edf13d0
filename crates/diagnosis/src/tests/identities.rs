//! The lifetime limits of identities.

use super::*;
use kms_proto::admin::v1::IdentityRows;

#[test]
fn identity_rows_warn_at_80_percent_and_fail_at_the_limit() {
    for (rows, expected) in [
        (799_999, &[][..]),
        (800_000, &[(Kind::IdentityLimitNear, Warning, US)]),
        (1_000_000, &[(Kind::IdentityLimitNear, Failing, US)]),
    ] {
        let used = |kind: &str, rows, rows_max| IdentityRows {
            kind: kind.to_owned(),
            rows,
            rows_max,
        };
        let mut world = World::healthy();
        world.health(US, |health| {
            health.identity_rows = vec![used("access_keys", rows, 1_000_000), used("accounts", 5, 10)];
        });
        world.expect(expected);
    }
}
