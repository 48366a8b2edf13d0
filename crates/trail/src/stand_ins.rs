//! Recognizes the records of what a site did for another region.

use crate::{ADMIN_SOURCE, Event};

/// Stands for all regions.
const EVERY_REGION: &str = "*";

/// The operators' calls that change an identity. Only its home region runs them, and that moves in a failover.
const IDENTITY_CHANGES: [&str; 6] = [
    "CreateAccessKey",
    "CreateAccount",
    "DeleteAccessKey",
    "DeleteAccount",
    "SetAccessKeyStatus",
    "SetAccountStatus",
];

impl Event<'_> {
    /// Whether the site ran this call in place of `region` or on its keys, or has changed an identity, which every
    /// region has.
    pub fn is_served_for(&self, region: &str) -> bool {
        self.served_region()
            .is_some_and(|served| served == region || served == EVERY_REGION)
    }

    /// Returns the region that ran the call, if this record only says that it was forwarded.
    pub fn forwarded_to(&self) -> Option<&str> {
        self.additional_event_data.as_ref()?.forwarded_to.as_deref()
    }

    /// Returns the region that has forwarded the call.
    pub fn forwarded_by(&self) -> Option<&str> {
        self.additional_event_data.as_ref()?.forwarded_by.as_deref()
    }

    pub(crate) fn served_region(&self) -> Option<&str> {
        if self.forwarded_to().is_some() {
            return None;
        }

        let changes_identity = !self.read_only
            && (self.event_source == "iam.amazonaws.com"
                || (self.event_source == ADMIN_SOURCE && IDENTITY_CHANGES.contains(&&*self.event_name)));
        if changes_identity {
            return Some(EVERY_REGION);
        }

        let data = self.additional_event_data.as_ref();
        let addressed = data.and_then(|data| data.addressed_region.as_deref());
        addressed.or_else(|| self.region_of_foreign_keys())
    }

    /// ReplicateKey also names the new replica, but it is a call on the site's own key.
    fn region_of_foreign_keys(&self) -> Option<&str> {
        let mut foreign = None;
        for resource in &self.resources {
            match resource
                .arn
                .strip_prefix("arn:aws:kms:")
                .and_then(|rest| rest.split_once(':'))
            {
                Some((region, _)) if region == self.aws_region => return None,
                Some((region, _)) if region != EVERY_REGION => foreign = Some(region),
                _ => {}
            }
        }
        foreign
    }
}
