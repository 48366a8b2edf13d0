//! The output of `kmsctl setup apply`. Text is printed step by step, and JSON once at the end.

use serde_json::{Value, json};

use super::aws_files::AwsFiles;
use super::installation::Installation;
use super::shell_word;
use crate::comparison::{Action, Difference};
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
    Retirement,
}

/// The steps and warnings of one run.
pub(super) struct Report {
    format: Format,
    steps: Vec<Value>,
    has_changes: bool,
    warnings: Vec<String>,
}

impl Report {
    pub(super) const fn new(format: Format, warnings: Vec<String>) -> Self {
        Self {
            format,
            steps: Vec::new(),
            has_changes: false,
            warnings,
        }
    }

    /// Reports a step that changed something.
    pub(super) fn done(&mut self, step: Step, message: &str) -> Result<(), Failure> {
        self.has_changes = true;
        self.add(step, "Done", message)
    }

    /// Reports a step that had nothing to do.
    pub(super) fn skipped(&mut self, step: Step, message: &str) -> Result<(), Failure> {
        self.add(step, "Skipped", message)
    }

    /// Returns whether any step has changed something.
    pub(super) const fn has_changes(&self) -> bool {
        self.has_changes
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

    fn to_json(&self, differences: &[Difference]) -> Value {
        let described = differences.iter().map(|difference| {
            json!({
                "Action": difference.action.name(),
                "Region": difference.region,
                "NodeId": difference.node.as_ref().map(|(id, _)| id),
                "Host": difference.node.as_ref().map(|(_, host)| host),
                "Message": difference.message,
            })
        });

        // Scripts for earlier releases look for differences among the warnings, and start their balancers
        // once the nodes are ready.
        let of_nodes = differences
            .iter()
            .filter(|difference| !matches!(difference.action, Action::Balancer | Action::ReloadBalancer(_)));
        let messages: Vec<&String> = of_nodes.map(|difference| &difference.message).collect();
        let is_ready = messages.is_empty();
        let warnings: Vec<&String> = self.warnings.iter().chain(messages).collect();
        json!({
            "Ready": is_ready,
            "Changed": self.has_changes(),
            "Steps": self.steps,
            "Warnings": warnings,
            "Differences": Vec::from_iter(described),
        })
    }

    fn to_text(&self, differences: &[Difference]) -> String {
        let mut text = String::new();
        for warning in &self.warnings {
            text += &format!("\nWarning: {warning}\n");
        }

        if !differences.is_empty() {
            text += "\nThe installation differs from the topology. These steps remain:\n";
        }
        for difference in differences {
            text += &format!(
                "{:<8} {}\n",
                difference.action.name().to_lowercase(),
                difference.message
            );
        }
        text
    }

    /// Prints the steps that were completed before a failure. The differences are then unknown.
    pub(super) fn finish_failed(&self) -> Result<(), Failure> {
        let mut value = self.to_json(&[]);
        value["Ready"] = json!(false);
        value["Differences"] = Value::Null;
        match self.format {
            Format::Table => Ok(()),
            Format::Json => output::print_text(&output::json_text(&value)),
        }
    }

    /// Prints the result of `--dry-run`.
    pub(super) fn finish_dry_run(&self, differences: &[Difference]) -> Result<(), Failure> {
        let mut text = self.to_text(differences);
        if differences.is_empty() {
            text += "\nThe installation matches the topology.\n";
        }
        output::print(self.format, &self.to_json(differences), || {
            text.trim_start().to_owned()
        })
    }

    /// Prints the remaining steps, and how to use the installation.
    pub(super) fn finish(
        &self,
        installation: &Installation,
        differences: &[Difference],
    ) -> Result<(), Failure> {
        let config = &installation.config;
        let mut value = self.to_json(differences);
        value["KmsctlConfig"] = json!(config.display().to_string());

        let mut text = self.to_text(differences);
        text += if differences.is_empty() {
            "\nThe installation is ready. To check it, run:\n"
        } else {
            "\nTo check the installation, run:\n"
        };
        text += &format!("  export KMSCTL_CONFIG={}\n  kmsctl status\n", shell_word(config));

        let aws = AwsFiles::new(installation);
        if aws.credentials.exists() {
            let profile = aws.profile(installation.topology.home_region());
            text += &format!(
                "To use the AWS CLI, run:\n  unset AWS_CA_BUNDLE\n  \
                 export AWS_CONFIG_FILE={}\n  export AWS_SHARED_CREDENTIALS_FILE={}\n  \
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
