//! `kmsctl kmip devices`: clients that keep a certificate of their own.

use clap::Subcommand;
use kms_client::Fingerprint;
use kms_proto::admin::v1;

use super::TIMEOUT;
use crate::failure::Failure;
use crate::output::Column;
use crate::pages::Page;
use crate::session::Session;
use crate::{json as message, output, pages};

/// The subcommands of `kmsctl kmip devices`.
#[derive(Debug, Subcommand)]
pub(crate) enum DevicesCommand {
    /// Enrol a certificate, and create its IAM user and policy
    Add {
        /// Namespace of the device's objects
        scope: String,
        /// Name of the IAM user, which is created unless it exists
        user: String,
        /// SHA-256 fingerprint of the device's certificate
        fingerprint: Fingerprint,
        /// Account of the scope and the user [default: the only active account]
        #[arg(long, value_name = "ID")]
        account: Option<String>,
    },
    /// List the enrolled certificates
    List(Page),
    /// Revoke an enrolled certificate
    Remove {
        /// SHA-256 fingerprint of the device's certificate
        fingerprint: Fingerprint,
    },
}

const COLUMNS: &[Column] = &[
    ("FINGERPRINT", "/Fingerprint"),
    ("SCOPE", "/Scope"),
    ("USER", "/UserArn"),
];

impl DevicesCommand {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let admin = session.admin(TIMEOUT)?;
        match self {
            Self::Add {
                scope,
                user,
                fingerprint,
                account,
            } => {
                let request = v1::AddKmipDeviceRequest {
                    account_id: account.clone(),
                    scope: scope.clone(),
                    user_name: user.clone(),
                    fingerprint: fingerprint.to_string(),
                };
                let response = message::of(&admin.call(request).await?);
                output::print(session.format(), &response, || {
                    output::list(std::slice::from_ref(&response["Device"]), COLUMNS)
                })
            }
            Self::List(page) => {
                let fetch = async |limit: Option<i32>, marker| {
                    let request = v1::ListKmipDevicesRequest { limit, marker };
                    Ok(message::of(&admin.call(request).await?))
                };
                let response = page.fetch("Devices", fetch).await?;
                output::print(session.format(), &response, || {
                    output::list(pages::rows(&response, "Devices"), COLUMNS)
                })
            }
            Self::Remove { fingerprint } => {
                let request = v1::RemoveKmipDeviceRequest {
                    fingerprint: fingerprint.to_string(),
                };
                admin.call(request).await?;
                output::done(
                    session.format(),
                    "Removed the device. Its user and its objects remain.",
                )
            }
        }
    }
}
