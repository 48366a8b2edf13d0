//! Runs the checks that depend on a key's spec with large RSA keys. The checks share these keys, because they
//! take seconds to generate.

use super::{
    Keys, LARGE_RSA, OTHER_REGION, REGION, algorithms, creation, details, dry_run, multi_region, usages,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn large_rsa_keys_follow_the_service_model() -> anyhow::Result<()> {
    let keys = Keys::in_regions(&[REGION, OTHER_REGION], &LARGE_RSA).await?;
    creation::check_metadata(&keys);
    usages::check_usages(&keys).await?;
    usages::check_public_keys_and_rotation(&keys).await?;
    algorithms::check_signing_algorithms(&keys).await?;
    algorithms::check_other_algorithms(&keys).await?;
    algorithms::check_message_types(&keys).await?;
    dry_run::check_dry_runs(&keys).await?;
    dry_run::check_failing_dry_runs(&keys).await?;
    details::check_failures_of_cryptography(&keys).await?;
    details::check_verification(&keys).await?;
    details::check_oaep_limits(&keys).await?;
    multi_region::check_replicas(&keys).await?;
    keys.cluster.passed();
    Ok(())
}
