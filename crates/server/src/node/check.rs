//! Checks whether a node could start, for `kmsd check-config --files`.

use kms_keyring::Keyring;
use kms_keyring::seal::offline;
use kms_platform::config::{Config, Findings};
use kms_platform::data_folder::owner;
use kms_storage::{DataFolder, LogOptions, StorageError};

/// Checks the configured files, the seals and the data folder. To test the root key, it opens the data folder
/// as start-up does. The process's memory must already be protected.
pub fn check(config: &Config) -> Findings {
    let mut found = config.check_files();
    if let Err(error) = check_seals(config, &mut found) {
        found.problems.push(error.to_string());
    }
    found
}

/// Tries the automatic seals, and tests the keys that they yield against the data folder.
fn check_seals(config: &Config, found: &mut Findings) -> Result<(), Box<dyn std::error::Error>> {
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
        Ok(()) => {}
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

/// Opens and closes the data folder, if it has been formatted.
fn open_data(config: &Config, keyring: &Keyring) -> Result<(), StorageError> {
    match DataFolder::open(&config.data_dir, &owner(config), keyring, LogOptions::default()) {
        Ok(_) | Err(StorageError::NotFormatted(_)) => Ok(()),
        Err(error) => Err(error),
    }
}
