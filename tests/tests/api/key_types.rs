//! Checks every combination of key spec, usage, algorithm, operation and key state, with the exact error for
//! each invalid one. Also covers the error details that clients rely on, dry runs, multi-Region keys of every
//! spec, and GetKeyLastUsage.

mod algorithms;
pub(crate) mod attempts;
mod creation;
mod details;
mod dry_run;
mod last_usage;
mod multi_region;
mod states;
mod usages;

use crate::support::any_kms;
use crate::support::calls::{create, key_of};
use crate::support::service_model::SPECS;
use anyhow::Context;
use attempts::Subject;
use kms_proto::kms::v1::CreateKeyRequest;
use kms_tests::client::Kms;
use kms_tests::test_cluster::TestCluster;

const REGION: &str = "us-east-1";
const OTHER: &str = "eu-west-1";

/// The keys that all scenarios share: one multi-Region key for each spec and usage. Their state never
/// changes.
struct Keys {
    cluster: TestCluster,
    subjects: Vec<Subject>,
}

impl Keys {
    /// Creates a key for each spec and usage that the service model allows.
    async fn make(cluster: TestCluster) -> anyhow::Result<Self> {
        let mut kms = any_kms(&cluster, REGION)?;
        let mut subjects = Vec::new();
        for (spec, usages) in SPECS {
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
        any_kms(&self.cluster, OTHER)
    }

    fn with_usage(&self, usage: &str) -> impl Iterator<Item = &Subject> {
        self.subjects.iter().filter(move |s| s.key.key_usage == usage)
    }

    fn with_spec(&self, spec: &str, usage: &str) -> anyhow::Result<&Subject> {
        let found = self.with_usage(usage).find(|s| s.key.key_spec == spec);
        found.with_context(|| format!("no key of {spec} for {usage}"))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_key_type_follows_the_service_model() -> anyhow::Result<()> {
    let cluster = TestCluster::start_with("key-types", &[REGION, OTHER], 3, |plan| {
        plan.regions.insert(OTHER.to_owned(), [1].into());
    })
    .await?;
    let keys = Keys::make(cluster).await?;
    let used = last_usage::serving_node_reports_a_use_immediately(&keys).await?;

    creation::every_spec_and_usage_is_created_or_refused(&keys).await?;
    creation::metadata_lists_the_supported_algorithms(&keys)?;
    creation::unsupported_origins_and_specs_are_refused(&keys).await?;
    usages::every_operation_refuses_keys_of_other_usages(&keys).await?;
    usages::public_keys_and_rotation_depend_on_the_spec(&keys).await?;
    algorithms::every_pair_of_spec_and_signing_algorithm_signs_or_is_refused(&keys).await?;
    algorithms::every_pair_of_spec_and_other_algorithm_works_or_is_refused(&keys).await?;
    algorithms::every_pair_of_algorithm_and_message_type_signs_or_is_refused(&keys).await?;
    states::every_operation_refuses_keys_in_other_states(&keys).await?;
    dry_run::dry_run_validates_every_operation_without_effect(&keys).await?;

    details::failures_of_cryptography_carry_no_message(&keys).await?;
    details::decrypt_with_wrong_key_gives_incorrect_key(&keys).await?;
    details::verify_succeeds_or_returns_an_error(&keys).await?;
    details::wrong_digest_length_error_names_the_algorithm(&keys).await?;
    details::decrypt_returns_the_material_id(&keys).await?;
    details::long_oaep_plaintext_error_names_the_limit(&keys).await?;
    details::number_of_bytes_and_key_spec_exclude_each_other(&keys).await?;
    details::invalid_public_key_gives_a_validation_error(&keys).await?;

    multi_region::replicas_of_every_spec_interoperate(&keys).await?;
    last_usage::every_tracked_operation_is_recorded(&keys).await?;
    last_usage::other_nodes_report_a_use_after_the_next_flush(&keys, &used).await?;
    keys.cluster.passed();
    Ok(())
}
