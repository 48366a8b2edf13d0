//! Terraform's default key survives either of two sites.

use super::applications::Applications;
use super::caller::{Caller, on_key};
use super::site::{ENDPOINT_PORT, Layout, Site};
use super::{Fault, Region, WITHIN, ensure_no_failures, isolated_with_tools, serve, warm_up};
use anyhow::Context;
use kms_harness::releases::{PREVIOUS, released_binary, unpack};
use kms_harness::terraform::{Terraform, provider_mirror};
use nix::sys::signal::Signal;
use std::fs;
use std::path::Path;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn default_key_survives_either_site() -> anyhow::Result<()> {
    isolated_with_tools(async || Box::pin(run(None)).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn default_key_of_the_previous_release_survives_after_its_conversion() -> anyhow::Result<()> {
    let Some(packed) = released_binary(PREVIOUS) else {
        return Ok(());
    };
    isolated_with_tools(async || Box::pin(run(Some(&packed))).await).await
}

async fn run(release: Option<&Path>) -> anyhow::Result<()> {
    let Some(providers) = provider_mirror() else {
        return Ok(());
    };
    let mut site = Site::generate_for(Layout::TWO_SITES).await?;
    let (folder, current) = (site.folder().to_owned(), site.kmsd.clone());
    if let Some(packed) = release {
        site.kmsd = folder.join("released-kmsd");
        unpack(packed, &site.kmsd)?;
    } else {
        site.add_protection().await?;
    }
    site.apply().await?;
    site.start_haproxy("prod")?;
    site.heal().await?;

    let mut caller = Caller::start(&site)?;
    let user = caller.create_user("app").await?;
    let text = |member: &str| user[member].as_str().map(str::to_owned).context("no access key");
    let (id, secret, ca) = (
        text("AccessKeyId")?,
        text("SecretAccessKey")?,
        folder.join("endpoint-ca.pem"),
    );
    fs::copy(folder.join("prod/operators/alice/client-ca.pem"), &ca)?;
    let profiles = format!(
        "[profile user]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n\
         [profile role]\nregion = us-east-1\nrole_arn = arn:aws:iam::111122223333:role/orders\nsource_profile = user\n"
    );
    fs::write(folder.join("application-profiles"), profiles)?;
    let variables = vec![
        ("AWS_ENDPOINT_URL", format!("https://localhost:{ENDPOINT_PORT}")),
        ("AWS_CA_BUNDLE", ca.display().to_string()),
        ("AWS_ACCESS_KEY_ID", id),
        ("AWS_SECRET_ACCESS_KEY", secret),
    ];
    let module = folder.join("terraform");
    let terraform = Terraform::init(&module, &providers, &["default_key.tf"], variables)?;
    terraform.succeed(&["apply", "-auto-approve"])?;
    site.key_arn = terraform.succeed(&["output", "-raw", "key"])?;
    let mut applications = Applications::start(&site, &["role"])?;
    warm_up(&site, &mut applications).await?;

    if release.is_some() {
        site.kmsd = current;
        upgrade(&mut site).await?;
        // A region of one node cannot restart unnoticed while its keys are unprotected.
        serve(&site, &mut applications, "continue", Region::Addressed).await?;
        applications.take_report();
    }
    site.reports("applications continue at eu-west-1").await?;
    terraform.assert_empty_plan()?;

    site.node("eu-west-1", 1).signal(Signal::SIGKILL)?;
    assert!(applications.run("renew").await?);
    site.retry("kmsctl disaster promote --lost eu-west-1 --reason test --yes")
        .await?;
    assert!(applications.run("continue").await?);
    site.heal().await?;
    site.retry("kmsctl disaster give-back eu-west-1 --yes").await?;
    Fault::KilledRegion.inject(&site).await?;
    for command in ["decrypt", "renew"] {
        serve(&site, &mut applications, command, Region::StandIn).await?;
    }
    site.retry("kmsctl -c eu-west-1 disaster promote --lost us-east-1 --reason test --yes")
        .await?;
    caller
        .succeeds(&on_key("rotate_key_on_demand", site.key_arn()))
        .await?;
    serve(&site, &mut applications, "continue", Region::StandIn).await?;
    let outage = applications.take_report();

    site.heal().await?;
    site.retry("kmsctl -c eu-west-1 disaster give-back us-east-1 --yes")
        .await?;
    serve(&site, &mut applications, "decrypt", Region::Addressed).await?;
    ensure_no_failures("a protected key", &outage, &applications.take_report())?;
    terraform.assert_empty_plan()?;

    site.run("sed -i '/protected_accounts/s/=.*/= []/' topology.toml")
        .await?;
    assert!(site.apply().await?.contains("stays protected"));
    site.run("sed -i.old /witness/d topology.toml").await?;
    assert!(
        site.apply()
            .await
            .is_err_and(|error| error.to_string().contains("cannot change"))
    );

    site.run("mv topology.toml.old topology.toml").await?;
    revoke_witness(&site).await?;
    site.passed();
    Ok(())
}

/// The revocation of the witness's only node is withheld, and fails, until that node has stopped.
async fn revoke_witness(site: &Site) -> anyhow::Result<()> {
    let revoke = "kmsctl certificates revoke topology.toml --out prod ap-southeast-1/node-1 --yes";
    let error = site.run(revoke).await.err().context("the command succeeded")?;
    assert!(error.to_string().contains("is not in force"), "{error}");

    let witness = site.node("ap-southeast-1", 1);
    witness.signal(Signal::SIGKILL)?;
    witness.wait_gone(WITHIN)?;
    site.run(revoke).await.map(drop)
}

async fn upgrade(site: &mut Site) -> anyhow::Result<()> {
    site.add_protection().await?;
    for node in site.nodes() {
        node.signal(Signal::SIGTERM)?;
        node.wait_gone(WITHIN)?;
    }
    site.heal().await?;
    for region in ["us-east-1", "eu-west-1"] {
        site.retry(&format!("kmsctl -c {region} region raise-feature-level --yes"))
            .await?;
    }
    site.apply().await.map(drop)
}
