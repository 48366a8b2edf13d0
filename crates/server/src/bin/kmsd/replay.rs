//! The options with which `kmsd restore` and `kmsd verify-backup` replay the archived log.

use anyhow::Context;
use clap::Args;
use jiff::Timestamp;
use kms_object_store::{Location, Patience};
use kms_platform::config::Config;
use kms_tasks::backup::{BackupStore, Beyond, Contents, Replayed, Until};
use kms_text::{count, plural};
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

/// How each read waits for a bucket that the command needs.
pub(crate) const PATIENCE: Patience = Patience {
    limit: Duration::from_secs(300),
    // A closed standard error must not end a restore.
    report: |line| drop(writeln!(io::stderr(), "{line}")),
};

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
        let (replayed, mut beyond) = Beyond::replay(config, &store, contents, self.until()).await?;

        // The operator's agreement to stop covers the doubts too, unless the log ends before the chosen point.
        let mut description = vec![describe(&replayed, self.until())];
        if replayed.has_stopped {
            description.extend(beyond.doubts.drain(..).map(|doubt| doubt.to_string()));
        }
        Ok((description.join("\n"), beyond))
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
