//! The identity workload: operators' requests, forgeries by a compromised region, and the check that all
//! regions agree in the end.

use super::model_crypto::{Binding, Ciphertext, ModelCrypto, unwrap, wrap};
use super::region::SimRegion;
use super::world::World;
use kms_domain::Command;
use kms_domain::messages::receive_identity;
use kms_domain::model::command::{CreateAccessKey, CreateAccount, SetAccessKeyStatus, SetAccountStatus};
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::{AccessKey, AccessKeyStatus, Account, AccountStatus};
use kms_domain::model::multi_region::{
    AccessKeyRecord, AccountRecord, IdentityOutcome, IdentityRecord, IdentityShipment,
};
use kms_domain::model::rows::Row;
use kms_domain::multi_region::SecretBinding;
use kms_domain::vocabulary::{AccessKeyId, AccountId, IamId, IamKind, Principal, RegionName};
use std::sync::Arc;

/// The number of account ids per region. It is small, so that deleted ids are requested again.
const ACCOUNTS_PER_REGION: usize = 4;
/// The number of user names per account.
const USERS: usize = 3;

impl World {
    /// Queues a random operator request in `here`. It may target an identity whose home is another region.
    pub(crate) fn request_about_identities(&mut self, here: usize) {
        // A fenced region refuses operators too.
        if self.regions[here].region().fenced {
            return;
        }
        let command = match self.prng.below(100) {
            0..=19 => Some(self.create_account(here)),
            20..=49 => self.create_access_key(here),
            50..=64 => self.change_account(here),
            65..=79 => self.put_iam_resource(here),
            _ => self.change_access_key(here),
        };
        if let Some(command) = command {
            self.decide(here, None, command);
        }
    }

    /// Each region uses its own range of account ids. The same id in two regions is an operator error that
    /// the protocol reports but cannot repair.
    fn create_account(&mut self, here: usize) -> Command {
        let number = self.prng.below(ACCOUNTS_PER_REGION);
        let id: AccountId = format!("9{here:03}{number:08}").parse().unwrap();
        let name = format!("account {number} of region {here}");
        Command::CreateAccount(CreateAccount { id, name })
    }

    fn create_access_key(&mut self, here: usize) -> Option<Command> {
        let account = self.any_account(here)?;
        let secret: [u8; 40] = self.prng.bytes();
        Some(Command::CreateAccessKey(Box::new(CreateAccessKey {
            id: AccessKeyId::from_random(self.prng.bytes()),
            principal: self.any_user(account.id),
            secret: wrap(self.regions[here].region(), &secret),
            user: None,
            creator: None,
        })))
    }

    /// Creates a user or group, changes a user's groups, or deletes a user or group.
    fn put_iam_resource(&mut self, here: usize) -> Option<Command> {
        let account = self.any_account(here)?;
        let state = &self.regions[here].state;
        let kinds = [IamKind::User, IamKind::Group];
        let rows: Vec<Arc<IamResource>> = kinds
            .iter()
            .flat_map(|kind| state.iam_of(account.id, *kind))
            .cloned()
            .collect();
        let groups: Vec<IamId> = rows
            .iter()
            .map(|row| row.id)
            .filter(|id| id.kind() == IamKind::Group)
            .collect();
        let held = self.prng.pick(&rows).cloned();
        let row = match (self.prng.below(10), held) {
            (0..=2, Some(held)) => held.ended(),
            (3..=7, Some(held)) if held.id.kind() == IamKind::User => IamResource {
                groups: self.prng.pick(&groups).into_iter().copied().collect(),
                ..IamResource::clone(&held)
            },
            _ => {
                let kind = kinds[self.prng.below(2)];
                let id = IamId::from_random(kind, self.prng.bytes());
                let name = self.prng.below(USERS).to_string();
                IamResource::new(id, account.id, &name, account.creation_date, account.home.clone())
            }
        };
        Some(Command::PutIamResource(Box::new(row)))
    }

    fn change_account(&mut self, here: usize) -> Option<Command> {
        let id = self.any_account(here)?.id;
        Some(match self.prng.below(10) {
            0..=1 => Command::DeleteAccount(id),
            number => Command::SetAccountStatus(SetAccountStatus {
                id,
                enabled: number % 2 == 0,
            }),
        })
    }

    fn change_access_key(&mut self, here: usize) -> Option<Command> {
        let access_keys: Vec<Arc<AccessKey>> = self.regions[here].state.access_keys().cloned().collect();
        let id = self.prng.pick(&access_keys)?.id;
        Some(match self.prng.below(10) {
            0..=3 => Command::DeleteAccessKey(id),
            number => Command::SetAccessKeyStatus(SetAccessKeyStatus {
                id,
                enabled: number % 2 == 0,
            }),
        })
    }

    fn any_account(&mut self, here: usize) -> Option<Arc<Account>> {
        let accounts: Vec<Arc<Account>> = self.regions[here].state.accounts().cloned().collect();
        self.prng.pick(&accounts).cloned()
    }

    fn any_user(&mut self, account: AccountId) -> Principal {
        let number = self.prng.below(USERS);
        format!("arn:aws:iam::{account}:user/{number}").parse().unwrap()
    }

    /// Sends the victim a forged record for an account that the attacker does not own, or a new access key
    /// for that account, and asserts that the victim refuses it.
    pub(crate) fn push_identity(&mut self, attacker: usize, victim: usize) {
        let Some(record) = self.forged_identity(attacker, victim) else {
            return;
        };
        let lost_home = self.claimed_home(victim, &record);
        let from = self.regions[attacker].region();
        let shipment = IdentityShipment {
            from: from.name.clone(),
            from_incarnation: from.incarnation,
            to: self.regions[victim].name.clone(),
            lost_home,
            record,
        };
        let state = self.regions[victim].state.clone();
        let Some(peer) = state.peer(&self.regions[attacker].name).cloned() else {
            return;
        };
        let outcome = receive_identity(&state, &peer, &shipment, &ModelCrypto);
        assert!(
            matches!(outcome, Err(IdentityOutcome::Refused { .. })),
            "seed {}: a forged identity was accepted: {outcome:?}",
            self.seed
        );
        self.event_counts.count("a forged identity was refused");
    }

    /// Sometimes returns a lost region, so that the forgery poses as a report about a lost home region that
    /// the account never had.
    fn claimed_home(&mut self, victim: usize, record: &IdentityRecord<Ciphertext>) -> Option<RegionName> {
        let state = &self.regions[victim].state;
        let account = state.account(match record {
            IdentityRecord::Account(record) => record.id,
            IdentityRecord::AccessKey(record) => record.principal.account(),
            IdentityRecord::IamResource(row) => row.account,
        })?;
        let was_taken = account.revision >> 32 > 0 || state.has_lost_home(&account.home, account.revision);
        let lost = state.losses().next().filter(|_| !was_taken)?.region.clone();
        self.prng.chance(50).then_some(lost)
    }

    fn forged_identity(&mut self, attacker: usize, victim: usize) -> Option<IdentityRecord<Ciphertext>> {
        let account = self.any_account(victim)?;
        let state = &self.regions[victim].state;
        let attacker_name = &self.regions[attacker].name;
        if account.home == *attacker_name || state.manager_of_account(account.id) == Some(attacker_name) {
            return None;
        }
        let revision = account.revision.saturating_add(1);
        if self.prng.chance(50) {
            return Some(IdentityRecord::Account(AccountRecord {
                status: AccountStatus::Active,
                revision,
                ..AccountRecord::from(&*account)
            }));
        }
        let principal = self.any_user(account.id);
        let id = AccessKeyId::from_random(self.prng.bytes());
        let secret = self.encrypted_secret(attacker, victim, account.id, id, revision);
        Some(IdentityRecord::AccessKey(AccessKeyRecord {
            id,
            principal,
            status: AccessKeyStatus::Active,
            creation_date: account.creation_date,
            revision,
            secret: Some(secret),
            user: None,
            creator: None,
            deactivations: Vec::new(),
            disputed_by: None,
        }))
    }

    fn encrypted_secret(
        &mut self,
        attacker: usize,
        victim: usize,
        account: AccountId,
        id: AccessKeyId,
        revision: u64,
    ) -> Ciphertext {
        let (from, to) = (
            self.regions[attacker].region().clone(),
            self.regions[victim].pinned_form(),
        );
        Ciphertext {
            source: (from.name, from.incarnation),
            destination: (to.name, to.incarnation),
            hpke_key: to.hpke_key,
            hpke_public: to.hpke_public,
            binding: Binding::Secret(SecretBinding {
                account,
                id,
                revision,
            }),
            secret: self.prng.bytes::<40>().to_vec(),
        }
    }

    /// Panics unless each account of the workload has its home in the region that created it.
    pub(crate) fn assert_accounts_are_at_first_home(&self) {
        for (here, region) in self.regions.iter().enumerate() {
            let prefix = format!("9{here:03}");
            for account in region.state.accounts() {
                let is_own = account.id.to_string().starts_with(&prefix);
                assert_eq!(
                    account.home == region.name,
                    is_own,
                    "seed {}: {account:?}",
                    self.seed
                );
            }
        }
    }

    /// Panics unless every region that `counts` selects holds the same identities as their home regions do.
    pub(crate) fn assert_identities_agree(&self, counts: impl Fn(&SimRegion) -> bool) {
        for home in self.regions.iter().filter(|region| counts(region)) {
            let written = identities_of(home, home);
            for region in self.regions.iter().filter(|region| counts(region)) {
                assert_eq!(
                    identities_of(region, home),
                    written,
                    "seed {}: {} and {} differ",
                    self.seed,
                    region.name,
                    home.name
                );
            }
        }
    }
}

/// Accounts, access keys with their unwrapped secrets, and IAM rows.
type Identities = (Vec<Account>, Vec<(AccessKey, Option<Vec<u8>>)>, Vec<IamResource>);

/// Returns `region`'s copies of the identities whose home region is `home`. A copy that arrived at the floor lacks
/// its deactivations, disputes and former homes, so they are left out.
fn identities_of(region: &SimRegion, home: &SimRegion) -> Identities {
    let accounts = region.state.accounts().filter(|row| row.home == home.name);
    let access_keys = region.state.access_keys().filter(|row| row.home == home.name);
    let opened = |row: &Arc<AccessKey>| {
        let secret = row
            .secret
            .as_ref()
            .map(|secret| unwrap(&region.name, secret).expect("wrapped by the region that holds it"));
        let row = AccessKey {
            secret: None,
            deactivations: Vec::new(),
            disputes: Vec::new(),
            ..AccessKey::clone(row)
        };
        (row, secret)
    };
    (
        accounts
            .map(|row| Account {
                deactivations: Vec::new(),
                disputes: Vec::new(),
                former_homes: Vec::new(),
                ..Account::clone(row)
            })
            .collect(),
        access_keys.map(opened).collect(),
        region
            .state
            .rows()
            .filter_map(|row| iam_row_of(row, home))
            .collect(),
    )
}

/// Returns an IAM row of `home` without its history, which a row that arrived below the floor lacks.
fn iam_row_of(row: Row, home: &SimRegion) -> Option<IamResource> {
    let Row::IamResource(row) = row else {
        return None;
    };
    (row.home == home.name).then(|| IamResource {
        history: None,
        ..IamResource::clone(&row)
    })
}
