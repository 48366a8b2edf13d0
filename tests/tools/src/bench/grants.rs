//! Measures whether a change to a protected key's grants gets slower with their number. Both regions run on this
//! machine, and each change waits for the partner.

use crate::bench::protection::wait_for_copies;
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::scale::{processor_seconds, wait_until_idle};
use kms_harness::calls::{SETTLED, create_key};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::load::each_of;
use kms_harness::names::NodeName;
use kms_harness::wait::until;
use kms_proto::kms::v1::{CreateGrantRequest, GrantConstraints, RevokeGrantRequest};
use std::time::Instant;

/// The rounds of a full run. Each replaces this many grants, which together are fewer than the small key has.
const ROUNDS: usize = 5;
const REPLACEMENTS_PER_ROUND: usize = 90;

/// A prime that divides no number of grants, so that its multiples visit them in a scattered order.
const STRIDE: usize = 7_919;

/// The elapsed time and the processor time of both regions for one change, in milliseconds.
type Cost = [f64; 2];

struct GrantBench<'a> {
    cluster: &'a Cluster,
    owner: &'a NodeName,
    settings: &'a Settings,
}

/// Measures a key with few grants, adds grants up to its quota, and measures it again.
///
/// # Errors
/// Fails if a request fails.
pub async fn measure(
    cluster: &Cluster,
    owner: &NodeName,
    settings: &Settings,
) -> anyhow::Result<Vec<Figure>> {
    cluster.bring_up().await?;
    cluster.kmsctl(&["council", "form"])?;
    until("protection", SETTLED, || async {
        cluster.kmsctl(&["--context", &owner.region, "accounts", "protect", ACCOUNT])
    })
    .await?;
    let key = create_key(&mut cluster.kms(owner)?, false).await?;

    let bench = GrantBench {
        cluster,
        owner,
        settings,
    };
    let (few, many) = if settings.smoke { (10, 50) } else { (500, 50_000) };
    let mut ids = bench.add_grants(&key, 0, few).await?;
    let with_few = bench.replace_grants(&key, &mut ids).await?;
    ids.extend(bench.add_grants(&key, few, many - few).await?);
    let with_many = bench.replace_grants(&key, &mut ids).await?;

    let mut figures = Vec::new();
    for (index, what) in ["time", "processor time"].into_iter().enumerate() {
        let name = |grants| format!("{what} of a change to one of {grants} grants");
        figures.push(Figure::plain(name(few), with_few[index], "ms"));

        let ratio = with_many[index] / with_few[index];
        let figure = Figure::plain(name(many), with_many[index], "ms").by(&format!("{few} grants"), ratio);
        figures.push(figure.ratio_must_be(Threshold::AtMost(2.0)));
    }
    Ok(figures)
}

impl GrantBench<'_> {
    /// Creates one grant for each of `count` volumes, and returns their ids.
    async fn add_grants(&self, key: &str, first_volume: usize, count: usize) -> anyhow::Result<Vec<String>> {
        let kms = self.cluster.kms(self.owner)?;
        let ids = each_of(count as u64, |number| {
            let request = grant_for(key, first_volume + number);
            let mut kms = kms.clone();
            async move { Ok(kms.create_grant(request).await?.into_inner().grant_id) }
        })
        .await?;

        wait_for_copies(self.cluster, self.owner).await?;
        if !self.settings.smoke {
            for region in self.cluster.regions() {
                wait_until_idle(self.cluster, region).await?;
            }
        }
        Ok(ids)
    }

    /// Revokes grants and creates them again, one call at a time. Returns the medians of the rounds.
    async fn replace_grants(&self, key: &str, ids: &mut [String]) -> anyhow::Result<Cost> {
        let replacements = if self.settings.smoke {
            2
        } else {
            REPLACEMENTS_PER_ROUND
        };
        let milliseconds_per_change = |seconds: f64| seconds * 1_000.0 / (2 * replacements) as f64;
        let nodes = self.cluster.nodes();
        let mut kms = self.cluster.kms(self.owner)?;

        let mut elapsed = Vec::new();
        let mut processor = Vec::new();
        for round in 0..ROUNDS {
            let used_before = processor_seconds(self.cluster, &nodes)?;
            let began = Instant::now();
            for number in round * replacements..(round + 1) * replacements {
                let volume = number * STRIDE % ids.len();
                let revocation = RevokeGrantRequest {
                    key_id: key.to_owned(),
                    grant_id: ids[volume].clone(),
                    ..Default::default()
                };
                kms.revoke_grant(revocation).await?;
                ids[volume] = kms
                    .create_grant(grant_for(key, volume))
                    .await?
                    .into_inner()
                    .grant_id;
            }

            elapsed.push(milliseconds_per_change(began.elapsed().as_secs_f64()));
            let used = processor_seconds(self.cluster, &nodes)? - used_before;
            processor.push(milliseconds_per_change(used));
        }
        Ok([median(&elapsed), median(&processor)])
    }
}

fn grant_for(key: &str, volume: usize) -> CreateGrantRequest {
    CreateGrantRequest {
        key_id: key.to_owned(),
        grantee_principal: format!("arn:aws:iam::{ACCOUNT}:root"),
        operations: vec!["Decrypt".to_owned()],
        constraints: Some(GrantConstraints {
            encryption_context_subset: [("volume".to_owned(), volume.to_string())].into(),
            ..Default::default()
        }),
        ..Default::default()
    }
}
