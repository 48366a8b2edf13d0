//! Importing key material: validation, wrapping, import tokens, deletion, expiry, rotation and multi-Region
//! keys.

mod expiry;
mod invalid_material;
mod materials;
mod multi_region;
mod tokens;
mod wrapping;

use crate::support::{any_kms, describe};
use kms_tests::client::Kms;
use kms_tests::interop::Peer;
use kms_tests::summary::skipped;
use kms_tests::test_cluster::TestCluster;

const REGION: &str = "us-east-1";
const OTHER: &str = "eu-west-1";

/// The cluster and the reference implementation that all scenarios share.
struct Fixture {
    cluster: TestCluster,
    /// Generates and wraps key material.
    peer: Peer,
}

impl Fixture {
    fn kms(&self) -> anyhow::Result<Kms> {
        any_kms(&self.cluster, REGION)
    }

    fn other(&self) -> anyhow::Result<Kms> {
        any_kms(&self.cluster, OTHER)
    }
}

async fn state_of(kms: &mut Kms, key_id: &str) -> anyhow::Result<String> {
    Ok(describe(kms, key_id).await?.key_state)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_material_import_follows_the_service_model() -> anyhow::Result<()> {
    let Some(peer) = Peer::start()? else {
        skipped("import", "CONCORD_PYTHON names no Python");
        return Ok(());
    };
    let cluster = TestCluster::start_with("importing", &[REGION, OTHER], 3, |plan| {
        plan.regions.insert(OTHER.to_owned(), [1].into());
    })
    .await?;
    let mut fixture = Fixture { cluster, peer };
    wrapping::symmetric_material_imports_with_every_wrapping_option(&mut fixture).await?;
    wrapping::other_specs_import_with_a_compatible_algorithm(&mut fixture).await?;
    wrapping::incompatible_algorithms_are_refused(&mut fixture).await?;
    wrapping::bad_wrapping_gives_invalid_ciphertext_without_details(&mut fixture).await?;
    invalid_material::material_of_a_wrong_length_is_refused(&mut fixture).await?;
    invalid_material::weak_and_malformed_keys_are_refused(&mut fixture).await?;
    invalid_material::keys_of_another_curve_or_size_are_refused(&mut fixture).await?;
    tokens::altered_and_foreign_tokens_are_invalid(&mut fixture).await?;
    tokens::token_allows_one_import_and_its_retries(&mut fixture).await?;
    tokens::parameters_work_on_any_node_and_survive_leader_loss(&mut fixture).await?;
    materials::deleted_material_is_restored_only_by_the_same_bytes(&mut fixture).await?;
    materials::asymmetric_and_hmac_material_cannot_be_replaced(&mut fixture).await?;
    materials::symmetric_key_rotates_to_imported_material(&mut fixture).await?;
    multi_region::each_region_imports_the_same_bytes(&mut fixture).await?;
    multi_region::rotation_waits_until_every_region_has_the_new_material(&mut fixture).await?;
    expiry::valid_to_and_the_expiration_model_must_agree(&mut fixture).await?;
    expiry::material_is_unusable_as_soon_as_it_expires(&mut fixture).await?;
    // This scenario must be last, because it advances the clocks and log time never goes back.
    expiry::expired_material_and_tokens_are_refused(&mut fixture).await?;
    fixture.cluster.passed();
    Ok(())
}
