//! The arguments of `kmsd dev`. `kms_local_cluster::dev` does the work.

use anyhow::Context;
use clap::Args;
use kms_domain::vocabulary::AccountId;
use kms_local_cluster::cluster::ACCOUNT;
use kms_local_cluster::dev::{
    EXAMPLE_ACCESS_KEY_ID, EXAMPLE_SECRET_ACCESS_KEY, FixedAccessKey, Options, SEED_EXAMPLE,
};
use std::net::SocketAddr;
use std::path::PathBuf;

/// There is no flag for the secret, because other users can read a command line. The usual `AWS_` variables
/// are not read, because they may hold real credentials.
const SECRET_VARIABLE: &str = "KMSD_DEV_SECRET_ACCESS_KEY";

#[derive(Args)]
#[command(after_help = format!(
    "The access key is random unless you fix it. --fixed-credentials uses AWS's example key:\n  \
     {EXAMPLE_ACCESS_KEY_ID} {EXAMPLE_SECRET_ACCESS_KEY}\n\
     To choose the secret, set {SECRET_VARIABLE} or use --secret-access-key-file.\n\n\
     A seed file with every field:\n\n{SEED_EXAMPLE}\nSee docs/getting-started.md."
))]
pub(crate) struct Dev {
    /// Regions, comma-separated; keys can be replicated between them
    #[arg(long, value_delimiter = ',', default_value = "us-east-1")]
    regions: Vec<String>,
    /// First of the nodes' loopback ports; each region takes 100
    #[arg(long, default_value_t = 7_500)]
    port_base: u16,
    /// Keep the keys in this folder [default: a temporary folder that is deleted on exit]
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Serve AWS clients at this address, such as 0.0.0.0:4599 in a container. The traffic is unencrypted.
    /// Further regions use the following ports [default: 127.0.0.1, port base + 15]
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// Serve KMIP at this address, such as 127.0.0.1:5696, and write a client certificate. Further regions use the
    /// following ports
    #[arg(long, value_name = "IP:PORT")]
    kmip_listen: Option<SocketAddr>,
    /// Create the keys and aliases in this TOML file, unless they exist
    #[arg(long, value_name = "FILE")]
    seed: Option<PathBuf>,
    /// The account that owns the keys: 12 digits
    #[arg(long, value_name = "ID", default_value = ACCOUNT)]
    account: AccountId,
    /// Accept credentials such as test and test at the --listen address, as if they were the fixed access key.
    /// LocalStack's health check and its tags _custom_id_ and _custom_key_material_ then work there too
    #[arg(long, requires = "listen")]
    any_credentials: bool,
    /// Use a fixed access key instead of a random one; by default the public example key below
    #[arg(long)]
    fixed_credentials: bool,
    /// The id of the fixed access key: AKIA and 16 characters of A-Z and 2-7
    #[arg(long, value_name = "ID", env = "KMSD_DEV_ACCESS_KEY_ID")]
    access_key_id: Option<String>,
    /// Read the 40-character secret of the fixed access key from this file
    #[arg(long, value_name = "FILE")]
    secret_access_key_file: Option<PathBuf>,
    /// Serve the web console from this folder, such as crates/console/assets, so that edits need no build
    #[arg(long, value_name = "DIR")]
    console_folder: Option<PathBuf>,
    /// Also stop when standard input is closed, so that the server never outlives a test runner that holds that pipe
    #[arg(long)]
    while_stdin: bool,
}

impl Dev {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        if self.while_stdin {
            crate::exit_when_stdin_closes();
        }

        let options = Options {
            kmsd: std::env::current_exe()?,
            access_key: self.access_key()?,
            any_credentials: self.any_credentials,
            account: self.account.to_string(),
            regions: self.regions,
            port_base: self.port_base,
            folder: self.folder,
            listen: self.listen,
            kmip_listen: self.kmip_listen,
            seed: self.seed,
            console_folder: self.console_folder.map(std::path::absolute).transpose()?,
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(Box::pin(kms_local_cluster::dev::run(options)))
    }

    /// Returns the fixed access key, if any. The public example secret is used only on explicit request, so
    /// that a missing CI secret cannot silently select it.
    fn access_key(&self) -> anyhow::Result<Option<FixedAccessKey>> {
        let secret = match (&self.secret_access_key_file, std::env::var_os(SECRET_VARIABLE)) {
            (Some(path), _) => kms_local_cluster::files::read_text(path)?,
            (None, Some(secret)) => secret
                .into_string()
                .ok()
                .context("the secret access key is not text")?,
            (None, None) if self.fixed_credentials || self.any_credentials => {
                EXAMPLE_SECRET_ACCESS_KEY.to_owned()
            }
            (None, None) if self.access_key_id.is_some() => anyhow::bail!(
                "the access key id needs a secret: set {SECRET_VARIABLE}, or use --secret-access-key-file or \
                 --fixed-credentials"
            ),
            (None, None) => return Ok(None),
        };
        let id = self.access_key_id.as_deref().unwrap_or(EXAMPLE_ACCESS_KEY_ID);
        FixedAccessKey::new(id, secret.trim()).map(Some)
    }
}
