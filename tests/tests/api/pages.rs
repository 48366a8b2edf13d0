//! Listings start at their marker, and searches use indexes. Neither may change what a caller gets.

use anyhow::Context;
use kms_harness::calls::{create_key, status};
use kms_harness::client::Kms;
use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::{LOST, SUCCESSOR, pair_as_stand_ins};
use kms_harness::iam_calls::{Iam, policy};
use kms_harness::metrics::gauge;
use kms_harness::test_cluster::TestCluster;
use kms_proto::admin::v1 as admin;
use kms_proto::kms::v1;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Names whose order depends on their case, and of which one begins another.
const NAMES: [&str; 6] = ["b", "A-1", "a", "Z", "PowerUser", "c"];

/// Follows the markers of a gRPC listing with pages of `limit` rows, and returns all rows.
macro_rules! all_pages {
    ($client:expr, $method:ident, $rows:ident, $limit:expr, $request:expr) => {{
        let (mut request, mut rows) = ($request, Vec::new());
        request.limit = Some($limit);
        loop {
            let page = $client.$method(request.clone()).await?.into_inner();
            rows.extend(page.$rows);
            request.marker = page.next_marker;
            if request.marker.is_none() {
                break rows;
            }
        }
    }};
}

/// Checks that pages of one row add up to a single large page, which has `count` rows.
macro_rules! assert_pages {
    ($client:expr, $method:ident, $rows:ident, $count:expr, $request:expr) => {{
        let whole = all_pages!($client, $method, $rows, 100, $request);
        assert_eq!(whole.len(), $count, stringify!($method));
        assert_eq!(all_pages!($client, $method, $rows, 1, $request), whole);
    }};
}

/// Returns the entries of every list in an IAM listing's pages.
async fn iam_pages(
    iam: &Iam,
    action: &str,
    parameters: &[(&str, &str)],
    items: &str,
) -> anyhow::Result<BTreeMap<String, Vec<Value>>> {
    let (mut lists, mut marker) = (BTreeMap::<String, Vec<Value>>::new(), None::<String>);
    loop {
        let mut parameters = [parameters, &[("MaxItems", items)]].concat();
        parameters.extend(marker.as_deref().map(|marker| ("Marker", marker)));
        let page = iam.call(action, &parameters).await?;
        for (name, list) in page.as_object().context("no object")? {
            lists
                .entry(name.clone())
                .or_default()
                .extend(list.as_array().into_iter().flatten().cloned());
        }
        marker = page["Marker"].as_str().map(str::to_owned);
        if marker.is_none() {
            lists.retain(|_, list| !list.is_empty());
            return Ok(lists);
        }
    }
}

async fn key_with_policy(kms: &mut Kms, statement: Value) -> anyhow::Result<String> {
    let account =
        json!({"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"});
    let request = v1::CreateKeyRequest {
        policy: Some(policy(&json!([account, statement]))),
        multi_region: Some(true),
        ..Default::default()
    };
    Ok(kms
        .create_key(request)
        .await?
        .into_inner()
        .key_metadata
        .context("no metadata")?
        .key_id)
}

#[tokio::test(flavor = "multi_thread")]
async fn small_pages_add_up_to_the_whole_listing() -> anyhow::Result<()> {
    let cluster = TestCluster::start("pages", &[LOST], 1).await?;
    cluster.create_administrator(ACCOUNT).await?;
    let node = &cluster.nodes()[0];
    let (mut kms, mut operator, iam) = (
        cluster.kms(node)?,
        cluster.admin(node)?,
        Iam::connect(&cluster, node)?,
    );
    // The policy check reports this statement wherever it occurs.
    let mistaken = json!({"Effect": "Allow", "Action": "kms:Decript", "Resource": "*"});
    let (shared, retiring) = (
        format!("arn:aws:iam::{ACCOUNT}:policy/b"),
        format!("arn:aws:iam::{ACCOUNT}:user/b"),
    );
    let granted = create_key(&mut kms, false).await?;
    for (number, name) in NAMES.into_iter().enumerate() {
        let user = ("UserName", name);
        iam.call(
            "CreatePolicy",
            &[("PolicyName", name), ("PolicyDocument", &policy(&mistaken))],
        )
        .await?;
        iam.call("CreateGroup", &[("GroupName", name)]).await?;
        iam.call("CreateUser", &[user]).await?;
        iam.call("CreateAccessKey", &[user]).await?;
        iam.call("AddUserToGroup", &[user, ("GroupName", "b")]).await?;
        iam.call("AttachUserPolicy", &[user, ("PolicyArn", &shared)])
            .await?;
        iam.create_role(name, &mistaken).await?;
        let mut statement = mistaken.clone();
        statement["Principal"] = json!({"AWS": ACCOUNT});
        for key_id in [granted.clone(), key_with_policy(&mut kms, statement).await?] {
            let grant = v1::CreateGrantRequest {
                key_id,
                grantee_principal: format!("arn:aws:iam::{ACCOUNT}:user/{name}"),
                retiring_principal: Some(retiring.clone()),
                operations: vec!["Decrypt".to_owned()],
                ..Default::default()
            };
            kms.create_grant(grant).await?;
        }
        let device = admin::AddKmipDeviceRequest {
            account_id: None,
            scope: "tapes".to_owned(),
            user_name: name.to_owned(),
            fingerprint: format!("{:064x}", 255 * number),
        };
        operator.add_kmip_device(device).await?;
    }
    iam.call("UpdateUser", &[("UserName", "c"), ("NewUserName", "0")])
        .await?;
    let members = &iam_pages(&iam, "GetGroup", &[("GroupName", "b")], "2").await?["Users"];
    let members: Vec<_> = members.iter().map(|user| &user["UserName"]).collect();
    assert_eq!(json!(members), json!(["0", "a", "A-1", "b", "PowerUser", "Z"]));

    // A grant is listed under its grantee's current name only.
    for (name, expected) in [("0", 1), ("c", 0), ("a", 1)] {
        let request = v1::ListGrantsRequest {
            key_id: granted.clone(),
            grantee_principal: Some(format!("arn:aws:iam::{ACCOUNT}:user/{name}")),
            ..Default::default()
        };
        let listed = kms.list_grants(request).await?.into_inner().grants;
        assert_eq!(listed.len(), expected, "{name}: {listed:?}");
    }

    let count = NAMES.len();
    for (action, parameters, least) in [
        ("ListUsers", &[][..], count),
        ("ListGroups", &[], count),
        ("ListRoles", &[], count),
        ("ListPolicies", &[], count + 1),
        ("ListPolicies", &[("OnlyAttached", "true")], 2),
        ("ListEntitiesForPolicy", &[("PolicyArn", shared.as_str())], count),
        ("GetAccountAuthorizationDetails", &[], 4 * count + 1),
        (
            "GetAccountAuthorizationDetails",
            &[("Filter.member.1", "Role")],
            count,
        ),
        ("CheckAccountPolicies", &[], 3 * count),
    ] {
        let whole = iam_pages(&iam, action, parameters, "1000").await?;
        assert!(whole.values().flatten().count() >= least, "{action}: {whole:?}");
        assert_eq!(iam_pages(&iam, action, parameters, "1").await?, whole, "{action}");
    }
    assert_pages!(kms, list_keys, keys, count + 1, v1::ListKeysRequest::default());
    let grants = v1::ListGrantsRequest {
        key_id: granted,
        ..Default::default()
    };
    assert_pages!(kms, list_grants, grants, count, grants.clone());
    let retirable = v1::ListRetirableGrantsRequest {
        retiring_principal: retiring,
        ..Default::default()
    };
    assert_pages!(kms, list_retirable_grants, grants, 2 * count, retirable.clone());
    assert_pages!(
        operator,
        describe_replication,
        keys,
        count,
        admin::DescribeReplicationRequest::default()
    );
    assert_pages!(
        operator,
        list_kmip_devices,
        devices,
        count,
        admin::ListKmipDevicesRequest::default()
    );
    cluster.create_administrator("444455556666").await?;
    assert_pages!(
        operator,
        list_accounts,
        accounts,
        2,
        admin::ListAccountsRequest::default()
    );
    let access_keys = |account: Option<&str>| admin::ListAccessKeysRequest {
        account_id: account.map(str::to_owned),
        ..Default::default()
    };
    assert_pages!(
        operator,
        list_access_keys,
        access_keys,
        count + 2,
        access_keys(None)
    );
    assert_pages!(
        operator,
        list_access_keys,
        access_keys,
        count + 1,
        access_keys(Some(ACCOUNT))
    );

    // A deleted access key still counts towards the lifetime limit.
    let created = iam.call("CreateAccessKey", &[("UserName", "a")]).await?;
    let id = created["AccessKey"]["AccessKeyId"].as_str().context("no id")?;
    iam.call("DeleteAccessKey", &[("UserName", "a"), ("AccessKeyId", id)])
        .await?;
    let used = status(&cluster, node)
        .await?
        .health
        .context("no health")?
        .identity_rows;
    let used = used
        .iter()
        .find(|used| used.kind == "access_keys")
        .context("no access keys")?;
    assert_eq!((used.rows, used.rows_max), (9, 1_000_000));
    let ratio = gauge(
        &cluster,
        node,
        "kms_identity_rows_used_ratio{kind=\"access_keys\"}",
    )?;
    assert!((ratio - 9e-6).abs() < 1e-9, "{ratio}");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn alias_index_lists_what_a_scan_finds() -> anyhow::Result<()> {
    let cluster = TestCluster::start("search-index", &[LOST], 1).await?;
    let mut kms = cluster.kms(&cluster.nodes()[0])?;
    let aliases: [&[&str]; 8] = [
        &[],
        &["b"],
        &["B"],
        &[],
        &["a", "Z"],
        &["c", "C"],
        &["a-1", "z"],
        &[],
    ];
    for (number, aliases) in aliases.into_iter().enumerate() {
        let target_key_id = create_key(&mut kms, number % 3 == 0).await?;
        for alias in aliases {
            let (alias_name, target_key_id) = (format!("alias/{alias}"), target_key_id.clone());
            kms.create_alias(v1::CreateAliasRequest {
                alias_name,
                target_key_id,
            })
            .await?;
        }
    }
    kms.delete_alias(v1::DeleteAliasRequest {
        alias_name: "alias/C".to_owned(),
    })
    .await?;
    for descending in [false, true] {
        let request = |text: Option<&str>| v1::ListKeysRequest {
            search: Some(v1::KeySearch {
                text: text.map(str::to_owned),
                descending: Some(descending),
                ..Default::default()
            }),
            ..Default::default()
        };
        // Every key id has a hyphen.
        let scanned = kms.list_keys(request(Some("-"))).await?.into_inner();
        assert_eq!(scanned.total, Some(8));
        assert_eq!(kms.list_keys(request(None)).await?.into_inner(), scanned);
        assert_eq!(all_pages!(kms, list_keys, keys, 1, request(None)), scanned.keys);
    }
    cluster.passed();
    Ok(())
}

/// The report tries a role only on the keys that it could use, but on all of those.
#[tokio::test(flavor = "multi_thread")]
async fn readiness_samples_every_way_to_reach_a_key() -> anyhow::Result<()> {
    let cluster = TestCluster::make("samples", &[LOST, SUCCESSOR], 1, |_| ()).await?;
    pair_as_stand_ins(&cluster)?;
    cluster.bring_up().await?;
    cluster.create_administrator_at_home(ACCOUNT).await?;
    let node = &cluster.nodes_of(LOST)[0];
    let (mut kms, iam) = (cluster.kms(node)?, Iam::connect(&cluster, node)?);
    let decrypt = |resource: &str| json!({"Effect": "Allow", "Action": "kms:Decrypt", "Resource": resource});
    let plain = create_key(&mut kms, true).await?;
    let mut roles = BTreeMap::new();
    for (name, statement) in [
        ("by-id", decrypt(&format!("arn:aws:kms:*:{ACCOUNT}:key/{plain}"))),
        (
            "by-wildcard",
            decrypt(&format!("arn:aws:kms:*:{ACCOUNT}:key/{}*", &plain[..20])),
        ),
        ("in-key-policy", decrypt("arn:aws:kms:*:*:key/other")),
        ("by-session", decrypt("arn:aws:kms:*:*:key/other")),
        ("by-grant", decrypt("arn:aws:kms:*:*:key/other")),
    ] {
        roles.insert(iam.create_role(name, &statement).await?, name);
    }
    let admit = |principal: Value| json!({"Effect": "Allow", "Principal": {"AWS": principal}, "Action": "kms:Decrypt", "Resource": "*"});
    let named = json!([
        format!("arn:aws:iam::{ACCOUNT}:role/in-key-policy"),
        format!("arn:aws:sts::{ACCOUNT}:assumed-role/by-session/readiness"),
    ]);
    let (guarded, open) = (
        key_with_policy(&mut kms, admit(named)).await?,
        key_with_policy(&mut kms, admit(json!("*"))).await?,
    );
    let grant = v1::CreateGrantRequest {
        key_id: guarded.clone(),
        grantee_principal: format!("arn:aws:iam::{ACCOUNT}:role/by-grant"),
        operations: vec!["Decrypt".to_owned()],
        ..Default::default()
    };
    kms.create_grant(grant).await?;
    for key in [&plain, &guarded, &open] {
        kms_harness::calls::replicate(&cluster, LOST, SUCCESSOR, key).await?;
    }

    let mut request = admin::ListAccessSamplesRequest {
        lost: LOST.to_owned(),
        stand_in: SUCCESSOR.to_owned(),
        marker: None,
    };
    let mut sampled = BTreeMap::<String, BTreeSet<&str>>::new();
    loop {
        let page = cluster
            .admin(node)?
            .list_access_samples(request.clone())
            .await?
            .into_inner();
        for sample in page.samples {
            let role = sample.caller.and_then(|caller| roles.get(&caller).copied());
            sampled.entry(sample.key).or_default().extend(role);
        }
        request.marker = page.next_marker;
        if request.marker.is_none() {
            break;
        }
    }
    let of = |key: &str| &sampled[&format!("{ACCOUNT}/{key}")];
    assert_eq!(*of(&plain), ["by-id", "by-wildcard"].into());
    assert_eq!(*of(&guarded), ["in-key-policy", "by-session", "by-grant"].into());
    assert_eq!(*of(&open), roles.values().copied().collect());
    cluster.passed();
    Ok(())
}
