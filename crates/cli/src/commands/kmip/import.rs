//! `kmsctl kmip import`. It is a KMIP client of both servers, so it can do nothing that those clients could not.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use kms_client::{Authorities, Fingerprint};
use kms_kmip::tag;
use kms_text::secret_file::read_private_text;
use kms_text::{count, printable};
use rustls::AlertDescription as Alert;
use rustls::Error::{AlertReceived, InvalidCertificate, PeerIncompatible};
use serde_json::json;

use super::connection::{CallError, Connection};
use super::transfer::Transfer;
use crate::failure::{Failure, usage};
use crate::output::{self, Format};

/// The Credential Type Username and Password.
const USERNAME_AND_PASSWORD: u32 = 1;

const TLS_REQUIREMENTS: &str = "The server must accept the client's certificate, and offer TLS 1.3, or TLS 1.2 \
    with ECDHE and AES-GCM. PyKMIP's server cannot do that with an RSA certificate: run a second pykmip-server on \
    the same database, with auth_suite=TLS1.2 and a temporary ECDSA certificate. \"Moving from PyKMIP\" in \
    docs/guides/kmip.md has the commands.";

/// Arguments of `kmsctl kmip import`.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("trust").required(true)), after_help = "\
The source is only read, and no key is written to a file. Each value is read back and compared. A repeated run copies new objects,
activations and revocations, and never replaces or revives an object.")]
pub(crate) struct Import {
    /// Unique Identifiers to copy [default: all that the source lists]
    ids: Vec<String>,
    /// Number of objects that the source must list. A source that cannot page its list requires this
    #[arg(long, value_name = "COUNT", conflicts_with = "ids")]
    expect: Option<usize>,
    /// Address of the other KMIP server
    #[arg(long, value_name = "HOST:PORT")]
    from: String,
    /// CA of that server (PEM)
    #[arg(long, value_name = "FILE", group = "trust")]
    from_ca: Option<PathBuf>,
    /// Trust that server's certificate by its SHA-256 fingerprint instead, whatever its issuer, names and dates
    #[arg(long, value_name = "HEX", group = "trust")]
    from_fingerprint: Option<Fingerprint>,
    /// Certificate of a client that may read the objects there (PEM)
    #[arg(long, value_name = "FILE")]
    from_certificate: PathBuf,
    /// Private key of that client (PEM) [default: the certificate's file]
    #[arg(long, value_name = "FILE")]
    from_key: Option<PathBuf>,
    /// User name, if that server requires one
    #[arg(long, value_name = "NAME")]
    from_user: Option<String>,
    /// File with that user's password
    #[arg(long, value_name = "FILE", requires = "from_user")]
    from_password_file: Option<PathBuf>,
    /// Address of a Concord KMIP listener
    #[arg(long, value_name = "HOST:PORT")]
    to: String,
    /// Folder that `kmsctl kmip clients add` wrote. The objects go to that client's scope
    #[arg(long, value_name = "FOLDER")]
    client: PathBuf,
}

impl Import {
    pub(crate) async fn run(&self, format: Format) -> Result<(), Failure> {
        let mut transfer = self.transfer()?;
        transfer.connect().await.map_err(not_started)?;

        let (ids, is_complete) = if self.ids.is_empty() {
            transfer.list().await.map_err(not_started)?
        } else {
            (self.ids.clone(), true)
        };
        if ids.is_empty() {
            return Err(Failure::PartlyDone(format!(
                "{} lists no object for this client. Use the certificate of the client that owns the keys, or name their identifiers.",
                self.from
            )));
        }
        let is_complete = self.expect.map_or(is_complete, |expected| expected == ids.len());

        let mut rows = Vec::new();
        let mut left = ids.len();
        for id in &ids {
            let copied = transfer.copy(id).await;
            let is_disconnected = matches!(copied, Err(CallError::Connection(..)));
            left -= usize::from(copied.is_ok());

            let (result, notes) = match copied {
                Ok((outcome, notes)) => (format!("{outcome:?}"), notes),
                Err(error) => ("Failed".to_owned(), vec![error.to_string()]),
            };
            if matches!(format, Format::Table) {
                output::print_text(
                    format!("{result:<9}  {}  {}", printable(id, 256), notes.join("; ")).trim_end(),
                )?;
            }
            rows.push(json!({ "Id": id, "Result": result, "Notes": notes }));
            if is_disconnected {
                break;
            }
        }

        let report = json!({ "Objects": rows, "Remaining": left, "IsListComplete": is_complete });
        output::print(format, &report, || {
            format!("{} of {} done.", ids.len() - left, count(ids.len(), "object"))
        })?;
        match left {
            0 if is_complete => Ok(()),
            0 => Err(Failure::PartlyDone(format!(
                "the source lists {}, but may have more. Count them there, and confirm the number with --expect, or name the identifiers.",
                count(ids.len(), "object")
            ))),
            _ => Err(Failure::PartlyDone(format!(
                "{} could not be copied and compared. Keep the source, fix the cause, and run the command again.",
                count(left, "object")
            ))),
        }
    }

    fn transfer(&self) -> Result<Transfer, Failure> {
        let trust = match self.from_fingerprint {
            Some(fingerprint) => fingerprint.tls(),
            None => Authorities::read(self.from_ca.as_deref()).and_then(|ca| ca.tls("--from-ca")),
        };
        let key = self.from_key.as_ref().unwrap_or(&self.from_certificate);
        let mut source = Connection::new(&self.from, trust.map_err(usage)?, &self.from_certificate, key)?;
        if let Some(user) = &self.from_user {
            let mut fields = vec![tag::USERNAME.text(user)];
            if let Some(file) = &self.from_password_file {
                fields.push(
                    tag::PASSWORD.text(
                        read_private_text("password file", file)
                            .map_err(usage)?
                            .trim_end_matches(['\r', '\n']),
                    ),
                );
            }
            let credential = [
                tag::CREDENTIAL_TYPE.enumeration(USERNAME_AND_PASSWORD),
                tag::CREDENTIAL_VALUE.structure(fields),
            ];
            source.authentication =
                Some(tag::AUTHENTICATION.structure([tag::CREDENTIAL.structure(credential)]));
        }
        let file = |name| self.client.join(name);
        let trust = Authorities::read(Some(&file("kmip-ca.pem")))
            .and_then(|ca| ca.tls("kmip-ca.pem"))
            .map_err(usage)?;
        Ok(Transfer {
            source,
            target: Connection::new(&self.to, trust, &file("kmip.pem"), &file("kmip-key.pem"))?,
        })
    }
}

/// Explains a failure that precedes the first copy.
fn not_started(error: CallError) -> Failure {
    let message = format!("{error}\nNothing was copied.");
    let CallError::Connection(_, cause) = error else {
        return Failure::PartlyDone(message);
    };
    match cause
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<rustls::Error>())
    {
        Some(
            PeerIncompatible(_)
            | AlertReceived(Alert::HandshakeFailure | Alert::ProtocolVersion | Alert::InsufficientSecurity),
        ) => Failure::PartlyDone(format!("{message} {TLS_REQUIREMENTS}")),
        Some(InvalidCertificate(_) | AlertReceived(_)) => Failure::SetupUntrusted(format!(
            "{message} Check that each side trusts the other's certificate."
        )),
        _ => Failure::PartlyDone(message),
    }
}

#[cfg(test)]
mod tests {
    use super::{Alert, AlertReceived, CallError, not_started};
    use crate::exit_code::ExitCode;

    #[test]
    fn tls_alert_selects_the_advice_and_the_exit_code() {
        let failure = |alert| {
            let cause = std::io::Error::other(AlertReceived(alert));
            not_started(CallError::Connection("old:5696".to_owned(), cause))
        };
        assert_eq!(failure(Alert::UnknownCA).exit_code(), ExitCode::Denied);
        assert!(failure(Alert::HandshakeFailure).to_string().contains("AES-GCM"));
    }
}
