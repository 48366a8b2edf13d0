//! The scope and lifetime of import tokens.

use super::{Fixture, OTHER_REGION, REGION, state_of};
use anyhow::Context;
use kms_harness::calls::{SETTLED, create_replica, describe};
use kms_harness::crypto_calls::{create, expected_refusal, external, refusal, refused_with};
use kms_harness::imports::{import, import_request, usual_parameters};
use kms_harness::service_model::{ENCRYPT, SYMMETRIC};
use kms_harness::wait::until;
use kms_proto::kms::v1::*;

const INVALID: &str = "InvalidImportTokenException";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn altered_and_foreign_tokens_are_invalid() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let id = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?.key_id;
    let material = fixture.peer.generate(SYMMETRIC).await?.private;
    let right = import_request(&mut kms, &mut fixture.peer, &id, &material).await?;
    let with_token = |import_token: Vec<u8>| ImportKeyMaterialRequest {
        import_token,
        ..right.clone()
    };
    let token = &right.import_token;
    for at in (0..token.len()).step_by(5).chain([token.len() - 1]) {
        let mut altered = token.clone();
        altered[at] ^= 1;
        let response = import(&mut kms, with_token(altered)).await;
        assert_eq!(refused_with(response), INVALID, "byte {at} altered");
    }
    for other in [
        token[..token.len() - 1].to_vec(),
        [token.as_slice(), &[0]].concat(),
        b"token".to_vec(),
    ] {
        assert_eq!(refused_with(import(&mut kms, with_token(other)).await), INVALID);
    }
    let foreign = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?.key_id;
    let of_another_key = usual_parameters(&mut kms, &foreign).await?;
    let response = import(&mut kms, with_token(of_another_key.token)).await;
    assert_eq!(refused_with(response), INVALID, "a token of another key");

    import(&mut kms, right).await?;
    assert_eq!(state_of(&mut kms, &id).await?, "Enabled");
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_of_another_region_is_invalid() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION, OTHER_REGION], 1).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let request = CreateKeyRequest {
        multi_region: Some(true),
        ..external(SYMMETRIC, ENCRYPT)
    };
    let id = create(&mut kms, request).await?.key_id;
    let material = fixture.peer.generate(SYMMETRIC).await?.private;
    let right = import_request(&mut kms, &mut fixture.peer, &id, &material).await?;
    import(&mut kms, right.clone()).await?;
    create_replica(&fixture.cluster, REGION, OTHER_REGION, &id).await?;
    until("the replica to await its material", SETTLED, || async {
        let state = describe(&mut fixture.other()?, &id).await?.key_state;
        anyhow::ensure!(state == "PendingImport", "it is {state}");
        Ok(())
    })
    .await?;
    let of_another_region = usual_parameters(&mut fixture.other()?, &id).await?;
    let request = ImportKeyMaterialRequest {
        import_token: of_another_region.token,
        ..right
    };
    let response = import(&mut kms, request).await;
    assert_eq!(refused_with(response), INVALID, "a token of another region");
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_allows_one_import_and_its_retries() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 3).await? else {
        return Ok(());
    };
    let mut kms = fixture.kms()?;
    let id = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?.key_id;
    let material = fixture.peer.generate(SYMMETRIC).await?.private;
    let parameters = usual_parameters(&mut kms, &id).await?;
    let request = parameters.request(&mut fixture.peer, &material).await?;
    let first = import(&mut kms, request.clone()).await?;
    for node in fixture.cluster.nodes_of(REGION) {
        let again = import(&mut fixture.cluster.kms(&node)?, request.clone()).await?;
        assert_eq!(again, first, "the same request again on {node}");
    }
    let rewrapped = parameters.request(&mut fixture.peer, &material).await?;
    let response = import(&mut kms, rewrapped).await;
    let used = expected_refusal(INVALID, "The import token is not valid for this KMS key.");
    assert_eq!(refusal(response), used, "the same material, wrapped again");
    let described = ImportKeyMaterialRequest {
        key_material_description: Some("other".to_owned()),
        ..request
    };
    let response = import(&mut kms, described).await;
    assert_eq!(
        refused_with(response),
        INVALID,
        "the same material, with another description"
    );
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parameters_of_one_node_work_on_another() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 3).await? else {
        return Ok(());
    };
    let nodes = fixture.cluster.nodes_of(REGION);
    let mut kms = fixture.kms()?;
    for (issuer, used) in [(0, 1), (1, 2), (2, 0)] {
        let id = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?.key_id;
        let material = fixture.peer.generate(SYMMETRIC).await?.private;
        let mut issuer = fixture.cluster.kms(&nodes[issuer])?;
        let request = import_request(&mut issuer, &mut fixture.peer, &id, &material).await?;
        import(&mut fixture.cluster.kms(&nodes[used])?, request).await?;
    }
    fixture.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parameters_survive_the_loss_of_the_leader() -> anyhow::Result<()> {
    let Some(mut fixture) = Fixture::start(&[REGION], 3).await? else {
        return Ok(());
    };
    let nodes = fixture.cluster.nodes_of(REGION);
    let mut kms = fixture.kms()?;
    let id = create(&mut kms, external(SYMMETRIC, ENCRYPT)).await?.key_id;
    let material = fixture.peer.generate(SYMMETRIC).await?.private;
    let leader = fixture.cluster.leader(REGION).await?;
    let mut issuer = fixture.cluster.kms(&leader)?;
    let request = import_request(&mut issuer, &mut fixture.peer, &id, &material).await?;
    fixture.cluster.kill(&leader)?;
    let survivor = nodes.iter().find(|node| **node != leader);
    let mut survivor = fixture.cluster.kms(survivor.context("two nodes are left")?)?;
    until("another leader to accept the import", SETTLED, || {
        let (mut kms, request) = (survivor.clone(), request.clone());
        async move { Ok(import(&mut kms, request).await?) }
    })
    .await?;
    assert_eq!(state_of(&mut survivor, &id).await?, "Enabled");
    fixture.cluster.passed();
    Ok(())
}
