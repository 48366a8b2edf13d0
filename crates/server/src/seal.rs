//! Creates and loads the root key file. `kms_crypto::seal` defines its contents. This module checks its
//! permissions, and decides when it may be created.

use crate::config::{Config, Mode};
use kms_crypto::seal::{FileSeal, ROOT_FILE_BYTES, SealProvider};
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_crypto::{CryptoError, SecretBytes};
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The prefix of a root key file that was created in development mode. Production mode rejects such a file.
const DEVELOPMENT_MARK: &[u8] = b"CONCORD KMS DEVELOPMENT ROOT KEY\n";

/// How much of a root key file is read. A valid file is much shorter.
const READ_BYTES_MAX: usize = 1_024;

/// The reason why a root key was not created or loaded. The messages never contain key bytes.
#[derive(Debug, thiserror::Error)]
pub enum SealError {
    /// The file cannot be read or written.
    #[error("root key file {path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The file already exists. A root key is never overwritten, because all of the region's data depends on
    /// it.
    #[error("root key file {0} exists; it is never overwritten")]
    Exists(PathBuf),
    /// The data folder is not empty, and its contents are protected by another root key.
    #[error("data folder {0} is not empty: a new root key could not decrypt its contents")]
    DataExists(PathBuf),
    /// The file is accessible to other users.
    #[error("root key file {path} has mode {mode:04o}; it must be 0600 or stricter")]
    OpenMode {
        /// The file.
        path: PathBuf,
        /// The root key file's permission bits.
        mode: u32,
    },
    /// The root key was created in development mode.
    #[error("root key file {0} was created for development; production mode refuses it")]
    Development(PathBuf),
    /// The file does not contain a valid root key.
    #[error(
        "root key file {path}: {source}. A root key file is binary: copy it unchanged from another node of \
         the region, without an editor, a shell variable or base64"
    )]
    Unusable {
        /// The file.
        path: PathBuf,
        /// The problem with its contents.
        source: CryptoError,
    },
}

/// Creates the configured root key file, for a node that has no data yet.
///
/// # Errors
/// Fails if the file exists, the data folder is not empty, or the file cannot be written durably.
pub fn init(config: &Config) -> Result<RootKeyId, SealError> {
    let holds_data = std::fs::read_dir(&config.data_dir).is_ok_and(|mut entries| entries.next().is_some());
    if holds_data {
        return Err(SealError::DataExists(config.data_dir.clone()));
    }
    init_file(config.seal.path(), config.mode)
}

/// Creates a root key file with mode 0600. The file is durable when this returns.
///
/// # Errors
/// Fails if the file exists or cannot be written.
pub fn init_file(path: &Path, mode: Mode) -> Result<RootKeyId, SealError> {
    let rng = &mut UnwrapErr(SysRng);
    let root = RootKey::generate(rng);
    let sealed = FileSeal.seal(&root, rng).map_err(|source| SealError::Unusable {
        path: path.to_owned(),
        source,
    })?;
    write_new(path, mode, &sealed).map_err(|source| match source.kind() {
        io::ErrorKind::AlreadyExists => SealError::Exists(path.to_owned()),
        _ => SealError::Io {
            path: path.to_owned(),
            source,
        },
    })?;
    Ok(root.id())
}

/// Loads the configured root key. The process's memory must already be protected.
///
/// # Errors
/// Fails if the file is missing, damaged or accessible to other users, or if production mode finds a
/// development key.
pub fn load(config: &Config) -> Result<RootKey, SealError> {
    let path = config.seal.path();
    let io = |source| SealError::Io {
        path: path.to_owned(),
        source,
    };
    let mut file = File::open(path).map_err(io)?;
    let mode = file.metadata().map_err(io)?.permissions().mode() & 0o777;
    if mode & 0o077 != 0 {
        return Err(SealError::OpenMode {
            path: path.to_owned(),
            mode,
        });
    }
    let mut bytes = Zeroizing::new(vec![0; READ_BYTES_MAX].into_boxed_slice());
    let length = read_up_to(&mut file, &mut bytes).map_err(io)?;
    let content = match bytes[..length].strip_prefix(DEVELOPMENT_MARK) {
        Some(_) if config.mode == Mode::Production => return Err(SealError::Development(path.to_owned())),
        Some(rest) => rest,
        None => &bytes[..length],
    };
    // Editors and `echo` append a line end. The checksum shows whether they changed anything else.
    let sealed = match content.split_at_checked(ROOT_FILE_BYTES) {
        Some((sealed, rest)) if rest.trim_ascii().is_empty() => sealed,
        _ => content,
    };
    FileSeal.unseal(sealed).map_err(|source| SealError::Unusable {
        path: path.to_owned(),
        source,
    })
}

fn read_up_to(file: &mut File, buffer: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read(&mut buffer[filled..])? {
            0 => break,
            read => filled += read,
        }
    }
    Ok(filled)
}

/// Creates the file atomically, so that a partly written root key can never be copied to other nodes.
fn write_new(path: &Path, mode: Mode, sealed: &SecretBytes) -> io::Result<()> {
    let folder = path
        .parent()
        .filter(|p| !p.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let temporary = path.with_extension(format!("new-{}", std::process::id()));
    // Remove any file left by an earlier process that crashed here.
    drop(std::fs::remove_file(&temporary));
    let written =
        write_and_sync(&temporary, mode, sealed).and_then(|()| std::fs::hard_link(&temporary, path));
    let removed = std::fs::remove_file(&temporary);
    written?;
    removed?;
    File::open(folder)?.sync_all()
}

fn write_and_sync(path: &Path, mode: Mode, sealed: &SecretBytes) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    if mode == Mode::Development {
        file.write_all(DEVELOPMENT_MARK)?;
    }
    file.write_all(sealed.expose())?;
    file.sync_all()
}

/// Adapts the root key to the storage layer's trait, for wrapping the node's storage keys.
pub struct StorageRoot<'a>(pub &'a RootKey);

impl kms_storage::RootKey for StorageRoot<'_> {
    fn wrap(
        &self,
        purpose: &str,
        aad: &[u8],
        plaintext: &[u8],
    ) -> Result<Vec<u8>, kms_storage::RootKeyError> {
        self.0
            .wrap(purpose, aad, plaintext, &mut UnwrapErr(SysRng))
            .map_err(|error| kms_storage::RootKeyError(error.to_string()))
    }

    fn unwrap(
        &self,
        purpose: &str,
        aad: &[u8],
        wrapped: &[u8],
    ) -> Result<Zeroizing<Box<[u8]>>, kms_storage::RootKeyError> {
        self.0
            .unwrap(purpose, aad, wrapped)
            .map(SecretBytes::into_zeroizing)
            .map_err(|error| kms_storage::RootKeyError(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = include_str!("../../../cluster-configs/single-node/node-1.toml");

    fn config(folder: &Path, mode: &str) -> Config {
        let path = folder.join("node.toml");
        let text = EXAMPLE.replace("mode = \"development\"", &format!("mode = \"{mode}\""));
        std::fs::create_dir_all(folder.join("state/node-1")).unwrap();
        std::fs::write(&path, text).unwrap();
        Config::load(&path).unwrap()
    }

    #[test]
    fn root_key_file_is_private_and_round_trips() {
        let folder = tempfile::tempdir().unwrap();
        for mode in ["development", "production"] {
            let folder = folder.path().join(mode);
            let config = config(&folder, mode);
            let id = init(&config).unwrap();
            let metadata = std::fs::metadata(config.seal.path()).unwrap();
            assert_eq!(metadata.permissions().mode() & 0o777, 0o600);
            let loaded = load(&config).ok().map(|root| root.id());
            assert_eq!(loaded, Some(id));
        }
    }

    #[test]
    fn init_refuses_an_existing_root_key_or_data() {
        let folder = tempfile::tempdir().unwrap();
        let config = config(folder.path(), "development");
        init(&config).unwrap();
        assert!(matches!(init(&config), Err(SealError::Exists(_))));

        std::fs::remove_file(config.seal.path()).unwrap();
        std::fs::create_dir_all(&config.data_dir).unwrap();
        std::fs::write(config.data_dir.join("log.redb"), b"log").unwrap();
        assert!(matches!(init(&config), Err(SealError::DataExists(_))));
        assert!(!config.seal.path().exists());
    }

    #[test]
    fn a_root_key_that_others_can_read_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let config = config(folder.path(), "development");
        init(&config).unwrap();
        for mode in [0o640, 0o604, 0o660, 0o644] {
            std::fs::set_permissions(config.seal.path(), std::fs::Permissions::from_mode(mode)).unwrap();
            assert!(matches!(load(&config), Err(SealError::OpenMode { mode: seen, .. }) if seen == mode));
        }
        std::fs::set_permissions(config.seal.path(), std::fs::Permissions::from_mode(0o400)).unwrap();
        assert!(load(&config).is_ok());
    }

    #[test]
    fn production_refuses_a_root_key_made_for_development() {
        let folder = tempfile::tempdir().unwrap();
        init(&config(folder.path(), "development")).unwrap();
        let refusal = load(&config(folder.path(), "production"));
        assert!(matches!(refusal, Err(SealError::Development(_))));
    }

    #[test]
    fn a_root_key_file_with_an_added_line_end_loads() {
        let folder = tempfile::tempdir().unwrap();
        let config = config(folder.path(), "production");
        let id = init(&config).unwrap();
        let intact = std::fs::read(config.seal.path()).unwrap();
        for line_end in ["\n", "\r\n", "\n\n"] {
            std::fs::write(config.seal.path(), [&intact, line_end.as_bytes()].concat()).unwrap();
            assert_eq!(load(&config).unwrap().id(), id);
        }
    }

    #[test]
    fn a_damaged_or_overlong_root_key_file_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let config = config(folder.path(), "production");
        init(&config).unwrap();
        let intact = std::fs::read(config.seal.path()).unwrap();
        for damaged in [
            &intact[1..],
            &intact[..intact.len() - 1],
            &[intact.clone(), vec![0; 4096]].concat(),
        ] {
            std::fs::write(config.seal.path(), damaged).unwrap();
            assert!(matches!(load(&config), Err(SealError::Unusable { .. })));
        }
    }
}
