//! The boundaries between KMIP and the AWS API, between scopes and between users, and the secrecy of values.

use super::*;
use kms_harness::calls::{any_kms, create_key, ensure_deleted, iam};
use kms_harness::canaries::Canaries;
use kms_harness::kmip::revocation_list;
use std::path::Path;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kms_keys_and_other_scopes_are_out_of_reach() -> anyhow::Result<()> {
    let cluster = start("kmip-isolation", &[REGION], 1).await?;
    let mut owner = new_client(&cluster, "orders").await?;
    let id = owner.add(register_key(&[1; 32], &[name("master")])).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let keys = [
        create_key(&mut kms, false).await?,
        create_key(&mut kms, true).await?,
    ];

    // Even a user with every permission reaches only the scope of its certificate.
    let files = issue(
        &cluster,
        ACCOUNT,
        "billing",
        &add_user(&cluster, "mighty", "*", "*")?,
    )?;
    let other = &mut Client::connect(&cluster, &cluster.nodes()[0], &files).await?;
    for foreign in keys.iter().chain([&id]) {
        for operation in [
            Get,
            GetAttributes,
            GetAttributeList,
            AddAttribute,
            ModifyAttribute,
            DeleteAttribute,
            Activate,
            Revoke,
            Destroy,
            Encrypt,
            Decrypt,
        ] {
            refused(
                other,
                on(foreign, operation, []),
                Reason::ItemNotFound,
                "has no object",
            )
            .await?;
        }
    }
    assert!(other.locate(&[]).await?.is_empty());
    other.add(create(256, &[name("master")])).await?;
    assert_eq!(owner.locate(&[]).await?, [id.as_str()]);

    for reference in [id.clone(), format!("arn:aws:kms:{REGION}:{ACCOUNT}:key/{id}")] {
        ensure_deleted(&mut kms, &reference).await?;
        macro_rules! assert_not_found {
            ($($method:ident($request:ident)),+) => {$(
                let mut request = kms_proto::kms::v1::$request::default();
                request.key_id.clone_from(&reference);
                let status = kms.$method(request).await.unwrap_err();
                assert_eq!(status.code(), tonic::Code::NotFound, "{}: {status}", stringify!($method));
            )+};
        }
        assert_not_found!(
            disable_key(DisableKeyRequest),
            schedule_key_deletion(ScheduleKeyDeletionRequest),
            rotate_key_on_demand(RotateKeyOnDemandRequest),
            get_public_key(GetPublicKeyRequest),
            list_grants(ListGrantsRequest)
        );
        let error = kms_harness::calls::encrypt(&mut kms, &reference, b"x")
            .await
            .unwrap_err();
        assert!(error.to_string().contains("does not exist"), "{error}");
    }
    let listed = kms
        .list_keys(kms_proto::kms::v1::ListKeysRequest::default())
        .await?
        .into_inner();
    assert_eq!(listed.keys.len(), keys.len(), "{listed:?}");
    assert_eq!(owner.get(&id).await?, [1; 32]);
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policies_blocks_and_revocations_apply_to_open_connections() -> anyhow::Result<()> {
    let cluster = start("kmip-access", &[REGION], 1).await?;
    let node = &cluster.nodes()[0];
    let id = new_client(&cluster, "orders")
        .await?
        .add(create(256, &[]))
        .await?;
    let get = || on(&id, Get, []);
    let user = add_user(&cluster, "reader", "kms:KmipGet", "arn:aws:kms:*:*:kmip/orders/*")?;
    for (account, scope, user, reason) in [
        ("444455556666", "orders", user.as_str(), Reason::PermissionDenied),
        (ACCOUNT, "billing", &user, Reason::PermissionDenied),
        (ACCOUNT, "orders", "reader", Reason::AuthenticationNotSuccessful),
    ] {
        let mut client = Client::connect(&cluster, node, &issue(&cluster, account, scope, user)?).await?;
        refused(&mut client, get(), reason, "").await?;
    }
    let other_ca = async {
        Client::connect(&cluster, node, &cluster.caller_files())
            .await?
            .send(get())
            .await
    };
    assert!(other_ca.await.is_err());

    let files = issue(&cluster, ACCOUNT, "orders", &user)?;
    let reader = &mut Client::connect(&cluster, node, &files).await?;
    refused(
        reader,
        on(&id, Destroy, []),
        Reason::PermissionDenied,
        "kms:KmipDestroy",
    )
    .await?;
    let arn = format!("arn:aws:iam::{ACCOUNT}:user/reader");
    cluster.kmsctl(&["blocks", "add", &arn, "--reason", "test"])?;
    refused(reader, get(), Reason::PermissionDenied, &arn).await?;
    cluster.kmsctl(&["blocks", "remove", &arn])?;
    reader.get(&id).await?;

    // A new user of the same name does not inherit the certificate.
    iam(
        &cluster,
        REGION,
        &["DeleteUserPolicy", "UserName=reader", "PolicyName=kmip"],
    )?;
    iam(&cluster, REGION, &["DeleteUser", "UserName=reader"])?;
    add_user(&cluster, "reader", "*", "*")?;
    refused(reader, get(), Reason::PermissionDenied, &user).await?;

    cluster
        .authority("kmip")?
        .revoke(&[&files], &revocation_list(&cluster))?;
    cluster.node(node).signal(nix::sys::signal::Signal::SIGHUP)?;
    let closed = tokio::time::timeout(SETTLED, tokio::io::AsyncReadExt::read_u8(&mut reader.stream)).await;
    assert!(matches!(closed, Ok(Err(_))), "the revoked connection: {closed:?}");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_are_audited_and_values_reach_no_log_or_file() -> anyhow::Result<()> {
    let cluster = TestCluster::make("kmip-secrecy", &[REGION], 1, |plan| {
        plan.log_filter = "trace".to_owned()
    })
    .await?;
    let node = &cluster.nodes()[0];
    enable(&cluster, node)?;
    cluster.bring_up().await?;
    cluster.create_administrator(ACCOUNT).await?;
    let client = &mut new_client(&cluster, "orders").await?;
    let secret: [u8; 32] = std::array::from_fn(|index| 251 - 7 * index as u8);
    let mut canaries = Canaries::default();
    canaries.add_key("a registered value", &secret);
    for register in [register_key, register_secret, register_opaque] {
        let id = client.add(register(&secret, &[])).await?;
        assert_eq!(client.get(&id).await?, secret);
    }
    refused(
        client,
        register_key(&secret[..31], &[]),
        Reason::InvalidField,
        "248",
    )
    .await?;
    let id = client.add(create(256, &[name("master")])).await?;
    canaries.add("a generated key", &client.get(&id).await?);
    numbered_batch(
        client,
        &[],
        &[
            on(&id, Activate, []),
            on(&id, Encrypt, [cbc(), tag::DATA.bytes(&secret)]),
        ],
    )
    .await?;

    let trail = cluster.kmsctl(&["audit", "search", "--lines"])?;
    let arn = format!("arn:aws:kms:{REGION}:{ACCOUNT}:kmip/orders/{id}");
    for event in ["KmipCreate", "KmipGet", "KmipActivate", "KmipEncrypt"] {
        assert!(
            trail.lines().any(|line| [event, &arn, "user/orders"]
                .iter()
                .all(|part| line.contains(part))),
            "no {event} in {trail}"
        );
    }
    assert!(trail.contains("InvalidFieldException"), "{trail}");
    assert_eq!(canaries.found_in(trail.as_bytes(), None), None);
    let metrics = kms_harness::metrics::metrics(&cluster, node)?;
    assert!(
        metrics
            .lines()
            .any(|line| line.starts_with("kms_operations_total")
                && line.contains("\"KmipGet\"")
                && line.ends_with(" 4")),
        "{metrics}"
    );
    cluster.kmsctl(&[
        "backup",
        "create",
        "--out",
        &cluster.folder().join("kmip.backup").display().to_string(),
    ])?;
    cluster.stop(node)?;
    search(cluster.folder(), &canaries)?;
    cluster.passed();
    Ok(())
}

fn search(path: &Path, canaries: &Canaries) -> anyhow::Result<()> {
    if path.is_dir() {
        for entry in path.read_dir()? {
            search(&entry?.path(), canaries)?;
        }
    } else if path.is_file() {
        assert_eq!(canaries.found_in(&std::fs::read(path)?, None), None, "{path:?}");
    }
    Ok(())
}
