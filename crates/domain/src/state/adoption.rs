//! Queries about keys that were adopted from a previous KMS.

use super::State;
use crate::model::adoption::{AWAITING_ADOPTION_POLICY, Adoption};
use crate::model::key::KeyName;
use crate::model::policy_text::PolicyText;
use crate::vocabulary::AccountId;

impl State {
    /// The marker of a key that was adopted, even if it has been deleted since.
    pub fn adoption(&self, key: &KeyName) -> Option<&Adoption> {
        self.adoptions.get(key).map(AsRef::as_ref)
    }

    /// The markers that follow the key `after`, in order.
    pub fn adoptions(&self, after: Option<KeyName>) -> impl Iterator<Item = &Adoption> {
        super::rows_after(&self.adoptions, after).map(AsRef::as_ref)
    }

    /// Whether the account has ever had an adopted key in this region.
    pub fn has_adoptions(&self, account: AccountId) -> bool {
        let mut rows = self.adoptions.range(
            KeyName {
                account,
                ..KeyName::FIRST
            }..,
        );
        rows.next().is_some_and(|(key, _)| key.account == account)
    }

    /// Whether any account has a key with this id, or this region remembers that the key was deleted.
    pub fn knows_key_id(&self, key: &KeyName) -> bool {
        self.key_of_any_account(key.key_id).is_some()
            || self.tombstone(key).is_some()
            || self.adoption(key).is_some()
    }

    /// Whether this copy has arrived from the region that adopted its primary, and lacks its own settings.
    pub fn awaits_adoption(&self, key: &KeyName) -> bool {
        self.adoption(key).is_some()
            && self
                .key(key)
                .is_some_and(|key| *key.policy == *AWAITING_ADOPTION_POLICY && key.deletion.is_none())
    }

    /// The number of copies that have the policy of [`State::awaits_adoption`].
    pub fn awaiting_adoption_count(&self) -> u64 {
        let count = self
            .derived
            .keys_per_policy
            .get(&PolicyText::from(AWAITING_ADOPTION_POLICY));
        count.copied().unwrap_or(0)
    }
}
