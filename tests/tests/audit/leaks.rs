//! A leaked access key assumes a role under another user's name, and creates an access key and a grant.

use super::{REGION, search};
use anyhow::Context;
use kms_harness::aws_client::{AwsClient, Credentials, signer};
use kms_harness::cluster::ACCOUNT;
use kms_harness::leaks::{assume_role, create_access_key, create_role, create_user, iam, row_of};
use kms_harness::operators::{Person, enable_approvals};
use kms_harness::test_cluster::TestCluster;
use serde_json::{Value, json};

const OTHER_ACCOUNT: &str = "444455556666";

/// The leaked key and the results of its use.
struct Leak {
    client: AwsClient,
    administrator: Credentials,
    leaked: Credentials,
    session: Credentials,
    /// Alice's own access key, and the one that the session has created for her.
    alice: Credentials,
    second: Credentials,
    key: String,
    grant: String,
}

impl Leak {
    async fn stage(cluster: &TestCluster) -> anyhow::Result<Self> {
        let client = AwsClient::new(cluster, REGION, 0)?;
        let administrator = signer(cluster.create_administrator(ACCOUNT).await?);
        create_role(&client, &administrator).await?;
        let leaked = create_user(&client, &administrator, "app", "sts:AssumeRole").await?;
        let alice = create_user(&client, &administrator, "alice", "kms:ListKeys").await?;
        let created = client.kms(&administrator, "CreateKey", &json!({})).await?;
        let key = created["KeyMetadata"]["Arn"]
            .as_str()
            .context("no key")?
            .to_owned();

        let session = assume_role(&client, &leaked, ACCOUNT).await?;
        let second = create_access_key(&client, &session, "alice").await?;
        iam(&client, &session, "CreateGroup", &[("GroupName", "hidden")]).await?;
        let grantee = format!("arn:aws:iam::{ACCOUNT}:user/alice");
        let grant = json!({"KeyId": key, "GranteePrincipal": grantee, "Operations": ["Encrypt"]});
        let grant = client.kms(&session, "CreateGrant", &grant).await?;

        let leak = Self {
            grant: grant["GrantId"].as_str().context("no grant")?.to_owned(),
            client,
            administrator,
            leaked,
            session,
            alice,
            second,
            key,
        };
        for caller in [&leak.alice, &leak.session, &leak.second] {
            assert!(leak.may_encrypt(caller).await?);
        }
        Ok(leak)
    }

    async fn may_encrypt(&self, caller: &Credentials) -> anyhow::Result<bool> {
        let request = json!({"KeyId": self.key, "Plaintext": "eA=="});
        Ok(self.client.kms(caller, "Encrypt", &request).await?["CiphertextBlob"].is_string())
    }

    async fn look_up(
        &self,
        caller: &Credentials,
        attribute: &str,
        value: &str,
    ) -> anyhow::Result<Vec<Value>> {
        let lookup = json!({"LookupAttributes": [{"AttributeKey": attribute, "AttributeValue": value}]});
        let found = self.client.lookup_events(caller, &lookup).await?;
        found["Events"]
            .as_array()
            .cloned()
            .with_context(|| found.to_string())
    }
}

fn check_names(cluster: &TestCluster, leak: &Leak) -> anyhow::Result<()> {
    let summary = cluster.kmsctl(&["audit", "search", "--event", "Encrypt", "--by-caller", "--csv"])?;
    for start in [
        format!("\"{ACCOUNT}/alice\",\"2\""),
        format!("\"{ACCOUNT}/deploy/alice\",\"1\""),
    ] {
        assert!(summary.lines().any(|line| line.starts_with(&start)), "{summary}");
    }

    let count = |option, name: &str| {
        search(cluster, REGION, &["--event", "Encrypt", option, name]).map(|found| found.len())
    };
    for (name, calls) in [
        ("deploy".to_owned(), 1),
        ("deploy/alice".to_owned(), 1),
        ("role/deploy".to_owned(), 1),
        (format!("{ACCOUNT}/deploy/alice"), 1),
        (format!("arn:aws:iam::{ACCOUNT}:role/deploy"), 1),
        (format!("arn:aws:sts::{ACCOUNT}:assumed-role/deploy/alice"), 1),
        (format!("{ACCOUNT}/alice"), 2),
        (format!("arn:aws:iam::{ACCOUNT}:user/alice"), 2),
        ("alice".to_owned(), 3),
        (format!("{OTHER_ACCOUNT}/alice"), 0),
    ] {
        assert_eq!(count("--user", &name)?, calls, "{name}");
    }
    let accounts: Value = serde_json::from_str(&cluster.kmsctl(&["-o", "json", "accounts", "list"])?)?;
    let account_name = accounts["Accounts"][0]["Name"].as_str().context("no name")?;
    assert_ne!(account_name, ACCOUNT);
    assert_eq!(count("--account", account_name)?, 3);
    assert_eq!(count("--access-key", leak.leaked.access_key_id())?, 1);
    Ok(())
}

/// The leaked key assumes a role of another account, which then uses a key of the first.
async fn check_accounts_learn_nothing(cluster: &TestCluster, leak: &Leak) -> anyhow::Result<()> {
    let other = signer(cluster.create_administrator(OTHER_ACCOUNT).await?);
    create_role(&leak.client, &other).await?;
    let guest = assume_role(&leak.client, &leak.leaked, OTHER_ACCOUNT).await?;
    let grantee = format!("arn:aws:iam::{OTHER_ACCOUNT}:role/deploy");
    let grant = json!({"KeyId": leak.key, "GranteePrincipal": grantee, "Operations": ["Encrypt"]});
    leak.client
        .kms(&leak.administrator, "CreateGrant", &grant)
        .await?;
    assert!(leak.may_encrypt(&guest).await?);

    let origin = leak.leaked.access_key_id();
    let own = leak.look_up(&other, "Username", &grantee).await?;
    assert!(own.len() == 1 && !own[0].to_string().contains(origin), "{own:?}");
    let by_origin = leak.look_up(&other, "AccessKeyId", origin).await?;
    assert!(
        by_origin.iter().all(|event| event["EventName"] != "Encrypt"),
        "{by_origin:?}"
    );

    // The key's owner sees the call, but cannot test the name of the caller's role.
    assert_eq!(
        leak.look_up(&leak.administrator, "Username", OTHER_ACCOUNT)
            .await?
            .len(),
        1
    );
    assert_eq!(
        leak.look_up(&leak.administrator, "Username", &grantee)
            .await?
            .len(),
        0
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leak_is_told_apart_traced_and_revoked() -> anyhow::Result<()> {
    let cluster = TestCluster::start("audit_leak", &[REGION], 1).await?;
    let leak = Box::pin(Leak::stage(&cluster)).await?;
    check_names(&cluster, &leak)?;
    Box::pin(check_accounts_learn_nothing(&cluster, &leak)).await?;
    enable_approvals(&cluster).await?;

    let (id, second) = (leak.leaked.access_key_id(), leak.second.access_key_id());
    let auditor = Person::new(&cluster, "auditor", "audrey")?;
    let trace = || -> anyhow::Result<Value> {
        Ok(serde_json::from_str(
            &auditor.run(&format!("-o json access-keys revoke {id} --dry-run"))?,
        )?)
    };
    let revoke = format!("access-keys revoke {id} --reason INC-1");
    auditor.fail(&format!("{revoke} --yes"), 4, "needs the role operator")?;

    let report = trace()?;
    assert_eq!(report["Gaps"], json!([]));
    let session = leak.session.access_key_id();
    for (descendant, from, encryptions) in [(session, id, 1), (second, session, 1), (&leak.grant, session, 2)]
    {
        let row = row_of(&report, descendant)?;
        assert!(row["From"] == from && row["Status"] == "Active", "{row}");
        assert_eq!(row["Operations"]["Encrypt"], encryptions, "{row}");
    }
    let rows = report["Descendants"].as_array().context("no rows")?;
    let changes = Vec::from_iter(
        rows.iter()
            .filter(|row| row["Kind"] == "change")
            .map(|row| &row["Operations"]),
    );
    assert_eq!(changes, [&json!({"CreateGroup": 1})]);

    // Deleting the key ends nothing else, and the prompt says so.
    let operator = Person::new(&cluster, "operator", "carol")?;
    operator.fail(&format!("access-keys delete {id}"), 2, "up to 36 hours")?;
    operator.run(&format!("access-keys delete {id} --yes"))?;
    assert!(leak.may_encrypt(&leak.session).await?);

    operator.fail(&revoke, 5, "2 of its descendants may still work")?;
    assert!(!leak.may_encrypt(&leak.session).await? && leak.may_encrypt(&leak.second).await?);

    operator.run(&format!("{revoke} --yes --csv"))?;
    assert!(!leak.may_encrypt(&leak.second).await? && !leak.may_encrypt(&leak.alice).await?);
    assert!(leak.client.kms(&leak.alice, "ListKeys", &json!({})).await?["Keys"].is_array());
    let report = trace()?;
    for (descendant, status) in [(session, "Blocked"), (second, "Blocked"), (&leak.grant, "Ended")] {
        assert_eq!(row_of(&report, descendant)?["Status"], status, "{descendant}");
    }
    let keys = operator.run("access-keys list")?;
    assert!(
        keys.lines()
            .any(|line| line.contains(second) && line.contains("Inactive")),
        "{keys}"
    );
    cluster.passed();
    Ok(())
}
