//! Queries about keys that were adopted from a previous KMS.

use super::State;
use crate::model::adoption::{AWAITING_ADOPTION_POLICY, Adoption, ReadThrough};
use crate::model::key::{Key, KeyName};
use crate::model::policy_text::PolicyText;
use crate::vocabulary::{AccountId, KeySpec, RegionName, Timestamp};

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
        self.adoptions_of(account).next().is_some()
    }

    fn adoptions_of(&self, account: AccountId) -> impl Iterator<Item = &Adoption> {
        let first = KeyName {
            account,
            ..KeyName::FIRST
        };
        let rows = self.adoptions.range(first..).map(|(_, row)| &**row);
        rows.take_while(move |row| row.key.account == account)
    }

    /// The keys of an account whose old ciphertexts this region would send to the previous KMS of `region`, which is
    /// its own name or that of a stand-in partner.
    pub fn keys_reading_through<'a>(
        &'a self,
        region: &'a RegionName,
        account: AccountId,
    ) -> impl Iterator<Item = (&'a Adoption, &'a Key)> {
        let is_own_region = self.region().is_some_and(|own| own.name == *region);
        let is_served = move |key: &Key| match (key.owner(), key.multi_region.as_deref()) {
            (Some(owner), _) => owner == region,
            (None, Some(copy)) if copy.epoch.region == *region || copy.replicas.contains_key(region) => true,
            (None, _) => is_own_region,
        };
        self.adoptions_of(account).filter_map(move |row| {
            let key: &Key = self.key(&row.key)?;
            (key.spec == KeySpec::SymmetricDefault && is_served(key)).then_some((row, key))
        })
    }

    /// The pause and the failed attempts of an account, for the calls that are addressed to `region`.
    pub fn read_through(&self, region: &RegionName, account: AccountId) -> Option<&ReadThrough> {
        self.read_throughs
            .get(&(region.clone(), account))
            .map(AsRef::as_ref)
    }

    /// Every row of [`State::read_through`].
    pub fn read_throughs(&self) -> impl Iterator<Item = &ReadThrough> {
        self.read_throughs.values().map(AsRef::as_ref)
    }

    /// When reading through was paused for a whole account, if it is.
    pub fn account_paused_at(&self, region: &RegionName, account: AccountId) -> Option<Timestamp> {
        self.read_through(region, account)?.paused_at
    }

    /// Since when reading through is paused for a key, alone or with its account.
    pub fn key_paused_at(&self, region: &RegionName, key: &KeyName) -> Option<Timestamp> {
        let alone = self.adoption(key).and_then(|row| row.paused_at);
        alone
            .into_iter()
            .chain(self.account_paused_at(region, key.account))
            .min()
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
