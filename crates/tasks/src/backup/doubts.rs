//! Finds the reasons why a restore may lose key material that a comparison with the backup store does not show.
//!
//! That comparison proves nothing if the store is not the region's, or lacks its newest files.

use super::store::timestamp;
use super::{BackupStore, Contents, StoreError};
use futures_util::future::LocalBoxFuture;
use kms_domain::model::rows::Region;
use kms_platform::config::Config;
use kms_service::audit::later_material;
use kms_text::count;
use std::fmt;

/// The most keys and materials that are named.
const NAMED_MAX: usize = 1_000;

/// A reason why a restored state may lack key material that callers have used.
pub enum Doubt {
    /// The backup store cannot be compared with the state, for this reason.
    Store(String),
    /// The audit archive cannot be read completely, for this reason.
    Archive(String),
    /// The audit archive shows these keys and materials.
    Archived(Vec<String>),
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines = match self {
            Self::Store(reason) => {
                return write!(f, "The backup store cannot be checked for newer keys: {reason}.");
            }
            Self::Archive(reason) => {
                return write!(f, "The audit archive cannot be checked for newer keys: {reason}.");
            }
            Self::Archived(lines) => lines,
        };

        write!(
            f,
            "The audit archive shows {} that would be lost, unless another region has a copy:",
            count(lines.len(), "key material")
        )?;
        for line in lines.iter().take(NAMED_MAX) {
            write!(f, "\n  {line}")?;
        }
        if lines.len() > NAMED_MAX {
            write!(f, "\n  and {} more", lines.len() - NAMED_MAX)?;
        }
        Ok(())
    }
}

/// Whether the region's own incarnation had written to a store.
const fn had_store(region: &Region) -> bool {
    region.backup_store.is_some() || region.covered_at.is_some()
}

/// Returns the doubt about a restore whose configuration names no backup store.
pub(super) fn doubts_without_store(contents: &Contents) -> Option<Doubt> {
    let region = contents.state().region().filter(|region| had_store(region))?;
    let store = region
        .backup_store
        .as_ref()
        .map_or("one", |store| &store.location);
    Some(Doubt::Store(format!(
        "the configuration has no [backup] section, although the region used {store}"
    )))
}

/// Checks that the store is the one to which the region wrote, and that its newest backups can be read.
///
/// # Errors
/// Fails if the store cannot be listed.
pub(super) fn doubts_about_store<'a>(
    store: &'a BackupStore,
    contents: &'a Contents,
) -> LocalBoxFuture<'a, Result<Vec<Doubt>, StoreError>> {
    // Boxing keeps the caller's crate from generating the store's code again.
    Box::pin(async move {
        let Some(region) = contents.state().region() else {
            return Ok(Vec::new());
        };
        let catalog = store.catalog().await?;
        let own = store.history(&catalog, region, region.incarnation).await?;
        let location = store.location();

        let mut reasons = Vec::new();
        match &own {
            // A restored region that has yet to write a backup finds only those of its ancestors.
            None if had_store(region) || catalog.readable.is_empty() => reasons.push(format!(
                "{location} has no backup of the restored incarnation, so it may not be mounted"
            )),
            Some(own) if region.covered_at.is_some() && own.last_index < region.covered_index => {
                reasons.push(format!(
                    "{location} ends at log index {}, although the region had stored index {}",
                    own.last_index, region.covered_index
                ));
            }
            _ => {}
        }

        let ends_at = own.map_or(timestamp(region.log_time.0), |own| own.ends_at);
        let newer = catalog.unreadable.iter().filter(|(file, _)| file.time > ends_at);
        reasons.extend(newer.map(|(_, error)| error.to_string()));
        Ok(reasons.into_iter().map(Doubt::Store).collect())
    })
}

/// Searches the audit archive beyond the state, and beyond the part of the store that was compared with it.
pub(super) fn doubts_from_archive<'a>(
    config: &'a Config,
    contents: &'a Contents,
) -> LocalBoxFuture<'a, Vec<Doubt>> {
    Box::pin(async move {
        let end = contents.later.end(&contents.replay);
        let found = later_material(config, contents.state(), end).await;

        let mut doubts = Vec::new();
        if !found.missing.is_empty() {
            doubts.push(Doubt::Archived(found.missing));
        }
        if !found.problems.is_empty() {
            doubts.push(Doubt::Archive(found.problems.join("; ")));
        }
        doubts
    })
}
