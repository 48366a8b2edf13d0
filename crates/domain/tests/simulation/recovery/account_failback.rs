//! Accounts that move back to their former home, and faults during that move.

use super::failover::{promote, run_rounds};
use super::protected_keys::{installation, recreate, restore};
use super::reformed_council::reform_council;
use super::restored_together::{create_account, lift_all_fences};
use crate::simulation::harness::model_crypto::wrap;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use kms_domain::model::command::{CreateAccessKey, CreateAccount, SetAccessKeyStatus, SetAccountStatus};
use kms_domain::model::identity::{AccessKeyStatus, IdentityId};
use kms_domain::vocabulary::{AccessKeyId, AccountId};
use kms_domain::{Command, KmsError, State};

const HOME: usize = 0;
const GIVER: usize = 1;
const THIRD: usize = 2;

/// Three sites, of which `HOME` has created an account with one access key.
struct Sites {
    world: World,
    account: AccountId,
    key: AccessKeyId,
}

impl Sites {
    fn new() -> Self {
        let mut world = installation(1, 3, None);
        let account = create_account(&mut world, HOME);
        let key = create_key(&mut world, HOME, account, "first");
        world.converge();
        Self { world, account, key }
    }

    /// `GIVER` has taken the account over, and `HOME` has returned.
    fn failed_over() -> Self {
        let mut sites = Self::new();
        promote(&mut sites.world, HOME, [GIVER, THIRD]);
        sites.heal();
        sites.assert_only_home(GIVER);
        sites
    }

    fn heal(&mut self) {
        self.world.heal(NetworkQuality::RELIABLE);
        lift_all_fences(&mut self.world);
        self.world.assert_converged();
    }

    fn backups(&self) -> Vec<State> {
        self.world
            .regions
            .iter()
            .map(|region| region.state.clone())
            .collect()
    }

    fn set_status(&mut self, here: usize, enabled: bool) -> Result<(), KmsError> {
        let command = Command::SetAccessKeyStatus(SetAccessKeyStatus {
            id: self.key,
            enabled,
        });
        self.world.propose_now(here, command).map(drop)
    }

    /// The council decides the failback, but the giver learns of that only after it has run `calls`.
    fn decide_before<T>(&mut self, calls: impl FnOnce(&mut Self) -> T) -> T {
        let mut decided = self.world.fork();
        assert!(decided.give_back_accounts(GIVER));
        let resolution = decided.resolutions.last().unwrap().clone();
        self.world.resolutions.push(resolution.clone());

        let result = calls(self);
        for here in [HOME, GIVER] {
            let adoption = Command::AdoptResolution(Box::new(resolution.clone()));
            self.world.propose_now(here, adoption).unwrap();
        }
        result
    }

    /// Asserts that all sites name `home`, and that it alone accepts a change.
    fn assert_only_home(&self, home: usize) {
        let mut world = self.world.fork();
        let name = world.regions[home].name.clone();
        for here in [HOME, GIVER, THIRD] {
            let state = &self.world.regions[here].state;
            assert_eq!(state.account(self.account).unwrap().home, name, "in {here}");
            let mut keys = state.access_keys();
            assert!(
                keys.all(|key| key.home == name && !state.is_changing_home(IdentityId::AccessKey(key.id)))
            );

            let (id, enabled) = (self.account, false);
            let changed =
                world.propose_now(here, Command::SetAccountStatus(SetAccountStatus { id, enabled }));
            assert_eq!(changed.is_ok(), here == home, "in {here}: {changed:?}");
        }
    }

    fn assert_status(&self, key: AccessKeyId, status: AccessKeyStatus) {
        for region in &self.world.regions {
            assert_eq!(
                region.state.access_key(&key).unwrap().status,
                status,
                "in {}",
                region.name
            );
        }
    }
}

fn create_key(world: &mut World, here: usize, account: AccountId, user: &str) -> AccessKeyId {
    let id = AccessKeyId::from_random(world.prng.bytes());
    let command = CreateAccessKey {
        id,
        principal: format!("arn:aws:iam::{account}:user/{user}").parse().unwrap(),
        secret: wrap(world.regions[here].region(), &[7; 40]),
        user: None,
        creator: None,
    };
    world
        .propose_now(here, Command::CreateAccessKey(Box::new(command)))
        .unwrap();
    id
}

#[test]
fn only_the_accounts_of_the_returned_site_move() {
    let mut sites = Sites::failed_over();
    let (id, name) = ("900000000002".parse().unwrap(), "the giver's own".to_owned());
    let creation = Command::CreateAccount(CreateAccount { id, name });
    sites.world.propose_now(GIVER, creation).unwrap();
    let added = create_key(&mut sites.world, GIVER, sites.account, "added");
    sites.heal();

    sites.world.give_back_all_accounts();
    sites.assert_only_home(HOME);
    sites.assert_status(added, AccessKeyStatus::Active);
    let own = sites.world.regions[HOME].state.account(id).unwrap();
    assert_eq!(own.home, sites.world.regions[GIVER].name);

    // The new home's identities replicate, and the account can make the whole trip again.
    let later = create_key(&mut sites.world, HOME, sites.account, "later");
    sites.heal();
    promote(&mut sites.world, HOME, [GIVER, THIRD]);
    sites.heal();
    sites.assert_only_home(GIVER);
    sites.world.give_back_all_accounts();
    sites.assert_only_home(HOME);
    sites.assert_status(later, AccessKeyStatus::Active);
}

#[test]
fn successor_waits_for_the_last_changes_of_the_giver() {
    let mut sites = Sites::failed_over();
    let late = sites.decide_before(|sites| {
        sites.set_status(GIVER, false).unwrap();
        create_key(&mut sites.world, GIVER, sites.account, "late")
    });

    sites.world.settle_losses(HOME);
    assert!(matches!(
        sites.set_status(GIVER, true),
        Err(KmsError::NotHomeRegion(..))
    ));
    assert!(matches!(
        sites.set_status(HOME, true),
        Err(KmsError::IdentityConflict(_))
    ));

    sites.heal();
    sites.assert_only_home(HOME);
    sites.assert_status(sites.key, AccessKeyStatus::Inactive);
    sites.assert_status(late, AccessKeyStatus::Active);
}

#[test]
fn loss_of_any_site_during_the_move_keeps_one_home_and_the_revocation() {
    for (lost, remaining, home) in [
        (HOME, [GIVER, THIRD], GIVER),
        (HOME, [THIRD, GIVER], THIRD),
        (GIVER, [HOME, THIRD], HOME),
        (GIVER, [THIRD, HOME], HOME),
        (THIRD, [GIVER, HOME], HOME),
    ] {
        for has_arrived in [false, true] {
            let mut sites = Sites::failed_over();
            sites.decide_before(|sites| sites.set_status(GIVER, false).unwrap());
            sites.world.learn_resolution(THIRD);
            if has_arrived {
                sites.world.deliver_due(GIVER, HOME);
                sites.world.settle_losses(HOME);
            }

            promote(&mut sites.world, lost, remaining);
            sites.set_status(home, false).unwrap();
            sites.heal();
            sites.assert_only_home(home);

            // The giver has no claim to the account, whatever copy the successor had.
            let giver = &sites.world.regions[GIVER].name;
            assert_eq!(
                sites.world.regions[home]
                    .state
                    .accounts_to_give_back(giver)
                    .count(),
                0
            );
            sites.world.give_back_all_accounts();
            sites.assert_only_home(HOME);
            sites.assert_status(sites.key, AccessKeyStatus::Inactive);
        }
    }
}

#[test]
fn site_that_missed_the_failover_and_the_failback_follows() {
    let mut sites = Sites::new();
    promote(&mut sites.world, HOME, [GIVER, THIRD]);
    sites.world.heal(NetworkQuality::RELIABLE);
    sites.world.regions[THIRD].cut_off = true;
    run_rounds(&mut sites.world);
    let added = create_key(&mut sites.world, GIVER, sites.account, "added");
    run_rounds(&mut sites.world);

    assert!(sites.world.give_back_accounts(GIVER));
    run_rounds(&mut sites.world);
    sites.set_status(HOME, false).unwrap();

    sites.heal();
    sites.assert_only_home(HOME);
    sites.assert_status(sites.key, AccessKeyStatus::Inactive);
    sites.assert_status(added, AccessKeyStatus::Active);
}

#[test]
fn restore_of_any_site_from_before_the_move_keeps_later_revocations() {
    let before_failover = Sites::new().backups();
    for backups in [before_failover, Sites::failed_over().backups()] {
        for restored in [HOME, GIVER, THIRD] {
            let mut sites = Sites::failed_over();
            sites.world.give_back_all_accounts();
            sites.set_status(HOME, false).unwrap();
            sites.heal();

            restore(&mut sites.world, restored, &backups[restored]);
            sites.heal();
            sites.world.give_back_all_accounts();
            sites.assert_only_home(HOME);
            sites.assert_status(sites.key, AccessKeyStatus::Inactive);
        }
    }
}

#[test]
fn recreated_site_gets_its_accounts() {
    let mut sites = Sites::new();
    recreate(&mut sites.world, HOME);
    sites.heal();

    sites.world.give_back_all_accounts();
    sites.assert_only_home(HOME);
    sites.assert_status(sites.key, AccessKeyStatus::Active);
}

#[test]
fn accounts_move_back_after_the_council_was_reformed() {
    for mut sites in [Sites::new(), Sites::failed_over()] {
        let all = [HOME, GIVER, THIRD];
        let backups = sites.backups();
        sites.world.invariants.forget_history();
        all.iter()
            .for_each(|here| sites.world.restore(*here, &backups[*here]));
        sites.world.heal(NetworkQuality::RELIABLE);
        all.iter().for_each(|here| sites.world.pair_again(*here, &all));
        reform_council(&mut sites.world, &all);
        sites.heal();

        sites.world.give_back_all_accounts();
        sites.assert_only_home(HOME);
        sites.assert_status(sites.key, AccessKeyStatus::Active);
    }
}

#[test]
fn disputed_activation_moves_with_its_access_key() {
    let mut sites = Sites::new();
    sites.set_status(HOME, false).unwrap();
    sites.heal();
    promote(&mut sites.world, HOME, [GIVER, THIRD]);
    sites.set_status(HOME, true).unwrap();
    sites.heal();

    sites.world.give_back_all_accounts();
    sites.assert_only_home(HOME);
    sites.assert_status(sites.key, AccessKeyStatus::Inactive);
    let record = IdentityId::AccessKey(sites.key).into();
    assert_eq!(sites.world.regions[HOME].state.disputes_of(record).len(), 1);
}
