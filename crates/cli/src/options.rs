//! Global command-line options.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use tonic::metadata::AsciiMetadataValue;

use crate::output::Format;
use crate::{approval, parse};

/// The options that every command accepts.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Options {
    /// Configuration file [default: ~/.config/concord/kmsctl.toml]
    #[arg(long, global = true, env = "KMSCTL_CONFIG", value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Context (region) to use [default: default_context in the configuration file]
    #[arg(long, short, global = true, env = "KMSCTL_CONTEXT", value_name = "NAME")]
    pub(crate) context: Option<String>,
    /// Format of results and errors
    #[arg(
        long,
        short,
        global = true,
        value_enum,
        default_value_t,
        value_name = "FORMAT"
    )]
    pub(crate) output: Format,
    /// Time limit for each request including retries, such as 500ms, 5s or 2m [default: 5s; up to 90s for
    /// slow operations such as failover]
    #[arg(long, global = true, value_parser = parse::duration, value_name = "TIME")]
    pub(crate) timeout: Option<Duration>,
    /// Use only this node: https://HOST:PORT of its client listener, or of its admin listener for operator
    /// commands
    #[arg(long, global = true, value_parser = parse::endpoint, value_name = "URL")]
    pub(crate) endpoint: Option<String>,
    /// Use the keys of REGION at the selected context, which must stand in for it
    #[arg(long, global = true, value_name = "REGION")]
    pub(crate) for_region: Option<String>,
    /// Request ID for safe retries: a change that is repeated with the same ID is applied at most once
    #[arg(long, global = true, value_parser = parse::invocation_id, value_name = "ID")]
    pub(crate) invocation_id: Option<String>,
    /// Approval from a second operator's `kmsctl approve`; repeat it if the command needs several
    #[arg(long = "approval", global = true, value_parser = approval::parse, value_name = "TOKEN")]
    pub(crate) approvals: Vec<AsciiMetadataValue>,
}

impl Options {
    /// Returns whether the options select a region or a node, for a command that acts on a whole
    /// installation. A context from the environment is meant for other commands, so it is ignored.
    pub(crate) fn has_target(&self) -> bool {
        let has_context = self.context.is_some() && self.context != std::env::var("KMSCTL_CONTEXT").ok();
        has_context || self.endpoint.is_some()
    }
}
