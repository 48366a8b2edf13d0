//! Checks whether a node could start, for `kmsd check-config --files`.

use kms_keyring::Keyring;
use kms_keyring::seal::offline;
use kms_platform::config::{Config, Findings};
use kms_platform::data_folder::owner;
use kms_platform::tls::{NodeDialler, ReloadingTls};
use kms_proto::floor::{OLDEST_SERVED_LEVEL, PREVIOUS_RELEASE, is_below_floor, upgrade_step};
use kms_storage::{DataFolder, LogOptions, StorageError};
use std::error::Error;
use std::sync::Arc;

/// Checks the configured files, the seals and the data folder. To test the root key, it opens the data folder
/// as start-up does. The process's memory must already be protected.
pub fn check(config: &Config) -> Findings {
    let mut found = config.check_files();
    if let Err(error) = check_seals(config, &mut found) {
        found.problems.push(error.to_string());
    }

    // A stopped node does not respond, and neither does one that is sealed. Neither is a problem of its files.
    if running_binary_level(config).is_ok_and(is_below_floor) {
        let finding = format!("the running node is older than release {PREVIOUS_RELEASE}");
        found.warnings.push(upgrade_warning(config, &finding));
    }
    found
}

/// Asks the node, if it is running, for the highest feature level that its binary supports.
fn running_binary_level(config: &Config) -> Result<u32, Box<dyn Error>> {
    let files = config.node_tls_files(&config.raft);
    let tls = ReloadingTls::load_renewable("raft", files, config.mode, &config.data_dir)?;
    let dialler = NodeDialler::new(Arc::new(tls), &config.cluster, config.region.clone());

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let address = config.raft.listen.to_string();
    Ok(runtime.block_on(kms_raft::running_binary_level(&dialler, &owner(config), &address))?)
}

fn upgrade_warning(config: &Config, finding: &str) -> String {
    format!(
        "upgrade: {finding}. With this release, it will not serve until its region is at feature level \
         {OLDEST_SERVED_LEVEL}: {}",
        upgrade_step(config.region.as_str())
    )
}

/// Tries the automatic seals, and tests the keys that they yield against the data folder.
fn check_seals(config: &Config, found: &mut Findings) -> Result<(), Box<dyn Error>> {
    let opened = offline::open_automatic(config)?;
    let failures = opened.failures.iter().map(ToString::to_string);
    let seals = offline::seals_of(config).list().unwrap_or_default();

    if opened.keys.is_empty() {
        found.problems.extend(failures);
        let reason = if seals.is_empty() {
            "it has no seals yet"
        } else {
            "no automatic seal opens"
        };
        found
            .warnings
            .push(format!("seal: the node will start sealed, because {reason}"));
        return Ok(());
    }

    found.warnings.extend(failures);
    match open_data(config, &offline::keyring_of(opened.keys)?) {
        Ok(Some(level)) if is_below_floor(level) => {
            let finding = format!("the node's data has feature level {level}");
            found.warnings.push(upgrade_warning(config, &finding));
        }
        Ok(_) => {}
        Err(StorageError::Locked(_)) => found.is_running = true,
        Err(error @ StorageError::RootKey(_)) => {
            let automatic = seals.iter().filter(|seal| seal.provider().is_automatic());
            let sources: Vec<String> = automatic.map(kms_seal::Seal::detail).collect();
            found.problems.push(format!("{}: {error}", sources.join(", ")));
        }
        Err(error) => found
            .problems
            .push(format!("{}: {error}", config.data_dir.display())),
    }
    Ok(())
}

/// Opens and closes the data folder, if it has been formatted. Returns the feature level of its region.
fn open_data(config: &Config, keyring: &Keyring) -> Result<Option<u32>, StorageError> {
    match DataFolder::open(&config.data_dir, &owner(config), keyring, LogOptions::default()) {
        // A node can start from its image although its snapshot is damaged, so an unknown level is no problem.
        Ok(disk) => Ok(kms_raft::stored_region_level(&disk).unwrap_or_default()),
        Err(StorageError::NotFormatted(_)) => Ok(None),
        Err(error) => Err(error),
    }
}
