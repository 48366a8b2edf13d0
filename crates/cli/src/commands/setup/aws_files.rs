//! The AWS profile files in `OUT/aws`, with one profile for each region. All files have mode 0600.

use std::path::{Path, PathBuf};

use kms_setup::files::{private_folder, read_text, write_private};
use kms_setup::topology::{Listener, Node};
use zeroize::Zeroizing;

use super::file_error;
use super::installation::Installation;
use crate::failure::Failure;

/// An access key with its secret.
pub(super) struct Credentials {
    pub(super) id: String,
    pub(super) secret: Zeroizing<String>,
}

/// The paths of the files.
pub(super) struct AwsFiles<'a> {
    installation: &'a Installation,
    folder: PathBuf,
    pub(super) config: PathBuf,
    pub(super) credentials: PathBuf,
    /// Exists while an access key may have been created whose secret was not saved.
    pub(super) pending: PathBuf,
}

impl<'a> AwsFiles<'a> {
    pub(super) fn new(installation: &'a Installation) -> Self {
        let folder = installation.out.join("aws");
        Self {
            installation,
            config: folder.join("config"),
            credentials: folder.join("credentials"),
            pending: folder.join("access-key-pending"),
            folder,
        }
    }

    /// Returns the name of a region's profile.
    pub(super) fn profile(&self, region: &str) -> String {
        format!("{}-{region}", self.installation.topology.cluster)
    }

    /// Creates the `pending` marker. This also proves that the folder is writable before a secret exists.
    pub(super) fn mark_pending(&self) -> Result<(), Failure> {
        let text = b"`kmsctl setup apply` has not finished creating the first access key. Run it again.\n";
        private_folder(&self.folder)
            .and_then(|()| write_private(&self.pending, text))
            .map_err(file_error)
    }

    /// Reads the first access key in the credentials file. Returns `None` if there is no such file.
    pub(super) fn read_credentials(&self) -> Result<Option<Credentials>, Failure> {
        let text = read_or_empty(&self.credentials)?;
        let value = |name: &str| {
            let mut settings = text.lines().filter_map(|line| line.split_once('='));
            settings
                .find(|(key, _)| key.trim() == name)
                .map(|(_, value)| value.trim().to_owned())
        };
        let both = value("aws_access_key_id").zip(value("aws_secret_access_key"));
        Ok(both.map(|(id, secret)| Credentials {
            id,
            secret: Zeroizing::new(secret),
        }))
    }

    /// Adds the profiles that are missing from either file, and updates their endpoints. Returns whether it
    /// changed a profile.
    pub(super) fn add_profiles(&self, credentials: &Credentials) -> Result<bool, Failure> {
        let topology = &self.installation.topology;
        let secrets = Zeroizing::new(format!(
            "aws_access_key_id = {}\naws_secret_access_key = {}\n",
            credentials.id, *credentials.secret
        ));
        let ca = self.installation.operator.join("client-ca.pem");

        let mut changed = false;
        for nodes in topology
            .nodes()
            .map_err(file_error)?
            .chunk_by(|a, b| a.region == b.region)
            .filter(|nodes| !topology.is_witness(&nodes[0].region))
        {
            let region = &nodes[0].region;
            let endpoint = topology.aws_endpoint_of(region).map_err(file_error)?;
            let profile = self.profile(region);
            let settings = format!(
                "region = {region}\nendpoint_url = {endpoint}\nca_bundle = {}\n",
                ca.display()
            );

            changed |= add_section(&self.credentials, &format!("[{profile}]"), &secrets)?;
            changed |= add_section(&self.config, &format!("[profile {profile}]"), &settings)?;
            changed |= self.update_endpoint(&nodes[0], &endpoint)?;
        }
        Ok(changed)
    }

    /// Points the profile of the region of `first` to `endpoint`, unless an operator has edited it. A hidden
    /// file records the generated endpoint. Earlier releases wrote none, and used the region's first node.
    fn update_endpoint(&self, first: &Node, endpoint: &str) -> Result<bool, Failure> {
        let region = &first.region;
        let record = self.folder.join(format!(".endpoint-{region}"));
        let recorded = read_or_empty(&record)?;
        if recorded.as_str() == endpoint {
            return Ok(false);
        }

        let start = |url: &str| {
            format!(
                "[profile {}]\nregion = {region}\nendpoint_url = {url}\n",
                self.profile(region)
            )
        };
        let previous = if recorded.is_empty() {
            start(&first.url(Listener::Http))
        } else {
            start(recorded.as_str())
        };

        let existing = read_or_empty(&self.config)?;
        let updated = existing.replace(&previous, &start(endpoint));
        let changed = updated != *existing;
        if changed {
            write_private(&self.config, updated.as_bytes()).map_err(file_error)?;
        }

        write_private(&record, endpoint.as_bytes()).map_err(file_error)?;
        Ok(changed)
    }
}

/// Appends a section unless the file has one with this heading, so that an operator's edits are kept.
fn add_section(path: &Path, heading: &str, settings: &str) -> Result<bool, Failure> {
    let existing = read_or_empty(path)?;
    if existing
        .lines()
        .any(|line| line.trim_start().starts_with(heading))
    {
        return Ok(false);
    }
    let text = Zeroizing::new(format!("{}\n\n{heading}\n{settings}", existing.trim_end()));
    write_private(path, text.trim_start().as_bytes()).map_err(file_error)?;
    Ok(true)
}

fn read_or_empty(path: &Path) -> Result<Zeroizing<String>, Failure> {
    match path.try_exists() {
        Ok(false) => Ok(Zeroizing::default()),
        _ => read_text(path).map(Zeroizing::new).map_err(file_error),
    }
}
