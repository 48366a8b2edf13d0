//! The certificates that a topology calls for. Setup, renewal and revocation all work from this inventory, so
//! a new listener or kind of personal certificate is described only here.

use crate::certificates::CertificateFiles;
use crate::kmip::KMIP;
use crate::topology::{Node, OPERATOR, Topology};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The kind of personal certificate that calls the KMS API. The other kinds are roles of the admin API.
pub(crate) const CALLER: &str = "caller";

/// Every kind of personal certificate.
pub(crate) const PERSONAL_KINDS: [&str; 4] = [OPERATOR, "auditor", "viewer", CALLER];

/// The description of one certificate.
#[derive(Debug, Clone)]
pub struct Profile {
    /// A person's name, `REGION/node-ID`, or a KMIP client's `SCOPE/USER`.
    pub holder: String,
    /// The listener or the kind of personal certificate, which also names the files.
    pub kind: &'static str,
    /// The name of the issuing CA.
    pub(crate) authority: String,
    /// The folder of the files, relative to the output folder.
    pub(crate) folder: PathBuf,
    /// The holder's identity.
    pub uri: String,
    /// The DNS names and IP addresses.
    pub(crate) names: Vec<String>,
    pub(crate) valid_for: Duration,
}

impl Profile {
    /// Returns the paths of the certificate and its key in the output folder.
    pub fn files(&self, out: &Path) -> CertificateFiles {
        CertificateFiles::in_folder(&out.join(&self.folder), self.kind)
    }

    /// Returns the path of the holder's signing request. While it exists, setup generates no key.
    pub(crate) fn request(&self, out: &Path) -> PathBuf {
        self.files(out).certificate.with_extension("csr")
    }
}

pub(crate) fn person_folder(out: &Path, role: &str, name: &str) -> PathBuf {
    out.join(format!("{role}s")).join(name)
}

impl Topology {
    pub(crate) fn lifetime(&self) -> Duration {
        Duration::from_secs_f64((self.valid_days * 86_400.0).round())
    }

    /// A certificate with less than this time left is due for renewal.
    pub(crate) fn renewal_window(&self) -> Duration {
        self.lifetime() / 3
    }

    /// Shortens the lifetime by one step for each earlier region, so that a missed renewal stops only one
    /// region at first. A step is two weeks in a year, and all steps together stay below a quarter.
    fn lifetime_in(&self, region: &str) -> Duration {
        let earlier = self
            .regions
            .keys()
            .take_while(|name| name.as_str() != region)
            .count();
        let steps = (4 * self.regions.len()).max(26);
        self.lifetime().mul_f64(1.0 - earlier as f64 / steps as f64)
    }

    pub(crate) fn node_uri(&self, region: &str, id: u64) -> String {
        format!("spiffe://{}/region/{region}/node/{id}", self.cluster)
    }

    pub(crate) fn personal_uri(&self, kind: &str, name: &str) -> String {
        match kind {
            CALLER => format!("spiffe://{}/account/{}/user/{name}", self.cluster, self.account),
            role => format!("spiffe://{}/{role}/{name}", self.cluster),
        }
    }

    /// Returns the certificates of a node. Listeners without one of their own share the first.
    pub fn node_profiles(&self, node: &Node) -> Vec<Profile> {
        let region = &node.region;
        let domain = format!("{region}.{}.concord.internal", self.cluster);

        let mut admin_names = vec![node.host.clone()];
        let mut client_names = admin_names.clone();
        if let Some((section, pod)) = self.kubernetes.get(region).zip(node.pod.as_ref()) {
            if pod.forwarded_base.is_some() {
                admin_names.push("localhost".to_owned());
            }
            client_names = [admin_names.clone(), section.client_names(&pod.release)].concat();
        }
        for host in self.shared_hosts_of(region) {
            if !client_names.contains(&host) {
                client_names.push(host);
            }
        }

        let holder = format!("{region}/node-{}", node.id);
        let profile = |kind: &'static str, authority: String, names: Vec<String>| Profile {
            holder: holder.clone(),
            kind,
            authority,
            folder: Path::new(&holder).join("tls"),
            uri: self.node_uri(region, node.id),
            names,
            valid_for: self.lifetime_in(region),
        };

        let mut profiles = vec![
            profile("client", "client".to_owned(), client_names.clone()),
            profile("admin", "admin".to_owned(), admin_names),
            profile(
                "raft",
                format!("{region}-raft"),
                vec![format!("node-{}.{domain}", node.id)],
            ),
            profile("replication", format!("{region}-replication"), vec![domain]),
        ];
        if self.kmip {
            profiles.push(profile(KMIP, KMIP.to_owned(), client_names));
        }
        profiles
    }

    /// Returns the CAs that a listener trusts. One bundle of replication CAs is safe, because each pinned
    /// identity names the only CA that is accepted for that region.
    pub(crate) fn trusted_by(&self, listener: &Profile) -> Vec<String> {
        match listener.kind {
            "replication" => self
                .regions
                .keys()
                // A site must stay connected until it has handed everything over and has learned of its dismissal.
                .chain(self.retired())
                .map(|region| format!("{region}-replication"))
                .collect(),
            _ => vec![listener.authority.clone()],
        }
    }

    /// A caller certificate administers the first account, so it would bypass both roles and approvals.
    pub(crate) fn gets_caller_certificate(&self, role: &str) -> bool {
        role == OPERATOR && !self.approvals
    }

    /// Returns the paths of the certificates of all people and nodes.
    pub(crate) fn certificate_files(&self, out: &Path) -> anyhow::Result<Vec<PathBuf>> {
        let mut profiles = self.personal_profiles();
        for node in self.nodes()? {
            profiles.extend(self.node_profiles(&node));
        }
        Ok(profiles
            .iter()
            .map(|profile| profile.files(out).certificate)
            .collect())
    }

    /// Returns the certificates of all people, with each person's role first.
    pub fn personal_profiles(&self) -> Vec<Profile> {
        let mut profiles = Vec::new();
        for (role, name) in self.people() {
            let profile = |kind: &'static str, authority: &str| Profile {
                holder: name.to_owned(),
                kind,
                authority: authority.to_owned(),
                folder: person_folder(Path::new(""), role, name),
                uri: self.personal_uri(kind, name),
                names: vec!["localhost".to_owned()],
                valid_for: self.lifetime(),
            };
            profiles.push(profile(role, "admin"));
            if self.gets_caller_certificate(role) {
                profiles.push(profile(CALLER, "client"));
            }
        }
        profiles
    }
}
