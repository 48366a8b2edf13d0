//! Describes lost revocations for operators.

use super::iam;
use crate::State;
use crate::model::identity::IdentityId;
use crate::model::lost_revocations::Revocation;

impl Revocation {
    /// Says what applying the revocation does.
    pub fn describe(&self, state: &State) -> String {
        match self {
            Self::Key(key) => format!("Disable key {key}"),
            Self::KeyPolicy(lost) => format!("Replace the policy of key {}", lost.key),
            Self::KeyTag(lost) => match &lost.later {
                Some(value) => format!("Set tag {:?} of key {} to {value:?}", lost.name, lost.key),
                None => format!("Remove tag {:?} from key {}", lost.name, lost.key),
            },
            Self::Alias(lost) => match lost.later {
                Some(key) => format!("Move {} to key {key}", lost.alias),
                None => format!("Delete {} of key {}", lost.alias, lost.restored),
            },
            Self::Grant(end) => format!("Revoke grant {} of key {}", end.id, end.key),
            Self::Grants(range) => format!(
                "Revoke the grants of key {} with ids from {} to {}",
                range.key, range.first, range.last
            ),
            Self::KmipValue(key) => format!("Disable KMIP object {key}, which was destroyed"),
            Self::KmipState(lost) => match lost.later.compromise_date {
                Some(_) => format!("Mark KMIP object {} as compromised", lost.key),
                None => format!("Deactivate KMIP object {} from its deactivation date", lost.key),
            },
            Self::Account(id) => format!("Disable account {id}"),
            Self::InactiveAccessKey(id) => format!("Deactivate access key {id}"),
            Self::DeletedAccessKey(id) => format!("Delete access key {id}"),
            Self::IamSetting(lost) => iam::describe(state, lost),
            Self::IamResource(id) => format!("Delete {}", iam::name_of(state, id)),
            Self::NewerIamResource(lost) => format!("Delete {}", lost.arn),
            Self::Block(block) => {
                let name = match block.of {
                    IdentityId::IamResource(id) => iam::name_of(state, &id),
                    other => other.to_string(),
                };
                format!("Block {name} (reason: {:?})", block.reason)
            }
            Self::Offer(lost) => {
                let key = lost.offer.key_id;
                let store = &lost.store;
                match (lost.offer.encrypt, lost.offer.decrypt) {
                    (false, false) => format!("Withdraw key {key} from proxy store {store}"),
                    (false, true) => format!("Offer key {key} in proxy store {store} only for decryption"),
                    (true, _) => format!("Offer key {key} in proxy store {store} only for encryption"),
                }
            }
            Self::ProxyCredential(lost) => {
                format!(
                    "Remove credential {} from proxy store {}",
                    lost.access_key_id, lost.store
                )
            }
            Self::Certificates(_) => "Install a certificate revocation list".to_owned(),
            Self::Peer(region) => format!("Unpair region {region}"),
            Self::Manual(text) => text.clone(),
        }
    }

    /// The policy document or other text that applying the revocation writes.
    pub fn document(&self) -> Option<String> {
        match self {
            Self::KeyPolicy(lost) => Some(lost.later.to_string()),
            Self::IamSetting(lost) => iam::text_of(lost.later.as_ref()?),
            _ => None,
        }
    }
}
