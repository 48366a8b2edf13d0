//! Finds the revocations between two states of one region.

use super::iam;
use crate::model::command::{EndGrant, OfferKey, RemoveProxyCredential};
use crate::model::grant::EndedGrants;
use crate::model::identity::{AccessKeyStatus, AccountStatus, IdentityId};
use crate::model::key::{Alias, Key, KeyName, Material};
use crate::model::kmip::KmipObject;
use crate::model::lost_revocations::{LostAlias, LostKeyPolicy, LostKeyTag, LostKmipState, Revocation};
use crate::model::multi_region::{RecordId, Tombstone};
use crate::model::protection::ProtectedAccount;
use crate::model::proxy_store::{OfferedKey, ProxyStore};
use crate::vocabulary::tags::Tags;
use crate::{Row, State};
use std::collections::BTreeSet;

impl State {
    /// Lists the revocations that `later` has and this state lacks.
    pub fn revocations_until(&self, later: &Self) -> Vec<Revocation> {
        let mut comparison = Comparison {
            restored: self,
            later,
            found: Vec::new(),
        };

        for row in self.rows().filter(|row| later.row(&row.key()).is_none()) {
            comparison.row(&row, true);
        }
        for row in later
            .rows()
            .filter(|row| self.row(&row.key()).as_ref() != Some(row))
        {
            comparison.row(&row, false);
        }

        // Only a peer can bring back something that was created after this state.
        let has_peers = later.peers().next().is_some();
        let mut found = comparison.found;
        found.retain(|revocation| has_peers || revocation.is_outstanding(self));
        found
    }
}

/// Lists the tags of a restored key that have another value, or none, in `later`.
pub(super) fn changed_tags<'a>(restored: &'a Key, later: &'a Tags) -> impl Iterator<Item = Revocation> + 'a {
    let names: BTreeSet<&String> = restored.tags.keys().chain(later.keys()).collect();
    let tags = names.into_iter().map(|name| LostKeyTag {
        key: restored.name,
        name: name.clone(),
        restored: restored.tags.get(name).cloned(),
        later: later.get(name).cloned(),
    });
    tags.filter(|tag| tag.restored != tag.later)
        .map(Revocation::KeyTag)
}

struct Comparison<'a> {
    restored: &'a State,
    later: &'a State,
    found: Vec<Revocation>,
}

impl Comparison<'_> {
    /// Examines a row that differs. It comes from the later state, unless that state has removed it.
    fn row(&mut self, row: &Row, is_removed: bool) {
        match row {
            Row::Key(key) => self.key(key, is_removed),
            Row::Tombstone(ended) => self.tombstone(ended),
            Row::Material(material) => self.material(material),
            Row::Alias(alias) => self.alias(alias, is_removed),
            Row::Grant(grant) => {
                let end = EndGrant {
                    key: grant.key,
                    id: grant.id,
                };
                // The grants of a deleted key stay, in case its owner enables it again.
                self.add_if(
                    is_removed && self.later.key(&grant.key).is_some(),
                    Revocation::Grant(end),
                );
            }
            Row::EndedGrants(range) => self.ended_grants(range),
            Row::Account(row) => {
                self.add_if(row.status != AccountStatus::Active, Revocation::Account(row.id))
            }
            Row::AccessKey(row) => match row.status {
                AccessKeyStatus::Active => {}
                AccessKeyStatus::Inactive => self.found.push(Revocation::InactiveAccessKey(row.id)),
                AccessKeyStatus::Deleted => self.found.push(Revocation::DeletedAccessKey(row.id)),
            },
            Row::IamResource(row) => {
                self.found.extend(iam::compare(self.restored, self.later, row));

                let restored = self.restored.iam_resource(&row.id);
                if !row.deleted
                    && restored.is_none_or(|held| row.version().has_reverted_edits(&held.version()))
                {
                    self.check_peers(IdentityId::IamResource(row.id).into(), &row.arn());
                }
            }
            Row::Block(block) => self.add_if(!is_removed, Revocation::Block(block.as_ref().clone())),
            Row::ProxyStore(store) => self.proxy_store(store),
            Row::RevocationList(list) => {
                self.add_if(!is_removed, Revocation::Certificates(list.as_ref().clone()))
            }
            Row::Peer(peer) => self.add_if(is_removed, Revocation::Peer(peer.name.clone())),
            Row::ProtectedAccount(row) => self.protection(row, is_removed),

            // A restore disconnects every key store, and ends all sessions.
            Row::KeyStore(_) | Row::KeyHierarchy(_) => {}

            // The peers or the OIDC provider send these again.
            Row::Resolution(_)
            | Row::Loss(_)
            | Row::PeerBlock(_)
            | Row::PeerAlias(_)
            | Row::PeerKey(_)
            | Row::PeerGrant(_)
            | Row::Endpoints(_)
            | Row::KmipRegion(_)
            | Row::ProviderKeys(_) => {}

            // These decide no caller's access, or change together with a row above.
            Row::Region(_)
            | Row::WrappingKey(_)
            | Row::HpkeKey(_)
            | Row::Outbox(_)
            | Row::Answer(_)
            | Row::ImportParameters(_)
            | Row::KeyUsage(_)
            | Row::Ballot(_)
            | Row::Aside(_)
            | Row::LastUse(_)
            | Row::DeletedHsmKey(_)
            | Row::EncryptionCount(_)
            | Row::WaitingMaterial(_)
            | Row::Adoption(_)
            | Row::PausedGrants(_)
            | Row::Exchange(_)
            | Row::QueuedChange(_)
            | Row::HeldParcel(_)
            | Row::ReadThrough(_)
            | Row::LostRevocation(_) => {}
        }
    }

    fn add_if(&mut self, is_revoked: bool, revocation: Revocation) {
        if is_revoked {
            self.found.push(revocation);
        }
    }

    fn key(&mut self, key: &Key, is_removed: bool) {
        let restored = self.restored.key(&key.name);
        let is_deleted = is_removed || key.deletion.is_some();
        if restored.is_none() && key.multi_region.is_none() {
            return;
        }
        // The owner of a protected key may only have released this copy. Disabling it would disable all
        // copies. A successor's own deletion does count.
        if is_deleted && self.restored.is_partner_copy(key) && key.is_replica() {
            return;
        }

        if let Some(copy) = &key.kmip {
            self.add_if(
                is_deleted || copy.object.is_disabled,
                Revocation::KmipValue(key.name),
            );
            self.kmip_object(key.name, &copy.object);
            return;
        }

        self.add_if(is_deleted || !key.enabled, Revocation::Key(key.name));
        if let Some(restored) = restored {
            self.key_settings(restored, key);
        }

        // The settings of a deleted key allow nothing.
        let is_managed = key.shares_settings() && !key.is_replica() && !is_deleted;
        if is_managed && restored.is_none_or(|held| key.version().has_reverted_edits(&held.version())) {
            self.check_peers(key.name.into(), &format!("key {}", key.name));
        }
    }

    /// Reports revoked grants that a peer may bring back, because they are newer than the restored state.
    fn ended_grants(&mut self, range: &EndedGrants) {
        let EndedGrants { key, last, .. } = *range;
        let is_known =
            self.restored.grant(&key, &last).is_some() || self.restored.ended_range(key, last).is_some();

        let later = self.later;
        let is_unsent = later.peers().any(|peer| later.is_range_queued(&peer.name, range));

        self.add_if(is_unsent && !is_known, Revocation::Grants(*range));
    }

    /// Reports a protected key that was created and erased in between, so that neither state has it. A peer that
    /// missed the deletion would bring it back. An ordinary multi-Region key outlives all its replicas.
    fn tombstone(&mut self, ended: &Tombstone) {
        let name = ended.key;
        let is_in_neither = self.restored.key(&name).is_none() && self.later.key(&name).is_none();
        let is_news = !self.restored.was_destroyed(&name, &ended.stamp);
        let is_erased = !name.key_id.is_multi_region() && self.later.was_destroyed(&name, &ended.stamp);
        self.add_if(is_in_neither && is_news && is_erased, Revocation::Key(name));
    }

    /// Reports a record whose changes the comparison cannot show, if a peer may have only some of them. The
    /// record is newer than the restored state, or a setting was changed and then changed back.
    fn check_peers(&mut self, record: RecordId, name: &str) {
        let later = self.later;
        if later
            .peers()
            .any(|peer| later.outbox_row(&peer.name, &record).is_some())
        {
            self.found.push(Revocation::Manual(format!(
                "Check the policies and tags of {name} at the other sites, because its last change had not \
                 reached every peer"
            )));
        }
    }

    fn key_settings(&mut self, restored: &Key, later: &Key) {
        if restored.policy != later.policy {
            self.found.push(Revocation::KeyPolicy(LostKeyPolicy {
                key: later.name,
                restored: restored.policy.clone(),
                later: later.policy.clone(),
            }));
        }

        self.found.extend(changed_tags(restored, &later.tags));
    }

    fn kmip_object(&mut self, key: KeyName, object: &KmipObject) {
        if object.deactivation_date.is_none() && object.compromise_date.is_none() {
            return;
        }

        let later = KmipObject {
            attributes: Vec::new(),
            ..object.clone()
        };
        self.found
            .push(Revocation::KmipState(Box::new(LostKmipState { key, later })));
    }

    fn material(&mut self, material: &Material) {
        let has_bytes = |state: &State| {
            let row = state.material(&material.key, &material.material_id);
            row.is_some_and(|row| row.imported.is_some() && row.wrapped.is_some())
        };
        let is_own_key = self
            .later
            .key(&material.key)
            .is_some_and(|key| !self.later.is_partner_copy(key));
        self.add_if(
            is_own_key && has_bytes(self.restored) && !has_bytes(self.later),
            Revocation::Key(material.key),
        );
    }

    fn alias(&mut self, alias: &Alias, is_removed: bool) {
        let Some(restored) = self.restored.alias(alias.account, &alias.alias) else {
            return;
        };

        let key_of = |row: &Alias| KeyName {
            account: row.account,
            key_id: row.key_id,
        };
        let lost = LostAlias {
            alias: alias.alias.clone(),
            restored: key_of(restored),
            later: (!is_removed).then(|| key_of(alias)),
        };
        let went_with_key = is_removed && self.later.key(&lost.restored).is_none();
        self.add_if(
            !went_with_key && lost.later != Some(lost.restored),
            Revocation::Alias(lost),
        );
    }

    /// A deleted store counts as one without offers and credentials.
    fn proxy_store(&mut self, store: &ProxyStore) {
        let Some(restored) = self.restored.proxy_stores.get(&store.name) else {
            return;
        };
        let later = self.later.proxy_stores.get(&store.name);

        for held in &restored.keys {
            let left = later.and_then(|later| later.offer(held.key_id));
            let offer = OfferedKey {
                key_id: held.key_id,
                encrypt: held.encrypt && left.is_some_and(|left| left.encrypt),
                decrypt: held.decrypt && left.is_some_and(|left| left.decrypt),
            };
            let store = store.name.clone();
            self.add_if(offer != *held, Revocation::Offer(OfferKey { store, offer }));
        }

        for held in &restored.credentials {
            let left = later.and_then(|later| later.credential(&held.access_key_id));
            let removal = RemoveProxyCredential {
                store: store.name.clone(),
                access_key_id: held.access_key_id.clone(),
            };
            self.add_if(left.is_none(), Revocation::ProxyCredential(removal));
        }
    }

    fn protection(&mut self, row: &ProtectedAccount, is_removed: bool) {
        let Some(restored) = self.restored.partners_of(row.account) else {
            return;
        };

        for partner in restored {
            let text = format!("Stop protecting account {} in {partner} again", row.account);
            self.add_if(
                is_removed || !row.partners.contains(partner),
                Revocation::Manual(text),
            );
        }
    }
}
