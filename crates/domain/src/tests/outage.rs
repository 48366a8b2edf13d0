//! The forecast of an outage follows every row that it depends on.

use super::loading::load;
use super::test_region::TestRegion;
use crate::feature_level::PEER_ALIASES_LEVEL;
use crate::model::key::{Deletion, Key, KeyName};
use crate::model::peer_aliases::PeerAlias;
use crate::model::peer_keys::PeerKey;
use crate::model::rows::Region;
use crate::state::{Doubt, Gap, OutageForecast};
use crate::vocabulary::{RegionName, Timestamp};
use crate::{Row, RowKey};
use std::sync::Arc;

const PARTNER: &str = "sa-east-1";

fn partner() -> RegionName {
    PARTNER.parse().expect("a region")
}

/// Also checks that the updated indexes equal those of a restarted node.
fn forecast(region: &TestRegion) -> OutageForecast {
    assert_eq!(load(region.state.rows()).as_ref(), Some(&region.state));
    region.state.outage_forecast(&[partner()], false)
}

fn copy_alias(region: &mut TestRegion, alias: &str, key: KeyName) {
    let row = Row::PeerAlias(Arc::new(PeerAlias {
        region: partner(),
        account: key.account,
        alias: alias.parse().expect("an alias"),
        key_id: key.key_id,
    }));
    region.state.write_row(row.key(), Some(row));
}

#[test]
fn key_stops_until_the_partner_has_each_of_its_aliases() {
    let mut region = TestRegion::new();
    let mut row = Region::clone(region.state.region().expect("bootstrapped"));
    row.feature_level = PEER_ALIASES_LEVEL;
    region
        .state
        .write_row(RowKey::Region, Some(Row::Region(Arc::new(row))));

    let key = region.create_primary(1, &[PARTNER]);
    let other = region.create_primary(2, &[PARTNER]);
    region.alias("alias/a", key);
    region.alias("alias/b", key);
    assert_eq!(forecast(&region).stopping, [(Gap::Alias, 1)].into());

    copy_alias(&mut region, "alias/a", key);
    copy_alias(&mut region, "alias/b", other);
    assert_eq!(forecast(&region).stopping, [(Gap::Alias, 1)].into());
    assert!(
        region
            .state
            .gaps_of(&region.key(key), &[partner()])
            .any(|gap| gap == Gap::Alias)
    );

    copy_alias(&mut region, "alias/b", key);
    assert!(forecast(&region).stopping.is_empty());
}

#[test]
fn key_stops_while_the_partner_reports_an_unusable_copy() {
    let mut region = TestRegion::new();
    let key = region.create_primary(1, &[PARTNER]);
    let usable = region.state.regional_settings(&partner(), &region.key(key));
    let changes: [fn(&mut PeerKey); 3] = [
        |copy| copy.enabled = false,
        |copy| copy.deletion = Some(Deletion::after_days(7, Timestamp(1))),
        |copy| copy.usable_until = Some(Timestamp(0)),
    ];

    for change in changes {
        let mut unusable = usable.clone();
        change(&mut unusable);

        for (copy, is_usable) in [(unusable, false), (usable.clone(), true)] {
            let row = Row::PeerKey(Arc::new(copy));
            region.state.write_row(row.key(), Some(row));

            let count = (!is_usable).then_some(&1);
            assert_eq!(forecast(&region).stopping.get(&Gap::UnusableReplica), count);
            assert_eq!(region.state.gaps(&[partner()]).get(&Gap::UnusableReplica), count);
        }
    }
}

#[test]
fn each_usable_key_is_counted_once() {
    let mut region = TestRegion::new();
    region.create(1);
    region.create_imported(2);
    let disabled = region.create(3);
    region.edit(disabled, |key| key.enabled = false);
    let unreplicated = region.create_primary(4, &[]);
    region.alias("alias/a", unreplicated);
    region.create_primary(5, &[PARTNER]);

    assert_eq!(
        forecast(&region).stopping,
        [(Gap::Account, 1), (Gap::Replica, 1)].into()
    );
    assert_eq!(
        region.state.outage_forecast(&[], false).stopping,
        [(Gap::StandIn, 3)].into()
    );
}

#[test]
fn checksum_covers_policy_tags_and_state() {
    let mut region = TestRegion::new();
    let key = region.create_primary(1, &[PARTNER]);
    let changes: [fn(&mut Key); 3] = [
        |key| key.policy = "{}".into(),
        |key| key.tags.extend([("team".to_owned(), "a".to_owned())]),
        |key| key.enabled = false,
    ];

    for change in changes {
        let before = region.state.copies_checksum(&partner());
        region.edit(key, change);
        assert_ne!(region.state.copies_checksum(&partner()), before);
    }
}

#[test]
fn policy_that_depends_on_the_region_raises_a_doubt() {
    let mut region = TestRegion::new();
    let key = region.create_primary(1, &[PARTNER]);

    for (text, is_regional) in [
        ("arn:aws:kms:*:111122223333:key/*", false),
        ("arn:aws:kms:us-*:111122223333:key/*", true),
        ("aws:RequestedRegion", true),
    ] {
        region.edit(key, |key| key.policy = text.into());
        assert_eq!(
            forecast(&region).doubts.contains(&Doubt::RegionalPolicies),
            is_regional,
            "{text}"
        );
    }
}
