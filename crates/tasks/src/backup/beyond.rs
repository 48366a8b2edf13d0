//! Finds what the backup store and the audit archive have beyond the state that is being restored.

use super::doubts::{doubts_about_store, doubts_from_archive, doubts_without_store};
use super::{
    BackupStore, Comparison, Contents, ContentsError, Doubt, Replayed, StoreError, Until, compare_with_store,
    replay,
};
use kms_object_store::Patience;
use kms_platform::config::Config;
use std::time::Duration;

/// How long a read waits for a bucket that is only compared with the source, and may have been lost too.
const COMPARISON_WAIT: Duration = Duration::from_secs(15);

/// The changes that the backup store and the audit archive have, or may have, beyond the state that is being restored.
#[derive(Default)]
pub struct Beyond {
    /// The result of the comparison with the store.
    pub comparison: Comparison,
    /// The further reasons why key material may be lost.
    pub doubts: Vec<Doubt>,
}

impl Beyond {
    /// Compares a backup or a surviving disk with the store and the archive.
    pub async fn compare(config: &Config, contents: &mut Contents, patience: Patience) -> Self {
        let mut beyond = Self::default();
        if config.backup.is_none() {
            beyond.doubts.extend(doubts_without_store(contents));
        } else if let Err(error) = beyond.compare_with_store(config, contents, patience).await {
            beyond.doubts.push(Doubt::Store(error.to_string()));
        }

        beyond.doubts.extend(doubts_from_archive(config, contents).await);
        beyond
    }

    async fn compare_with_store(
        &mut self,
        config: &Config,
        contents: &mut Contents,
        patience: Patience,
    ) -> Result<(), StoreError> {
        let store = BackupStore::open(config)?.with_patience(Patience {
            limit: COMPARISON_WAIT,
            ..patience
        });
        self.comparison = compare_with_store(&store, contents, None).await?;
        self.doubts = doubts_about_store(&store, contents).await?;
        Ok(())
    }

    /// Applies the archived log to a backup, and compares the result with the store and the archive.
    ///
    /// # Errors
    /// As [`replay`].
    pub async fn replay(
        config: &Config,
        store: &BackupStore,
        contents: &mut Contents,
        until: Option<Until>,
    ) -> Result<(Replayed, Self), ContentsError> {
        let replayed = replay(store, contents, until).await?;

        // The operator agrees to discard whatever follows the chosen point.
        let replayed_to = until.map_or(replayed.last_index, |_| u64::MAX);
        let comparison = compare_with_store(store, contents, Some(replayed_to)).await?;
        let mut doubts = doubts_about_store(store, contents).await?;
        doubts.extend(doubts_from_archive(config, contents).await);
        Ok((replayed, Self { comparison, doubts }))
    }

    /// Describes everything that the operator must accept, each item after a line break. `None` if there is nothing.
    pub fn losses(&self) -> Option<String> {
        let losses = self.comparison.losses.iter().map(ToString::to_string);
        let items: Vec<String> = losses
            .chain(self.doubts.iter().map(ToString::to_string))
            .collect();
        (!items.is_empty()).then(|| format!("\n{}", items.join("\n")))
    }

    /// Tells the operator how to avoid those losses.
    pub fn remedies(&self) -> String {
        let mut remedies = Vec::new();
        if !self.comparison.losses.is_empty() {
            remedies.push(
                "To restore such a history instead, run `kmsd restore` with --from, its newest backup, and --replay.",
            );
        }
        for doubt in &self.doubts {
            remedies.push(match doubt {
                Doubt::Store(_) => "Mount or repair the backup store, and name it in the configuration.",
                Doubt::Archive(_) => "Mount or repair the audit archive.",
                Doubt::Archived(_) => {
                    "Look for a surviving disk, or for newer files of the backup store, which delete markers may hide."
                }
            });
        }
        remedies.dedup();
        remedies.join(" ")
    }
}
