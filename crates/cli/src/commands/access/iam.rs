//! `kmsctl iam`: calls any supported AWS IAM operation. Operations and parameters keep their AWS names, so
//! that AWS's documentation applies to this command.

use clap::Args;

use crate::actions::iam::call;
use crate::failure::Failure;
use crate::output;
use crate::session::Session;

/// Arguments of `kmsctl iam`.
#[derive(Args, Debug)]
#[command(after_help = "\
The response is always printed as JSON. docs/reference/iam.md lists the supported operations.

Examples:
  kmsctl iam CreateUser UserName=app
  kmsctl iam PutUserPolicy UserName=app PolicyName=decrypts PolicyDocument=@policy.json
  kmsctl iam TagUser UserName=app Tags.member.1.Key=team Tags.member.1.Value=payroll
  kmsctl iam ListUsers")]
pub(crate) struct Iam {
    /// Name of an AWS IAM operation, such as CreateUser
    operation: String,
    /// Parameters, named as in the AWS IAM API reference; NAME=@FILE reads the value from a file
    #[arg(value_name = "NAME=VALUE", value_parser = parameter)]
    parameters: Vec<(String, String)>,
}

fn parameter(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    let value = match value.strip_prefix('@') {
        Some(file) => kms_text::read(file).map_err(|error| format!("{file}: {error}"))?,
        None => value.to_owned(),
    };
    Ok((name.to_owned(), value))
}

impl Iam {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let response = call(
            session,
            &self.operation,
            self.parameters.iter().cloned().collect(),
        )
        .await?;
        // Every operation has a different response, so the table format prints JSON too.
        output::print(session.format(), &response, || output::json_text(&response))
    }
}

#[cfg(test)]
mod tests {
    use super::parameter;

    #[test]
    fn a_parameter_has_a_name_and_a_value_or_a_file() {
        assert_eq!(parameter("A=b=c"), Ok(("A".to_owned(), "b=c".to_owned())));
        assert!(parameter("A").is_err());
        assert!(
            parameter("A=@/no/such/file")
                .unwrap_err()
                .starts_with("/no/such/file: ")
        );
        let manifest = concat!("A=@", env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        assert!(parameter(manifest).unwrap().1.contains("[package]"));
    }
}
