//! Runs the guides for Vault, cosign, OpenTofu and SeaweedFS as printed, and the script that all guides share.

use anyhow::{Context, ensure};
use kms_harness::calls::SETTLED;
use kms_harness::cluster::Cluster;
use kms_harness::guide::{
    CREATE_USER, Guide, REGIONS, audit_records, contains, is_installed_or_skip, key_id, start_cluster,
    start_partners,
};
use kms_harness::ports::PortBlock;
use kms_harness::s3::{self, S3Server};
use kms_harness::wait::until;
use std::fs;
use tokio::net::TcpStream;
use tokio::process::Child;

const HOME: &str = REGIONS[0];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn shared_script_grants_one_key_and_replaces_nothing() -> anyhow::Result<()> {
    if !is_installed_or_skip("create-key-and-user", &[]) {
        return Ok(());
    }
    let cluster = start_cluster("create-key-and-user", &[HOME]).await?;
    let guide = Guide::new(&cluster, include_str!("../../../docs/guides/integrations.md")).await?;
    let printed = guide.block("## Create a key and a user", "console")?;
    guide.administer_with(&printed.replace("$ ", "")).await?;

    for (arguments, refusal) in [
        ("--user orders --key alias/other", "orders.env exists"),
        ("--user db --key alias/orders", "--existing-key"),
        ("--user db --key alias/other --existing-key", "NotFound"),
        ("--user db --key alias/other --context 'a=\"'", "KEY=VALUE"),
        (
            "--user db --key alias/other -- --key-spec ABSENT",
            "no key was created",
        ),
    ] {
        let script = format!("./create-key-and-user --allow Encrypt {arguments}");
        let error = guide.administer_with(&script).await.unwrap_err().to_string();
        assert!(error.contains(refusal), "{error}");
    }

    // The refusals have left neither the user nor a second key behind.
    let second_user =
        "./create-key-and-user --user db --key alias/orders --allow Encrypt --context host=db --existing-key
        test \"$(aws kms list-keys --query 'length(Keys)')\" = 1";
    guide.administer_with(second_user).await?;

    let encrypt = "set -a; source ./db.env; aws kms encrypt --key-id alias/orders --plaintext YQ== --encryption-context";
    guide.run_script(&format!("{encrypt} host=db")).await?;
    let denied = guide
        .run_script(&format!("{encrypt} host=web"))
        .await
        .unwrap_err();
    assert!(denied.to_string().contains("AccessDenied"), "{denied}");

    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn vault_unseals_itself_also_at_the_partner() -> anyhow::Result<()> {
    if !is_installed_or_skip("Vault", &["vault"]) {
        return Ok(());
    }
    let cluster = start_partners("vault").await?;
    let ports = PortBlock::take()?;
    let address = format!("127.0.0.1:{}", ports.base());
    let page = include_str!("../../../docs/guides/vault.md").replace("127.0.0.1:8200", &address);
    let guide = Guide::new(&cluster, &page).await?;
    let start = async || -> anyhow::Result<Child> {
        let vault = guide.start(&guide.block("## 3. Start Vault", "sh")?, "vault.log")?;
        until("Vault to listen", SETTLED, || async {
            Ok(TcpStream::connect(&address).await?)
        })
        .await?;
        Ok(vault)
    };
    guide.administer(CREATE_USER).await?;
    guide.save("## 2. Configure the seal", "hcl", "seal.hcl")?;
    guide.save("## 3. Start Vault", "hcl", "vault.hcl")?;
    let mut vault = start().await?;
    guide.run("## 4. Initialize Vault").await?;
    let login = format!(
        "export VAULT_ADDR=http://{address} VAULT_TOKEN=$(sed -n 's/^Initial Root Token: //p' vault-init.txt)"
    );
    let write = format!("{login}; vault write cubbyhole/trial password=correct-horse");
    until("Vault to store a secret", SETTLED, || guide.run_script(&write)).await?;

    vault.kill().await?;
    let mut vault = start().await?;
    until("Vault to unseal", SETTLED, || guide.run("## 5. Verify")).await?;
    guide.assert_policy_is_exact(HOME, "vault", "alias/vault")?;

    vault.kill().await?;
    cluster.kill_all(&cluster.nodes_of(HOME))?;
    guide.save("## Unseal while the site is down", "hcl", "seal.hcl")?;
    let mut vault = start().await?;
    let read = format!("{login}; vault read -field password cubbyhole/trial");
    let password = until("Vault to unseal at the partner", SETTLED, || {
        guide.run_script(&read)
    })
    .await?;
    assert_eq!(password.trim(), "correct-horse");
    vault.kill().await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn cosign_signs_with_the_key_and_verifies_offline() -> anyhow::Result<()> {
    if !is_installed_or_skip("cosign", &["cosign"]) {
        return Ok(());
    }
    let cluster = start_cluster("cosign", &[HOME]).await?;
    let guide = Guide::new(&cluster, include_str!("../../../docs/guides/cosign.md")).await?;
    guide.administer(CREATE_USER).await?;
    fs::write(guide.path("release.tar"), "version 1")?;
    guide.run("## 2. Sign").await?;
    guide.assert_policy_is_exact(HOME, "cosign", "alias/release")?;
    let public_key = cluster.kmsctl(&["public-key", "alias/release"])?;
    assert_eq!(
        fs::read_to_string(guide.path("cosign.pub"))?.trim(),
        public_key.trim()
    );

    cluster.kill_all(&cluster.nodes())?;
    guide.run("## 3. Verify").await?;
    fs::write(guide.path("release.tar"), "version 2")?;
    let error = guide.run("## 3. Verify").await.unwrap_err().to_string();
    assert!(error.contains("invalid signature"), "{error}");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn opentofu_state_is_unreadable_without_the_key() -> anyhow::Result<()> {
    if !is_installed_or_skip("OpenTofu", &["tofu"]) {
        return Ok(());
    }
    let cluster = start_cluster("opentofu", &[HOME]).await?;
    let guide = Guide::new(&cluster, include_str!("../../../docs/guides/opentofu.md")).await?;
    guide.administer(CREATE_USER).await?;
    guide.save("## 2. Configure encryption", "hcl", "encryption.tf")?;
    guide.save("## 3. Apply", "hcl", "main.tf")?;
    guide.run("## 3. Apply").await?;
    guide.run("## 4. Verify").await?;
    for name in ["terraform.tfstate", "trial.plan"] {
        let stored = fs::read(guide.path(name))?;
        assert!(
            contains(&stored, "encrypted_data") && !contains(&stored, "correct-horse"),
            "{name}"
        );
    }
    guide.assert_policy_is_exact(HOME, "opentofu", "alias/state")?;

    disable(&cluster, "alias/state")?;
    let error = guide.run("## 4. Verify").await.unwrap_err().to_string();
    assert!(error.contains("DisabledException"), "{error}");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn seaweedfs_object_is_unreadable_without_the_key() -> anyhow::Result<()> {
    if !is_installed_or_skip("SeaweedFS with SSE-KMS", &["weed"]) {
        return Ok(());
    }
    let cluster = start_cluster("seaweedfs", &[HOME]).await?;
    let page = include_str!("../../../docs/guides/seaweedfs.md").replace("shop", s3::BUCKET);
    let mut guide = Guide::new(&cluster, &page).await?;
    guide.administer(CREATE_USER).await?;
    let variables = fs::read_to_string(guide.path("seaweedfs.env"))?;
    let variables = variables.lines().filter_map(|line| line.split_once('='));
    let options = s3::Options {
        s3_config: serde_json::from_str(&guide.block("## 2. Configure the gateway", "json")?)?,
        environment: variables
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        ..s3::Options::default()
    };
    let server = S3Server::start_with("sse-kms", options)
        .await?
        .context("weed is missing")?;
    guide.environment = vec![
        ("AWS_ENDPOINT_URL", server.endpoint().into()),
        ("AWS_DEFAULT_REGION", s3::REGION.into()),
        ("AWS_ACCESS_KEY_ID", s3::ACCESS_KEY_ID.into()),
        ("AWS_SECRET_ACCESS_KEY", s3::SECRET_ACCESS_KEY.into()),
        ("AWS_MAX_ATTEMPTS", "1".into()),
    ];
    guide.run("## 3. Store an object").await?;
    guide.run("## 4. Verify").await?;
    guide.assert_policy_is_exact(HOME, "seaweedfs", "alias/objects")?;

    // The object without SSE-KMS shows that the search can find a plaintext.
    let (bucket, data) = (s3::BUCKET, server.data_folder());
    let search = format!(
        "echo 'order 2: one piano' > plain.txt; aws s3 cp --quiet plain.txt s3://{bucket}/order-2
         grep -r -h -o --text 'two anvils\\|one piano' {data:?} | sort -u"
    );
    assert_eq!(guide.run_script(&search).await?.trim(), "one piano");

    disable(&cluster, "alias/objects")?;
    ensure!(
        guide.run("## 4. Verify").await.is_err(),
        "the object is readable without its key"
    );
    let records = audit_records(&cluster, HOME, "seaweedfs")?;
    assert!(
        records
            .iter()
            .any(|record| record["errorCode"] == "DisabledException")
    );
    drop(server);
    cluster.passed();
    Ok(())
}

fn disable(cluster: &Cluster, alias: &str) -> anyhow::Result<()> {
    cluster
        .kmsctl(&["keys", "disable", &key_id(cluster, HOME, alias)?])
        .map(drop)
}
