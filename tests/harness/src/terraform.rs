//! Runs Terraform with its AWS provider.

use crate::summary::skipped;
use anyhow::Context;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

pub const GUARANTEE: &str = "Terraform";

/// Names the folder with `terraform`. The folder `plugins` beside it has the AWS provider.
const PROGRAMS: &str = "CONCORD_TERRAFORM";

/// Returns the file system mirror that contains the `hashicorp/aws` provider, or `None` after reporting a skip.
pub fn provider_mirror() -> Option<PathBuf> {
    let programs = std::env::var_os(PROGRAMS);
    if programs.is_none() {
        skipped(
            GUARANTEE,
            "CONCORD_TERRAFORM is not set; scripts/install-test-tools sets it",
        );
    }
    programs.map(|programs| Path::new(&programs).with_file_name("plugins"))
}

pub struct Terraform<'a> {
    folder: &'a Path,
    variables: Vec<(&'static str, String)>,
}

impl<'a> Terraform<'a> {
    /// Creates `folder` with these files of `tests/terraform`, and runs `terraform init`.
    pub fn init(
        folder: &'a Path,
        providers: &Path,
        files: &[&str],
        variables: Vec<(&'static str, String)>,
    ) -> anyhow::Result<Self> {
        std::fs::create_dir(folder)?;
        for file in files {
            let source = Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("../terraform")
                .join(file);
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

    pub fn run(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        // Options must precede operands: `state rm -no-color ADDRESS`.
        let (command, rest) = arguments.split_at(if arguments.first() == Some(&"state") { 2 } else { 1 });
        let run = Command::new(Path::new(&std::env::var(PROGRAMS)?).join("terraform"))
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

    pub fn succeed(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let run = self.run(arguments)?;
        let (printed, errors) = (
            String::from_utf8_lossy(&run.stdout),
            String::from_utf8_lossy(&run.stderr),
        );
        anyhow::ensure!(run.status.success(), "terraform {arguments:?}: {printed}{errors}");
        Ok(printed.into_owned())
    }

    /// Checks that the real resources match the configuration.
    pub fn assert_empty_plan(&self) -> anyhow::Result<()> {
        let plan = self.run(&["plan", "-detailed-exitcode"])?;
        let printed = String::from_utf8_lossy(&plan.stdout);
        anyhow::ensure!(plan.status.code() == Some(0), "the plan is not empty: {printed}");
        Ok(())
    }
}
