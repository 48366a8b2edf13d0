//! Terraform creates, refreshes, changes, imports and destroys its AWS provider's KMS resources and the IAM
//! resources that control access to keys. It also reads the matching data sources.

use crate::support::iam;
use anyhow::Context;
use kms_tests::cluster::ACCOUNT;
use kms_tests::summary::{figure, skipped};
use kms_tests::test_cluster::TestCluster;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Instant;

const HERE: &str = "us-east-1";
const THERE: &str = "eu-west-1";
const GUARANTEE: &str = "Terraform";

/// Returns the file system mirror that contains the `hashicorp/aws` provider, or `None` after reporting a skip.
pub(crate) fn provider_mirror() -> Option<PathBuf> {
    let providers = std::env::var_os("CONCORD_TERRAFORM_PROVIDERS");
    if providers.is_none() {
        skipped(GUARANTEE, "neither it nor its AWS provider is installed here");
    }
    providers.map(PathBuf::from)
}

pub(crate) struct Terraform<'a> {
    folder: &'a Path,
    variables: Vec<(&'static str, String)>,
}

impl<'a> Terraform<'a> {
    /// Creates `folder` with these files of `tests/terraform`, and runs `terraform init`.
    pub(crate) fn init(
        folder: &'a Path,
        providers: &Path,
        files: &[&str],
        variables: Vec<(&'static str, String)>,
    ) -> anyhow::Result<Self> {
        std::fs::create_dir(folder)?;
        for file in files {
            let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("terraform").join(file);
            std::fs::copy(
                &source,
                folder.join(source.file_name().context("a file has a name")?),
            )?;
        }
        let mirror = format!(
            "provider_installation {{\n  filesystem_mirror {{ path = \"{}\" }}\n}}\n",
            providers.display()
        );
        std::fs::write(folder.join("terraform.rc"), mirror)?;
        let terraform = Self { folder, variables };
        terraform.succeed(&["init"])?;
        Ok(terraform)
    }

    fn run(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        // Options must precede operands: `state rm -no-color ADDRESS`.
        let (command, rest) = arguments.split_at(if arguments.first() == Some(&"state") { 2 } else { 1 });
        let run = Command::new("terraform")
            .args(command)
            .arg("-no-color")
            .args(rest)
            .current_dir(self.folder)
            .env("TF_CLI_CONFIG_FILE", self.folder.join("terraform.rc"))
            .env("TF_IN_AUTOMATION", "yes")
            .env("CHECKPOINT_DISABLE", "1")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .envs(self.variables.iter().map(|(name, value)| (*name, value.as_str())))
            .stdin(Stdio::null())
            .output();
        run.context("cannot run terraform")
    }

    pub(crate) fn succeed(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let run = self.run(arguments)?;
        let (printed, errors) = (
            String::from_utf8_lossy(&run.stdout),
            String::from_utf8_lossy(&run.stderr),
        );
        anyhow::ensure!(run.status.success(), "terraform {arguments:?}: {printed}{errors}");
        Ok(printed.into_owned())
    }

    /// Checks that the real resources match the configuration.
    pub(crate) fn assert_empty_plan(&self) -> anyhow::Result<()> {
        let plan = self.run(&["plan", "-detailed-exitcode"])?;
        let printed = String::from_utf8_lossy(&plan.stdout);
        anyhow::ensure!(plan.status.code() == Some(0), "the plan is not empty: {printed}");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn every_kms_resource_is_created_changed_imported_and_destroyed() -> anyhow::Result<()> {
    let Some(providers) = provider_mirror() else {
        return Ok(());
    };
    let mut cluster = TestCluster::start("terraform", &[HERE, THERE], 1).await?;
    // The provider mostly sleeps, waiting for AWS's propagation delays, so other tests can run meanwhile.
    cluster.run_concurrently();
    let signer = cluster.create_administrator(ACCOUNT).await?;
    let folder = cluster.folder().join("terraform");
    let endpoint = |region| cluster.http_endpoint(region).context("a region has an endpoint");
    let variables = vec![
        ("TF_VAR_one", endpoint(HERE)?),
        ("TF_VAR_two", endpoint(THERE)?),
        ("AWS_ACCESS_KEY_ID", signer.access_key_id.clone()),
        ("AWS_SECRET_ACCESS_KEY", signer.secret_access_key.clone()),
    ];
    let since = Instant::now();
    let terraform = Terraform::init(&folder, &providers, &["main.tf", "iam.tf"], variables)?;
    let applied = terraform.succeed(&["apply", "-auto-approve"])?;
    anyhow::ensure!(applied.contains("22 added"), "{applied}");
    terraform.assert_empty_plan()?;
    anyhow::ensure!(terraform.succeed(&["output", "-json", "opened"])?.trim() == "true");
    let changed = terraform.succeed(&["apply", "-auto-approve", "-var", "description=other data"])?;
    anyhow::ensure!(changed.contains("0 added, 1 changed, 0 destroyed"), "{changed}");
    // A managed policy keeps five versions, so the provider has to delete one before it adds the sixth.
    let policy = format!("PolicyArn=arn:aws:iam::{ACCOUNT}:policy/tf-crypto");
    let document = r#"PolicyDocument={"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#;
    for _ in 2..=5 {
        iam(&cluster, HERE, &["CreatePolicyVersion", &policy, document])?;
    }
    let (only, actions) = ("-target=aws_iam_policy.crypto", r#"actions=["kms:Encrypt"]"#);
    terraform.succeed(&["apply", "-auto-approve", "-refresh=false", only, "-var", actions])?;
    assert_eq!(
        iam(&cluster, HERE, &["GetPolicy", &policy])?["Policy"]["DefaultVersionId"],
        "v6"
    );
    let shown = terraform.succeed(&["state", "show", "aws_kms_key.app"])?;
    let id = shown.lines().find_map(|line| line.trim().strip_prefix("key_id"));
    let id = id
        .and_then(|rest| rest.split('"').nth(1))
        .context("the key has an id")?;
    terraform.succeed(&["state", "rm", "aws_kms_key.app"])?;
    terraform.succeed(&["import", "aws_kms_key.app", id])?;
    terraform.succeed(&["state", "rm", "aws_iam_user.app"])?;
    terraform.succeed(&["import", "aws_iam_user.app", "tf-app"])?;
    let destroyed = terraform.succeed(&["destroy", "-auto-approve"])?;
    anyhow::ensure!(destroyed.contains("22 destroyed"), "{destroyed}");
    figure(
        GUARANTEE,
        &format!("22 resources, 6 data sources, in {} s", since.elapsed().as_secs()),
    );
    cluster.passed();
    Ok(())
}
