//! The admin API's checks of a proposal against the [`Standing`] of the members. They are here so that a test can apply
//! them to every plan.

use kms_proto::admin::v1::PeerHealth;
use kms_proto::floor::upgrade_step;

use crate::standing::{LinkState, NoVote, Standing};

/// A proposal to declare regions lost, or to readmit one.
#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::struct_excessive_bools)]
pub struct LossProposal<'a> {
    /// The regions that the request names.
    pub named: &'a [String],
    /// The number of the council's members, including the proposer.
    pub members: usize,
    /// Whether a named region may be working.
    pub although_it_answers: bool,
    /// Whether two operators decide in place of a majority.
    pub breaks_glass: bool,
    /// Whether a named region has conflicting resolutions, which only break-glass overrides.
    pub has_split_brain: bool,
    /// Whether one of two members retires, which needs no majority of the rest.
    pub retires_one_of_two: bool,
}

impl LossProposal<'_> {
    /// Checks the proposal against the proposer's view of its `peers`.
    ///
    /// # Errors
    /// Returns the refusal, as a message for operators.
    pub fn check(&self, peers: &[PeerHealth]) -> Result<(), String> {
        let (named, others): (Vec<_>, Vec<_>) =
            peers.iter().partition(|peer| self.named.contains(&peer.region));

        let working = named.iter().find(|peer| Standing::of(peer).works());
        if let Some(peer) = working.filter(|_| !self.although_it_answers) {
            return Err(match too_old(peer) {
                Some(too_old) => format!("{too_old}. To declare it lost anyway, pass --although-it-answers"),
                None => format!(
                    "{} is reachable: move its keys with `kmsctl promote`, or pass --although-it-answers",
                    peer.region
                ),
            });
        }

        let survivors = Vec::from_iter(
            others
                .into_iter()
                .filter(|peer| peer.council_member && !peer.lost),
        );
        if self.breaks_glass {
            return self.check_break_glass_is_needed(&survivors);
        }

        // Such a member could neither vote nor yield its copies. One that does not respond shows when it is asked.
        for peer in &survivors {
            let standing = Standing::of(peer);
            if let Some(no_vote) = standing.no_vote.filter(|_| standing.is_running) {
                return Err(too_old(peer).unwrap_or_else(|| {
                    format!(
                        "{} {}: repair that, or declare it lost too",
                        peer.region,
                        no_vote.phrase()
                    )
                }));
            }
        }

        let is_lost =
            |peer: &&PeerHealth| peer.council_member && (peer.lost || self.named.contains(&peer.region));
        let left = self.members.saturating_sub(peers.iter().filter(is_lost).count());
        if left * 2 <= self.members && !self.retires_one_of_two {
            return Err(format!(
                "only {left} of {} regions would be left, which is not a majority: wait until another region \
                 is reachable, or see --break-glass",
                self.members
            ));
        }
        Ok(())
    }

    fn check_break_glass_is_needed(&self, survivors: &[&PeerHealth]) -> Result<(), String> {
        // A member that is too old counts. Break-glass would declare it lost although it runs, and once it has been
        // upgraded, it can vote.
        let counts = |peer: &&&PeerHealth| matches!(Standing::of(peer).no_vote, None | Some(NoVote::TooOld));
        let voters = Vec::from_iter(survivors.iter().filter(counts));
        if (voters.len() + 1) * 2 <= self.members || self.has_split_brain {
            return Ok(());
        }

        let refusal = "a majority of regions is reachable: omit --break-glass";
        Err(match voters.iter().find_map(|peer| too_old(peer)) {
            Some(too_old) => format!("{refusal}. {too_old}"),
            None => refusal.to_owned(),
        })
    }
}

/// Returns the explanation for operators if a region runs, but is too old to work with this one.
pub fn too_old(peer: &PeerHealth) -> Option<String> {
    let region = &peer.region;
    (LinkState::of(peer) == LinkState::BelowFloor).then(|| {
        format!(
            "{region} is reachable, but too old to work with this region: {}",
            upgrade_step(region)
        )
    })
}

/// Checks that the restored regions may form the council again, `without` these members.
///
/// # Errors
/// Fails if a restored region is unreachable, if a site that was not restored is still running, or if a member is
/// missing and not listed. The error is a message for operators.
pub fn check_founders(peers: &[PeerHealth], without: &[String]) -> Result<(), String> {
    // A backup from before the first council cannot tell which of its peers were restored.
    let has_council = peers.iter().any(|peer| peer.council_member);

    for peer in peers.iter().filter(|peer| peer.council_member || !has_council) {
        let (region, is_listed) = (&peer.region, without.contains(&peer.region));
        let is_restored = peer.awaits_readmission || !has_council;

        // A listed region may have been recreated without a backup. A witness may still run, because it has nothing that
        // the restored regions missed.
        if is_listed && (is_restored || peer.witness) {
            continue;
        }

        let link = LinkState::of(peer);
        let refusal = match (link, is_restored) {
            (_, false) if peer.witness => {
                format!("the witness {region} was not restored: restore it too, or pass `--without {region}`")
            }
            (LinkState::Up, true) => continue,
            (LinkState::Faulty, false) if !is_listed => {
                format!(
                    "{region} was not restored yet, or is not paired again: {}",
                    peer.problem()
                )
            }
            (LinkState::Faulty | LinkState::BelowFloor, _) => peer.problem().to_owned(),
            (_, true) => format!("{region} was restored but is unreachable: wait for it"),
            (LinkState::Up, false) => format!(
                "{region} is still running and has the changes that the restored regions missed: readmit \
                 them from there, one at a time (`kmsctl --context {region} disaster readmit REGION \
                 --break-glass`)"
            ),
            (_, false) if is_listed => continue,
            (_, false) => format!(
                "{region} was not restored yet: restore it and pair it with the others, or pass \
                 `--without {region}`"
            ),
        };
        return Err(refusal);
    }
    Ok(())
}
