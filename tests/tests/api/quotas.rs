//! Limits on counts and lengths, tested at the limit and just above it.

use super::limits::refused;
use super::{REGION, on_one_node};
use kms_harness::calls::{CALL, create_key};
use kms_harness::client::{Kms, exception};
use kms_harness::cluster::{ACCOUNT, Plan};
use kms_harness::every_operation::{key, tag};
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_proto::kms::v1::*;
use tonic::Code;

fn alias(run: &str, number: usize) -> String {
    format!("alias/{run}-{number:02}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_has_at_most_50_aliases() -> anyhow::Result<()> {
    on_one_node(aliases).await
}

/// A key has at most 50 aliases, whether they come from CreateAlias or UpdateAlias.
pub(super) async fn aliases(kms: &mut Kms) -> anyhow::Result<()> {
    let id = create_key(kms, false).await?;
    let other = create_key(kms, false).await?;
    let run = uuid::Uuid::new_v4().to_string();
    let create = |number: usize, target: &str| CreateAliasRequest {
        alias_name: alias(&run, number),
        target_key_id: key(target),
    };
    for number in 0..50 {
        kms.create_alias(within(create(number, &id), CALL)).await?;
    }
    assert_eq!(
        refused!(kms, create_alias, create(50, &id)),
        "LimitExceededException"
    );
    assert_eq!(
        refused!(kms, create_alias, create(0, &id)),
        "AlreadyExistsException"
    );
    kms.create_alias(within(create(51, &other), CALL)).await?;
    let update = UpdateAliasRequest {
        alias_name: alias(&run, 51),
        target_key_id: key(&id),
    };
    assert_eq!(refused!(kms, update_alias, update), "LimitExceededException");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn number_and_length_of_tags_are_limited() -> anyhow::Result<()> {
    on_one_node(tags).await
}

/// A key has at most 50 tags across requests. A tag key has at most 128 characters, and a value 256.
pub(super) async fn tags(kms: &mut Kms) -> anyhow::Result<()> {
    let id = create_key(kms, false).await?;
    let request = |tags: Vec<Tag>| TagResourceRequest {
        key_id: key(&id),
        tags,
    };
    let numbered = |numbers: std::ops::Range<usize>| numbers.map(|n| tag(&format!("tag-{n}"))).collect();
    kms.tag_resource(within(request(numbered(0..50)), CALL)).await?;
    assert_eq!(
        refused!(kms, tag_resource, request(numbered(50..51))),
        "TagException"
    );
    // Overwriting an existing tag does not count toward the limit.
    kms.tag_resource(within(request(numbered(49..50)), CALL)).await?;
    assert_eq!(
        refused!(kms, tag_resource, request(numbered(0..51))),
        "TagException"
    );
    let id = create_key(kms, false).await?;
    let sized = |key_chars: usize, value_chars: usize| TagResourceRequest {
        key_id: key(&id),
        tags: vec![Tag {
            tag_key: "k".repeat(key_chars),
            tag_value: "v".repeat(value_chars),
        }],
    };
    kms.tag_resource(within(sized(128, 256), CALL)).await?;
    for (key_chars, value_chars) in [(129, 1), (1, 257), (0, 1)] {
        let actual = refused!(kms, tag_resource, sized(key_chars, value_chars));
        assert!(
            actual == "TagException" || actual == "ValidationException",
            "{key_chars} and {value_chars}: {actual}"
        );
    }
    let untag = UntagResourceRequest {
        key_id: key(&id),
        tag_keys: (0..51).map(|n| format!("tag-{n}")).collect(),
    };
    let actual = refused!(kms, untag_resource, untag);
    assert!(
        actual == "TagException" || actual == "ValidationException",
        "51 tag keys: {actual}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policy_and_description_are_limited_in_size() -> anyhow::Result<()> {
    on_one_node(long_texts).await
}

/// The limits are 8,192 characters for a description, 72 KiB for description and tags together, and 32 KiB
/// for a policy.
pub(super) async fn long_texts(kms: &mut Kms) -> anyhow::Result<()> {
    let of_bytes = |bytes: usize| {
        let policy = format!(
            r#"{{"Statement":{{"Effect":"Allow","Principal":{{"AWS":"{ACCOUNT}"}},"Action":"kms:*","Resource":"*"}}}}"#
        );
        CreateKeyRequest {
            policy: Some(policy.clone() + &" ".repeat(bytes - policy.len())),
            ..Default::default()
        }
    };
    kms.create_key(within(of_bytes(32_768), CALL)).await?;
    for bytes in [32_769, 100_000] {
        assert_eq!(
            refused!(kms, create_key, of_bytes(bytes)),
            "LimitExceededException"
        );
    }
    // The description (8,192 four-byte characters) and the tags are each valid, but too large together.
    let described = CreateKeyRequest {
        description: Some("\u{20000}".repeat(8_192)),
        ..Default::default()
    };
    kms.create_key(within(described.clone(), CALL)).await?;
    let tags: Vec<Tag> = (0..50)
        .map(|n| Tag {
            tag_key: format!("{n:02}"),
            tag_value: "\u{20000}".repeat(256),
        })
        .collect();
    let tagged = CreateKeyRequest {
        tags: tags.clone(),
        ..Default::default()
    };
    kms.create_key(within(tagged, CALL)).await?;
    let both = CreateKeyRequest { tags, ..described };
    assert_eq!(refused!(kms, create_key, both), "LimitExceededException");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_key_has_1_to_1024_bytes() -> anyhow::Result<()> {
    on_one_node(random_and_data_keys).await
}

/// A data key has 1 to 1,024 bytes.
pub(super) async fn random_and_data_keys(kms: &mut Kms) -> anyhow::Result<()> {
    let id = create_key(kms, false).await?;
    let of = |bytes: i32| GenerateDataKeyRequest {
        key_id: key(&id),
        number_of_bytes: Some(bytes),
        ..Default::default()
    };
    let largest = kms.generate_data_key(within(of(1_024), CALL)).await?.into_inner();
    assert_eq!(largest.plaintext.len(), 1_024);
    for bytes in [-1, 0, 1_025, i32::MAX] {
        assert_eq!(
            refused!(kms, generate_data_key, of(bytes)),
            "ValidationException",
            "{bytes} bytes"
        );
        let without = GenerateDataKeyWithoutPlaintextRequest {
            key_id: key(&id),
            number_of_bytes: Some(bytes),
            ..Default::default()
        };
        assert_eq!(
            refused!(kms, generate_data_key_without_plaintext, without),
            "ValidationException",
            "{bytes} bytes"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_refuse_wrong_page_sizes_and_markers() -> anyhow::Result<()> {
    on_one_node(lists).await
}

/// Checks page sizes, and markers that are invented, altered or from another listing.
pub(super) async fn lists(kms: &mut Kms) -> anyhow::Result<()> {
    let id = create_key(kms, false).await?;
    let run = uuid::Uuid::new_v4().to_string();
    let tags = vec![tag("one"), tag("two")];
    let request = TagResourceRequest {
        key_id: key(&id),
        tags,
    };
    kms.tag_resource(within(request, CALL)).await?;
    for number in 0..2 {
        let request = CreateAliasRequest {
            alias_name: alias(&run, number),
            target_key_id: key(&id),
        };
        kms.create_alias(within(request, CALL)).await?;
        let request = RotateKeyOnDemandRequest { key_id: key(&id) };
        kms.rotate_key_on_demand(within(request, CALL)).await?;
    }
    let aliases = |limit, marker| ListAliasesRequest {
        key_id: Some(key(&id)),
        limit,
        marker,
    };
    let tags = |limit, marker| ListResourceTagsRequest {
        key_id: key(&id),
        limit,
        marker,
    };
    let rotations = |limit, marker| ListKeyRotationsRequest {
        key_id: key(&id),
        limit,
        marker,
        ..Default::default()
    };
    for limit in [i32::MIN, -1, 0, 1_001, i32::MAX] {
        let actual = [
            refused!(kms, list_aliases, aliases(Some(limit), None)),
            refused!(kms, list_resource_tags, tags(Some(limit), None)),
            refused!(kms, list_key_rotations, rotations(Some(limit), None)),
        ];
        assert!(
            actual.iter().all(|actual| actual == "ValidationException"),
            "{limit}: {actual:?}"
        );
    }
    let of_aliases = kms
        .list_aliases(within(aliases(Some(1), None), CALL))
        .await?
        .into_inner();
    let of_tags = kms
        .list_resource_tags(within(tags(Some(1), None), CALL))
        .await?
        .into_inner();
    let of_rotations = kms
        .list_key_rotations(within(rotations(Some(1), None), CALL))
        .await?
        .into_inner();
    assert!(of_aliases.truncated && of_tags.truncated && of_rotations.truncated);
    let (aliases_marker, tags_marker) = (of_aliases.next_marker, of_tags.next_marker);
    let altered = tags_marker.clone().map(|marker| format!("{marker}A"));
    for marker in [Some("AAAA".to_owned()), altered, of_rotations.next_marker.clone()] {
        let actual = [
            refused!(kms, list_aliases, aliases(None, marker.clone())),
            refused!(kms, list_resource_tags, tags(None, marker.clone())),
        ];
        assert!(
            actual.iter().all(|actual| actual == "InvalidMarkerException"),
            "{marker:?}: {actual:?}"
        );
    }
    for marker in [
        Some("AAAA".to_owned()),
        aliases_marker.clone(),
        tags_marker.clone(),
    ] {
        let actual = refused!(kms, list_key_rotations, rotations(None, marker));
        assert_eq!(actual, "InvalidMarkerException");
    }
    // A valid marker continues where its page ended.
    let rest = kms
        .list_aliases(within(aliases(None, aliases_marker), CALL))
        .await?
        .into_inner();
    assert_eq!((rest.aliases.len(), rest.truncated), (1, false));
    let rest = kms
        .list_resource_tags(within(tags(None, tags_marker), CALL))
        .await?
        .into_inner();
    assert_eq!((rest.tags.len(), rest.truncated), (1, false));
    let marker = of_rotations.next_marker;
    let rest = kms
        .list_key_rotations(within(rotations(None, marker), CALL))
        .await?
        .into_inner();
    assert_eq!((rest.rotations.len(), rest.truncated), (1, false));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_or_malformed_request_id_is_refused() -> anyhow::Result<()> {
    on_one_node(request_ids).await
}

/// A request id has 1 to 128 visible ASCII characters.
pub(super) async fn request_ids(kms: &mut Kms) -> anyhow::Result<()> {
    let long = "i".repeat(128);
    let too_long = "i".repeat(129);
    for (id, fits) in [
        (long.as_str(), true),
        (too_long.as_str(), false),
        ("", false),
        ("with space", false),
    ] {
        let mut request = within(CreateKeyRequest::default(), CALL);
        let value = id.parse()?;
        request.metadata_mut().insert("amz-sdk-invocation-id", value);
        let actual = kms.create_key(request).await.map(drop);
        let actual = actual.map_err(|status| (status.code(), exception(&status)));
        let expected = if fits {
            Ok(())
        } else {
            Err((Code::InvalidArgument, "ValidationException".to_owned()))
        };
        assert_eq!(actual, expected, "{} characters", id.len());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_rotates_on_demand_at_most_25_times() -> anyhow::Result<()> {
    on_one_node(on_demand_rotations).await
}

pub(super) async fn on_demand_rotations(kms: &mut Kms) -> anyhow::Result<()> {
    let id = create_key(kms, false).await?;
    let request = RotateKeyOnDemandRequest { key_id: key(&id) };
    for _ in 0..25 {
        kms.rotate_key_on_demand(within(request.clone(), CALL)).await?;
    }
    assert_eq!(
        refused!(kms, rotate_key_on_demand, request),
        "LimitExceededException"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn configured_on_demand_rotation_limit_is_enforced() -> anyhow::Result<()> {
    let set = |plan: &mut Plan| plan.on_demand_rotations_max = Some(1);
    let cluster = TestCluster::start_with("rotations", &[REGION], 1, set).await?;
    let mut kms = cluster.kms(&NodeName::new(REGION, 1))?;
    let request = RotateKeyOnDemandRequest {
        key_id: create_key(&mut kms, false).await?,
    };
    kms.rotate_key_on_demand(within(request.clone(), CALL)).await?;
    assert_eq!(
        refused!(kms, rotate_key_on_demand, request),
        "LimitExceededException"
    );
    cluster.passed();
    Ok(())
}
