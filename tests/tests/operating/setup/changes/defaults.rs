//! What a new installation gets, or must choose, if its topology says nothing.

use super::site::{APPLY, SETUP, Site};
use super::{ONE_NODE, READY};
use kms_harness::process::NodeFiles;
use nix::sys::signal::Signal;
use serde_json::Value;

const PARTNERS: &str = "
home_region = 'us-east-1'
backup = { folder = 'HERE/backups', create_folder = false }
stand_in.regions = ['us-east-1', 'eu-west-1']
regions.us-east-1.1 = 'localhost:PORT1'
regions.eu-west-1.1 = 'localhost:PORT2'
";

const PROTECTED: &str = "200000000002";
const OPTED_OUT: &str = "300000000003";
const UNLISTED: &str = "400000000004";

async fn refusal(site: &Site, command: &str) -> anyhow::Result<String> {
    site.run(&format!("if {command} 2>&1; then false; else test $? = 2; fi"))
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_production_topology_must_choose_a_seal_a_store_and_an_archive() -> anyhow::Result<()> {
    let mut site = Site::new()?;
    site.edit(&format!("mode = 'production'\n{ONE_NODE}"))?;
    let printed = refusal(&site, SETUP).await?;
    assert!(
        printed.contains("chooses no seal") && printed.contains("names no audit archive"),
        "{printed}"
    );
    assert!(!site.folder().join("prod").exists());

    site.edit("region_seal.us-east-1.provider = 'file'")?;
    let printed = refusal(&site, SETUP).await?;
    assert!(
        !printed.contains("chooses no seal") && printed.contains("names no audit archive"),
        "{printed}"
    );

    site.edit("audit.archive = false")?;
    let printed = refusal(&site, SETUP).await?;
    assert!(
        printed.contains("names no backup store") && !printed.contains("names no audit archive"),
        "{printed}"
    );

    site.change("backup = false").await?;
    let config = "prod/us-east-1/node-1/kmsd.toml";
    site.run(&format!(
        "test -s prod/us-east-1/node-1/root.key\nkmsd check-config --config {config}"
    ))
    .await?;

    // A site that is added later must choose too. A witness holds no keys.
    site.edit("regions.eu-west-1.1 = 'eu.test'\nregions.arbiter = { witness = true, 1 = 'arbiter.test' }")?;
    assert!(refusal(&site, SETUP).await?.contains("root key of eu-west-1"));
    site.change("region_seal.eu-west-1.provider = 'shamir'").await?;
    assert!(!site.folder().join("prod/eu-west-1/root.key").exists());
    site.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_new_installation_gets_the_defaults_also_on_kubernetes() -> anyhow::Result<()> {
    let mut site = Site::new()?;
    site.edit(
        "mode = 'production'
        backup.folder = '/mnt/backups'
        stand_in.regions = ['us-east-1', 'eu-west-1']
        regions = { us-east-1.1 = 'us.test', eu-west-1.1 = 'kms-0' }
        kubernetes.eu-west-1.namespace = 'kms'",
    )?;
    let count = async |site: &Site, out: &str| {
        let script = format!(
            "kmsctl setup topology.toml --out {out} --kubernetes > /dev/null\ncat {out}/generated.toml"
        );
        let expected = site.run(&script).await?;
        let defaults = ["backup_required = true", r#"protected_accounts = ["*"]"#];
        anyhow::Ok(defaults.map(|setting| expected.matches(setting).count()))
    };

    // This is the record with which release 0.6.0 started such an installation.
    site.run("mkdir old; echo 'requires_backups_by_default = false' > old/generated.toml")
        .await?;
    assert_eq!(count(&site, "old").await?, [0, 0]);

    site.edit("seal.provider = 'file'\naudit.archive = '/mnt/audit'")?;
    assert_eq!(count(&site, "new").await?, [2, 2]);
    let values = "cat new/eu-west-1/values.yaml";
    assert!(site.run(values).await?.contains(r#""create_folder":false"#));

    site.edit("backup.required = false\nstand_in.protected_accounts = []")?;
    assert_eq!(count(&site, "new").await?, [0, 0]);
    assert!(site.run(values).await?.contains(r#""requireBackups":false"#));
    site.passed();
    Ok(())
}

/// Returns a command that runs `kmsctl` as the first user of an account.
fn as_user(account: &str, region: &str) -> String {
    format!(
        "AWS_SHARED_CREDENTIALS_FILE={account} AWS_PROFILE=default \
         kmsctl --config prod/operators/alice/signing.toml -c {region}"
    )
}

async fn create_account(site: &Site, account: &str, options: &str) -> anyhow::Result<()> {
    site.run(&format!(
        "kmsctl accounts create {account} --name test {options}
        kmsctl access-keys create {account} admin --credentials-out {account}"
    ))
    .await?;
    site.retry(&format!("{} keys list", as_user(account, "eu-west-1")))
        .await
        .map(drop)
}

/// Creates a key, and returns its ARN and whether it was created with a copy.
async fn create_key(site: &Site, account: &str, region: &str) -> anyhow::Result<(String, bool)> {
    let created = site
        .run(&format!("{} -o json keys create", as_user(account, region)))
        .await?;
    let key = &serde_json::from_str::<Value>(&created)?["KeyMetadata"];
    let has_copy = key["PartnerCopies"]["Regions"][0].is_string();
    Ok((key["Arn"].as_str().unwrap_or_default().to_owned(), has_copy))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn partners_protect_every_account_that_does_not_opt_out() -> anyhow::Result<()> {
    let mut site = Site::new()?;
    site.change(PARTNERS).await?;
    site.start_new_nodes().await?;

    // The Helm chart's Job starts a region like this.
    site.run(
        r#"address=$(sed -n 's/^raft_address = "\(.*\)"/\1/p' prod/generated.toml | tail -1)
        kmsctl region bootstrap --if-needed --require-backups --first-account 111122223333 --member 1=$address"#,
    )
    .await?;
    let printed = site.run(APPLY).await?;
    for text in [
        "protected every account in eu-west-1",
        "us-east-1 keeps required = true",
        READY,
    ] {
        assert!(printed.contains(text), "{printed}");
    }

    site.run("cd prod/operators/alice; grep -v caller kmsctl.toml > signing.toml")
        .await?;
    create_account(&site, PROTECTED, "").await?;
    create_account(&site, OPTED_OUT, "--unprotected").await?;
    for region in ["us-east-1", "eu-west-1"] {
        assert!(create_key(&site, PROTECTED, region).await?.1, "{region}");
        assert!(!create_key(&site, OPTED_OUT, region).await?.1, "{region}");
    }
    site.expect_actions(&[]).await?;

    // A list is exact. Ending the default for it takes no protection away.
    site.change(&format!(
        "stand_in.protected_accounts = ['111122223333', '{PROTECTED}']"
    ))
    .await?;
    assert!(site.run(APPLY).await?.contains("accounts unprotect '*'"));
    site.run("for region in us-east-1 eu-west-1; do kmsctl -c $region accounts unprotect '*' --yes; done")
        .await?;
    site.expect_actions(&[]).await?;
    create_account(&site, UNLISTED, "").await?;
    assert!(!create_key(&site, UNLISTED, "us-east-1").await?.1);

    // The default also covers the keys that exist already, and they outlive their site.
    let (key, _) = create_key(&site, UNLISTED, "us-east-1").await?;
    let user = as_user(UNLISTED, "us-east-1");
    site.retry(&format!("echo secret | {user} encrypt {key} --out ciphertext"))
        .await?;
    site.change("stand_in.protected_accounts = ['*']").await?;
    site.run(APPLY).await?;
    let confirmed = format!(
        "{user} -o json keys describe {key} > described
        grep -q eu-west-1 described
        test $(grep -cE 'unconfirmed|not copied' described) = 0"
    );
    site.retry(&confirmed).await?;

    let owner = NodeFiles {
        folder: site.folder().join("machines/us-east-1/node-1"),
    };
    owner.signal(Signal::SIGKILL)?;
    let at_partner = "--endpoint $(sed -n 's/^http_endpoint = \"\\(.*\\)\"/\\1/p' $KMSCTL_CONFIG | head -1)";
    let plaintext = site
        .retry(&format!("{user} {at_partner} decrypt --in ciphertext"))
        .await?;
    assert_eq!(plaintext.trim(), "secret");
    site.passed();
    Ok(())
}
