//! `kmsctl seal unseal`.

use clap::Args;

use super::outcomes::report;
use crate::actions::unseal::unseal_all;
use crate::failure::Failure;
use crate::output::notices;
use crate::secrets::SecretArgs;
use crate::session::Session;

/// Arguments of `kmsctl seal unseal`.
#[derive(Args, Debug)]
#[command(after_help = "\
A new node that has no seals first receives those of another node, and needs no secret if one of them opens
automatically. See docs/runbooks/sealed-node.md.

Example:
  kmsctl -c us-east-1 seal unseal")]
pub(crate) struct Unseal {
    #[command(flatten)]
    secret: SecretArgs,
    /// Prompt for a passphrase, even if the nodes also accept shares
    #[arg(long, conflicts_with = "share_files")]
    ask_passphrase: bool,
}

impl Unseal {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let read_secret = |provider: &str| self.secret.read(provider);
        let (outcomes, missing) =
            unseal_all(session, self.ask_passphrase, read_secret, &mut notices::printer()).await?;
        report(session, outcomes, &missing)
    }
}
