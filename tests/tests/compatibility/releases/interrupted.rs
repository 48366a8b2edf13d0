//! Three installations that release 162629fc left in an outage, in a failover and in a failback. Each must end as it
//! would have under that release, whether the feature level is raised before or after its recovery.

use super::disaster::{Disaster, WITNESS};
use super::expected::{array, keyed_by, object, same, text, time};
use super::{EAST, WEST, raise_level};
use anyhow::{Context, ensure};
use kms_harness::calls::{SETTLED, kmsctl_json, reported};
use kms_harness::failover::disaster;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::append_config;
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

/// A time shortly after the last of the three was stopped.
const STOPPED_AT: &str = "2027-01-10T04:00:00Z";

/// When us-east-1 returns. Its disk has deletions that were due the day before, and that must not complete.
const RETURNS_AT: &str = "2027-01-18T04:00:00Z";

/// An automatic failback waits for three delays of ten seconds, and then moves 500 keys.
const FAILED_BACK: Duration = Duration::from_secs(240);

#[derive(Clone, Copy, PartialEq)]
enum Raise {
    BeforeRecovery,
    AfterRecovery,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn outage_of_release_162629fc_ends_before_the_raise() -> anyhow::Result<()> {
    finish("outage", Raise::AfterRecovery).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn outage_of_release_162629fc_ends_after_the_raise() -> anyhow::Result<()> {
    finish("outage", Raise::BeforeRecovery).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn failover_of_release_162629fc_ends_before_the_raise() -> anyhow::Result<()> {
    finish("failover", Raise::AfterRecovery).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn failover_of_release_162629fc_ends_after_the_raise() -> anyhow::Result<()> {
    finish("failover", Raise::BeforeRecovery).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn failback_of_release_162629fc_ends_before_the_raise() -> anyhow::Result<()> {
    finish("failback", Raise::AfterRecovery).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failback_of_release_162629fc_ends_after_the_raise() -> anyhow::Result<()> {
    finish("failback", Raise::BeforeRecovery).await
}

/// The owner has its own last changes, and collects those of its partner from the witness.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn owner_of_release_162629fc_starts_with_only_the_witness() -> anyhow::Result<()> {
    for moment in ["outage", "failover"] {
        let stored = copy(moment, "").await?;
        stored.start(&[EAST, WITNESS]).await?;
        stored.await_calls(EAST, &["owner"]).await?;
        stored.cluster.passed();
    }
    Ok(())
}

/// The successor has changes that the owner lacks, and has yet to review those that only the owner has.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn owner_of_release_162629fc_does_not_take_over_from_its_successor() -> anyhow::Result<()> {
    let stored = copy("failover", "[failover]\nautomatic_after_s = 5").await?;
    stored.start(&[EAST, WITNESS]).await?;

    let owner = NodeName::new(EAST, 1);
    until("the owner to block the failover", SETTLED * 2, || async {
        let health = stored.cluster.status(&owner).await?.health.context("no health")?;
        let steps = health.automatic_failover.context("no setting")?.steps;
        let is_blocked = steps
            .iter()
            .any(|step| step.obstacle().contains("us-east-1 has not failed back"));
        ensure!(
            is_blocked && health.peers.iter().all(|peer| !peer.lost),
            "{steps:?}"
        );
        Ok(())
    })
    .await?;
    stored.cluster.passed();
    Ok(())
}

/// Creates the cluster with the release's settings, and adds `sections` to those of its sites.
async fn copy(moment: &str, sections: &str) -> anyhow::Result<Disaster> {
    let stored = Disaster::copy(&format!("162629fc/{moment}"), STOPPED_AT).await?;
    let cluster = &stored.cluster;
    let [archive, backups] = ["audit", "backups"].map(|name| cluster.folder().join(name));

    for site in [EAST, WEST] {
        let node = NodeName::new(site, 1);
        if backups.exists() {
            let stores = format!("archive = {archive:?}\n[backup]\nfolder = {backups:?}\nkeep = 3650");
            append_config(cluster, &node, &stores)?;
        }
        append_config(cluster, &node, sections)?;
    }
    Ok(stored)
}

async fn finish(moment: &str, raise: Raise) -> anyhow::Result<()> {
    let mut stored = copy(moment, "[failover]\nautomatic_after_s = 10").await?;
    let start = async |stored: &Disaster, regions: &[&str]| {
        stored.start(regions).await?;
        for region in regions.iter().filter(|_| raise == Raise::BeforeRecovery) {
            raise_level(&stored.cluster, region).await?;
        }
        anyhow::Ok(())
    };

    start(&stored, &[WEST, WITNESS]).await?;
    if moment == "outage" {
        stored.check_outage().await?;
        disaster(&stored.cluster, WEST, &["resume"])?;
    }
    if moment != "failback" {
        stored.await_calls(WEST, &["lost"]).await?;
        stored.check_plain_keys(WEST).await?;
    }

    stored.set_clocks(RETURNS_AT)?;
    start(&stored, &[EAST]).await?;
    until("the review", SETTLED, || async { stored.check_review() }).await?;
    stored.await_calls(EAST, &["returned"]).await?;
    stored.fail_back(moment == "failback").await?;

    if raise == Raise::AfterRecovery {
        for region in [EAST, WEST, WITNESS] {
            raise_level(&stored.cluster, region).await?;
        }
    }
    if moment == "outage" {
        stored.check_audit_history()?;
    }
    stored.check_each_site_alone().await?;
    stored.cluster.passed();
    Ok(())
}

impl Disaster {
    /// Checks that the release's suspension holds, and that the partner stands in meanwhile.
    async fn check_outage(&self) -> anyhow::Result<()> {
        reported(&self.cluster, "failover_paused", "suspended").await?;
        until("the parcels from the witness", SETTLED, || {
            self.check_calls(WEST, &["lost"], true)
        })
        .await?;
        self.check_plain_keys(WEST).await
    }

    /// Waits until `site` gives exactly the outcomes of the first of these phases that each call has.
    async fn await_calls(&self, site: &str, phases: &[&str]) -> anyhow::Result<()> {
        let is_lenient = phases == ["returned"];
        until(&format!("the outcomes {phases:?} at {site}"), SETTLED, || {
            self.check_calls(site, phases, is_lenient)
        })
        .await
    }

    /// With `is_lenient`, any refusal can replace another, as at a site that does not manage the keys.
    async fn check_calls(&self, site: &str, phases: &[&str], is_lenient: bool) -> anyhow::Result<()> {
        let mut differences = Vec::new();
        for call in array(&self.expected["calls"])? {
            let Some((phase, expected)) = phases.iter().find_map(|phase| Some((*phase, call.get(phase)?)))
            else {
                continue;
            };

            // After the merge, the outcomes are those of the region that a call addresses. Two keys have no usable copy.
            let is_merged = matches!(phase, "returned" | "adopted");
            let stands_in = call["region"].as_str().unwrap_or(EAST) != site;
            if is_merged && stands_in && site == EAST {
                continue;
            }
            let lacks_copy =
                is_merged && stands_in && (call["imported"] == true || call["who"] == "unprotected");

            let outcome = self.decrypt(site, call).await?;
            let may_be_any_refusal = lacks_copy || (is_lenient && is_refusal(expected));
            let is_expected = if may_be_any_refusal {
                is_refusal(&outcome)
            } else {
                outcome == *expected
            };
            if !is_expected {
                differences.push(format!(
                    "{} by {}: {outcome}, not {expected}",
                    call["history"], call["who"]
                ));
            }
        }
        ensure!(differences.is_empty(), "{differences:#?}");
        Ok(())
    }

    /// Decrypts with every key that has no history of its own.
    async fn check_plain_keys(&self, site: &str) -> anyhow::Result<()> {
        for (key, blob) in object(&self.expected["plain"])? {
            let call = json!({ "key": key, "blob": blob, "who": "application" });
            same(site, &call["key"], &self.decrypt(site, &call).await?)?;
        }
        Ok(())
    }

    /// Checks what the two sites list together. Each item is listed where its subject is, which changes in a failback.
    fn check_review(&self) -> anyhow::Result<()> {
        let (mut disputes, mut rolled_back) = (BTreeSet::new(), BTreeSet::new());
        for site in [EAST, WEST] {
            let review = disaster(&self.cluster, site, &["review"])?;
            let rows = |name: &str| review[name].as_array().into_iter().flatten();
            disputes.extend(rows("Disputes").map(|row| [text(&row["Arn"]), text(&row["Setting"])]));
            for row in rows("Keys") {
                let name = text(&row["Key"]).replace('/', ":key/");
                rolled_back.insert(format!("arn:aws:kms:{EAST}:{name}"));
            }
        }

        same("disputes", &self.expected["disputes"], &json!(disputes))?;
        same(
            "rolled-back changes",
            &self.expected["rolled_back"],
            &json!(rolled_back),
        )
    }

    /// Makes the operator's decisions, and waits until everything is at home. Only imported material needs a command.
    async fn fail_back(&self, has_imported_material: bool) -> anyhow::Result<()> {
        let cluster = &self.cluster;

        // Each site adopts the disputes of what it manages, and fails while the other has any left.
        until("the disputes to be adopted", SETTLED, || async {
            let [west, east] = [WEST, EAST].map(|site| disaster(cluster, site, &["adopt", "--all-disputes"]));
            west.and(east)
        })
        .await?;

        if has_imported_material {
            cluster.kmsctl(&["recover", "--yes", "--move-imported-material"])?;
        }

        // The plan cannot show the end: one multi-Region key stays in it, because its copy in us-east-1 is disabled.
        until("the failback", FAILED_BACK, || async {
            let status = cluster.kmsctl(&["status"])?;
            ensure!(
                !status.contains("failover_paused") && !status.contains("failed_over"),
                "{status}"
            );
            Ok(())
        })
        .await?;
        disaster(cluster, EAST, &["discard", "--all", "--yes"]).map(drop)
    }

    /// Checks the rehearsals, and the record of the node that the release had rebuilt.
    fn check_audit_history(&self) -> anyhow::Result<()> {
        let listed = kmsctl_json(&self.cluster, EAST, &["backup", "rehearsals"])?;
        let rehearsals = keyed_by("EventId", &listed["Rehearsals"]);
        for id in array(&self.expected["rehearsals"])? {
            same(&text(id), &json!("restored"), &rehearsals[text(id)]["Outcome"])?;
        }

        for (region, writers) in object(&self.expected["rebuilds"])? {
            let search = [
                "--context",
                region,
                "audit",
                "search",
                "--local",
                "--event",
                "NodeRebuilt",
                "--lines",
            ];
            let mut found = Vec::new();
            for line in self.cluster.kmsctl(&search)?.lines() {
                found.push(serde_json::from_str::<Value>(line)?["chain"]["node"].take());
            }
            same(region, writers, &found.into())?;
        }
        Ok(())
    }

    /// Stops each site in turn, so that the other cannot forward a call to it.
    async fn check_each_site_alone(&self) -> anyhow::Result<()> {
        let cluster = &self.cluster;
        let outcomes = ["adopted", "returned"];
        disaster(cluster, EAST, &["suspend", "--for", "1h"])?;

        for (site, other) in [(EAST, WEST), (WEST, EAST)] {
            let other = NodeName::new(other, 1);
            cluster.stop(&other)?;
            self.check_calls(site, &outcomes, site == WEST).await?;
            self.check_plain_keys(site).await?;
            if site == EAST {
                self.check_owner().await?;
            }

            cluster.start(&other)?;
            cluster.region_ready(&other.region).await?;
        }
        Ok(())
    }

    /// Checks that us-east-1 can change its keys, and that no deletion has become due earlier.
    async fn check_owner(&self) -> anyhow::Result<()> {
        // Keys move in the order of their ids.
        let keys = Vec::from_iter(object(&self.expected["plain"])?.keys());
        for key in [keys.first(), keys.last()] {
            let request = json!({ "KeyId": key, "Description": "at home" });
            let response = self
                .call([EAST, EAST], "administrator", "UpdateKeyDescription", request)
                .await?;
            same("the change", &json!({}), &response)?;
        }

        for call in array(&self.expected["calls"])? {
            let Some(due) = call["due"].as_f64() else {
                continue;
            };
            let shown = kmsctl_json(&self.cluster, EAST, &["keys", "describe", &text(&call["key"])])?;
            let date = time(&shown["KeyMetadata"]["DeletionDate"]).context("no deletion date")?;
            ensure!(
                date.as_duration().as_secs_f64() + 1.0 >= due,
                "{call} is due at {date}"
            );
        }
        Ok(())
    }
}

fn is_refusal(outcome: &Value) -> bool {
    text(outcome).ends_with("Exception")
}
