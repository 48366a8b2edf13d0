//! Measures whether calls get slower with the number of a protected key's grants, or of cached keys. Both regions run
//! on this machine, and each change to a grant waits for the partner.

use crate::bench::protection::wait_for_copies;
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::scale::{processor_seconds, wait_until_idle};
use anyhow::ensure;
use kms_harness::calls::{SETTLED, create_key};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::load::each_of;
use kms_harness::names::NodeName;
use kms_harness::wait::until;
use kms_proto::kms::v1::{
    CreateGrantRequest, DisableKeyRequest, EnableKeyRequest, EncryptRequest, GrantConstraints,
    ListGrantsRequest, RevokeGrantRequest,
};
use std::time::Instant;

/// Each figure is the median of this many rounds.
const ROUNDS: usize = 5;
/// All rounds together replace fewer grants than the small key has.
const REPLACEMENTS_PER_ROUND: usize = 90;
const PAGES_PER_ROUND: usize = 1_000;
const DISABLES_PER_ROUND: usize = 200;

/// The grantee whose grants are listed. It has too few to fill a page.
const RARE_GRANTEE: &str = "arn:aws:iam::444455556666:root";
const RARE_GRANTS: usize = 10;

/// A prime that divides no number of grants, so that its multiples visit them in a scattered order.
const STRIDE: usize = 7_919;

/// The elapsed time and the processor time of both regions for one call, in milliseconds, for each round.
#[derive(Default)]
struct Costs {
    elapsed: Vec<f64>,
    processor: Vec<f64>,
}

impl Costs {
    /// Runs and records a round, which makes `calls` calls one at a time.
    async fn add_round(
        &mut self,
        cluster: &Cluster,
        calls: usize,
        round: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        let nodes = cluster.nodes();
        let used_before = processor_seconds(cluster, &nodes)?;
        let began = Instant::now();
        Box::pin(round).await?;

        let elapsed = began.elapsed().as_secs_f64();
        let used = processor_seconds(cluster, &nodes)? - used_before;
        self.elapsed.push(elapsed * 1_000.0 / calls as f64);
        self.processor.push(used * 1_000.0 / calls as f64);
        Ok(())
    }
}

/// Reports the costs of a call at two sizes. The larger size may cost at most twice as much.
fn compare(call: &str, things: &str, sizes: [usize; 2], costs: [&Costs; 2]) -> Vec<Figure> {
    let [few, many] = sizes;
    let mut figures = Vec::new();
    for (what, [with_few, with_many]) in [
        ("time", costs.map(|costs| median(&costs.elapsed))),
        ("processor time", costs.map(|costs| median(&costs.processor))),
    ] {
        let name = |size: usize| format!("{what} of {call} {size} {things}");
        figures.push(Figure::plain(name(few), with_few, "ms"));

        let figure =
            Figure::plain(name(many), with_many, "ms").by(&format!("{few} {things}"), with_many / with_few);
        figures.push(figure.ratio_must_be(Threshold::AtMost(2.0)));
    }
    figures
}

struct GrantBench<'a> {
    cluster: &'a Cluster,
    owner: &'a NodeName,
    settings: &'a Settings,
}

/// Measures a key with few grants, adds grants up to its quota, and measures it again. Then does the same for
/// the cache of key material.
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
    // Only an account that the region knows can be protected.
    cluster.create_administrator_at_home(ACCOUNT).await?;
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
    let mut figures = Box::pin(bench.measure_grants(&key)).await?;
    figures.extend(Box::pin(bench.measure_cache()).await?);
    Ok(figures)
}

impl GrantBench<'_> {
    async fn measure_grants(&self, key: &str) -> anyhow::Result<Vec<Figure>> {
        let [few, tenth, many]: [usize; 3] = if self.settings.smoke {
            [20, 30, 60]
        } else {
            [500, 5_000, 50_000]
        };

        let mut kms = self.cluster.kms(self.owner)?;
        for volume in 0..RARE_GRANTS {
            let mut request = grant_for(key, volume);
            request.grantee_principal = RARE_GRANTEE.to_owned();
            kms.create_grant(request).await?;
        }

        let mut ids = self.add_grants(key, RARE_GRANTS, few - RARE_GRANTS).await?;
        let change_among_few = self.replace_grants(key, &mut ids).await?;

        ids.extend(self.add_grants(key, few, tenth - few).await?);
        let page_of_tenth = self.list_rare_grants(key).await?;

        ids.extend(self.add_grants(key, tenth, many - tenth).await?);
        let page_of_many = self.list_rare_grants(key).await?;
        let change_among_many = self.replace_grants(key, &mut ids).await?;

        let changes = [&change_among_few, &change_among_many];
        let mut figures = compare("a change to one of", "grants", [few, many], changes);
        let pages = [&page_of_tenth, &page_of_many];
        figures.extend(compare(
            "ListGrants by grantee among",
            "grants",
            [tenth, many],
            pages,
        ));
        Ok(figures)
    }

    /// Uses the partner, whose own keys are not protected. Both sizes fit into the default cache.
    async fn measure_cache(&self) -> anyhow::Result<Vec<Figure>> {
        let [few, many]: [usize; 2] = if self.settings.smoke {
            [2, 20]
        } else {
            [900, 9_000]
        };
        let node = self.cluster.leader(&self.cluster.regions()[1]).await?;
        let key = create_key(&mut self.cluster.kms(&node)?, false).await?;

        let mut keys = self.create_keys(&node, few).await?;
        self.fill_cache(&node, &keys).await?;
        let with_few = self.disable_and_enable(&node, &key).await?;

        keys.extend(self.create_keys(&node, many - few).await?);
        self.fill_cache(&node, &keys).await?;
        let with_many = self.disable_and_enable(&node, &key).await?;

        let costs = [&with_few, &with_many];
        Ok(compare(
            "DisableKey or EnableKey with",
            "cached keys",
            [few, many],
            costs,
        ))
    }

    fn calls_per_round(&self, in_full_run: usize) -> usize {
        if self.settings.smoke { 2 } else { in_full_run }
    }

    async fn rest(&self) -> anyhow::Result<()> {
        if !self.settings.smoke {
            for region in self.cluster.regions() {
                wait_until_idle(self.cluster, region).await?;
            }
        }
        Ok(())
    }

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
        self.rest().await?;
        Ok(ids)
    }

    /// Revokes grants and creates them again.
    async fn replace_grants(&self, key: &str, ids: &mut [String]) -> anyhow::Result<Costs> {
        let replacements = self.calls_per_round(REPLACEMENTS_PER_ROUND);
        let mut kms = self.cluster.kms(self.owner)?;

        let mut costs = Costs::default();
        for first in (0..ROUNDS).map(|round| round * replacements) {
            let round = async {
                for number in first..first + replacements {
                    let volume = number * STRIDE % ids.len();
                    let revocation = RevokeGrantRequest {
                        key_id: key.to_owned(),
                        grant_id: ids[volume].clone(),
                        ..Default::default()
                    };
                    kms.revoke_grant(revocation).await?;

                    let created = kms.create_grant(grant_for(key, volume)).await?;
                    ids[volume] = created.into_inner().grant_id;
                }
                anyhow::Ok(())
            };
            costs.add_round(self.cluster, 2 * replacements, round).await?;
        }
        Ok(costs)
    }

    async fn list_rare_grants(&self, key: &str) -> anyhow::Result<Costs> {
        let pages = self.calls_per_round(PAGES_PER_ROUND);
        let mut kms = self.cluster.kms(self.owner)?;
        let request = ListGrantsRequest {
            key_id: key.to_owned(),
            grantee_principal: Some(RARE_GRANTEE.to_owned()),
            ..Default::default()
        };

        let mut costs = Costs::default();
        for _ in 0..ROUNDS {
            let round = async {
                for _ in 0..pages {
                    let listed = kms.list_grants(request.clone()).await?.into_inner().grants.len();
                    ensure!(listed == RARE_GRANTS, "ListGrants returned {listed} grants");
                }
                anyhow::Ok(())
            };
            costs.add_round(self.cluster, pages, round).await?;
        }
        Ok(costs)
    }

    async fn create_keys(&self, node: &NodeName, count: usize) -> anyhow::Result<Vec<String>> {
        let kms = self.cluster.kms(node)?;
        each_of(count as u64, |_| {
            let mut kms = kms.clone();
            async move { create_key(&mut kms, false).await }
        })
        .await
    }

    /// Encrypts with each key, so that the node caches its material.
    async fn fill_cache(&self, node: &NodeName, keys: &[String]) -> anyhow::Result<()> {
        let kms = self.cluster.kms(node)?;
        each_of(keys.len() as u64, |number| {
            let request = EncryptRequest {
                key_id: keys[number].clone(),
                plaintext: vec![0; 32],
                ..Default::default()
            };
            let mut kms = kms.clone();
            async move { Ok(kms.encrypt(request).await.map(drop)?) }
        })
        .await?;

        self.rest().await
    }

    async fn disable_and_enable(&self, node: &NodeName, key: &str) -> anyhow::Result<Costs> {
        let disables = self.calls_per_round(DISABLES_PER_ROUND);
        let mut kms = self.cluster.kms(node)?;

        let mut costs = Costs::default();
        for _ in 0..ROUNDS {
            let round = async {
                for _ in 0..disables {
                    kms.disable_key(DisableKeyRequest {
                        key_id: key.to_owned(),
                    })
                    .await?;
                    kms.enable_key(EnableKeyRequest {
                        key_id: key.to_owned(),
                    })
                    .await?;
                }
                anyhow::Ok(())
            };
            costs.add_round(self.cluster, 2 * disables, round).await?;
        }
        Ok(costs)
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
