//! `kmsctl seal rotate`: replaces the region's root key while it serves.

use clap::Args;

use crate::actions::key_hierarchy::{cancel, fetch};
use crate::failure::Failure;
use crate::output::print_stderr;
use crate::rotation::RootKeyOptions;
use crate::rotation::progress::print;
use crate::session::Session;

/// The arguments of `kmsctl seal rotate`.
#[derive(Args, Debug)]
#[command(after_help = "\
Every seal gets a counterpart for the new root key. The region switches to that key once every node has sealed it,
and you have presented the new shares, passphrase or file with --resume. Then the nodes erase the old key.

Existing backups still need the old key: keep its shares, passphrase or file. See docs/operations/rotation.md.

Example:
  kmsctl seal rotate --shares-out new-shares
  kmsctl seal rotate --resume")]
pub(crate) struct Rotate {
    /// Continue the rotation in progress: present the new secrets, and wait for it to complete
    #[arg(long, conflicts_with_all = ["shares_out", "key_file_out"])]
    resume: bool,
    /// Cancel the rotation in progress, unless the region already uses the new key
    #[arg(long, conflicts_with_all = [
        "resume", "shares_out", "key_file_out", "share_files", "passphrase_files", "key_file"
    ])]
    cancel: bool,
    #[command(flatten)]
    options: RootKeyOptions,
}

impl Rotate {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let keys = fetch(session).await?;
        let keys = match (&keys.root_key_rotation, self.resume, self.cancel) {
            (Some(rotation), _, true) => {
                let cancelled = cancel(session, &rotation.new_root_key_id).await?;
                print_stderr(
                    "The rotation is cancelled. Discard the new shares and the new key file, and keep those of \
                     the current root key.",
                );
                cancelled
            }
            (Some(_), true, _) => self.options.resume(session, keys).await?,
            (Some(_), ..) => {
                print(session, &keys)?;
                let message = "a root key rotation is already in progress: add --resume or --cancel";
                return Err(Failure::PartlyDone(message.to_owned()));
            }
            (None, _, true) => {
                return Err(Failure::PartlyDone(
                    "no root key rotation is in progress".to_owned(),
                ));
            }
            (None, true, _) => {
                print_stderr("No root key rotation is in progress.");
                keys
            }
            (None, ..) => self.options.begin(session, &keys).await?,
        };

        if keys.root_key_rotation.is_some() {
            print_stderr("Store the new secrets safely. Then present them with: kmsctl seal rotate --resume");
        }
        print(session, &keys)
    }
}
