//! Permissions and keys that a restored region has from its backup, and that may have been revoked since.
//!
//! The region cannot know what was revoked. It lists the candidates, for an operator to compare with the
//! audit trail.

use crate::State;
use crate::model::identity::{AccessKeyStatus, AccountStatus};
use crate::vocabulary::{IamKind, Timestamp};

/// Maximum ids listed for each kind.
const IDS_MAX: usize = 100;

/// The restored items of one kind that the region still has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoredAccess {
    /// The kind, in the plural.
    pub kind: &'static str,
    /// How an item of this kind could have been revoked since the backup.
    pub risk: &'static str,
    /// The number of items.
    pub count: usize,
    /// The ids of the first 100 items.
    pub ids: Vec<String>,
    /// Whether peer regions bring this kind up to date when they readmit the region.
    pub corrected_by_peers: bool,
}

impl RestoredAccess {
    fn of<T>(
        kind: &'static str,
        risk: &'static str,
        mut rows: impl Iterator<Item = T>,
        id: impl Fn(T) -> String,
    ) -> Self {
        let ids: Vec<String> = rows.by_ref().take(IDS_MAX).map(id).collect();
        Self {
            kind,
            risk,
            count: ids.len() + rows.count(),
            ids,
            corrected_by_peers: false,
        }
    }
}

impl State {
    /// Lists, by kind, the items that this region still has from before its restore. Empty if it was never
    /// restored.
    pub fn restored_access(&self) -> Vec<RestoredAccess> {
        let Some(region) = self.region().filter(|region| region.as_of.is_some()) else {
            return Vec::new();
        };
        // Earlier releases did not record the time, so everything is a candidate then.
        let until = region.restored_at.unwrap_or(Timestamp(u64::MAX));
        // Where all regions were restored, no peer knows more than a backup.
        let corrected_by_peers = self.sites().next().is_some() && !self.has_reformed_council();
        let identities = self.identities_created_until(until).into_iter();
        let identities = identities.map(|access| RestoredAccess {
            corrected_by_peers,
            ..access
        });
        let all = self.key_access_created_until(until).into_iter().chain(identities);
        let all = all.chain(self.proxy_access_created_until(until));
        all.filter(|access| access.count > 0).collect()
    }

    fn key_access_created_until(&self, until: Timestamp) -> Vec<RestoredAccess> {
        let keys = || {
            let keys = self.keys();
            keys.filter(move |key| {
                key.creation_date <= until && key.deletion.is_none() && !self.is_partner_copy(key)
            })
        };
        let enabled = keys().filter(|key| key.enabled);
        let tagged = keys().filter(|key| !key.tags.is_empty());
        let imported = keys().flat_map(|key| self.materials_of(key.name, 0));
        let imported = imported.filter(|row| row.imported.is_some() && row.wrapped.is_some());
        let grants = self.grants.values().filter(|row| row.creation_date <= until);
        let aliases = self.aliases.values().filter(|row| row.last_updated_date <= until);
        vec![
            RestoredAccess::of("enabled keys", "disabled or deleted", enabled, |key| {
                key.name.to_string()
            }),
            RestoredAccess::of("key policies", "replaced", keys(), |key| key.name.to_string()),
            RestoredAccess::of("grants", "revoked or retired", grants, |row| {
                format!("{}/{}", row.key, row.id)
            }),
            RestoredAccess::of("aliases", "deleted or moved", aliases, |row| {
                format!("{}/{}", row.account, row.alias)
            }),
            RestoredAccess::of("tagged keys", "untagged", tagged, |key| key.name.to_string()),
            RestoredAccess::of("imported key materials", "deleted", imported, |row| {
                format!("{}/{}", row.key, row.material_id)
            }),
        ]
    }

    fn proxy_access_created_until(&self, until: Timestamp) -> [RestoredAccess; 2] {
        let stores = || {
            self.proxy_stores()
                .filter(move |store| store.creation_date <= until)
        };
        let offers = stores().flat_map(|store| store.keys.iter().map(move |offer| (store, offer)));
        let credentials = stores().flat_map(|store| store.credentials.iter().map(move |held| (store, held)));
        let credentials = credentials.filter(|(_, held)| held.creation_date <= until);
        [
            RestoredAccess::of(
                "keys offered by proxy stores",
                "withdrawn",
                offers,
                |(store, offer)| format!("{}/{}", store.name, offer.key_id),
            ),
            RestoredAccess::of(
                "proxy store credentials",
                "removed",
                credentials,
                |(store, held)| format!("{}/{}", store.name, held.access_key_id),
            ),
        ]
    }

    fn identities_created_until(&self, until: Timestamp) -> Vec<RestoredAccess> {
        let accounts = self
            .accounts()
            .filter(|row| row.status == AccountStatus::Active && row.creation_date <= until);
        let access_keys = self.access_keys();
        let access_keys =
            access_keys.filter(|row| row.status == AccessKeyStatus::Active && row.creation_date <= until);
        let iam = |kind: IamKind, name| {
            let rows = self.iam_resources.values();
            let rows = rows.filter(|row| row.kind() == kind && !row.deleted && row.creation_date <= until);
            RestoredAccess::of(name, "deleted or restricted", rows, |row| row.arn())
        };
        vec![
            RestoredAccess::of("active accounts", "disabled or deleted", accounts, |row| {
                row.id.to_string()
            }),
            RestoredAccess::of("active access keys", "disabled or deleted", access_keys, |row| {
                row.id.to_string()
            }),
            iam(IamKind::User, "users"),
            iam(IamKind::Group, "groups"),
            iam(IamKind::Role, "roles"),
            iam(IamKind::Policy, "managed policies"),
            iam(IamKind::Provider, "OIDC providers"),
        ]
    }
}
