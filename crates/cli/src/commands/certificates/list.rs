//! `kmsctl certificates list`: the certificates that the nodes present, and those in local files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use futures_util::future::join_all;
use kms_proto::admin::v1::GetCertificatesRequest;
use kms_setup::certificates::Certificate;
use kms_setup::revocation::unlisted_certificates;
use kms_setup::signer::Signer;
use kms_setup::topology::Topology;
use serde_json::{Value, json};

use super::{explain, finish, row};
use crate::connection::Connection;
use crate::failure::{Failure, usage};
use crate::input::check_out;
use crate::output::{self, Column};
use crate::session::{Session, TIMEOUT};
use crate::sites::nodes::query_node;

const COLUMNS: &[Column] = &[
    ("HOLDER", "/Holder"),
    ("KIND", "/Kind"),
    ("EXPIRES", "/ExpiresAt"),
    ("DAYS LEFT", "/DaysLeft"),
    ("CA EXPIRES", "/CaExpiresAt"),
    ("NOTE", "/Note"),
];

/// Arguments of `kmsctl certificates list`.
#[derive(Args, Debug)]
pub(crate) struct List {
    /// Topology file (TOML), to list the certificates of its people and KMIP clients too
    #[arg(value_name = "TOPOLOGY", requires = "out")]
    plan: Option<PathBuf>,
    /// Output folder of `kmsctl setup`
    #[arg(long, value_name = "FOLDER", requires = "plan")]
    out: Option<PathBuf>,
    /// Folder of the certificate authorities, which also records former holders [default: OUT/authorities]
    #[arg(long, value_name = "FOLDER", requires = "plan")]
    authorities: Option<PathBuf>,
}

/// The holder, kind and path of each certificate file to list.
type Files = BTreeSet<(String, &'static str, PathBuf)>;

impl List {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let mut files = Files::new();
        let unlisted = self.read_topology(&mut files)?;
        let nodes = read_contexts(session, &mut files)?;

        let (mut rows, mut errors) = query_all(nodes).await;

        for (holder, kind, path) in files {
            match Certificate::read(&path) {
                Ok(certificate) => {
                    let mut value = row(&holder, kind, certificate.expires_at_s);
                    value["File"] = json!(path.display().to_string());
                    rows.push(value);
                }
                Err(error) => errors.push(format!("{error:#}")),
            }
        }

        for (holder, certificate) in unlisted {
            let (kind, name) = holder.split_once('/').unwrap_or_default();
            let mut value = row(name, kind, certificate.expires_at_s);
            value["Note"] = json!("not in the topology; revoke it");
            rows.push(value);
        }

        let value = json!({ "Certificates": rows, "Errors": errors });
        output::print(session.format(), &value, || output::list(&rows, COLUMNS))?;
        finish("list", &errors)
    }

    /// Adds the files of the topology's people and KMIP clients to `files`. Returns, by holder, the
    /// certificates that the topology no longer lists.
    fn read_topology(&self, files: &mut Files) -> Result<BTreeMap<String, Certificate>, Failure> {
        let (Some(plan), Some(out)) = (&self.plan, &self.out) else {
            return Ok(BTreeMap::new());
        };

        check_out(out)?;
        let topology = Topology::read(plan).map_err(usage)?;
        let authorities = self
            .authorities
            .clone()
            .unwrap_or_else(|| out.join("authorities"));
        if !authorities.is_dir() {
            output::print_stderr(
                "warning: people who have left the topology may be missing. Pass the CAs' folder with --authorities.",
            );
        }

        let signer = Signer {
            topology: &topology,
            authorities: &authorities,
            keeps_copies: false,
        };
        let unlisted = unlisted_certificates(&signer, out).map_err(usage)?;

        let clients = topology.kmip_profiles(out).map_err(usage)?;
        for profile in topology.personal_profiles().into_iter().chain(clients) {
            files.insert((
                profile.holder.clone(),
                profile.kind,
                profile.files(out).certificate,
            ));
        }
        Ok(unlisted)
    }
}

/// Adds the user's own certificates to `files`. Returns the URL of each selected node, and a connection to it.
fn read_contexts(session: &Session, files: &mut Files) -> Result<Vec<(String, Connection)>, Failure> {
    let mut nodes = Vec::new();
    let mut selected = None;
    if session.selects_context_or_node() {
        selected = Some(session.context_name()?);
        nodes = session.admin(TIMEOUT)?.split();
    }

    for (name, context) in &session.config().contexts {
        if selected.is_some_and(|selected| selected != name.as_str()) {
            continue;
        }
        if selected.is_none() && !context.admin_endpoints.is_empty() {
            nodes.extend(session.admin_of(name, TIMEOUT)?.split());
        }
        for (kind, path) in [
            ("admin", &context.admin_certificate),
            ("caller", &context.certificate),
        ] {
            files.extend(path.clone().map(|path| ("(you)".to_owned(), kind, path)));
        }
    }

    let mut seen = BTreeSet::new();
    nodes.retain(|(url, _)| seen.insert(url.clone()));
    Ok(nodes)
}

/// Returns the rows of the nodes that responded, and the errors of the others.
async fn query_all(nodes: Vec<(String, Connection)>) -> (Vec<Value>, Vec<String>) {
    let queries = nodes.into_iter().map(|(url, connection)| async move {
        Box::pin(query(&connection))
            .await
            .map_err(|failure| explain(&url, &failure))
    });

    let mut rows = Vec::new();
    let mut errors = Vec::new();
    let results = join_all(queries).await;
    for result in results {
        match result {
            Ok(found) => rows.extend(found),
            Err(error) => errors.push(error),
        }
    }
    (rows, errors)
}

async fn query(connection: &Connection) -> Result<Vec<Value>, Failure> {
    let status = query_node(connection).await?;
    let holder = format!("{}/node-{}", status.region, status.node_id);
    // A sealed node reports no health.
    let expiries = match status.health {
        Some(health) => health.certificates,
        None => connection.call(GetCertificatesRequest {}).await?.expiries,
    };
    let mut rows = Vec::new();
    for expiry in expiries {
        let end = expiry.expires_at.ok_or(Failure::Incomplete("ExpiresAt"))?;
        let mut value = row(&holder, &expiry.listener, end.seconds);
        value["CaExpiresAt"] = json!(expiry.ca_expires_at.map(|end| crate::json::time(end.seconds, 0)));
        rows.push(value);
    }
    Ok(rows)
}
