//! The grants of a protected key, from an outage of its owner to the failback.

use super::{OWNER, PARTNER, Route, STAND_IN, Sites, encrypt, on};
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, Credentials, signer};
use kms_harness::calls::{SETTLED, new_user};
use kms_harness::failover::{LOST, SUCCESSOR};
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(super) const ROOT: &str = "arn:aws:iam::111122223333:root";
const GRANTEE: &str = "arn:aws:iam::111122223333:user/volumes";

const PROTECTED: &str = r#""OutageProtection":"protected""#;

pub(super) struct Grant {
    key: String,
    pub(super) id: String,
    token: Value,
}

impl Grant {
    /// The parameters that name the grant.
    pub(super) fn named(&self) -> Value {
        json!({"KeyId": self.key, "GrantId": self.id})
    }
}

/// Lets a principal encrypt under a key, and retire that grant.
pub(super) async fn create(sites: &Sites, route: Route, key: &str, principal: &str) -> anyhow::Result<Grant> {
    let request = json!({
        "KeyId": key, "GranteePrincipal": principal, "RetiringPrincipal": principal, "Operations": ["Encrypt"],
    });
    let mut created = sites.call(route, "CreateGrant", request).await?;
    Ok(Grant {
        key: key.to_owned(),
        id: created["GrantId"].as_str().context("no grant id")?.to_owned(),
        token: created["GrantToken"].take(),
    })
}

/// Checks that ListGrants shows exactly these grants, under the key's own ARN.
pub(super) async fn ensure_listed(
    sites: &Sites,
    route: Route,
    key: &str,
    grants: &[&Grant],
) -> anyhow::Result<()> {
    let listed = sites.call(route, "ListGrants", on(key)).await?;
    let entries = listed["Grants"].as_array().context("no grants")?;

    let ids = BTreeSet::from_iter(entries.iter().filter_map(|entry| entry["GrantId"].as_str()));
    let expected = BTreeSet::from_iter(grants.iter().map(|grant| grant.id.as_str()));
    ensure!(ids == expected, "{listed} should have {expected:?}");
    ensure!(entries.iter().all(|entry| entry["KeyId"] == key), "{listed}");
    Ok(())
}

/// A user who has no permissions apart from grants.
struct Grantee<'a> {
    sites: &'a Sites,
    credentials: Credentials,
}

impl Grantee<'_> {
    /// Makes one call, whose response or error must have the text.
    async fn gets(
        &self,
        (to, signed_for): Route,
        operation: &str,
        request: Value,
        text: &str,
    ) -> anyhow::Result<()> {
        let client = AwsClient::new(&self.sites.cluster, to, 0)?.signing_for(signed_for);
        let response = client.kms(&self.credentials, operation, &request).await?;
        ensure!(
            response.to_string().contains(text),
            "{operation} in {to}: {response}"
        );
        Ok(())
    }

    async fn encrypts(&self, route: Route, grant: &Grant, text: &str) -> anyhow::Result<()> {
        let mut request = encrypt(&grant.key);
        request["GrantTokens"] = json!([grant.token]);
        self.gets(route, "Encrypt", request, text).await
    }

    async fn retires(&self, route: Route, grant: &Grant) -> anyhow::Result<()> {
        let request = json!({"GrantToken": grant.token});
        self.gets(route, "RetireGrant", request, "{}").await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn grantee_loses_no_call_and_revocations_survive_the_failback() -> anyhow::Result<()> {
    let sites = Sites::start("protected_grants").await?;
    sites.protect(LOST).await?;
    let grantee = Grantee {
        sites: &sites,
        credentials: signer(new_user(&sites.cluster, LOST, "volumes")?),
    };

    let mut grants = Vec::new();
    for name in ["kept", "revoked", "retired"] {
        let key = sites
            .create_key(OWNER, &format!("alias/{name}"), json!({}))
            .await?;
        grants.push(create(&sites, OWNER, &key, GRANTEE).await?);
        sites.expect(OWNER, "DescribeKey", on(&key), PROTECTED).await?;
    }
    let [kept, revoked, retired] = &grants[..] else {
        unreachable!("there are three names");
    };
    let shared = sites
        .create_key(OWNER, "alias/shared", json!({"MultiRegion": true}))
        .await?;
    sites.kmsctl(&format!("-c {LOST} replicate {shared} {SUCCESSOR} --wait"))?;
    let regional = create(&sites, OWNER, &shared, GRANTEE).await?;
    sites.prints("status -o json", r#""grants": 1"#).await?;

    sites.kill(LOST)?;
    for grant in &grants {
        grantee.encrypts(STAND_IN, grant, "CiphertextBlob").await?;
    }
    grantee.encrypts(STAND_IN, &regional, "DependencyTimeout").await?;

    // Revocations need no failover, but a new grant does.
    sites.call(STAND_IN, "RevokeGrant", revoked.named()).await?;
    grantee.retires(STAND_IN, retired).await?;
    for grant in [revoked, retired] {
        grantee.encrypts(STAND_IN, grant, "DependencyTimeout").await?;
    }
    assert!(create(&sites, STAND_IN, &kept.key, GRANTEE).await.is_err());

    let newer = Box::pin(manage_at_successor(&grantee, kept)).await?;

    sites.cluster.bring_up_region(LOST).await?;
    sites
        .prints(&format!("-c {SUCCESSOR} disaster give-back {LOST} --yes"), "")
        .await?;
    until("the owner's grants", SETTLED, || async {
        ensure_listed(&sites, OWNER, &kept.key, &[kept, &newer]).await?;
        grantee.encrypts(OWNER, revoked, "AccessDenied").await?;
        grantee.encrypts(OWNER, retired, "AccessDenied").await
    })
    .await?;
    grantee.encrypts(OWNER, &regional, "CiphertextBlob").await?;

    // The owner accepts the successor's token, and reports the grants that its partner lacks.
    sites
        .expect(OWNER, "DescribeKey", on(&kept.key), PROTECTED)
        .await?;
    sites.kill(SUCCESSOR)?;
    grantee.retires(OWNER, &newer).await?;
    ensure_listed(&sites, OWNER, &kept.key, &[kept]).await?;
    sites
        .expect(
            OWNER,
            "DescribeKey",
            on(&kept.key),
            r#""OutageProtection":"at risk: grants""#,
        )
        .await?;
    sites.cluster.passed();
    Ok(())
}

/// Fails over, and returns a grant that the successor has created on the key of `kept`.
async fn manage_at_successor(grantee: &Grantee<'_>, kept: &Grant) -> anyhow::Result<Grant> {
    let sites = grantee.sites;
    let promote = format!("-c {SUCCESSOR} disaster promote --lost {LOST} --reason test --yes");
    sites.prints(&promote, "").await?;
    grantee.encrypts(STAND_IN, kept, "CiphertextBlob").await?;

    let newer = create(sites, STAND_IN, &kept.key, GRANTEE).await?;
    let dropped = create(sites, STAND_IN, &kept.key, GRANTEE).await?;
    grantee
        .gets(STAND_IN, "RetireGrant", dropped.named(), "{}")
        .await?;
    ensure_listed(sites, STAND_IN, &kept.key, &[kept, &newer]).await?;

    let retirable = json!({"RetiringPrincipal": GRANTEE});
    let listed = sites
        .call(STAND_IN, "ListRetirableGrants", retirable.clone())
        .await?;
    let keys = Vec::from_iter(
        listed["Grants"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|entry| &entry["KeyId"]),
    );
    assert_eq!(json!(keys), json!([kept.key, kept.key]));

    // The successor's own callers see nothing of them.
    let own = sites.call(PARTNER, "ListRetirableGrants", retirable).await?;
    assert_eq!(own["Grants"], json!([]));
    let by_token = json!({"GrantToken": newer.token});
    sites.expect(PARTNER, "RetireGrant", by_token, "NotFound").await?;
    Ok(newer)
}
