//! Checks the `[[hsm_clusters]]` entries. `kms-hsm` defines and validates the settings of one entry.

use super::{Config, Findings};
use kms_hsm::ClusterConfig;
use rustls_pki_types::CertificateDer;

impl Config {
    pub(super) fn hsm_clusters_problem(&self) -> Option<(&'static str, String)> {
        let mut clusters = self.hsm_clusters.iter().enumerate();
        let problem = clusters.find_map(|(index, cluster)| {
            let is_repeated = self.hsm_clusters[..index]
                .iter()
                .any(|other| other.id == cluster.id);
            let invalid = cluster.validate().err().map(|error| error.to_string());
            invalid.or_else(|| is_repeated.then(|| format!("two entries have the id {}", cluster.id)))
        });
        problem.map(|problem| ("hsm_clusters", problem))
    }

    /// Checks the trust anchors and the PKCS#11 modules. No module is loaded.
    pub(super) fn check_hsm_files(&self, found: &mut Findings) {
        for cluster in &self.hsm_clusters {
            found.problems.extend(read_trust_anchor(cluster).err());
            for member in cluster.members.iter().filter(|member| !member.module.is_file()) {
                found.warnings.push(format!(
                    "hsm_clusters: {}: the module {} of HSM {} does not exist",
                    cluster.id,
                    member.module.display(),
                    member.name
                ));
            }
        }
    }
}

/// Reads the certificates in a cluster's `trust_anchor` file.
pub fn read_trust_anchor(cluster: &ClusterConfig) -> Result<Vec<CertificateDer<'static>>, String> {
    crate::tls::certificates(&cluster.trust_anchor)
        .map_err(|error| format!("hsm_clusters: {}: trust_anchor: {error}", cluster.id))
}
