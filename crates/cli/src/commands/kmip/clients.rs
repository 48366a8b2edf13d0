//! `kmsctl kmip clients`. A node creates the IAM user, and the local KMIP CA signs the certificate.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use kms_proto::admin::v1::AddKmipClientRequest;
use kms_setup::kmip::{ClientKey, NewClient};
use kms_setup::signer::Signer;
use kms_setup::topology::Topology;
use serde_json::json;

use super::TIMEOUT;
use crate::failure::{Failure, usage};
use crate::input::check_out;
use crate::output::{self, Column};
use crate::session::Session;
use crate::sites::nodes::query_node;

/// The subcommands of `kmsctl kmip clients`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClientsCommand {
    /// Create a client's IAM user, policy and certificate
    Add(Add),
}

/// Arguments of `kmsctl kmip clients add`.
#[derive(Args, Debug)]
#[command(after_help = "\
The files go to OUT/kmip/SCOPE/USER. `kmsctl certificates` lists, renews and revokes the certificate.

Example:
  kmsctl kmip clients add orders orders-db --topology topology.toml --out prod")]
pub(crate) struct Add {
    /// Namespace of the client's objects: 1 to 64 letters, digits, hyphens or underscores
    scope: String,
    /// Name of the IAM user, which is created unless it exists
    user: String,
    /// Topology file (TOML)
    #[arg(long, value_name = "FILE")]
    topology: PathBuf,
    /// Output folder of `kmsctl setup`
    #[arg(long, value_name = "FOLDER")]
    out: PathBuf,
    /// Folder of the certificate authorities [default: OUT/authorities]
    #[arg(long, value_name = "FOLDER")]
    authorities: Option<PathBuf>,
    /// Account of the scope and the user [default: the topology's account]
    #[arg(long, value_name = "ID")]
    account: Option<String>,
    /// Certify the key in this signing request (PEM) instead of generating one
    #[arg(long, value_name = "FILE")]
    csr: Option<PathBuf>,
    /// Generate a 2048-bit RSA key instead of a P-256 key
    #[arg(long, conflicts_with = "csr")]
    rsa: bool,
}

const LINES: &[Column] = &[
    ("User", "/UserArn"),
    ("Certificate", "/CertificateFile"),
    ("Private key", "/KeyFile"),
    ("CA", "/CaFile"),
    ("Expires", "/ExpiresAt"),
    ("Endpoints", "/Endpoints"),
];

impl Add {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        check_out(&self.out)?;
        let topology = Topology::read(&self.topology).map_err(usage)?;
        let authorities = self
            .authorities
            .clone()
            .unwrap_or_else(|| self.out.join("authorities"));
        let signer = Signer {
            topology: &topology,
            authorities: &authorities,
            keeps_copies: true,
        };
        let key = match &self.csr {
            Some(file) => ClientKey::Requested(file),
            None if self.rsa => ClientKey::Rsa,
            None => ClientKey::P256,
        };
        let client = NewClient::prepare(&signer, &self.out, &self.scope, &self.user, key).map_err(usage)?;
        let endpoints = topology.kmip_endpoints().map_err(usage)?;

        let admin = session.admin(TIMEOUT)?;
        let cluster = Box::pin(query_node(&admin)).await?.cluster;
        if cluster != topology.cluster {
            return Err(usage(format!(
                "the context belongs to cluster {cluster}, but the topology describes {}",
                topology.cluster
            )));
        }
        let request = AddKmipClientRequest {
            account_id: self.account.clone().unwrap_or_else(|| topology.account.clone()),
            scope: self.scope.clone(),
            user_name: self.user.clone(),
        };
        let added = admin.call(request).await?;
        let issued = client.issue(&added.uri).map_err(|error| {
            Failure::PartlyDone(format!("{error:#}\nFix this and run the command again."))
        })?;
        let mut value = json!({
            "UserArn": added.user_arn,
            "Uri": added.uri,
            "CertificateFile": client.files.certificate.display().to_string(),
            "CaFile": client.ca_file().display().to_string(),
            "ExpiresAt": crate::json::time(issued.expires_at_s, 0),
            "Endpoints": endpoints,
        });
        if self.csr.is_none() {
            value["KeyFile"] = json!(client.files.key.display().to_string());
        }
        output::print(session.format(), &value, || output::record(&value, LINES))
    }
}
