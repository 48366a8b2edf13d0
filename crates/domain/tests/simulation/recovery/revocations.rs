//! Checks authorization decisions after any sequence of outages, failovers, returns and restores.
//!
//! Access that an acknowledged change removed must stay removed, unless it was granted where the removal
//! could be known, an operator chose it, or no surviving state has the removal. Access that nobody removed
//! must stay. The test tracks knowledge by which regions could reach each other, and never reads the rows'
//! histories.

pub(crate) mod permissions;
mod scenarios;

use super::protected_keys::restore;
use crate::released_levels::{KEPT_REVOCATIONS_LEVEL, PARCELS_LEVEL};
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::seeds;
use kms_domain::model::command::SettleDisputes;
use kms_domain::{Command, State};
use permissions::{Fixture, PERMISSIONS, Permission};
use std::collections::BTreeSet;

#[test]
fn revocations_survive_failovers_and_restores() {
    let mut checked = 0;
    for seed in seeds() {
        let mut run = Run::new(seed, Levels::newest());
        checked += run
            .finish()
            .unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
    assert!(checked > 0);
}

/// The manual lists this limit: a lost site is restored from between a DisableKey and an EnableKey that no
/// other site saw.
#[test]
fn backup_may_bring_back_a_disable_that_no_other_site_saw() {
    let mut run = Run::new(5_644, Levels::fixed(PARCELS_LEVEL));
    run.finish().unwrap();
    run.world.assert_history(0xdbd5_0369_12fd_e39c);
}

/// The old rules keep no histories. Their violations also show that the check can fail.
#[test]
fn revocations_are_undone_by_the_old_rules() {
    let levels = Levels::fixed(KEPT_REVOCATIONS_LEVEL - 1);
    let mut violations = (0..50).filter_map(|seed| Run::new(seed, levels).finish().err());
    assert!(violations.any(|violation| violation.contains("was removed")));
}

/// The removals that a region knows, as positions in [`Run::removals`].
#[derive(Clone, Default)]
struct Knowledge {
    certain: BTreeSet<usize>,
    possible: BTreeSet<usize>,
}

struct Run {
    world: World,
    fixture: Fixture,
    removals: Vec<Permission>,
    /// The removals that a later grant or an operator may have undone.
    overridden: BTreeSet<usize>,
    /// The permissions that all regions gave when they last converged, and that none has removed since.
    untouched: BTreeSet<Permission>,
    knowledge: Vec<Knowledge>,
    backups: Vec<(usize, State, Knowledge)>,
    /// The positions of the backups in which a lost site alone had disabled the key.
    backups_with_unseen_disable: BTreeSet<usize>,
}

/// Heals the network, and runs until no region is fenced and all have converged.
fn recover(world: &mut World) {
    world.heal(NetworkQuality::RELIABLE);
    for _ in 0..100 {
        world.round();
        (0..3).for_each(|here| world.lift_fence(here));
        if world.regions.iter().all(|region| !region.region().fenced) {
            world.converge();
            return world.assert_converged();
        }
    }
    panic!(
        "seed {}: a fence remains:\n{}",
        world.seed,
        world.describe_pending_work()
    );
}

impl Run {
    /// Seeds alternate between three sites, and two with a witness.
    fn new(seed: u64, levels: Levels) -> Self {
        let (world, fixture) = Fixture::install(seed, levels, seed.is_multiple_of(2).then_some(2));
        Self {
            world,
            fixture,
            removals: Vec::new(),
            overridden: BTreeSet::new(),
            untouched: PERMISSIONS.into(),
            knowledge: vec![Knowledge::default(); 3],
            backups: Vec::new(),
            backups_with_unseen_disable: BTreeSet::new(),
        }
    }

    /// Returns the number of removals that it checked.
    fn finish(&mut self) -> Result<usize, String> {
        let mut checked = 0;
        for _ in 0..3 {
            for _ in 0..=self.world.prng.below(2) {
                self.outage();
            }
            if self.world.prng.chance(40) {
                self.restore_a_site();
            }

            recover(&mut self.world);
            checked += self.check()?;
            if self.world.prng.chance(50) {
                (0..3).for_each(|here| self.world.give_back(here));
            }
        }
        Ok(checked)
    }

    /// Cuts off a site, and usually declares it lost. Both sides keep taking changes.
    fn outage(&mut self) {
        self.world.heal(NetworkQuality::UNRELIABLE);
        self.change_access();
        self.exchange(3);

        let sites = self.world.sites();
        let lost = *self.world.prng.pick(&sites).unwrap();
        self.world.regions[lost].cut_off = true;
        self.world.trace_step(|| format!("region {lost} is cut off"));
        self.change_access();
        if self.world.prng.chance(80) {
            self.world.lose_regions();
        }

        for _ in 0..2 {
            self.exchange(7);
            self.change_access();
        }
    }

    fn restore_a_site(&mut self) {
        let age = if self.world.prng.chance(60) {
            3
        } else {
            self.backups.len()
        };
        let position = self.backups.len() - 1 - self.world.prng.below(age);
        let (here, backup, knowledge) = self.backups[position].clone();

        // A backup can bring back a removal that an earlier restore had lost.
        let is_forgotten = |removal: &&usize| {
            self.knowledge
                .iter()
                .all(|other| !other.certain.contains(*removal))
        };
        for removal in knowledge.possible.iter().filter(is_forgotten) {
            self.untouched.remove(&self.removals[*removal]);
        }

        // A lost site that disables a key and enables it again passes on neither call.
        if self.backups_with_unseen_disable.contains(&position) {
            self.untouched.remove(&Permission::KeyEnabled);
        }

        self.world
            .trace_step(|| format!("region {here} is restored from backup {position}"));
        self.knowledge[here] = knowledge;
        restore(&mut self.world, here, &backup);
        for _ in 0..2 {
            self.change_access();
            self.exchange(4);
        }
    }

    /// Runs fewer than `bound` rounds, so that replication can stop at any stage.
    fn exchange(&mut self, bound: usize) {
        for _ in 0..self.world.prng.below(bound) {
            self.world.round();

            let connected = || (0..3).filter(|here| !self.world.regions[*here].cut_off);
            let shared: BTreeSet<usize> = connected()
                .flat_map(|here| self.knowledge[here].possible.clone())
                .collect();
            for here in connected() {
                self.knowledge[here].possible.clone_from(&shared);
            }
        }
    }

    /// Tries a few changes at every site, of which only those at a row's home or primary succeed.
    fn change_access(&mut self) {
        for here in self.world.sites() {
            for _ in 0..3 {
                let permission = *self.world.prng.pick(&PERMISSIONS).unwrap();
                match self.world.prng.below(10) {
                    0 => self.settle(here, permission),
                    1..=3 => self
                        .fixture
                        .edit_something_else(&mut self.world, here, permission),
                    _ => self.toggle(here, permission),
                }
            }

            let region = &self.world.regions[here];
            if !region.region().fenced {
                if self.has_unseen_disable(here) {
                    self.backups_with_unseen_disable.insert(self.backups.len());
                }
                self.backups
                    .push((here, region.state.clone(), self.knowledge[here].clone()));
            }
        }
    }

    fn has_unseen_disable(&self, here: usize) -> bool {
        let regions = &self.world.regions;
        let is_enabled = |site: usize| {
            self.fixture
                .is_given(&regions[site].state, Permission::KeyEnabled)
        };
        let mut others = self.world.sites().into_iter().filter(|site| *site != here);
        !is_enabled(here)
            && others.all(|site| is_enabled(site) && regions[site].state.is_lost(&regions[here].name))
    }

    fn toggle(&mut self, here: usize, permission: Permission) {
        let region = &self.world.regions[here];
        let grants = !self.fixture.is_given(&region.state, permission);
        if grants && region.region().fenced {
            return;
        }
        if self
            .fixture
            .set(&mut self.world, here, permission, grants)
            .is_err()
        {
            return;
        }
        self.world
            .trace_step(|| format!("region {here} sets {permission:?} to {grants}"));

        if grants {
            return self.override_removals(here, permission);
        }
        self.untouched.remove(&permission);
        self.knowledge[here].certain.insert(self.removals.len());
        self.knowledge[here].possible.insert(self.removals.len());
        self.removals.push(permission);
    }

    fn settle(&mut self, here: usize, permission: Permission) {
        let Some((record, setting)) = self.fixture.setting_of(permission) else {
            return;
        };
        let command = SettleDisputes {
            record,
            setting: Some(setting),
            adopts: self.world.prng.chance(50),
        };
        if self
            .world
            .propose_now(here, Command::SettleDisputes(command))
            .is_ok()
        {
            self.override_removals(here, permission);
        }
    }

    fn override_removals(&mut self, here: usize, permission: Permission) {
        let known = self.knowledge[here].possible.iter();
        self.overridden
            .extend(known.filter(|removal| self.removals[**removal] == permission));
    }

    /// Checks the decisions of converged regions.
    fn check(&mut self) -> Result<usize, String> {
        let mut all = Knowledge::default();
        for here in self.world.sites() {
            all.certain.extend(&self.knowledge[here].certain);
            all.possible.extend(&self.knowledge[here].possible);
        }
        let removed: BTreeSet<Permission> = all
            .certain
            .difference(&self.overridden)
            .map(|at| self.removals[*at])
            .collect();
        self.knowledge.fill(all);

        let given = self.fixture.given(&self.world.regions[0].state);
        for here in self.world.sites() {
            let state = &self.world.regions[here].state;
            let there = self.fixture.given(state);
            if let Some(permission) = there.intersection(&removed).next() {
                return Err(format!("{permission:?} was removed, but region {here} gives it"));
            }
            if let Some(permission) = self.untouched.difference(&there).next() {
                return Err(format!(
                    "nobody removed {permission:?}, but region {here} denies it"
                ));
            }
            if there != given || !self.fixture.admits_bystanders(state) {
                return Err(format!(
                    "region {here} denies a bystander, or gives {there:?} and not {given:?}"
                ));
            }
        }

        self.untouched = given;
        Ok(removed.len())
    }
}
