//! The defaults that depend on when an installation was first generated, and the choices that have no default.
//!
//! An installation keeps those of its first run, so a new release never changes what its topology means.

use super::Topology;
use crate::generated::Generated;
use anyhow::ensure;

/// Stands for every account in `stand_in.protected_accounts`, as it does in the admin API.
pub(super) const EVERY_ACCOUNT: &str = "*";

const CHOOSE_SEAL: &str = "Describe an HSM, another KMS or shares under [seal] (docs/operations/setup.md#root-keys). \
    To keep the root key in a plain file beside each node's configuration, add:\n\n[seal]\nprovider = \"file\"";

const CHOOSE_STORE: &str = "Name a shared folder or a bucket (docs/operations/backups.md), or decline backups with \
    `backup = false` before the first section:\n\n[backup]\nfolder = \"/mnt/backups\"";

const CHOOSE_ARCHIVE: &str = "Name a shared folder or a bucket (docs/operations/audit.md#the-archive), or decline an \
    archive with `archive = false`:\n\n[audit]\narchive = \"/mnt/audit\"";

impl Topology {
    /// Fills in the defaults of the installation that `record` describes.
    pub fn use_defaults_of(&mut self, record: &Generated) {
        if let Some(backup) = &mut self.backup {
            // A folder that a node creates may be on its own disk, so backups there cannot be required.
            backup.is_required_by_default =
                record.requires_backups_by_default && backup.create_folder != Some(true);
            if backup.folder.is_some() && (backup.is_required_by_default || backup.required == Some(true)) {
                backup.create_folder = Some(false);
            }
        }

        if let Some(stand_in) = &mut self.stand_in
            && record.protects_accounts_by_default
        {
            stand_in
                .protected_accounts
                .get_or_insert_with(|| vec![EVERY_ACCOUNT.to_owned()]);
        }
    }

    /// Checks that the topology has chosen a seal, a backup store and an audit archive for each site. A witness holds
    /// no keys and serves no callers, so it needs none of them.
    ///
    /// # Errors
    /// If the installation that `record` describes must make these choices. The error lists all that are missing.
    pub fn check_choices(&self, record: &Generated) -> anyhow::Result<()> {
        if !record.requires_choices || self.is_development() {
            return Ok(());
        }

        let mut missing = Vec::new();
        if let Some(site) = self.sites().find(|site| self.chosen_seal(site).is_none()) {
            missing.push(format!(
                "The topology chooses no seal for the root key of {site}. {CHOOSE_SEAL}"
            ));
        }
        let has_chosen_backups = self.backup.is_some() || self.declines_backups;
        if let Some(site) = self.site_without_choice(has_chosen_backups, |own| own.contains_key("backup"))? {
            missing.push(format!(
                "The topology names no backup store, so the keys of {site} would be lost with its disks. {CHOOSE_STORE}"
            ));
        }
        let has_archive = |own: &toml::Table| {
            own.get("audit")
                .is_some_and(|audit| audit.get("archive").is_some())
        };
        if let Some(site) = self.site_without_choice(self.audit.is_some(), has_archive)? {
            missing.push(format!(
                "The topology names no audit archive, so the audit trail of {site} would be lost with its disks. \
                 {CHOOSE_ARCHIVE}"
            ));
        }

        ensure!(
            missing.is_empty(),
            "the topology is incomplete for production, so no file was changed.\n\n{}",
            missing.join("\n\n")
        );
        Ok(())
    }

    /// A choice may also be among the operator's own settings, such as when each site has another store.
    fn site_without_choice(
        &self,
        is_chosen: bool,
        has_choice: impl Fn(&toml::Table) -> bool,
    ) -> anyhow::Result<Option<String>> {
        if is_chosen {
            return Ok(None);
        }

        for node in self.nodes()? {
            if !has_choice(&self.node_overlay(&node)?) && !self.is_witness(&node.region) {
                return Ok(Some(node.region));
            }
        }
        Ok(None)
    }
}
