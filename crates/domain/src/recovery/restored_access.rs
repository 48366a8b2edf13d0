//! Permissions and keys that a restored region has from its backup, and that may have been revoked since.
//!
//! The region cannot know what was revoked after the end of its backup store and audit archive. It lists the
//! candidates, for an operator to compare with other records.

use crate::model::iam::IamResource;
use crate::model::identity::{AccessKeyStatus, AccountStatus};
use crate::model::key::Key;
use crate::model::proxy_store::ProxyStore;
use crate::vocabulary::{IamKind, Timestamp};
use crate::{Row, State};
use std::fmt::Display;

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

impl State {
    /// Lists, by kind, the items that this region still has from before its restore. Empty if it was never
    /// restored.
    pub fn restored_access(&self) -> Vec<RestoredAccess> {
        let Some(region) = self.region().filter(|region| region.as_of.is_some()) else {
            return Vec::new();
        };

        let mut candidates = Candidates {
            state: self,
            // Earlier releases did not record the time, so everything is a candidate then.
            until: region.restored_at.unwrap_or(Timestamp(u64::MAX)),
            // Where all regions were restored, no peer knows more than a backup.
            has_informed_peers: self.sites().next().is_some() && !self.has_reformed_council(),
            kinds: Vec::new(),
        };
        for row in self.rows() {
            candidates.row(&row);
        }
        candidates.kinds
    }
}

/// Collects the items that existed at the time of the restore.
struct Candidates<'a> {
    state: &'a State,
    until: Timestamp,
    has_informed_peers: bool,
    kinds: Vec<RestoredAccess>,
}

impl Candidates<'_> {
    fn row(&mut self, row: &Row) {
        // Such an account has no row of protection that would be listed below.
        if let Row::Account(account) = row
            && self.state.is_protected_by_default(account.id)
        {
            self.add("protected accounts", "released", account.id);
        }

        match row {
            // The state does not list certificates, so the region stands for all of them.
            Row::Region(region) => self.add_shared(
                "sets of accepted certificates",
                "reduced by a revocation",
                &region.name,
            ),
            Row::Peer(peer) => self.add("paired regions", "unpaired", &peer.name),
            Row::Key(key) => self.key(key),
            Row::Material(row) => {
                let is_imported = row.imported.is_some() && row.wrapped.is_some();
                if is_imported && self.state.key(&row.key).is_some_and(|key| self.includes(key)) {
                    self.add(
                        "imported key materials",
                        "deleted",
                        format_args!("{}/{}", row.key, row.material_id),
                    );
                }
            }
            Row::Grant(row) if row.creation_date <= self.until => {
                self.add(
                    "grants",
                    "revoked or retired",
                    format_args!("{}/{}", row.key, row.id),
                );
            }
            Row::Alias(row) if row.last_updated_date <= self.until => {
                self.add(
                    "aliases",
                    "deleted or moved",
                    format_args!("{}/{}", row.account, row.alias),
                );
            }
            Row::Account(row) if row.status == AccountStatus::Active && row.creation_date <= self.until => {
                self.add_shared("active accounts", "disabled or deleted", row.id);
            }
            Row::AccessKey(row)
                if row.status == AccessKeyStatus::Active && row.creation_date <= self.until =>
            {
                self.add_shared("active access keys", "disabled or deleted", row.id);
            }
            Row::IamResource(row) if !row.deleted && row.creation_date <= self.until => {
                self.iam_resource(row)
            }
            Row::ProxyStore(store) if store.creation_date <= self.until => self.proxy_store(store),
            Row::ProtectedAccount(row) => self.add("protected accounts", "released", row.account),

            // These are revoked already, or newer than the restore.
            Row::Grant(_)
            | Row::Alias(_)
            | Row::Account(_)
            | Row::AccessKey(_)
            | Row::IamResource(_)
            | Row::ProxyStore(_) => {}

            // A restore disconnects every key store, and the others are copies that their sources send again.
            Row::KeyStore(_)
            | Row::ProviderKeys(_)
            | Row::PeerAlias(_)
            | Row::PeerKey(_)
            | Row::PeerGrant(_)
            | Row::Resolution(_) => {}

            // These give no access.
            Row::WrappingKey(_)
            | Row::HpkeKey(_)
            | Row::Tombstone(_)
            | Row::Outbox(_)
            | Row::Answer(_)
            | Row::ImportParameters(_)
            | Row::KeyUsage(_)
            | Row::Ballot(_)
            | Row::Loss(_)
            | Row::Aside(_)
            | Row::Block(_)
            | Row::PeerBlock(_)
            | Row::LastUse(_)
            | Row::DeletedHsmKey(_)
            | Row::EncryptionCount(_)
            | Row::KeyHierarchy(_)
            | Row::Endpoints(_)
            | Row::WaitingMaterial(_)
            | Row::KmipRegion(_)
            | Row::RevocationList(_)
            | Row::Adoption(_)
            | Row::EndedGrants(_)
            | Row::PausedGrants(_)
            | Row::Exchange(_)
            | Row::QueuedChange(_)
            | Row::HeldParcel(_)
            | Row::ReadThrough(_)
            | Row::LostRevocation(_) => {}
        }
    }

    fn includes(&self, key: &Key) -> bool {
        key.creation_date <= self.until && key.deletion.is_none() && !self.state.is_partner_copy(key)
    }

    fn key(&mut self, key: &Key) {
        if !self.includes(key) || key.is_disabled_kmip_object() {
            return;
        }
        if key.kmip.is_some() {
            self.add("KMIP objects", "revoked or destroyed", key.name);
            return;
        }

        if key.enabled {
            self.add("enabled keys", "disabled or deleted", key.name);
        }
        self.add("key policies", "replaced", key.name);
        if !key.tags.is_empty() {
            self.add("tagged keys", "untagged", key.name);
        }
    }

    fn iam_resource(&mut self, row: &IamResource) {
        let kind = match row.kind() {
            IamKind::User => "users",
            IamKind::Group => "groups",
            IamKind::Role => "roles",
            IamKind::Policy => "managed policies",
            IamKind::Provider => "OIDC providers",
        };
        self.add_shared(kind, "deleted or restricted", row.arn());

        for device in &row.kmip_devices {
            let fingerprint = device.fingerprint.map(|byte| format!("{byte:02x}")).concat();
            self.add_shared("KMIP devices", "removed", fingerprint);
        }
    }

    fn proxy_store(&mut self, store: &ProxyStore) {
        let name = &store.name;
        for offer in &store.keys {
            self.add(
                "keys offered by proxy stores",
                "withdrawn",
                format_args!("{name}/{}", offer.key_id),
            );
        }

        for held in &store.credentials {
            if held.creation_date <= self.until {
                self.add(
                    "proxy store credentials",
                    "removed",
                    format_args!("{name}/{}", held.access_key_id),
                );
            }
        }
    }

    /// Adds an item that only this region may have revoked.
    fn add(&mut self, kind: &'static str, risk: &'static str, id: impl Display) {
        self.count(kind, risk, false, &id);
    }

    /// Adds an item whose revocations are sent to the peers.
    fn add_shared(&mut self, kind: &'static str, risk: &'static str, id: impl Display) {
        self.count(kind, risk, self.has_informed_peers, &id);
    }

    fn count(&mut self, kind: &'static str, risk: &'static str, corrected_by_peers: bool, id: &dyn Display) {
        let Some(access) = self.kinds.iter_mut().find(|access| access.kind == kind) else {
            self.kinds.push(RestoredAccess {
                kind,
                risk,
                count: 1,
                ids: vec![id.to_string()],
                corrected_by_peers,
            });
            return;
        };

        access.count += 1;
        if access.ids.len() < IDS_MAX {
            access.ids.push(id.to_string());
        }
    }
}
