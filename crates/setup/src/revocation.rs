//! Finds all certificates of a person, a node or a key, and adds them to their CAs' revocation lists.

use crate::certificates::{Authority, Certificate, RevocationList};
use crate::files::remove_if_present;
use crate::inventory::{PERSONAL_KINDS, Profile};
use crate::signer::{ISSUED_FOLDER, Signer};
use crate::topology::Node;
use anyhow::{Context, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};

/// The depth of `REGION/node-ID/tls` in the output folder.
const FOLDER_DEPTH_MAX: usize = 3;

/// A revocation that has not been written yet.
pub struct Revocation<'a> {
    signer: &'a Signer<'a>,
    out: PathBuf,
    authorities: Vec<(String, Authority)>,
    certificates: Vec<Certificate>,
    /// The files of those certificates in the output folder.
    files: BTreeSet<PathBuf>,
    /// The KMIP clients among their holders.
    kmip_clients: Vec<Profile>,
    /// All certificates in the folders. A list has only serial numbers, so these supply the holders.
    known: Vec<Certificate>,
}

impl<'a> Revocation<'a> {
    /// Selects the certificates of `targets`, which need not be in the topology any more. Each is `NAME`,
    /// `KIND/NAME`, `REGION/node-ID`, `kmip/SCOPE/USER`, or a certificate file, which stands for its key.
    ///
    /// # Errors
    /// If a target has no certificate from these CAs, or a file cannot be read.
    pub fn prepare(signer: &'a Signer<'a>, out: &Path, targets: &[String]) -> anyhow::Result<Self> {
        let mut authorities = Vec::new();
        for path in entries(signer.authorities)? {
            if let Some(name) = file_name(&path).strip_suffix("-ca.pem") {
                authorities.push((name.to_owned(), Authority::open(signer.authorities, name)?));
            }
        }

        let in_out = certificates_in(out, FOLDER_DEPTH_MAX)?;
        let known = known_certificates(signer, out)?;
        let mut certificates = Vec::new();
        for target in targets {
            let mut selected = select(signer, out, target, known.clone())?;
            selected.retain(|found| {
                authorities
                    .iter()
                    .any(|(_, authority)| authority.has_signed(found))
            });
            ensure!(
                !selected.is_empty(),
                "found no certificate of {target} from the CAs in {}, so nothing was revoked",
                signer.authorities.display()
            );
            certificates.extend(selected);
        }

        let files = in_out
            .into_iter()
            .filter(|(_, found)| certificates.iter().any(|selected| selected.der == found.der))
            .map(|(path, _)| path)
            .collect();
        let mut kmip_clients = signer.topology.kmip_profiles(out)?;
        kmip_clients.retain(|client| certificates.iter().any(|selected| selected.uri == client.uri));

        Ok(Self {
            signer,
            out: out.to_owned(),
            authorities,
            certificates,
            files,
            kmip_clients,
            known,
        })
    }

    /// Returns the URIs of the selected certificates.
    pub fn identities(&self) -> Vec<&str> {
        let distinct: BTreeSet<&str> = self.certificates.iter().map(|found| found.uri.as_str()).collect();
        distinct.into_iter().collect()
    }

    /// Returns the regions that would lose their quorum under the written lists. `running` has the Raft certificates that
    /// the reachable nodes use.
    ///
    /// # Errors
    /// If a list cannot be read.
    pub fn endangered_regions(&self, running: &[(&Node, Certificate)]) -> anyhow::Result<Vec<String>> {
        let mut regions = Vec::new();
        for (name, authority) in &self.authorities {
            let list = authority.read_list(&RevocationList::path(self.signer.authorities, name))?;
            let own = running
                .iter()
                .filter(|(_, certificate)| authority.has_signed(certificate));
            let (revoked, left): (Vec<_>, Vec<_>) =
                own.partition(|(_, certificate)| list.revokes(certificate));
            if let Some((node, _)) = revoked.first()
                && left.len() * 2 <= self.signer.topology.nodes_of(&node.region)?.len()
            {
                regions.push(node.region.clone());
            }
        }
        Ok(regions)
    }

    /// Returns the written lists of the CAs that a node trusts, in DER, except those of the `withheld` regions' own CAs.
    ///
    /// # Errors
    /// If a list cannot be read.
    pub fn lists_for(&self, node: &Node, withheld: &[String]) -> anyhow::Result<Vec<Vec<u8>>> {
        let topology = self.signer.topology;
        topology
            .node_profiles(node)
            .iter()
            .flat_map(|profile| topology.trusted_by(profile))
            .filter(|name| !is_authority_of(name, withheld))
            .filter_map(|name| {
                RevocationList::read_der(&RevocationList::path(self.signer.authorities, &name)).transpose()
            })
            .collect()
    }

    /// Whether a selected certificate is from one of the `withheld` regions' own CAs.
    pub fn is_withheld(&self, withheld: &[String]) -> bool {
        self.authorities
            .iter()
            .filter(|(name, _)| is_authority_of(name, withheld))
            .any(|(_, authority)| self.certificates.iter().any(|found| authority.has_signed(found)))
    }

    /// Returns the URIs of the known certificates that `lists` revoke.
    ///
    /// # Errors
    /// If a list is not valid DER.
    pub fn holders_in(&self, lists: &[Vec<u8>]) -> anyhow::Result<BTreeSet<String>> {
        let mut revoked = RevocationList::default();
        for der in lists {
            revoked.merge(der)?;
        }

        let certificates = self.known.iter().chain(&self.certificates);
        Ok(certificates
            .filter(|found| revoked.revokes(found))
            .map(|found| found.uri.clone())
            .collect())
    }

    /// Extends the revocation lists, also by the nodes' `kept` lists, and returns the paths of those that
    /// changed. It then deletes the revoked certificates and their keys from the output folder, so that setup
    /// replaces those that the topology still calls for.
    ///
    /// # Errors
    /// If a file cannot be read, written or deleted. Repeating the revocation completes it.
    pub fn write(&self, kept: &BTreeSet<Vec<u8>>) -> anyhow::Result<Vec<PathBuf>> {
        // Without the lock, one of two concurrent revocations could be lost.
        let folder = self.signer.authorities;
        let _lock = File::create(folder.join("revoke.lock"))
            .and_then(|file| file.lock().map(|()| file))
            .with_context(|| format!("cannot lock {}", folder.display()))?;

        let mut written = Vec::new();
        for (name, authority) in &self.authorities {
            let path = RevocationList::path(folder, name);
            let is_changed = self.extend_list(authority, &path, kept)?;
            if is_changed {
                written.push(path);
            }
        }

        // A client from 0.4.0 has no record yet, and a repetition of this revocation needs one.
        for client in &self.kmip_clients {
            self.signer.record_kmip_uri(&client.folder, &client.uri)?;
        }

        for path in &self.files {
            let stem = file_name(path).trim_end_matches(".pem");
            remove_if_present(&path.with_file_name(format!("{stem}-key.pem")))?;
            remove_if_present(path)?;
        }

        self.signer.update_stamps(&self.out)?;
        Ok(written)
    }

    /// Adds the certificates and the `kept` lists that a CA has signed to its list at `path`, and returns
    /// whether that list changed.
    fn extend_list(
        &self,
        authority: &Authority,
        path: &Path,
        kept: &BTreeSet<Vec<u8>>,
    ) -> anyhow::Result<bool> {
        let own: Vec<&Certificate> = self
            .certificates
            .iter()
            .filter(|found| authority.has_signed(found))
            .collect();

        let mut list = authority.read_list(path)?;
        let mut is_changed = own.iter().any(|certificate| {
            !list.contains(&certificate.serial) || !list.contains(&certificate.key.first_serial())
        });
        for der in kept.iter().filter(|der| authority.has_signed_list(der)) {
            is_changed |= list.merge(der)?;
        }
        if !is_changed {
            return Ok(false);
        }

        for certificate in own {
            self.signer.record(certificate)?;
            list.add(certificate);
        }
        authority.write_list(&list, path)?;
        Ok(true)
    }
}

/// Whether the CA with this name belongs to one of `regions`.
fn is_authority_of(name: &str, regions: &[String]) -> bool {
    name.rsplit_once('-')
        .is_some_and(|(region, _)| regions.iter().any(|other| other == region))
}

fn select(
    signer: &Signer<'_>,
    out: &Path,
    target: &str,
    mut known: Vec<Certificate>,
) -> anyhow::Result<Vec<Certificate>> {
    if target.starts_with("kmip/") && !Path::new(target).is_file() {
        let uri = signer.kmip_uri(out, Path::new(target))?;
        known.retain(|found| found.uri == uri);
        return Ok(known);
    }

    // The names of people and regions have no dots.
    if target.contains('.') {
        ensure!(
            !matches!(Path::new(target).try_exists(), Ok(false)),
            "cannot read a certificate from {target}: it does not exist. If an interrupted revocation has deleted it, \
             run the command without a holder to send the lists"
        );
        let given = Certificate::read(Path::new(target))?;
        ensure!(
            !given.uri.is_empty(),
            "{target} identifies no holder, so nothing was revoked. A CA cannot be revoked, but must be replaced: see \
             docs/runbooks/lost-ca-keys.md"
        );
        known.retain(|found| found.key == given.key);
        known.push(given);
        return Ok(known);
    }

    let topology = signer.topology;
    let uris = match target.split_once('/') {
        None => PERSONAL_KINDS
            .map(|kind| topology.personal_uri(kind, target))
            .to_vec(),
        Some((kind, name)) if PERSONAL_KINDS.contains(&kind) => vec![topology.personal_uri(kind, name)],
        Some((region, node)) => match node.strip_prefix("node-").and_then(|id| id.parse().ok()) {
            Some(id) => vec![topology.node_uri(region, id)],
            None => bail!(
                "{target} must be NAME, KIND/NAME, REGION/node-ID or FILE.pem. The kinds are: {}",
                PERSONAL_KINDS.join(", ")
            ),
        },
    };
    known.retain(|found| uris.contains(&found.uri));
    Ok(known)
}

/// Returns the certificates with an identity in `folder`, and in `depth` levels of folders below it.
fn certificates_in(folder: &Path, depth: usize) -> anyhow::Result<Vec<(PathBuf, Certificate)>> {
    let mut found = Vec::new();
    for path in entries(folder)? {
        let name = file_name(&path);
        if path.is_dir() && depth > 0 {
            found.extend(certificates_in(&path, depth - 1)?);
        } else if name.ends_with(".pem")
            && !name.ends_with("-key.pem")
            && let Ok(certificate) = Certificate::read(&path)
            && !certificate.uri.is_empty()
        {
            found.push((path, certificate));
        }
    }
    Ok(found)
}

pub(crate) fn entries(folder: &Path) -> anyhow::Result<BTreeSet<PathBuf>> {
    let cannot_read = || format!("cannot read {}", folder.display());
    let mut paths = BTreeSet::new();
    for entry in folder.read_dir().with_context(cannot_read)? {
        paths.insert(entry.with_context(cannot_read)?.path());
    }
    Ok(paths)
}

pub(crate) fn file_name(path: &Path) -> &str {
    path.file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default()
}

/// Returns the newest valid certificate of each person and kind that the topology no longer has, by `KIND/NAME`.
///
/// # Errors
/// If a file cannot be read.
pub fn unlisted_certificates(
    signer: &Signer<'_>,
    out: &Path,
) -> anyhow::Result<BTreeMap<String, Certificate>> {
    let mut revoked = RevocationList::default();
    for name in ["admin", "client"] {
        if let Some(der) = RevocationList::read_der(&RevocationList::path(signer.authorities, name))? {
            revoked.merge(&der)?;
        }
    }
    let listed = signer.topology.personal_profiles();
    let mut known = known_certificates(signer, out)?;
    known.retain(|found| {
        !found.time_left().is_zero()
            && !revoked.revokes(found)
            && listed.iter().all(|profile| profile.uri != found.uri)
    });
    known.sort_by_key(|found| found.expires_at_s);
    let with_holder = |found: Certificate| {
        let name = found.uri.rsplit('/').next()?;
        let kind = PERSONAL_KINDS
            .iter()
            .find(|kind| signer.topology.personal_uri(kind, name) == found.uri)?;
        Some((format!("{kind}/{name}"), found))
    };
    Ok(known.into_iter().filter_map(with_holder).collect())
}

/// Returns the certificates in the output folder, and the copies of all that were issued since.
pub(crate) fn known_certificates(signer: &Signer<'_>, out: &Path) -> anyhow::Result<Vec<Certificate>> {
    let in_out = certificates_in(out, FOLDER_DEPTH_MAX)?.into_iter();
    let mut known: Vec<Certificate> = in_out.map(|(_, found)| found).collect();
    let issued = signer.authorities.join(ISSUED_FOLDER);
    if issued.exists() {
        for path in entries(&issued)? {
            if file_name(&path).ends_with(".crt") {
                known.push(Certificate::read(&path)?);
            }
        }
    }
    Ok(known)
}
