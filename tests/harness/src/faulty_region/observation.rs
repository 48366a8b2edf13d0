//! Observes what the nodes of a region do during a fault.
//!
//! Each node receives a *round* of calls at a fixed rate: `/readyz`, and then an Encrypt and a change. Rounds
//! overlap, so that a call that hangs does not hide a recovery.

use super::{FaultyRegion, Trial};
use crate::client::Kms;
use crate::health::Probe;
use crate::ledger::{encrypt, update_description};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const ROUND_INTERVAL: Duration = Duration::from_millis(200);

/// The shortest observation. It is longer than a node takes to become unready, so that a late effect of the
/// fault is seen.
const OBSERVED_MIN: Duration = Duration::from_millis(3_200);

/// The time limits of an observation.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The deadline of each call.
    pub call: Duration,
    /// How long a majority must keep serving.
    pub stable: Duration,
    /// When the observation ends even though the region has not settled.
    pub total: Duration,
}

/// The behavior of the nodes during one fault.
#[derive(Debug, Clone, Copy)]
pub struct Observation {
    /// The time until all nodes of one majority served and kept serving. `None` if they never did.
    pub served_after: Option<Duration>,
    /// The longest time for which a node that did not recover was still ready although its calls failed.
    pub unready_after: Option<Duration>,
    /// The longest time that an unready node took to fail a call.
    pub held_for: Option<Duration>,
}

/// A completed round. Its times count from the start of the fault.
#[derive(Debug, Clone, Copy)]
struct Round {
    began: Duration,
    ended: Duration,
    is_unready: bool,
    served: bool,
}

/// The rounds of one node, in the order of their start. A running round is `None`.
#[derive(Debug, Clone, Default)]
struct Rounds(Vec<Option<Round>>);

impl Rounds {
    /// Returns the last completed round and all earlier ones, newest first.
    fn newest_first(&self) -> impl Iterator<Item = Option<Round>> {
        self.0.iter().rev().copied().skip_while(Option::is_none)
    }

    fn last(&self) -> Option<Round> {
        self.newest_first().next()?
    }

    /// Returns the time of the first response since which every round has succeeded.
    fn serving_since(&self) -> Option<Duration> {
        let served = self
            .newest_first()
            .map_while(|round| round.filter(|round| round.served));
        served.map(|round| round.ended).min()
    }

    /// Returns how long the node remained ready after its calls began to fail, or `None` if it serves.
    fn unready_after(&self) -> Option<Duration> {
        let failed: Vec<Round> = self
            .newest_first()
            .flatten()
            .take_while(|round| !round.served)
            .collect();
        let unready = failed.iter().take_while(|round| round.is_unready).last();
        Some(
            unready
                .or(failed.first())?
                .began
                .saturating_sub(failed.last()?.began),
        )
    }

    /// Returns whether the node has been observed for long enough, and either serves or admits that it does
    /// not.
    fn is_settled(&self) -> bool {
        self.last()
            .is_some_and(|round| round.began >= OBSERVED_MIN && (round.served || round.is_unready))
    }
}

/// Returns the time since which all nodes of `majority` have served, if they have done so for `stable`.
fn serving_since(rounds: &[Rounds], majority: &[usize], stable: Duration) -> Option<Duration> {
    let (mut since, mut until) = (Duration::ZERO, Duration::MAX);
    for node in majority {
        since = since.max(rounds[*node].serving_since()?);
        until = until.min(rounds[*node].last()?.began);
    }
    (until >= since + stable).then_some(since)
}

impl FaultyRegion {
    /// Observes a fault that has just begun, until one of `majorities` serves and every other node serves or
    /// is unready. A majority lists positions in the trial's nodes. Meanwhile, disables a key as early as
    /// possible, and then tries it on every node.
    ///
    /// # Errors
    /// Fails if a node encrypts with the disabled key.
    pub async fn observe(
        &self,
        trial: &Trial,
        majorities: &[Vec<usize>],
        limits: Limits,
    ) -> anyhow::Result<Observation> {
        let (revocation, mut revoking) = (trial.revocation.clone(), JoinSet::new());
        revoking.spawn(async move {
            revocation.disable(limits.call).await;
            revocation.count_uses(limits.call).await
        });
        let observation = self.send_rounds(trial, majorities, limits).await?;
        let revoked = match observation.served_after {
            Some(_) => tokio::time::timeout(limits.total, revoking.join_next()).await?,
            None => revoking.try_join_next(),
        };
        if let Some(early_uses) = revoked {
            let uses = early_uses? + trial.revocation.count_uses(limits.call).await;
            anyhow::ensure!(
                uses == 0,
                "Encrypt succeeded {uses} times after DisableKey had returned"
            );
        }
        Ok(observation)
    }

    async fn send_rounds(
        &self,
        trial: &Trial,
        majorities: &[Vec<usize>],
        limits: Limits,
    ) -> anyhow::Result<Observation> {
        let start = Instant::now();
        let mut targets = Vec::new();
        for node in &trial.nodes {
            targets.push((self.cluster.kms(node)?, Probe::of(&self.cluster, node)));
        }
        let (mut rounds, mut running) = (vec![Rounds::default(); targets.len()], JoinSet::new());
        loop {
            for (node, (kms, probe)) in targets.iter().enumerate() {
                let number = rounds[node].0.len();
                rounds[node].0.push(None);
                let round = send_round(kms.clone(), *probe, self.key_id.clone(), start, limits.call);
                running.spawn(async move { (node, number, round.await) });
            }
            tokio::time::sleep(ROUND_INTERVAL).await;
            while let Some(completed) = running.try_join_next() {
                let (node, number, round) = completed?;
                rounds[node].0[number] = Some(round);
            }
            let since = |majority: &Vec<usize>| serving_since(&rounds, majority, limits.stable);
            let served_after = majorities.iter().filter_map(since).min();
            let has_recovered = served_after.is_some() || majorities.is_empty();
            if (has_recovered && rounds.iter().all(Rounds::is_settled)) || start.elapsed() > limits.total {
                let all = rounds.iter().flat_map(|rounds| rounds.0.iter().flatten());
                let rejected = all.filter(|round| round.is_unready && !round.served);
                return Ok(Observation {
                    served_after,
                    unready_after: rounds.iter().filter_map(Rounds::unready_after).max(),
                    held_for: rejected.map(|round| round.ended - round.began).max(),
                });
            }
        }
    }
}

async fn send_round(kms: Kms, probe: Probe, key_id: String, start: Instant, within: Duration) -> Round {
    let is_unready = probe.is_ready(within).await != Some(true);
    let began = start.elapsed();
    let (encrypted, changed) = tokio::join!(
        encrypt(kms.clone(), key_id.clone(), within),
        update_description(kms, key_id, within)
    );
    Round {
        began,
        ended: start.elapsed(),
        is_unready,
        served: encrypted.is_ok() && changed.is_ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds one round per second: `s` served, `f` failed while ready, `u` failed while unready, `.`
    /// running.
    fn rounds(text: &str) -> Rounds {
        let round = |(second, letter)| {
            let began = Duration::from_secs(second);
            (letter != '.').then_some(Round {
                began,
                ended: began,
                is_unready: letter == 'u',
                served: letter == 's',
            })
        };
        Rounds((0..).zip(text.chars()).map(round).collect())
    }

    #[test]
    fn majority_serves_since_the_last_failure_of_any_node() {
        let since = |other| {
            let both = [rounds("fssssss"), rounds(other)];
            serving_since(&both, &[0, 1], Duration::from_secs(2)).map(|time| time.as_secs())
        };
        assert_eq!(since("sssssss"), Some(1));
        assert_eq!(since("ssfsss."), Some(3));
        assert_eq!(since("ss.ssss"), Some(3));
        assert_eq!(since("ssssfss"), None);
        assert_eq!(since("ssssssf"), None);
    }

    #[test]
    fn time_until_unready_counts_from_the_first_failure() {
        let after = |text| rounds(text).unready_after().map(|time| time.as_secs());
        assert_eq!(after("sfffuu"), Some(3));
        assert_eq!(after("ffffff"), Some(5));
        assert_eq!(after("fffus"), None);
    }
}
