//! The failback of accounts in the simulation: the operator's request, and the successor's leader.

use super::world::World;
use crate::released_levels::ACCOUNT_FAILBACK_LEVEL;
use kms_domain::council::validate_motion;
use kms_domain::model::command::TakeHomes;
use kms_domain::model::council::Failback;
use kms_domain::{Command, State};

impl World {
    /// Has the council give the accounts of each former home back, as far as the server would propose that in `here`.
    /// Only `here` has adopted the resolutions afterwards. Returns whether there were any.
    pub(crate) fn give_back_accounts(&mut self, here: usize) -> bool {
        let before = self.resolutions.len();
        for there in 0..self.regions.len() {
            self.give_accounts_to(here, there);
        }
        self.resolutions.len() > before
    }

    /// Like [`Self::give_back_accounts`], for one former home.
    pub(crate) fn give_accounts_to(&mut self, here: usize, there: usize) {
        let state = self.regions[here].state.clone();
        let (from, to) = (self.regions[here].name.clone(), self.regions[there].name.clone());
        let accounts = Vec::from_iter(state.accounts_to_give_back(&to));
        if accounts.is_empty() {
            return;
        }

        let may_vote = |voter: &usize| {
            let region = &self.regions[*voter];
            let is_current = region.state.newest_resolution().map(AsRef::as_ref) == self.resolutions.last();
            is_current && !region.cut_off && region.state.is_council_member()
        };
        let mut voters = Vec::from_iter((0..self.regions.len()).filter(may_vote));
        let is_ready = voters.len() * 2 > state.council().len()
            && [here, there].iter().all(|site| voters.contains(site))
            && (0..self.regions.len()).all(|region| self.level(region) >= ACCOUNT_FAILBACK_LEVEL)
            && state.check_fence().is_ok()
            && !state.is_lost(&to)
            && self.regions[there].state.has_shipped_identities(&from)
            && state.site_behind_for_failback(&to).is_none();
        if !is_ready {
            return;
        }

        self.event_counts.count("accounts were given back");
        self.trace_step(|| format!("{from} gives {accounts:?} back to {to}"));
        voters.sort_by_key(|voter| *voter != here);
        self.resolve(&voters, Vec::new());

        let resolution = self.resolutions.last_mut().unwrap();
        resolution.motion.failback = Some(Failback { from, to, accounts });
        validate_motion(&state, &resolution.motion).unwrap();
        let adoption = Command::AdoptResolution(Box::new(resolution.clone()));
        self.propose_now(here, adoption).unwrap();
    }

    /// Takes some of the identities that were given back to `here`, once it has heard from their giver.
    pub(super) fn complete_failbacks(&mut self, here: usize, state: &State) {
        for resolution in state.failbacks_to_complete() {
            let is_ready = state.awaited_giver(resolution).is_none_or(|giver| {
                let (own, giver) = (&self.regions[here], &self.regions[self.index_of(giver)]);
                let is_paired = state
                    .peer(&giver.name)
                    .is_some_and(|peer| peer.incarnation == giver.region().incarnation);

                is_paired
                    && !(own.cut_off || giver.cut_off)
                    && giver.state.resolution(resolution.number).is_some()
                    && giver.state.has_shipped_identities(&own.name)
            });

            if is_ready {
                let command = TakeHomes {
                    resolution: state.generation(),
                    identities: state.homes_given_back(resolution).into_iter().take(8).collect(),
                };
                self.propose_now(here, Command::TakeHomes(command)).unwrap();
            }
        }
    }

    /// Gives all accounts back, in an installation that has converged and has no faults.
    pub(crate) fn give_back_all_accounts(&mut self) {
        while (0..self.regions.len()).any(|here| self.give_back_accounts(here)) {
            self.converge();
        }
        self.assert_converged();
    }
}
