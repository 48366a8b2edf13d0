//! An installation after a sequence of events, and what the oracle has been told of them.

use super::subject::{Call, Kind, Subject};
use crate::released_levels::ACCOUNT_FAILBACK_LEVEL;
use crate::settings::newest_level;
use crate::simulation::harness::invariants::Invariants;
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::recovery::protected_keys::recreate;
use crate::simulation::recovery::site_changes::{declare_lost, dismiss};
use crate::simulation::recovery::successors::admit_empty_site;
use kms_domain::State;
use kms_domain::vocabulary::time::DAY_MS;
use kms_oracle::{Access, Knowledge, Oracle, Report, Told, Violation};
use std::rc::Rc;

/// The number of rounds within which the connected sites must become idle, and lift their fences.
const ROUNDS_MAX: usize = 40;

/// The installations. Each has three regions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    TwoSitesAndWitness,
    /// The same, where the sites are stand-in partners, and so leave their revocations with a majority.
    PartnersAndWitness,
    ThreeSites,
}

/// One step of a history. Sites are numbered from 0, which owns the subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    Call(Call, usize),
    /// Cuts off a site, which keeps serving its callers, and reconnects the others.
    Isolate(usize),
    Reconnect,
    /// Isolates the first site, and declares it lost with the second as its successor.
    FailOver(usize, usize),
    FailBack,
    /// Cuts off a site just after the council has decided to give the account back.
    InterruptFailBack(usize),
    Protect(bool),
    /// Restores a site from one of its earlier states, counted from the oldest. It stays fenced.
    Restore(usize, usize),
    Readmit,
    /// Retires a connected site, or abandons a lost one.
    Dismiss(usize),
    /// Replaces a site with an empty one, and admits that.
    Recreate(usize),
    /// Lets the longest waiting period pass.
    Wait,
    /// Raises every region to the newest feature level.
    Upgrade,
}

struct Backup {
    state: State,
    knows: Knowledge,
}

/// An installation whose connected sites are idle.
pub(super) struct History {
    pub(super) events: Vec<Event>,
    world: World,
    subject: Subject,
    oracle: Oracle,
    /// The earlier states of each site, including the present one.
    backups: Vec<Vec<Rc<Backup>>>,
    /// The site that was restored. It is cut off until its readmission.
    restored: Option<usize>,
    dismissed: Option<usize>,
    are_partners: bool,
    /// Whether a partner that reached a majority has acknowledged a revocation, and nothing since could have ended it.
    is_revoked_everywhere: bool,
}

impl History {
    /// Site 0 has created the subject, and has then protected its account.
    fn first(layout: Layout, kind: Kind, level: u32) -> Self {
        let witness = (layout != Layout::ThreeSites).then_some(2);
        let mut world = World::with_witness(1, 3, NetworkQuality::RELIABLE, Levels::fixed(level), witness);
        world.invariants = Invariants::none();
        world.records_levels = true;
        world.form_council();

        let are_partners = layout == Layout::PartnersAndWitness;
        if are_partners {
            world.make_partners();
        }

        let sites = world.sites().len();
        let mut history = Self {
            events: Vec::new(),
            subject: Subject::create(&mut world, kind),
            world,
            oracle: Oracle::new(sites),
            backups: vec![Vec::new(); sites],
            restored: None,
            dismissed: None,
            are_partners,
            is_revoked_everywhere: false,
        };
        for access in [history.subject.access(), Access::Existence] {
            history.oracle.tell(0, Told::Given(access));
        }

        history.settle();
        history.take_backups();
        if history.subject.protected_key().is_some() {
            history.world.protect(0, true).unwrap();
            history.settle();
            history.take_backups();
        }
        history
    }

    /// The history that follows [`Self::first`] with these events. Panics if one of them cannot take place.
    pub(super) fn play<'a>(
        layout: Layout,
        kind: Kind,
        level: u32,
        events: impl IntoIterator<Item = &'a Event>,
    ) -> Self {
        let mut history = Self::first(layout, kind, level);
        for event in events {
            history.take_backups();
            history = history.then(*event).unwrap();
        }
        history
    }

    /// The events that [`Self::then`] may accept next, if callers make only these `calls`.
    pub(super) fn next_events(&self, calls: &[Call]) -> Vec<Event> {
        let mut events = vec![Event::Reconnect, Event::FailBack, Event::Readmit, Event::Wait];
        if self.subject.protected_key().is_some() {
            events.extend([false, true].map(Event::Protect));
        }

        for site in 0..self.backups.len() {
            events.extend(calls.iter().map(|call| Event::Call(*call, site)));
            events.extend([Event::Isolate(site), Event::Dismiss(site), Event::Recreate(site)]);
            events.push(Event::InterruptFailBack(site));
            events.extend(self.members().map(|successor| Event::FailOver(site, successor)));
            events.extend((0..self.backups[site].len()).map(|backup| Event::Restore(site, backup)));
        }
        events
    }

    /// Returns the history after one more event. `None` if the product would refuse it, or if it has no effect.
    pub(super) fn then(&self, event: Event) -> Option<Self> {
        if !self.allows(event) {
            return None;
        }

        let mut next = self.fork();
        next.events.push(event);
        next.apply(event).then(|| {
            next.settle();
            next
        })
    }

    /// Ends all faults, fails back and lets any deletion complete. Asks the oracle after each of these steps.
    pub(super) fn judge(&self) -> Result<(), Violation> {
        self.check_before_healing()?;

        let mut healed = self.fork();
        if healed.restored.is_some() {
            healed.readmit();
        }
        healed.isolate(None);
        healed.check()?;

        if healed.allows(Event::FailBack) && healed.apply(Event::FailBack) {
            healed.settle();
            healed.check()?;
        }
        healed.check_accounts_are_back()?;

        // The primary of a multi-Region key starts its waiting period once its replicas are gone.
        for _ in 0..2 {
            if healed.allows(Event::Wait) {
                healed.apply(Event::Wait);
                healed.settle();
                healed.check()?;
            }
        }
        if healed.allows(Event::Wait) && !healed.lists(Told::Given(Access::Existence)) {
            return Err(Violation::IsStuck("a deletion never completes"));
        }
        Ok(())
    }

    /// Checks that site 0 manages its accounts after a failback. Below their feature level, they stay at the successor.
    fn check_accounts_are_back(&self) -> Result<(), Violation> {
        let is_expected = self.dismissed != Some(0)
            && self.world.level(0) >= ACCOUNT_FAILBACK_LEVEL
            && !self.events.contains(&Event::Upgrade);
        let mut accounts = self.members().flat_map(|site| self.state(site).accounts());

        if is_expected && accounts.any(|account| account.home != self.world.regions[0].name) {
            return Err(Violation::IsStuck("an account has not moved back"));
        }
        Ok(())
    }

    /// Checks that a revocation which reached a majority already holds at each site that reaches one.
    fn check_before_healing(&self) -> Result<(), Violation> {
        let access = self.subject.access();
        let reports = self.reports(self.members().filter(|site| self.reaches_majority(*site)));
        let mut given = reports
            .iter()
            .flat_map(|(_, report)| report.given.iter().flatten());

        if self.is_revoked_everywhere && given.any(|given| *given == access) {
            return Err(Violation::RevocationIsUndone(access));
        }
        Ok(())
    }

    fn reaches_majority(&self, site: usize) -> bool {
        let regions = &self.world.regions;
        let serves = !regions[site].cut_off && !regions[site].region().fenced;
        serves && regions.iter().filter(|region| !region.cut_off).count() >= 2
    }

    /// Whether a site lists such a call for review.
    pub(super) fn lists(&self, told: Told) -> bool {
        let reports = self.reports(self.members());
        reports.iter().any(|(_, report)| report.listed.contains(&told))
    }

    /// Whether the promises hold apart from calls that every site had forgotten. This is the only exception, and
    /// `docs/concepts/revocations.md` describes it.
    pub(super) fn is_excused(&self) -> bool {
        let mut excused = self.fork();
        excused.oracle.excuse_forgotten_calls() && excused.judge().is_ok()
    }

    /// Records the state of each site that has changed since its last backup.
    pub(super) fn take_backups(&mut self) {
        for site in 0..self.backups.len() {
            let region = &mut self.world.regions[site];
            let knows = self.oracle.knowledge(site);
            let is_new = std::mem::take(&mut region.has_changed)
                || self.backups[site].last().is_none_or(|last| last.knows != knows);

            if is_new && !region.region().fenced {
                let state = region.state.clone();
                self.backups[site].push(Rc::new(Backup { state, knows }));
            }
        }
    }

    fn fork(&self) -> Self {
        Self {
            events: self.events.clone(),
            world: self.world.fork(),
            oracle: self.oracle.clone(),
            backups: self.backups.clone(),
            ..*self
        }
    }

    /// Whether an operator or a caller could cause the event now.
    fn allows(&self, event: Event) -> bool {
        let isolated = self
            .members()
            .find(|site| self.world.regions[*site].cut_off && self.restored != Some(*site));
        // The council needs two votes, so it survives only one restored or dismissed site at a time.
        let is_complete = self.restored.is_none() && self.dismissed.is_none();

        match event {
            Event::Call(call, site) => {
                self.dismissed != Some(site) && self.subject.has_effect(call, self.state(site))
            }
            Event::Isolate(site) => {
                isolated != Some(site) && ![self.restored, self.dismissed].contains(&Some(site))
            }
            Event::Reconnect => isolated.is_some(),
            Event::FailOver(site, successor) => {
                is_complete && site != successor && self.voters_on_loss(site) < 2
            }
            Event::FailBack => isolated.is_none() && self.restored.is_none() && self.dismissed != Some(0),
            Event::InterruptFailBack(site) => {
                let name = &self.world.regions[0].name;
                let has_accounts = |giver| self.state(giver).accounts_to_give_back(name).next().is_some();
                self.allows(Event::FailBack)
                    && self.dismissed != Some(site)
                    && self.members().any(has_accounts)
            }
            Event::Protect(is_on) => {
                let account = self.world.principal.account();
                self.dismissed != Some(0) && self.state(0).is_protected(account) != is_on
            }
            Event::Restore(..) => {
                // The oracle cannot distinguish a copy that a collected release has erased from a completed deletion.
                let was_released = self.events.contains(&Event::Protect(false));
                let may_collect_release = self.are_partners && was_released && isolated.is_some();
                is_complete && self.subject.outlasts_its_site() && !may_collect_release
            }
            Event::Readmit => self.restored.is_some(),
            Event::Dismiss(site) => {
                is_complete && isolated.is_none_or(|other| other == site && self.voters_on_loss(site) > 0)
            }
            Event::Recreate(site) => {
                (is_complete || self.dismissed == Some(site)) && self.subject.outlasts_its_site()
            }
            Event::Wait => self
                .members()
                .any(|site| self.subject.awaits_deletion(self.state(site))),
            Event::Upgrade => true,
        }
    }

    /// The number of other regions that regard `site` as lost.
    fn voters_on_loss(&self, site: usize) -> usize {
        let name = &self.world.regions[site].name;
        let others = self.world.regions.iter().filter(|other| other.name != *name);
        others.filter(|other| other.state.is_lost(name)).count()
    }

    /// Returns whether the event took place.
    fn apply(&mut self, event: Event) -> bool {
        // A parcel is encrypted for one incarnation of a site. The oracle judges what outlasts that.
        self.is_revoked_everywhere &= !matches!(event, Event::Restore(..) | Event::Recreate(_));

        match event {
            Event::Call(call, site) => return self.call(call, site),
            Event::Isolate(site) => self.isolate(Some(site)),
            Event::Reconnect => self.isolate(None),
            Event::FailOver(site, successor) => self.fail_over(site, successor),
            Event::FailBack => {
                let before = self.world.changes;
                (0..self.backups.len()).for_each(|site| self.world.give_back(site));
                return self.world.changes > before;
            }
            Event::InterruptFailBack(site) => {
                let is_decided = self.members().any(|giver| self.world.give_back_accounts(giver));
                self.isolate(Some(site));
                return is_decided;
            }
            Event::Protect(is_on) => return self.world.protect(0, is_on).is_ok(),
            Event::Restore(site, backup) => self.restore(site, backup),
            Event::Readmit => self.readmit(),
            Event::Dismiss(site) => return self.dismiss(site),
            Event::Recreate(site) => self.recreate(site),
            Event::Wait => {
                self.oracle.wait();
                self.world.now_ms += 31 * DAY_MS;
            }
            Event::Upgrade => {
                self.world.levels = Levels::fixed(newest_level());
                self.world.raise_all(newest_level());
            }
        }
        true
    }

    fn call(&mut self, call: Call, site: usize) -> bool {
        if !self.subject.call(&mut self.world, site, call) {
            return false;
        }

        let access = self.subject.access();
        for told in self.subject.told_by(call) {
            self.oracle.tell(site, told);
            if told == Told::Given(access) {
                self.is_revoked_everywhere = false;
            } else if told == Told::Revoked(access) && self.are_partners {
                self.is_revoked_everywhere |= self.reaches_majority(site);
            }
        }
        true
    }

    fn restore(&mut self, site: usize, backup: usize) {
        let backup = Rc::clone(&self.backups[site][backup]);
        self.world.restore(site, &backup.state);
        self.world.regions[site].cut_off = true;
        self.oracle.replace_knowledge(site, backup.knows);
        self.restored = Some(site);
    }

    /// Connects all members other than `site`, and lets them catch up.
    fn isolate(&mut self, site: Option<usize>) {
        let mut has_reconnected = false;
        for (here, region) in self.world.regions.iter_mut().enumerate() {
            let cut_off = [site, self.restored, self.dismissed].contains(&Some(here));
            has_reconnected |= std::mem::replace(&mut region.cut_off, cut_off) && !cut_off;
        }
        if has_reconnected {
            self.settle();
        }
    }

    fn fail_over(&mut self, site: usize, successor: usize) {
        self.isolate(Some(site));

        let third = 3 - site - successor;
        let order = [successor, third, site].map(|here| self.world.regions[here].name.clone());
        *self.world.resolve(&[successor, third], vec![order[2].clone()]) = order.to_vec();
    }

    fn readmit(&mut self) {
        self.isolate(None);

        let site = self.restored.take().unwrap();
        self.world.regions[site].cut_off = false;
        let others = Vec::from_iter((0..3).filter(|other| *other != site));
        self.world.pair_again(site, &others);
        self.world.readmit(site, &others, Vec::new());
        self.oracle.return_from_loss(site);
        self.settle();
    }

    /// As `kmsctl council dismiss` does, this retires a running site first, and refuses to strand a key there.
    fn dismiss(&mut self, site: usize) -> bool {
        let name = &self.world.regions[site].name;
        if self
            .members()
            .any(|other| other != site && self.state(other).has_homes_to_take(name))
        {
            return false;
        }

        if !self.world.regions[site].cut_off {
            declare_lost(&mut self.world, site, true);
            self.run_until_idle();

            let state = self.state(site);
            if state.undelivered_changes() > 0 || state.keys().any(|key| state.stranded(key).is_some()) {
                return false;
            }
        }

        dismiss(&mut self.world, site);
        self.dismissed = Some(site);
        self.world.regions[site].cut_off = true;
        self.oracle.replace_knowledge(site, Knowledge::default());
        true
    }

    fn recreate(&mut self, site: usize) {
        if self.dismissed.take().is_some() {
            admit_empty_site(&mut self.world, site);
        } else {
            self.isolate(Some(site));
            recreate(&mut self.world, site);
        }
        self.oracle.replace_knowledge(site, Knowledge::default());
        self.backups[site].clear();
    }

    /// Runs until the connected sites are idle, and tells the oracle what they then show.
    fn settle(&mut self) {
        let returns = |site: &usize| !self.world.regions[*site].cut_off && self.voters_on_loss(*site) > 0;
        for site in Vec::from_iter(self.members().filter(returns)) {
            self.oracle.return_from_loss(site);
        }
        self.run_until_idle();

        let partners = self
            .members()
            .filter(|site| self.are_partners && self.reaches_majority(*site));
        for site in Vec::from_iter(partners) {
            self.oracle.reach_majority(site);
        }

        let is_connected = |site: &usize| !self.world.regions[*site].cut_off;
        let reports = self.reports(self.members().filter(is_connected));
        let is_managed = reports.len() == self.members().count()
            || reports.len() == 1
            || reports
                .iter()
                .any(|(site, _)| self.subject.accepts_changes(self.state(*site)));
        self.oracle.connect(&reports, is_managed);

        for site in Vec::from_iter(self.members()) {
            if let Some(material) = self.subject.encrypt(self.state(site)) {
                self.oracle.tell(site, Told::Encrypted(material.0));
            }
        }
    }

    fn run_until_idle(&mut self) {
        self.world.network.quality = NetworkQuality::RELIABLE;
        let admitted = Vec::from_iter(self.members().filter(|site| self.restored != Some(*site)));

        for _ in 0..ROUNDS_MAX {
            let before = self.world.changes;
            self.world.round();
            admitted.iter().for_each(|site| self.world.lift_fence(*site));

            // A fence may wait for a record to be refused several times, which changes nothing else.
            let is_fenced = |site: &usize| self.world.regions[*site].region().fenced;
            if self.world.changes == before && !admitted.iter().any(is_fenced) {
                break;
            }
        }
        self.world
            .regions
            .iter_mut()
            .for_each(|region| region.compact_log());
    }

    fn check(&self) -> Result<(), Violation> {
        let mut reports = self.reports(self.members());
        for (site, report) in &mut reports {
            report.accepts_changes = self.subject.accepts_changes(self.state(*site));
        }
        self.oracle.judge(&reports)
    }

    fn reports(&self, sites: impl Iterator<Item = usize>) -> Vec<(usize, Report)> {
        let report = |site| (site, self.subject.report(self.state(site)));
        sites.map(report).collect()
    }

    /// The sites that have not been dismissed.
    fn members(&self) -> impl Iterator<Item = usize> + use<> {
        let dismissed = self.dismissed;
        (0..self.backups.len()).filter(move |site| dismissed != Some(*site))
    }

    pub(super) fn state(&self, site: usize) -> &State {
        &self.world.regions[site].state
    }
}

impl Drop for History {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- in the history {:?}", self.events);
        }
    }
}
