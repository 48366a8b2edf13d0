//! Builds the resources, grants and requests that several tests share.

use super::Account;
use crate::tests::request;
use crate::{Action, Context, Reason, Resource, evaluate};
use kms_domain::Resolved;
use kms_domain::model::grant::{Grant, GrantPrincipal};
use kms_domain::model::key::Key;
use kms_domain::model::multi_region::MultiRegion;
use kms_domain::vocabulary::{Epoch, GrantId, GrantOperation, IamId, Incarnation, KeyReference, Timestamp};
use std::sync::Arc;

impl Account {
    fn resolved(&self) -> Resolved {
        let reference = KeyReference::KeyId(self.key.key_id);
        let resolved = self.state().resolve(self.key.account, &reference);
        resolved.expect("the key")
    }

    /// The account's key.
    pub(super) fn resource(&self) -> Resource {
        Resource::Key(self.resolved())
    }

    /// The account's key as a multi-Region key whose primary is in `primary`.
    pub(super) fn multi_region_resource(
        &self,
        primary: &str,
        change: impl FnOnce(&mut Key, &mut MultiRegion),
    ) -> Resource {
        let epoch = Epoch {
            counter: 1,
            region: primary.parse().expect("region"),
            incarnation: Incarnation([1; 16]),
        };
        let mut copy = MultiRegion::first(epoch, Incarnation([2; 16]));
        let mut resolved = self.resolved();
        let key = Arc::make_mut(&mut resolved.key);
        change(key, &mut copy);
        key.multi_region = Some(Box::new(copy));
        Resource::Key(resolved)
    }

    /// A grant on the account's key, without a constraint or a retiring principal.
    pub(super) fn grant_to(&self, arn: &str, id: Option<IamId>, operations: &[GrantOperation]) -> Grant {
        Grant {
            key: self.key,
            id: GrantId([1; 32]),
            name: String::new(),
            creation_date: Timestamp(1),
            grantee: GrantPrincipal { arn: arn.into(), id },
            retiring: None,
            issuing_account: self.key.account,
            operations: operations.iter().copied().collect(),
            constraint: None,
        }
    }

    pub(super) fn reason(&self, context: &Context, action: Action, resource: Resource) -> Reason {
        evaluate(self.state(), &request(context, action, vec![resource])).reasons[0]
    }
}
