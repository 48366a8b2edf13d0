//! Checks every combination of key spec, usage, algorithm, operation and key state, with the exact error for
//! each invalid one. Also covers the error details that clients rely on, dry runs, multi-Region keys of every
//! spec, and GetKeyLastUsage.

mod algorithms;
mod creation;
mod details;
mod dry_run;
mod large_rsa;
mod last_usage;
mod multi_region;
mod states;
mod usages;

use super::{OTHER_REGION, REGION};
use anyhow::Context;
use kms_harness::attempts::Subject;
use kms_harness::calls::any_kms;
use kms_harness::client::Kms;
use kms_harness::crypto_calls::{create, key_of};
use kms_harness::service_model::{SPECS, SYMMETRIC};
use kms_harness::test_cluster::TestCluster;
use kms_proto::kms::v1::CreateKeyRequest;

/// The specs whose keys take seconds to generate. Only the test in [`large_rsa`] creates them.
const LARGE_RSA: [&str; 2] = ["RSA_3072", "RSA_4096"];

/// Returns all specs except [`LARGE_RSA`].
fn quick_specs() -> Vec<&'static str> {
    let specs = SPECS.iter().map(|(spec, _)| *spec);
    specs.filter(|spec| !LARGE_RSA.contains(spec)).collect()
}

/// The cluster of one test, and its keys. These are multi-Region keys whose state never changes.
struct Keys {
    cluster: TestCluster,
    subjects: Vec<Subject>,
}

impl Keys {
    /// Starts one node, and creates keys as [`Keys::in_regions`] does.
    async fn of(specs: &[&str]) -> anyhow::Result<Self> {
        Self::in_regions(&[REGION], specs).await
    }

    /// Starts one node in each region. In [`REGION`], it creates a symmetric key, and a key for each usage of
    /// each of `specs`.
    async fn in_regions(regions: &[&str], specs: &[&str]) -> anyhow::Result<Self> {
        let cluster = TestCluster::start("key-types", regions, 1).await?;
        let mut kms = any_kms(&cluster, REGION)?;
        let mut subjects = Vec::new();
        let wanted = SPECS
            .iter()
            .filter(|(spec, _)| *spec == SYMMETRIC || specs.contains(spec));
        for (spec, usages) in wanted {
            for usage in *usages {
                let request = CreateKeyRequest {
                    multi_region: Some(true),
                    ..key_of(spec, usage)
                };
                let created = create(&mut kms, request).await;
                let key = created.with_context(|| format!("{spec} for {usage}"))?;
                subjects.push(Subject::of(&mut kms, key).await?);
            }
        }
        Ok(Self { cluster, subjects })
    }

    fn kms(&self) -> anyhow::Result<Kms> {
        any_kms(&self.cluster, REGION)
    }

    fn other(&self) -> anyhow::Result<Kms> {
        any_kms(&self.cluster, OTHER_REGION)
    }

    fn with_usage(&self, usage: &str) -> impl Iterator<Item = &Subject> {
        self.subjects.iter().filter(move |s| s.key.key_usage == usage)
    }

    fn with_spec(&self, spec: &str, usage: &str) -> anyhow::Result<&Subject> {
        let found = self.with_usage(usage).find(|s| s.key.key_spec == spec);
        found.with_context(|| format!("no key of {spec} for {usage}"))
    }
}
