//! The options with which `kmsd restore` and `kmsd verify-backup` replay the archived log.

use anyhow::Context;
use clap::Args;
use jiff::Timestamp;
use kms_object_store::{Location, Patience};
use kms_platform::config::Config;
use kms_tasks::backup::{self, BackupStore, Comparison, Contents, Doubt, Replayed, StoreError, Until};
use kms_text::{count, plural};
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

/// How each read waits for a bucket that the command needs.
pub(crate) const PATIENCE: Patience = Patience {
    limit: Duration::from_secs(300),
    // A closed standard error must not end a restore.
    report: |line| drop(writeln!(io::stderr(), "{line}")),
};

/// How long it waits for one that is only compared with the source, and may have been lost too.
const COMPARISON_WAIT: Duration = Duration::from_secs(15);

/// What the backup store and the audit archive have, or may have, beyond the state that is being restored.
#[derive(Default)]
pub(crate) struct Beyond {
    /// The result of the comparison with the store.
    pub(crate) comparison: Comparison,
    /// The further reasons why key material may be lost.
    pub(crate) doubts: Vec<Doubt>,
}

impl Beyond {
    /// Describes everything that the operator must accept, each item after a line break. `None` if there is nothing.
    pub(crate) fn losses(&self) -> Option<String> {
        let losses = self.comparison.losses.iter().map(ToString::to_string);
        let items: Vec<String> = losses
            .chain(self.doubts.iter().map(ToString::to_string))
            .collect();
        (!items.is_empty()).then(|| format!("\n{}", items.join("\n")))
    }

    /// Tells the operator how to avoid those losses.
    pub(crate) fn remedies(&self) -> String {
        let mut remedies = Vec::new();
        if !self.comparison.losses.is_empty() {
            remedies
                .push("To restore such a history instead, pass --from with its newest backup, and --replay.");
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

#[derive(Args)]
#[group(id = "replay_options")]
pub(crate) struct ReplayOptions {
    /// Apply the archived log in backup.folder or backup.url to a named backup. The newest backup always gets it
    #[arg(long)]
    replay: bool,
    /// Replay only the changes up to this time, such as 2027-01-31T09:30:00Z
    #[arg(long, value_name = "TIME", group = "stop")]
    until: Option<Timestamp>,
    /// Replay only the log entries up to and including this one. The audit record of a change has its logIndex
    #[arg(long, value_name = "INDEX", group = "stop")]
    until_index: Option<u64>,
}

impl ReplayOptions {
    pub(crate) fn until(&self) -> Option<Until> {
        self.until.map(Until::Time).or(self.until_index.map(Until::Index))
    }

    /// Whether a named backup is followed by the archived log.
    pub(crate) fn is_requested(&self) -> bool {
        self.replay || self.until().is_some()
    }

    /// Finds the newest backup from which the replay can start.
    pub(crate) async fn newest_backup(&self, config: &Config) -> anyhow::Result<Location> {
        let store = BackupStore::open(config)?.with_patience(PATIENCE);
        let found = Box::pin(store.newest_to_restore(Timestamp::now(), self.until())).await;
        found.context("cannot choose the newest backup (`kmsd list-backups` shows all)")
    }

    /// Replays the archived log, and returns a description of the result and of what the store has beyond it.
    pub(crate) async fn apply(
        &self,
        config: &Config,
        contents: &mut Contents,
    ) -> anyhow::Result<(String, Beyond)> {
        let store = BackupStore::open(config)
            .context("cannot replay the archived log")?
            .with_patience(PATIENCE);
        let replayed = backup::replay(&store, contents, self.until()).await?;
        // The operator agrees to discard whatever follows the chosen point.
        let replayed_to = self.until().map_or(replayed.last_index, |_| u64::MAX);
        let comparison = backup::compare_with_store(&store, contents, Some(replayed_to)).await?;
        let mut doubts = backup::doubts_about_store(&store, contents).await?;
        doubts.extend(backup::doubts_from_archive(config, contents).await);

        // That agreement covers the doubts too, unless the log ends before the chosen point.
        let mut description = vec![describe(&replayed, self.until())];
        if replayed.has_stopped {
            description.extend(doubts.drain(..).map(|doubt| doubt.to_string()));
        }
        Ok((description.join("\n"), Beyond { comparison, doubts }))
    }
}

fn describe(replayed: &Replayed, until: Option<Until>) -> String {
    let entries = |number| format!("{number} log {}", plural(number, "entry", "entries"));
    let mut lines = vec![format!(
        "Replayed {}, up to index {}. The archived log ends at {:.0}.",
        entries(replayed.entries),
        replayed.last_index,
        replayed.ends_at
    )];
    if until.is_none() {
        lines.push(
            "If the region made later changes, their segments are missing or hidden by delete markers: see \
             docs/operations/object-storage.md."
                .to_owned(),
        );
    }

    let materials = &replayed.discarded_materials;
    if let Some(until) = until {
        let entries = entries(replayed.discarded_entries);
        let materials = count(materials.len(), "key material");
        lines.push(format!("Stopping at {until} discards {entries} and {materials}."));
    }
    if !materials.is_empty() {
        lines.push(
            "Data that was encrypted under these materials is lost, unless another region has them:"
                .to_owned(),
        );
        lines.extend(materials.iter().map(|(arn, id)| format!("  {arn}  {id}")));
    }
    if let Some(reason) = &replayed.unexamined {
        lines.push(format!(
            "Warning: further changes and key material are discarded, but cannot be listed: {reason}."
        ));
    }
    lines.join("\n")
}

/// Fails unless the operator agrees to discard the later changes.
pub(crate) fn confirm_discarding() -> anyhow::Result<()> {
    anyhow::ensure!(
        io::stdin().is_terminal(),
        "confirmation is required, but there is no terminal: add --yes to discard the later changes"
    );
    writeln!(io::stderr(), "Type yes to discard the later changes:")?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    anyhow::ensure!(answer.trim() == "yes", "the restore was not confirmed");
    Ok(())
}

/// Finds what the backup store and the audit archive have beyond a backup or a surviving disk.
pub(crate) async fn compare(config: &Config, contents: &mut Contents) -> Beyond {
    let mut beyond = Beyond::default();
    if config.backup.is_none() {
        beyond.doubts.extend(backup::doubts_without_store(contents));
    } else if let Err(error) = compare_with_store(config, contents, &mut beyond).await {
        beyond.doubts.push(Doubt::Store(error.to_string()));
    }

    beyond
        .doubts
        .extend(backup::doubts_from_archive(config, contents).await);
    beyond
}

async fn compare_with_store(
    config: &Config,
    contents: &mut Contents,
    beyond: &mut Beyond,
) -> Result<(), StoreError> {
    let store = BackupStore::open(config)?.with_patience(Patience {
        limit: COMPARISON_WAIT,
        ..PATIENCE
    });
    beyond.comparison = backup::compare_with_store(&store, contents, None).await?;
    beyond.doubts = backup::doubts_about_store(&store, contents).await?;
    Ok(())
}
