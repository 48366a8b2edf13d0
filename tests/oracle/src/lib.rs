//! Judges the promises by what callers and operators were told.
//!
//! The oracle is given each acknowledged call, which sites could reach each other, and what each site reports. It
//! never sees an epoch, a role or a tombstone, so it cannot excuse an outcome because the mechanism intends it. The
//! search of short histories, the simulation's random runs and the chaos test all use it.
//!
//! A call *survives* while some site of the installation knows of it. Once the sites have converged:
//!
//! | Promise | Check |
//! |---|---|
//! | No key is lost | The material of every surviving ciphertext exists, unless an uncancelled deletion has waited in full. |
//! | No revocation is undone | A surviving revocation is in force or listed, unless a later call knew of it and gave the access back. |
//! | Applications survive | Access that was given with knowledge of every surviving revocation stays, or its loss is listed. |
//! | Nothing is stuck | No site is fenced, the sites agree, and one of them accepts changes. |

mod calls;

pub use calls::Knowledge;

use calls::Calls;
use std::fmt;

/// The id of a key material.
pub type MaterialId = [u8; 32];

/// Something that one call takes away and another gives back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// The subject can be used: it is enabled, active or permitted.
    Use,
    /// The subject exists, and its deletion is not scheduled.
    Existence,
    /// A site has the bytes of imported material. They are not copied, so they last only until a site is replaced, or
    /// its copy is released.
    ImportedBytes,
}

/// What a call that succeeded has told its caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Told {
    /// The access was taken away.
    Revoked(Access),
    /// The access was given.
    Given(Access),
    /// The caller has a ciphertext that needs this material.
    Encrypted(MaterialId),
}

/// What callers and operators can learn of the subject at one site.
#[derive(Debug, Default)]
pub struct Report {
    /// Whether the site refuses to serve after a restore.
    pub is_fenced: bool,
    /// Whether the site accepts a change that only the subject's manager can make.
    pub accepts_changes: bool,
    /// The access that the site gives. `None` if it does not have the subject.
    pub given: Option<Vec<Access>>,
    /// The materials that the site has.
    pub materials: Vec<MaterialId>,
    /// The calls that the site lists for an operator's review, because they are not in force.
    pub listed: Vec<Told>,
}

/// A broken promise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Violation {
    /// A ciphertext can no longer be decrypted.
    KeyIsLost,
    /// Access has returned that nobody gave back.
    RevocationIsUndone(Access),
    /// Access has ended that nobody took away.
    AccessIsLost(Access),
    /// The sites do not settle, for this reason.
    IsStuck(&'static str),
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KeyIsLost => "a key is lost",
            Self::RevocationIsUndone(Access::Existence) => "a deletion is dropped, and not listed",
            Self::RevocationIsUndone(_) => "a revocation is undone, and not listed",
            Self::AccessIsLost(Access::Existence) => "a cancelled deletion is in force",
            Self::AccessIsLost(_) => "an application stops, and that is not listed",
            Self::IsStuck(reason) => reason,
        })
    }
}

impl std::error::Error for Violation {}

#[derive(Debug, Clone)]
struct Call {
    told: Told,
    /// The earlier calls that its site knew of.
    knew: Knowledge,
}

/// The acknowledged calls about one subject, and who knows of them.
#[derive(Debug, Clone)]
pub struct Oracle {
    calls: Vec<Call>,
    known: Vec<Knowledge>,
    /// The calls that a site has listed for review.
    listed: Calls,
    /// The deletions that have waited in full at a site that knew of no cancellation.
    completed: Calls,
    /// The calls that no site could have kept: those that existed only in backups when a deletion completed, and imports
    /// whose only copy may have been replaced or released.
    void: Calls,
    /// The calls that every site had forgotten when a backup brought them back, or brought back what they had reversed.
    forgotten: Calls,
    /// The calls that reversed a revocation at a lost site, where no other site knew of either.
    unrecorded: Calls,
    /// The calls that need not be in force, although they may be.
    excused: Calls,
    /// The calls that a site may have left with the other members of a majority.
    left: Calls,
}

impl Oracle {
    /// An oracle for this many sites, which are numbered from 0.
    pub fn new(sites: usize) -> Self {
        Self {
            calls: Vec::new(),
            known: vec![Knowledge::default(); sites],
            listed: Calls::default(),
            completed: Calls::default(),
            void: Calls::default(),
            forgotten: Calls::default(),
            unrecorded: Calls::default(),
            excused: Calls::default(),
            left: Calls::default(),
        }
    }

    /// Whether the oracle can record no further call.
    pub const fn is_full(&self) -> bool {
        self.calls.len() >= Calls::MAX
    }

    /// Records that `site` has acknowledged a call. The oracle must not be [full](Self::is_full).
    pub fn tell(&mut self, site: usize, told: Told) {
        let known = self.known[site];
        if matches!(told, Told::Encrypted(_)) && !self.all(told).and(known.certain).is_empty() {
            return;
        }

        // A cancellation succeeds only at a site that has a deletion.
        let deletions = self.deletions(known);
        let cancelled =
            (told == Told::Given(Access::Existence) && deletions.iter().count() == 1).then_some(deletions);
        self.known[site].certain = known.certain.or(cancelled.unwrap_or_default());

        self.may_have_told(site, told);
        self.known[site].certain = self.known[site].certain.or(Calls::only(self.calls.len() - 1));
    }

    /// Records a call without a definite response, which may or may not have taken effect.
    pub fn may_have_told(&mut self, site: usize, told: Told) {
        let knew = self.known[site];
        self.known[site].possible = knew.possible.or(Calls::only(self.calls.len()));
        self.calls.push(Call { told, knew });
    }

    /// What a backup of `site` would know.
    pub fn knowledge(&self, site: usize) -> Knowledge {
        self.known[site]
    }

    /// Records that `site` was restored from a backup. A site that leaves the installation or is recreated knows nothing.
    pub fn replace_knowledge(&mut self, site: usize, knowledge: Knowledge) {
        let returned = knowledge.certain.without(self.surviving().certain);
        self.forgotten = self
            .forgotten
            .or(returned)
            .or(self.unrecorded.without(knowledge.certain));
        self.known[site] = knowledge;
        self.void = self.void.or(self.all(Told::Given(Access::ImportedBytes)));
    }

    /// Records that `site` was restored from an unknown backup, or recreated.
    pub fn replace_site(&mut self, site: usize) {
        let (certain, possible) = (Calls::default(), Calls::first(self.calls.len()));
        self.replace_knowledge(site, Knowledge { certain, possible });
    }

    /// Records that `site` no longer has the subject. It may have left all that it knew to another site. If the cause may
    /// be a deletion, its materials went with it.
    pub fn lose_copy(&mut self, site: usize, exists_elsewhere: bool) {
        let known = self.known[site];
        if !self.deletions(known).is_empty() {
            self.known[site].certain = known.certain.without(self.encryptions());
        } else if exists_elsewhere {
            self.known[site].certain = Calls::default();
        }
    }

    /// Records that `site` returns after it was declared lost. A revocation that it has made and reversed meanwhile
    /// has no effect to pass on.
    pub fn return_from_loss(&mut self, site: usize) {
        let others = self.known.iter().enumerate().filter(|(other, _)| *other != site);
        let own = others.fold(self.known[site].certain, |own, (_, known)| {
            own.without(known.possible)
        });
        let revocations = self.all(Told::Revoked(Access::Use)).and(own);

        for gift in self.all(Told::Given(Access::Use)).and(own).iter() {
            if !self.calls[gift].knew.certain.and(revocations).is_empty() {
                self.unrecorded = self.unrecorded.or(Calls::only(gift));
            }
        }
    }

    /// Records that any site may have heard of any call that another knows of.
    pub fn may_connect(&mut self) {
        let possible = self.surviving().possible;
        self.known.iter_mut().for_each(|known| known.possible = possible);
    }

    /// Records that `site` reaches a majority, with which partners leave their changes for each other.
    pub fn reach_majority(&mut self, site: usize) {
        self.left = self.left.or(self.known[site].possible);
        self.known[site].possible = self.left;
    }

    /// Records that `site` lists such calls for an operator's review.
    pub fn list(&mut self, site: usize, told: Told) {
        self.listed = self.listed.or(self.all(told).and(self.known[site].possible));
    }

    /// Accepts either outcome of each change of access that came back after every site had forgotten it. The sites may
    /// have acted without it meanwhile. Returns whether there is any.
    pub fn excuse_forgotten_calls(&mut self) -> bool {
        self.excused = self.forgotten.without(self.encryptions());
        !self.excused.is_empty()
    }

    /// Records that these sites have been connected until they were idle, and what each reported then. Calls are
    /// certain to spread only if the subject `is_managed` by one of them.
    pub fn connect(&mut self, reports: &[(usize, Report)], is_managed: bool) {
        let sites = reports.iter().map(|(site, _)| self.known[*site]);
        let all = sites.fold(Knowledge::default(), Knowledge::or);
        let mut copies = reports.iter().filter_map(|(_, report)| report.given.as_ref());
        let exists = copies.any(|given| given.contains(&Access::Existence));
        let lasting = self.completed.or(self.all(Told::Revoked(Access::Use)));

        for (site, report) in reports {
            let own = self.known[*site].certain;
            if report.given.is_none() {
                self.void = self
                    .void
                    .or(self.all(Told::Given(Access::ImportedBytes)).and(own));
            }

            let has_erased = !exists && !own.and(self.completed).is_empty();
            self.known[*site] = if report.given.is_some() || has_erased {
                let certain = if is_managed { all.certain } else { own };
                Knowledge { certain, ..all }
            } else {
                // A site without a copy may still know that the key was deleted, or that a grant has ended.
                let (certain, possible) = (Calls::default(), all.possible.and(lasting));
                Knowledge { certain, possible }
            };

            for told in &report.listed {
                self.listed = self.listed.or(self.all(*told).and(all.possible));
            }
        }
    }

    /// Records that the longest waiting period passes.
    pub fn wait(&mut self) {
        for known in &self.known {
            self.completed = self.completed.or(self.deletions(*known));
        }

        let surviving = self.surviving();
        if !self.deletions(surviving).is_empty() {
            let made = Calls::first(self.calls.len());
            self.void = self.void.or(made.without(surviving.certain));
        }
    }

    /// Judges the reports of all sites, which must have converged.
    pub fn judge(&self, reports: &[(usize, Report)]) -> Result<(), Violation> {
        let reports = Vec::from_iter(reports.iter().map(|(_, report)| report));
        if reports.iter().any(|report| report.is_fenced) {
            return Err(Violation::IsStuck("a site stays fenced"));
        }

        let exists = given_by(Access::Existence, &reports).contains(&true);
        if !exists && !self.deletions(self.surviving()).and(self.completed).is_empty() {
            return Ok(());
        }

        self.check_materials(&reports)?;
        for access in [Access::Existence, Access::Use, Access::ImportedBytes] {
            self.check_revocations(access, &reports)?;
            self.check_access(access, &reports)?;
        }

        if exists && !reports.iter().any(|report| report.accepts_changes) {
            return Err(Violation::IsStuck("no site accepts changes"));
        }
        Ok(())
    }

    fn check_materials(&self, reports: &[&Report]) -> Result<(), Violation> {
        let copies = Vec::from_iter(reports.iter().filter(|report| report.given.is_some()));
        let is_lost = |call: usize| match self.calls[call].told {
            Told::Encrypted(material) => {
                copies.is_empty() || copies.iter().any(|copy| !copy.materials.contains(&material))
            }
            Told::Revoked(_) | Told::Given(_) => false,
        };

        if self.surviving().certain.iter().any(is_lost) {
            return Err(Violation::KeyIsLost);
        }
        Ok(())
    }

    fn check_revocations(&self, access: Access, reports: &[&Report]) -> Result<(), Violation> {
        let surviving = self.surviving();
        let unlisted = self
            .all(Told::Revoked(access))
            .and(surviving.certain)
            .without(self.listed);
        let gifts = self.all(Told::Given(access)).and(surviving.possible);
        let reversed = gifts.iter().map(|call| self.calls[call].knew.possible);

        let standing = reversed.fold(unlisted, Calls::without);
        if !standing.is_empty() && given_by(access, reports).contains(&true) {
            return Err(Violation::RevocationIsUndone(access));
        }
        Ok(())
    }

    fn check_access(&self, access: Access, reports: &[&Report]) -> Result<(), Violation> {
        let (surviving, mut given) = (self.surviving(), given_by(access, reports));
        if access == Access::ImportedBytes {
            given = vec![given.contains(&true)];
        }

        let revocations = self.all(Told::Revoked(access)).and(surviving.possible);
        let gifts = self
            .all(Told::Given(access))
            .and(surviving.certain)
            .without(self.void);

        // Only the newest of the informed calls counts, because a review lists the outcome and not each step to it.
        let is_informed = |call: &usize| revocations.without(self.calls[*call].knew.certain).is_empty();
        let promised = gifts.iter().filter(is_informed).last();
        let is_unlisted = promised.is_some_and(|call| self.listed.and(Calls::only(call)).is_empty());
        if is_unlisted && (given.is_empty() || given.contains(&false)) {
            return Err(Violation::AccessIsLost(access));
        }

        if given.contains(&true) && given.contains(&false) {
            return Err(Violation::IsStuck("the sites disagree"));
        }
        Ok(())
    }

    /// The deletions that may be in force for someone with this knowledge.
    fn deletions(&self, known: Knowledge) -> Calls {
        let scheduled = self.all(Told::Revoked(Access::Existence)).and(known.possible);
        let cancellations = self.all(Told::Given(Access::Existence)).and(known.certain);
        let in_time = cancellations.without(self.void).iter();
        in_time
            .map(|call| self.calls[call].knew.certain)
            .fold(scheduled, Calls::without)
    }

    fn surviving(&self) -> Knowledge {
        let all = self
            .known
            .iter()
            .copied()
            .fold(Knowledge::default(), Knowledge::or);
        Knowledge {
            certain: all.certain.without(self.excused),
            ..all
        }
    }

    fn encryptions(&self) -> Calls {
        self.matching(|told| matches!(told, Told::Encrypted(_)))
    }

    fn all(&self, told: Told) -> Calls {
        self.matching(|other| other == told)
    }

    fn matching(&self, matches: impl Fn(Told) -> bool) -> Calls {
        let calls = (0..self.calls.len()).filter(|call| matches(self.calls[*call].told));
        calls.map(Calls::only).fold(Calls::default(), Calls::or)
    }
}

/// Whether each site that has the subject gives the access.
fn given_by(access: Access, reports: &[&Report]) -> Vec<bool> {
    let copies = reports.iter().filter_map(|report| report.given.as_ref());
    copies.map(|given| given.contains(&access)).collect()
}
