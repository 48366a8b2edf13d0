//! Grants are found through an index, without scanning all grants of a key.

use crate::model::grant::{Grant, GrantConstraint, GrantPrincipal};
use crate::model::key::KeyName;
use crate::model::rows::Row;
use crate::state::GrantQuery;
use crate::vocabulary::{AccountId, EncryptionContext, GrantId, GrantOperation, Timestamp};
use crate::{Changes, State};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

fn pairs(volume: u8) -> BTreeMap<String, String> {
    [("app".into(), "db".into()), ("volume".into(), volume.to_string())].into()
}

#[test]
fn grant_lookup_examines_only_the_matching_grant() {
    let (mut state, mut changes) = (State::default(), Changes::none());
    for volume in 0..200 {
        changes.put(Row::Grant(Arc::new(Grant {
            key: KeyName::FIRST,
            id: GrantId([volume; 32]),
            name: String::new(),
            creation_date: Timestamp(0),
            grantee: GrantPrincipal {
                arn: "volumes".into(),
                id: None,
            },
            retiring: None,
            issuing_account: AccountId::FIRST,
            operations: [GrantOperation::Decrypt].into(),
            constraint: Some(GrantConstraint {
                is_subset: true,
                context: pairs(volume),
            }),
        })));
    }
    state.write(changes.into_parts().0);
    for (volume, more) in (0..210).flat_map(|volume| [(volume, 0), (volume, 1), (volume, 20)]) {
        let mut context = pairs(volume);
        context.extend((0..more).map(|at| (format!("more-{at}"), String::new())));
        let context = EncryptionContext::new(context).expect("a context");
        let looked_at = Cell::new(0);
        let fits = |grant: &Grant| {
            looked_at.set(looked_at.get() + 1);
            grant.constraint.iter().all(|wants| wants.fits(&context))
        };
        let has = |operation| {
            let sought = || GrantQuery::new([operation].into_iter()).with_pairs(context.pairs(), true);
            state.has_grant("volumes", KeyName::FIRST, sought, fits)
        };
        assert_eq!(has(GrantOperation::Decrypt), volume < 200);
        assert!(!has(GrantOperation::Encrypt));
        assert_eq!(looked_at.get(), u8::from(volume < 200));
    }
}
