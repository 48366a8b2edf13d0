//! An installation that release cede5b97 stopped in the middle of a disaster. The council has declared us-east-1
//! lost, and eu-west-1 has changed its protected keys. us-east-1 knows of neither.

use super::disaster::{Disaster, WITNESS};
use super::expected::{array, assert_contains, keyed_by, object, same, text};
use super::{EAST, WEST};
use anyhow::Context;
use kms_harness::calls::{SETTLED, kmsctl_json};
use kms_harness::failover::disaster;
use kms_harness::wait::until;
use serde_json::Value;

/// When the clocks resume. The disk of us-east-1 has a deletion that was due the day before, and that the
/// successor has cancelled.
const RESUMED_AT: &str = "2027-01-13T12:00:00Z";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_of_release_cede5b97_fails_back() -> anyhow::Result<()> {
    let stored = Disaster::copy("cede5b97/failover", RESUMED_AT).await?;
    let cluster = &stored.cluster;
    let unseen = &stored.expected["unseen"];

    stored.start(&[WEST, WITNESS]).await?;
    stored.check_site(WEST, "lost").await?;
    stored.check_policy(WEST, &unseen["lost"]).await?;

    // The owner learns of the failover, and the successor learns of the Deny that only the owner had.
    stored.start(&[EAST]).await?;
    until("the owner's Deny to be disputed", SETTLED, || async {
        let review = disaster(cluster, WEST, &["review"])?;
        let disputed: Vec<&Value> = array(&review["Disputes"])?
            .iter()
            .map(|row| &row["Arn"])
            .collect();
        anyhow::ensure!(disputed == [&unseen["key"]], "{review}");
        Ok(())
    })
    .await?;

    until("the keys to move back", SETTLED, || async {
        disaster(cluster, WEST, &["give-back", EAST, "--yes"])
    })
    .await?;
    stored.check_site(EAST, "returned").await?;
    stored.check_access_keys(WEST)?;

    stored.check_policy(EAST, &unseen["lost"]).await?;
    disaster(cluster, EAST, &["adopt", &text(&unseen["key"])])?;
    stored.check_policy(EAST, &unseen["returned"]).await?;
    stored.check_outcomes(EAST, "returned").await?;
    until("the status to pass", SETTLED, || async {
        cluster.kmsctl(&["status"])
    })
    .await?;

    stored.cluster.passed();
    Ok(())
}

impl Disaster {
    /// Checks the site that manages the keys. `phase` names the member of each call that has its outcome.
    async fn check_site(&self, site: &str, phase: &str) -> anyhow::Result<()> {
        self.check_outcomes(site, phase).await?;
        for (name, key) in object(&self.expected["keys"])? {
            assert_contains(name, key, &self.describe(site, key).await?)?;
        }
        self.check_access_keys(site)
    }

    async fn check_outcomes(&self, site: &str, phase: &str) -> anyhow::Result<()> {
        for call in array(&self.expected["calls"])? {
            let outcome = self.decrypt(site, call).await?;

            // The release's successor made its refusals retryable. They are now those that the owner gives.
            let is_refusal = call[phase] == "DependencyTimeoutException";
            let expected = &call[if is_refusal { "returned" } else { phase }];
            anyhow::ensure!(*expected == outcome, "{phase}: {call}: {outcome}");
        }
        Ok(())
    }

    /// Describes a key in the form of `expected`.
    async fn describe(&self, site: &str, expected: &Value) -> anyhow::Result<Value> {
        let arn = &expected["Arn"];
        let mut shown = self.read(site, "DescribeKey", arn).await?["KeyMetadata"].take();
        // The release recorded nothing else about the multi-Region key.
        if expected["MultiRegion"] == true {
            return Ok(shown);
        }

        for (member, operation, list, name) in [
            ("aliases", "ListAliases", "Aliases", "AliasName"),
            ("grants", "ListGrants", "Grants", "GrantId"),
        ] {
            let listed = self.read(site, operation, arn).await?;
            let rows = listed[list]
                .as_array()
                .with_context(|| format!("{operation}: {listed}"))?;
            shown[member] = rows.iter().map(|row| row[name].clone()).collect();
        }

        let listed = self.read(site, "ListResourceTags", arn).await?;
        let tags = array(&listed["Tags"])?.iter();
        shown["tags"] = tags
            .map(|tag| (text(&tag["TagKey"]), tag["TagValue"].clone()))
            .collect();
        Ok(shown)
    }

    fn check_access_keys(&self, site: &str) -> anyhow::Result<()> {
        let listed = kmsctl_json(&self.cluster, site, &["access-keys", "list"])?;
        let shown = keyed_by("AccessKeyId", &listed["AccessKeys"]);
        let statuses = object(&shown)?
            .iter()
            .map(|(id, key)| (id, key["Status"].clone()));
        same("access keys", &self.expected["access_keys"], &statuses.collect())
    }

    /// Checks the policy of the key that the owner changed last.
    async fn check_policy(&self, site: &str, expected: &Value) -> anyhow::Result<()> {
        let shown = self
            .read(site, "GetKeyPolicy", &self.expected["unseen"]["key"])
            .await?;
        same(
            "the policy",
            expected,
            &serde_json::from_str(&text(&shown["Policy"]))?,
        )
    }
}
