//! The scheduler, which picks each step of a random run, and the faults that it injects.

use super::world::World;
use kms_domain::vocabulary::time::DAY_MS;

impl World {
    /// Runs one randomly chosen step.
    pub(crate) fn step(&mut self, keys_max: usize) {
        self.now_ms += 1 + self.prng.next() % 2_000;
        let here = self.prng.below(self.regions.len());
        match self.prng.below(1_075) {
            0..=219 => self.request(here, keys_max),
            220..=419 => self.drive_somewhere(here),
            420..=679 => self.deliver(),
            680..=899 => self.commit_randomly(here),
            900..=939 => self.pulse(here),
            940..=949 => self.rotate_due(here),
            950..=956 => self.operate(here),
            957..=964 => self.crash(here),
            965..=972 => self.depose_leader(here),
            973..=979 => self.toggle_partition(here),
            980..=985 => self.restart(here),
            986..=989 => self.leap_in_time(),
            990..=999 => self.attack(here),
            1_000..=1_024 => self.request_about_identities(here),
            1_025..=1_026 => self.lose_regions(),
            1_027..=1_044 => {
                self.learn_resolution(here);
                self.give_back_accounts(here);
            }
            1_045..=1_064 => self.settle_losses(here),
            1_065..=1_069 => self.settle_rolled_back(here),
            _ => self.exclude(here),
        }
    }

    fn drive_somewhere(&mut self, here: usize) {
        let there = self.prng.below(self.regions.len());
        if here != there {
            let from_old_state = self.prng.chance(20);
            self.drive(here, there, from_old_state);
        }
    }

    /// Commits the next proposal, commits it without its proposer learning the outcome, or drops it.
    fn commit_randomly(&mut self, here: usize) {
        match self.prng.below(20) {
            0 => {
                if self.regions[here].queue.pop_front().is_some() {
                    self.event_counts.count("a proposal was lost");
                }
            }
            1 | 2 => {
                if !self.regions[here].queue.is_empty() {
                    self.event_counts.count("an outcome stayed unknown");
                }
                self.commit_next(here, false);
            }
            _ => self.commit_next(here, true),
        }
    }

    /// Crashes the replication driver. Its queued proposals are either lost, or commit without a response
    /// being sent.
    fn crash(&mut self, here: usize) {
        self.trace_step(|| format!("region {here}: its driver crashes"));
        let keeps_proposals = self.prng.chance(50);
        let queue = &mut self.regions[here].queue;
        if keeps_proposals {
            queue.iter_mut().for_each(|queued| queued.awaits_response = None);
        } else {
            queue.clear();
        }
        self.regions[here].old_leader = None;
    }

    fn depose_leader(&mut self, here: usize) {
        let region = &mut self.regions[here];
        region.old_leader = match region.old_leader {
            Some(_) => None,
            None => Some(region.state.clone()),
        };
    }

    fn toggle_partition(&mut self, here: usize) {
        let cut_off = !self.regions[here].cut_off;
        self.trace_step(|| format!("region {here} is cut off: {cut_off}"));
        self.regions[here].cut_off = cut_off;
    }

    fn restart(&mut self, here: usize) {
        if let Err(violation) = self.regions[here].restart_from_rows() {
            panic!("seed {}: {violation}", self.seed);
        }
    }

    /// Advances time by eight days, or by more than the shortest rotation period.
    fn leap_in_time(&mut self) {
        let days = if self.prng.chance(30) { 95 } else { 8 };
        self.trace_step(|| format!("{days} days pass"));
        self.now_ms += days * DAY_MS;
    }
}
