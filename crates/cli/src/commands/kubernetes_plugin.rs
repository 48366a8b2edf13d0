//! `kmsctl kubernetes-plugin`: the Kubernetes KMS v2 plugin. It does not use `kmsctl.toml`, whose client
//! certificates administer the account.

use std::env;
use std::path::PathBuf;

use clap::Args;
use kms_kubernetes_plugin::{Endpoint, Error, Settings, check, serve};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::options::Options;
use crate::output::{self, Format};
use crate::parse;

/// Arguments of `kmsctl kubernetes-plugin`.
#[derive(Args, Debug)]
#[command(after_help = "\
The plugin needs only kms:Encrypt and kms:Decrypt on its key. It reads no kmsctl.toml, and takes the time
limit of each call from the API server. It runs until SIGTERM or SIGINT. See docs/guides/kubernetes.md.

Example:
  kmsctl kubernetes-plugin --key alias/kubernetes --credentials kubernetes.env --ca ca.pem \\
      --kms us-east-1=https://kms.us.internal:7106 --kms us-east-1=https://kms.eu.internal:7106 \\
      --socket /run/concord-kubernetes/kms.sock")]
pub(crate) struct KubernetesPlugin {
    /// Key ID, alias or ARN of a symmetric encryption key; with several regions, of a multi-Region key
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key: String,
    /// Region and URL of an HTTP listener; repeat it for more nodes and regions, in order of preference
    #[arg(long, required = true, value_name = "REGION=URL", value_parser = region_and_url)]
    kms: Vec<(String, String)>,
    /// Private file with an access key, in the format of ~/.aws/credentials or as shell variables
    #[arg(long, value_name = "FILE")]
    credentials: PathBuf,
    /// Profile in the credentials file [default: its only profile, or `default`]
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,
    /// PEM file with the CAs of the listeners' certificates [default: the system's trust store]
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Unix socket to create for the API server, with mode 0600
    #[arg(
        long,
        value_name = "PATH",
        required_unless_present = "check",
        conflicts_with = "check"
    )]
    socket: Option<PathBuf>,
    /// Instead of serving, encrypt and decrypt at every endpoint, and exit with status 10 if any fails
    #[arg(long)]
    check: bool,
}

fn region_and_url(text: &str) -> Result<(String, String), String> {
    parse::pair(text)
        .map_err(|_| "expected REGION=URL, such as us-east-1=https://kms.internal:7106".to_owned())
}

impl KubernetesPlugin {
    /// Runs the command. It must not be called from within an async runtime.
    pub(crate) fn run(&self, options: &Options) -> Result<(), Failure> {
        reject_unused(options)?;
        let settings = Settings {
            key: self.key.clone(),
            urls: self.kms.clone(),
            credentials: self.credentials.clone(),
            profile: self.profile.clone(),
            ca: self.ca.clone(),
        };
        let endpoints = settings.endpoints().map_err(failure)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(Failure::local("cannot start the runtime"))?;
        let result = match &self.socket {
            Some(socket) => runtime.block_on(serve(endpoints, socket, log)).map_err(failure),
            None => runtime.block_on(print_checks(&endpoints, options.output)),
        };
        // Do not wait for a name lookup that hangs.
        runtime.shutdown_background();
        result
    }
}

/// Rejects the global options that would have no effect. Values from the environment are meant for other
/// commands, so they are ignored.
fn reject_unused(options: &Options) -> Result<(), Failure> {
    let config_variable = env::var_os("KMSCTL_CONFIG").map(PathBuf::from);
    let context_variable = env::var("KMSCTL_CONTEXT").ok();
    let given = [
        (
            "--config",
            options.config.is_some() && options.config != config_variable,
        ),
        (
            "--context",
            options.context.is_some() && options.context != context_variable,
        ),
        ("--endpoint", options.endpoint.is_some()),
        ("--for-region", options.for_region.is_some()),
        ("--timeout", options.timeout.is_some()),
        ("--invocation-id", options.invocation_id.is_some()),
        ("--approval", !options.approvals.is_empty()),
    ];
    match given.iter().find(|(_, is_given)| *is_given) {
        None => Ok(()),
        Some((name, _)) => Err(Failure::Usage(format!(
            "kubernetes-plugin takes no {name}: name its endpoints with --kms, and set `timeout` in the API \
             server's EncryptionConfiguration"
        ))),
    }
}

async fn print_checks(endpoints: &[Endpoint], format: Format) -> Result<(), Failure> {
    let checks = check(endpoints).await;
    let rows: Vec<Value> = checks
        .iter()
        .map(|checked| {
            json!({
                "Region": checked.endpoint.region,
                "Url": checked.endpoint.url,
                "Result": checked.result.as_ref().map_or_else(String::as_str, |_| "ok"),
                "KeyId": checked.result.as_ref().ok(),
            })
        })
        .collect();
    let columns = [("REGION", "/Region"), ("URL", "/Url"), ("RESULT", "/Result")];
    output::print(format, &json!({ "Endpoints": rows }), || {
        output::list(&rows, &columns)
    })?;
    if checks.iter().any(|checked| checked.result.is_err()) {
        return Err(Failure::Unhealthy);
    }
    Ok(())
}

fn log(line: &str) {
    output::print_stderr(&format!("{:.3} {line}", jiff::Timestamp::now()));
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Settings(message) => Failure::Usage(message),
        error => Failure::local("the plugin stopped")(std::io::Error::other(error)),
    }
}
