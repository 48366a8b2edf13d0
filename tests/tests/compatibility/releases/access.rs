//! Access control in a released store: IAM resources, the decisions that follow from them, and operators'
//! settings.

use super::expected::{array, assert_contains, assert_same_entries, keyed_by, object, text};
use super::{EAST, WEST};
use anyhow::Context;
use aws_credential_types::Credentials;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use kms_harness::aws_client::AwsClient;
use kms_harness::calls::{SETTLED, any_kms, describe, iam, kmsctl_json};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::wait::until;
use rustls_pki_types::PrivatePkcs8KeyDer;
use rustls_pki_types::pem::PemObject;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

/// Checks users, groups, roles, policies, access keys and OpenID Connect providers.
pub(super) fn check_iam(cluster: &Cluster, region: &str, expected: &Value) -> anyhow::Result<()> {
    let call =
        |operation, name: &str, value: &str| iam(cluster, region, &[operation, &format!("{name}={value}")]);
    let details = iam(cluster, region, &["GetAccountAuthorizationDetails"])?;
    for list in ["UserDetailList", "GroupDetailList", "RoleDetailList"] {
        assert_same_entries(list, &expected[list], &keyed_by("Arn", &details[list]))?;
    }
    // The response also lists the AWS managed policies that are attached.
    assert_contains(
        "Policies",
        &expected["Policies"],
        &keyed_by("Arn", &details["Policies"]),
    )?;
    for (user, keys) in object(&expected["access_keys"])? {
        let shown = call("ListAccessKeys", "UserName", user)?;
        assert_same_entries(user, keys, &keyed_by("AccessKeyId", &shown["AccessKeyMetadata"]))?;
    }
    for (arn, role) in object(&expected["roles"])? {
        let shown = call("GetRole", "RoleName", &text(&role["RoleName"]))?;
        assert_contains(arn, role, &shown["Role"])?;
    }
    for (arn, tags) in object(&expected["policy_tags"])? {
        assert_contains(arn, tags, &call("ListPolicyTags", "PolicyArn", arn)?["Tags"])?;
    }
    for (arn, provider) in object(&expected["providers"])? {
        let shown = call("GetOpenIDConnectProvider", "OpenIDConnectProviderArn", arn)?;
        assert_contains(arn, provider, &shown)?;
    }
    Ok(())
}

/// Removes the roles' last uses from the contents of `expected.json`, and returns them by role name.
pub(super) fn take_last_uses(expected: &mut Value) -> BTreeMap<String, Value> {
    let mut last_uses = BTreeMap::new();
    for list in ["/rights/iam/roles", "/rights/iam/RoleDetailList"] {
        let Some(Value::Object(roles)) = expected.pointer_mut(list) else {
            continue;
        };
        for role in roles.values_mut().filter_map(Value::as_object_mut) {
            if let Some(last_use) = role.remove("RoleLastUsed") {
                last_uses.insert(text(&role["RoleName"]), last_use);
            }
        }
    }
    last_uses
}

/// Checks when and where each role was last used. Call it before any region starts a session.
pub(super) fn check_last_uses(
    cluster: &Cluster,
    region: &str,
    expected: &BTreeMap<String, Value>,
) -> anyhow::Result<()> {
    for (name, last_use) in expected {
        let shown = iam(cluster, region, &["GetRole", &format!("RoleName={name}")])?;
        assert_contains(name, last_use, &shown["Role"]["RoleLastUsed"])?;
    }
    Ok(())
}

/// Checks the accounts, the deny list and the council.
pub(super) fn check_operator_view(cluster: &Cluster, region: &str, expected: &Value) -> anyhow::Result<()> {
    let show = |arguments: [&str; 2]| kmsctl_json(cluster, region, &arguments);
    let accounts = keyed_by("AccountId", &show(["accounts", "list"])?["Accounts"]);
    assert_same_entries("accounts", &expected["accounts"], &accounts)?;
    assert_contains(
        "blocks",
        &expected["blocks"],
        &show(["blocks", "list"])?["Blocks"],
    )?;
    assert_contains("council", &expected["council"], &show(["council", "status"])?)
}

/// Checks that the replica of the linked key still follows the state of its primary.
pub(super) async fn check_linked_key(cluster: &Cluster, key: &str) -> anyhow::Result<()> {
    cluster.kmsctl(&["--context", EAST, "keys", "disable", key])?;
    until("the linked replica to be disabled", SETTLED, || async {
        let state = describe(&mut any_kms(cluster, WEST)?, key).await?.key_state;
        anyhow::ensure!(state == "Disabled", "it is {state}");
        Ok(())
    })
    .await
}

/// Repeats the Decrypt calls that the release allowed or refused in the client's region.
pub(super) async fn check_decisions(client: &AwsClient, rights: &Value) -> anyhow::Result<()> {
    let decisions = array(&rights["decisions"])?.iter();
    for decision in decisions.filter(|decision| decision["region"] == client.region()) {
        let who = text(&decision["who"]);
        let credentials = credentials_of(client, rights, &who).await.context(who)?;
        let request = json!({ "CiphertextBlob": decision["blob"], "EncryptionContext": decision["context"] });
        let response = client.kms(&credentials, "Decrypt", &request).await?;
        let outcome = if response["Plaintext"] == STANDARD.encode("kept") {
            "allow".to_owned()
        } else {
            text(&response["__type"])
        };
        anyhow::ensure!(decision["expected"] == outcome, "{decision}: {response}");
    }
    Ok(())
}

/// Returns the credentials of a decision's caller: an access key, or a new session.
pub(super) async fn credentials_of(
    client: &AwsClient,
    rights: &Value,
    who: &str,
) -> anyhow::Result<Credentials> {
    let access_key = |name: &str| {
        let key = &rights["callers"][name];
        Credentials::from_keys(text(&key[0]), text(&key[1]), key[2].as_str().map(str::to_owned))
    };
    let role = |name| format!("arn:aws:iam::{ACCOUNT}:role/{name}");
    let session = ("RoleSessionName", "kept");
    match who {
        "role/night" => {
            let form = [("RoleArn", &*role("night")), session, ("ExternalId", "kept")];
            client.sts(Some(&access_key("orders")), "AssumeRole", &form).await
        }
        "job" => {
            let token = web_identity_token(client, &text(&rights["issuer_key"]))?;
            let form = [("RoleArn", &*role("job")), session, ("WebIdentityToken", &token)];
            client.sts(None, "AssumeRoleWithWebIdentity", &form).await
        }
        "s3" => {
            let request = client.signed_s3_request(&access_key("administrator"))?;
            let form = [("SignedRequest", &*request)];
            client
                .sts(Some(&access_key("object-store")), "ActForCaller", &form)
                .await
        }
        name => Ok(access_key(name)),
    }
}

/// A token of the store's OpenID Connect provider, valid at the nodes' time.
fn web_identity_token(client: &AwsClient, issuer_key: &str) -> anyhow::Result<String> {
    let now = client.now().duration_since(UNIX_EPOCH)?.as_secs();
    let header = json!({ "alg": "RS256", "kid": "kept" });
    let claims = json!({
        "iss": "https://issuer.invalid", "sub": "kept", "aud": "sts.amazonaws.com", "iat": now, "exp": now + 600,
    });
    let signed = [header, claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let der = PrivatePkcs8KeyDer::from_pem_slice(issuer_key.as_bytes())?;
    let key = RsaKeyPair::from_pkcs8(der.secret_pkcs8_der())?;
    let mut signature = vec![0; key.public_modulus_len()];
    key.sign(
        &RSA_PKCS1_SHA256,
        &SystemRandom::new(),
        signed.as_bytes(),
        &mut signature,
    )?;
    Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
}
