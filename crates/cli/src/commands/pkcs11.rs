//! `kmsctl pkcs11`: a PKCS#11 token that p11-kit reaches as a remote module. `kms-pkcs11` is the token
//! itself, and this module connects it to programs and to Concord.

mod client;
mod credentials;
mod keys;
mod serve;

use std::path::PathBuf;
use std::rc::Rc;

use clap::Args;
use tokio::task::LocalSet;

use self::client::Client;
use self::keys::{KeyArgument, Keys};
use crate::failure::Failure;
use crate::output;
use crate::session::Session;

/// Arguments of `kmsctl pkcs11`.
#[derive(Args, Debug)]
#[command(after_help = "\
The token is called `concord`, and needs no PIN. It signs with RSA and ECDSA keys, for which it needs
kms:GetPublicKey and kms:Sign. A key's label is its alias without `alias/`, or else its ID. Without --socket,
p11-kit starts the command and talks to it over standard input and output. The reason for each failure goes
to standard error. See docs/guides/pkcs11.md.

Example, as the line in /etc/pkcs11/modules/concord.module:
  remote: |kmsctl pkcs11 --key alias/release --key alias/web=/etc/ssl/web.pem")]
pub(crate) struct Pkcs11 {
    /// Key ID, key ARN, alias name or alias ARN, and optionally a PEM file with its certificate; may be
    /// repeated
    #[arg(long = "key", required = true, value_name = "KEY[=FILE]", value_parser = KeyArgument::parse)]
    keys: Vec<KeyArgument>,
    /// Serve p11-kit-client.so at this Unix socket, with mode 0600, until SIGTERM or SIGINT
    #[arg(long, value_name = "PATH")]
    socket: Option<PathBuf>,
    /// Give the socket mode 0660, so that the members of its group can sign too
    #[arg(long, requires = "socket")]
    allow_group: bool,
}

impl Pkcs11 {
    /// Serves until the program disconnects, or a signal arrives. It does not call Concord before a program
    /// needs a key.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        // Unlike an outage, a wrong context would never go away.
        session.context()?;
        let keys = Rc::new(Keys::new(&self.keys, Client::new(session.clone()))?);

        let tasks = LocalSet::new();
        match &self.socket {
            Some(path) => {
                let mode = if self.allow_group { 0o660 } else { 0o600 };
                tasks.run_until(serve::socket(keys, path, mode)).await
            }
            None => tasks.run_until(serve::standard_streams(&keys)).await,
        }
    }
}

/// Writes to standard error, which p11-kit shares with the program. The prefix distinguishes the two.
fn log(text: &str) {
    output::print_stderr(&format!("kmsctl pkcs11: {text}"));
}
