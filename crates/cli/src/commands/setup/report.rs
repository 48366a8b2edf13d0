//! The output of `kmsctl setup apply`. Text is printed step by step, and JSON once at the end.

use serde_json::{Value, json};

use super::aws_files::AwsFiles;
use super::installation::Installation;
use super::shell_word;
use crate::failure::Failure;
use crate::output::{self, Format};

/// The kind of a step. The variant names are the values of the JSON member `Step`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Seals,
    Membership,
    Bootstrap,
    Backup,
    Pair,
    Council,
    Account,
    AccessKey,
    Profiles,
    Protection,
}

/// The steps and warnings of one run.
pub(super) struct Report {
    format: Format,
    steps: Vec<Value>,
    warnings: Vec<String>,
}

impl Report {
    pub(super) const fn new(format: Format, warnings: Vec<String>) -> Self {
        Self {
            format,
            steps: Vec::new(),
            warnings,
        }
    }

    /// Reports a step that changed something.
    pub(super) fn done(&mut self, step: Step, message: &str) -> Result<(), Failure> {
        self.add(step, "Done", message)
    }

    /// Reports a step that had nothing to do.
    pub(super) fn skipped(&mut self, step: Step, message: &str) -> Result<(), Failure> {
        self.add(step, "Skipped", message)
    }

    /// Returns whether any step has changed something.
    pub(super) fn has_changes(&self) -> bool {
        self.steps.iter().any(|step| step["Status"] == "Done")
    }

    pub(super) fn warn(&mut self, warning: String) {
        self.warnings.push(warning);
    }

    fn add(&mut self, step: Step, status: &str, message: &str) -> Result<(), Failure> {
        self.steps
            .push(json!({ "Step": format!("{step:?}"), "Status": status, "Message": message }));
        match self.format {
            Format::Table => output::print_text(&format!("{:<8} {message}", status.to_lowercase())),
            Format::Json => Ok(()),
        }
    }

    /// Prints the summary. `ready` is `None` after a failure, when only the completed steps are reported.
    pub(super) fn finish(&self, ready: Option<&Installation>) -> Result<(), Failure> {
        let mut value = json!({
            "Ready": ready.is_some(),
            "Changed": self.has_changes(),
            "Steps": self.steps,
            "Warnings": self.warnings,
        });
        let Some(installation) = ready else {
            return match self.format {
                Format::Table => Ok(()),
                Format::Json => output::print_text(&output::json_text(&value)),
            };
        };

        let config = installation.config.clone();
        value["KmsctlConfig"] = json!(config.display().to_string());
        let mut text: String = self
            .warnings
            .iter()
            .map(|warning| format!("\nWarning: {warning}\n"))
            .collect();
        text += &format!(
            "\nThe installation is ready. To check it, run:\n  export KMSCTL_CONFIG={}\n  kmsctl status\n",
            shell_word(&config)
        );

        let aws = AwsFiles::new(installation);
        if aws.credentials.exists() {
            let profile = aws.profile(installation.topology.home_region());
            text += &format!(
                "To use the AWS CLI, run:\n  export AWS_CONFIG_FILE={}\n  export AWS_SHARED_CREDENTIALS_FILE={}\n  \
                 aws --profile {profile} kms list-keys\n",
                shell_word(&aws.config),
                shell_word(&aws.credentials)
            );
            value["AwsConfig"] = json!(aws.config.display().to_string());
            value["AwsCredentials"] = json!(aws.credentials.display().to_string());
            value["AwsProfile"] = json!(profile);
        }

        output::print(self.format, &value, || text)
    }
}
