//! `kmsctl certificates renew`: signs the nodes' and people's existing public keys again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use kms_diagnosis::CERTIFICATE_WARNING_S;
use kms_proto::admin::v1::{GetCertificatesRequest, InstallCertificatesRequest, ListenerCertificate};
use kms_setup::certificates::Certificate;
use kms_setup::inventory::Profile;
use kms_setup::signer::{Renewal, Signer, update_file};
use kms_setup::topology::{Listener, Node, Topology};
use kms_text::count;
use serde_json::{Value, json};

use super::{explain, finish, row, seconds_until};
use crate::connection::Connection;
use crate::failure::{Failure, usage};
use crate::input::check_out;
use crate::options::Options;
use crate::output::{self, Column, Format};

const TIMEOUT: Duration = Duration::from_secs(15);

const COLUMNS: &[Column] = &[
    ("HOLDER", "/Holder"),
    ("KIND", "/Kind"),
    ("RESULT", "/Result"),
    ("EXPIRES", "/ExpiresAt"),
    ("DAYS LEFT", "/DaysLeft"),
];

const AFTER_HELP: &str = "\
A certificate is due when it has less than a third of the topology's valid_days left, is not valid yet, or lacks one of its host names.
The command needs the CAs' keys, but no root key, operator's key or quorum. It is safe to repeat.
If it misses a node, it renews the others and then fails. See docs/operations/certificates.md.";

/// Arguments of `kmsctl certificates renew`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Renew {
    /// Topology file (TOML)
    #[arg(value_name = "TOPOLOGY")]
    plan: PathBuf,
    /// Output folder of `kmsctl setup`; without it, only nodes are renewed and no file is written
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// Folder of the certificate authorities [default: OUT/authorities]
    #[arg(long, value_name = "FOLDER")]
    authorities: Option<PathBuf>,
    /// Renew only the nodes of this region
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// Also renew the certificates that are not due
    #[arg(long)]
    force: bool,
    /// Connect to pods by their DNS names, even if the topology sets port_forward
    #[arg(long)]
    in_cluster: bool,
}

/// One run of the command, and its results so far.
struct Run<'a> {
    arguments: &'a Renew,
    signer: Signer<'a>,
    rows: Vec<Value>,
    /// The number of renewed certificates among the rows.
    renewed: usize,
    errors: Vec<String>,
    /// The renewed personal certificates.
    to_send: Vec<String>,
}

impl Renew {
    pub(super) async fn run(&self, options: &Options) -> Result<(), Failure> {
        let topology = Topology::read(&self.plan).map_err(usage)?;
        if let Some(out) = &self.out {
            check_out(out)?;
        }
        let authorities = match (&self.authorities, &self.out) {
            (Some(folder), _) => folder.clone(),
            (None, Some(out)) => out.join("authorities"),
            (None, None) => return Err(usage("--out or --authorities is required")),
        };
        let nodes = match &self.region {
            Some(region) if topology.regions.contains_key(region) => topology.nodes_of(region),
            Some(region) => return Err(usage(format!("the topology has no region {region}"))),
            None => topology.nodes(),
        };

        let mut run = Run {
            arguments: self,
            signer: Signer {
                topology: &topology,
                authorities: &authorities,
                keeps_copies: self.out.is_some(),
            },
            rows: Vec::new(),
            renewed: 0,
            errors: Vec::new(),
            to_send: Vec::new(),
        };

        let operator = run
            .signer
            .temporary_operator("certificate-renewal")
            .map_err(usage)?;
        for node in nodes.map_err(usage)? {
            let url = if self.in_cluster {
                format!("https://{}", node.address(Listener::Admin))
            } else {
                node.url(Listener::Admin)
            };
            let connection = Connection::temporary(
                &node.region,
                &[url],
                &operator,
                options.timeout.unwrap_or(TIMEOUT),
            )?;
            if let Err(failure) = Box::pin(run.renew_node(&node, &connection)).await {
                run.errors.push(explain(&node.to_string(), &failure));
            }
        }

        if let (Some(out), None) = (&self.out, &self.region) {
            run.renew_people(out);
        }

        if let Some(out) = &self.out
            && let Err(error) = run.signer.update_stamps(out)
        {
            run.errors.push(format!("{error:#}"));
        }

        run.print(options.output)?;
        finish("renew", &run.errors)
    }
}

impl Run<'_> {
    async fn renew_node(&mut self, node: &Node, connection: &Connection) -> Result<(), Failure> {
        let profiles = self.signer.topology.node_profiles(node);
        let response = connection.call(GetCertificatesRequest {}).await?;

        // Listeners that share a certificate also share its renewal.
        let mut renewals: BTreeMap<Vec<u8>, Certificate> = BTreeMap::new();
        for ListenerCertificate {
            listener,
            certificate,
        } in response.certificates
        {
            let profile = profiles
                .iter()
                .find(|profile| profile.kind == listener)
                .unwrap_or(&profiles[0]);
            let current = Certificate::parse(&certificate).map_err(usage)?;
            if listener == "raft" && current.uri != profile.uri {
                return Err(usage(format!("its address leads to {}", current.uri)));
            }

            let renewal = match renewals.get(&certificate) {
                Some(shared) => Ok(Renewal::Renewed(shared.clone())),
                None => self.signer.renew(profile, &current, self.arguments.force),
            };
            let renewal = match renewal {
                Ok(renewal) => renewal,
                Err(error) => {
                    self.errors.push(format!("{node}: {error:#}"));
                    continue;
                }
            };

            let ca_end = response
                .expiries
                .iter()
                .find(|expiry| expiry.listener == listener)
                .and_then(|expiry| expiry.ca_expires_at);
            if let Some(end) = ca_end
                && !matches!(renewal, Renewal::External)
                && self.signer.is_authority_due(seconds_until(end.seconds))
            {
                self.errors.push(format!(
                    "{node}: its {listener} CA expires at {}. Run `kmsctl setup`, and give the renewed CA to all nodes and clients",
                    crate::json::time(end.seconds, 0)
                ));
            }

            if let Renewal::Renewed(renewed) = &renewal {
                renewals.insert(certificate, renewed.clone());
                let request = InstallCertificatesRequest {
                    certificates: vec![ListenerCertificate {
                        listener: listener.clone(),
                        certificate: renewed.der.clone(),
                    }],
                };
                // One listener's broken files must not let the others expire.
                if let Err(failure) = connection.call(request).await {
                    self.errors.push(explain(&node.to_string(), &failure));
                    continue;
                }
            }
            self.record(profile, &listener, &current, &renewal)?;
        }
        Ok(())
    }

    /// Renews the certificates of people and KMIP clients, whose files are in `out`.
    fn renew_people(&mut self, out: &Path) {
        let topology = self.signer.topology;
        let clients = topology.kmip_profiles(out).unwrap_or_else(|error| {
            self.errors.push(format!("{error:#}"));
            Vec::new()
        });
        for profile in topology.personal_profiles().into_iter().chain(clients) {
            if let Err(failure) = self.renew_person(&profile, out) {
                self.errors.push(explain(&profile.holder, &failure));
            }
        }
    }

    fn print(&self, format: Format) -> Result<(), Failure> {
        let value = json!({
            "Certificates": self.rows, "Renewed": self.renewed, "FilesToSend": self.to_send, "Errors": self.errors,
        });
        output::print(format, &value, || {
            let mut text = format!(
                "{}\n\nRenewed {}.",
                output::list(&self.rows, COLUMNS),
                count(self.renewed, "certificate")
            );
            if !self.to_send.is_empty() {
                text += &format!(
                    "\nSend these files, which are not secret, to their owners:\n  {}",
                    self.to_send.join("\n  ")
                );
            }
            text
        })
    }

    fn renew_person(&mut self, profile: &Profile, out: &Path) -> Result<(), Failure> {
        let path = profile.files(out).certificate;
        let current = Certificate::read(&path).map_err(usage)?;
        let renewal = self
            .signer
            .renew(profile, &current, self.arguments.force)
            .map_err(usage)?;
        self.record(profile, profile.kind, &current, &renewal)?;
        if matches!(renewal, Renewal::Renewed(_)) {
            self.to_send.push(path.display().to_string());
        }
        Ok(())
    }

    /// Brings the output folder up to date with a certificate, and adds it to the report.
    fn record(
        &mut self,
        profile: &Profile,
        kind: &str,
        current: &Certificate,
        renewal: &Renewal,
    ) -> Result<(), Failure> {
        let (result, newest) = match renewal {
            Renewal::NotDue => ("kept", current),
            Renewal::External => ("external", current),
            Renewal::Renewed(renewed) => ("renewed", renewed),
        };
        if matches!(renewal, Renewal::External) {
            if seconds_until(current.expires_at_s) < CERTIFICATE_WARNING_S {
                self.errors.push(format!(
                    "{}: the {kind} certificate needs renewal, but is not from `kmsctl setup`. Renew it with its own CA",
                    profile.holder
                ));
            }
        } else if let Some(out) = &self.arguments.out {
            update_file(&profile.files(out).certificate, newest).map_err(usage)?;
        }
        let mut value = row(&profile.holder, kind, newest.expires_at_s);
        value["Result"] = json!(result);
        self.rows.push(value);
        self.renewed += usize::from(matches!(renewal, Renewal::Renewed(_)));
        Ok(())
    }
}
