//! The certificates of KMIP clients. They contain the ids of IAM users, which the topology cannot know, so the
//! folders `OUT/kmip/SCOPE/USER` are their inventory.

use crate::certificates::{Authority, Certificate, CertificateFiles, PublicKey};
use crate::files::{private_folder, read_text, write_private, write_public};
use crate::inventory::Profile;
use crate::revocation::{entries, file_name};
use crate::signer::{ISSUED_FOLDER, Signer};
use crate::topology::{Listener, Topology, host_and_port};
use anyhow::ensure;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_RSA_SHA256};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The name of the listener, its CA, and the clients' folder and files.
pub(crate) const KMIP: &str = "kmip";

/// The file in `issued/kmip/SCOPE/USER` of the CAs' folder that has a client's identity.
const URI_FILE: &str = "uri";

/// The source of a client's key.
#[derive(Clone, Copy)]
pub enum ClientKey<'a> {
    /// A new P-256 key.
    P256,
    /// A new 2048-bit RSA key.
    Rsa,
    /// The signing request in this file.
    Requested(&'a Path),
}

/// A client whose certificate can be issued once its IAM user exists.
pub struct NewClient<'a> {
    /// The paths of the certificate and, if it is generated here, the key.
    pub files: CertificateFiles,
    /// `kmip/SCOPE/USER`.
    holder: PathBuf,
    folder: PathBuf,
    signer: &'a Signer<'a>,
    authority: Authority,
    public_key: PublicKey,
    private_key: Option<Zeroizing<String>>,
}

impl<'a> NewClient<'a> {
    /// Checks the local inputs and obtains the key, without writing a file.
    ///
    /// # Errors
    /// If a name, the CA or the signing request is unusable, or the client already has a certificate.
    pub fn prepare(
        signer: &'a Signer<'a>,
        out: &Path,
        scope: &str,
        user: &str,
        key: ClientKey<'_>,
    ) -> anyhow::Result<Self> {
        ensure!(
            signer.topology.kmip,
            "the topology does not enable KMIP. Add `kmip = true`, and run `kmsctl setup` again"
        );
        for name in [scope, user] {
            ensure!(
                !name.is_empty() && !name.starts_with('.') && !name.contains('/'),
                "{name:?} names a folder, so it must not be empty, start with a dot or contain a slash"
            );
        }
        let holder = Path::new(KMIP).join(scope).join(user);
        let folder = out.join(&holder);
        let files = CertificateFiles::in_folder(&folder, KMIP);
        ensure!(
            !files.certificate.exists(),
            "{} already exists. Choose another user, or revoke kmip/{scope}/{user} first",
            files.certificate.display()
        );
        let generate = |algorithm| {
            KeyPair::generate_for(algorithm)
                .map(|pair| (PublicKey::of(&pair), Some(Zeroizing::new(pair.serialize_pem()))))
        };
        let (public_key, private_key) = match key {
            ClientKey::P256 => generate(&PKCS_ECDSA_P256_SHA256)?,
            ClientKey::Rsa => generate(&PKCS_RSA_SHA256)?,
            ClientKey::Requested(file) => (signer.read_request(KMIP, file)?.1, None),
        };
        Ok(Self {
            files,
            holder,
            folder,
            signer,
            authority: Authority::open(signer.authorities, KMIP)?,
            public_key,
            private_key,
        })
    }

    /// Returns the path of the CA with which the client verifies the nodes.
    pub fn ca_file(&self) -> PathBuf {
        self.folder.join("kmip-ca.pem")
    }

    /// Issues the certificate. It is the last file to be written, so a failed attempt can be repeated.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn issue(&self, uri: &str) -> anyhow::Result<Certificate> {
        let lifetime = self.signer.topology.lifetime();
        let issued = self
            .authority
            .certify(&self.public_key, Vec::new(), uri, lifetime)?;
        self.signer.record(&issued)?;
        self.signer.record_kmip_uri(&self.holder, uri)?;
        private_folder(&self.folder)?;
        write_public(
            &self.ca_file(),
            read_text(self.authority.certificate())?.as_bytes(),
        )?;
        if let Some(key) = &self.private_key {
            write_private(&self.files.key, key.as_bytes())?;
        }
        write_public(&self.files.certificate, issued.pem().as_bytes())?;
        Ok(issued)
    }
}

impl Signer<'_> {
    /// Keeps the identity of the client `kmip/SCOPE/USER`, so that it can be revoked when its files are gone.
    pub(crate) fn record_kmip_uri(&self, holder: &Path, uri: &str) -> anyhow::Result<()> {
        let folder = self.authorities.join(ISSUED_FOLDER).join(holder);
        private_folder(&folder)?;
        write_public(&folder.join(URI_FILE), uri.as_bytes())
    }

    /// Returns the identity of the client `kmip/SCOPE/USER`, from its certificate or else from the record.
    pub(crate) fn kmip_uri(&self, out: &Path, holder: &Path) -> anyhow::Result<String> {
        let file = CertificateFiles::in_folder(&out.join(holder), KMIP).certificate;
        let record = self.authorities.join(ISSUED_FOLDER).join(holder).join(URI_FILE);
        match Certificate::read(&file) {
            Ok(current) => Ok(current.uri),
            Err(_) if record.exists() => Ok(read_text(&record)?.trim().to_owned()),
            Err(error) => Err(error),
        }
    }
}

impl Topology {
    /// Returns the certificates of the KMIP clients in the output folder.
    ///
    /// # Errors
    /// If a folder cannot be read.
    pub fn kmip_profiles(&self, out: &Path) -> anyhow::Result<Vec<Profile>> {
        let mut profiles = Vec::new();
        if !out.join(KMIP).exists() {
            return Ok(profiles);
        }
        for scope in entries(&out.join(KMIP))?.iter().filter(|path| path.is_dir()) {
            for user in entries(scope)? {
                let file = CertificateFiles::in_folder(&user, KMIP).certificate;
                if !file.exists() {
                    continue;
                }
                let holder = format!("{}/{}", file_name(scope), file_name(&user));
                profiles.push(Profile {
                    folder: Path::new(KMIP).join(&holder),
                    holder,
                    kind: KMIP,
                    authority: KMIP.to_owned(),
                    // Callers report a damaged file when they read it, and continue with the others.
                    uri: Certificate::read(&file)
                        .map(|found| found.uri)
                        .unwrap_or_default(),
                    names: Vec::new(),
                    valid_for: self.lifetime(),
                });
            }
        }
        Ok(profiles)
    }

    /// Returns the `HOST:PORT` addresses at which KMIP clients reach each site.
    ///
    /// # Errors
    /// As [`Topology::nodes`].
    pub fn kmip_endpoints(&self) -> anyhow::Result<BTreeMap<String, Vec<String>>> {
        let mut endpoints: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for node in self
            .nodes()?
            .into_iter()
            .filter(|node| !self.is_witness(&node.region))
        {
            let address = match (self.endpoints.get(&node.region), self.service_host_of(&node)) {
                (Some(shared), _) => host_and_port(&shared.host(), shared.kmip_port()),
                (None, Some(service)) => host_and_port(&service, node.port(Listener::Kmip)),
                (None, None) => node.address(Listener::Kmip),
            };
            let addresses = endpoints.entry(node.region).or_default();
            addresses.push(address);
            addresses.dedup();
        }
        Ok(endpoints)
    }
}
