//! The `file` provider: the plain root key in a file that only the node's user can read.
//!
//! During a rotation the file holds two keys, one after the other. An operator can therefore add a key to a
//! read-only file, such as a systemd credential or a Kubernetes Secret, with `cat`.

use crate::{Result, SealError, files, system_rng};
use kms_crypto::seal::{FileSeal, ROOT_FILE_BYTES, SealProvider};
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_crypto::{CryptoError, SecretBytes};
use kms_text::secret_file;
use std::io::{self, ErrorKind};
use std::path::Path;

const WHAT: &str = "root key file";

/// The prefix of a key that was created in development mode.
const DEVELOPMENT_MARK: &[u8] = b"CONCORD KMS DEVELOPMENT ROOT KEY\n";

/// Parses a root key file. Returns each key, and whether it was created in development mode.
///
/// # Errors
/// If the file holds no key, or any part of it is damaged.
pub fn parse_root_key_file(mut bytes: &[u8]) -> Result<Vec<(RootKey, bool)>, CryptoError> {
    let mut keys: Vec<(RootKey, bool)> = Vec::new();
    while keys.is_empty() || !bytes.is_empty() {
        let unmarked = bytes.strip_prefix(DEVELOPMENT_MARK);
        let start = unmarked.unwrap_or(bytes);
        let (sealed, rest) = start.split_at(start.len().min(ROOT_FILE_BYTES));
        let root = FileSeal.unseal(sealed)?;
        if keys.iter().all(|(earlier, _)| earlier.id() != root.id()) {
            keys.push((root, unmarked.is_some()));
        }
        // Editors and `echo` append a line end. The checksum shows whether they changed anything else.
        bytes = rest.trim_ascii_start();
    }
    Ok(keys)
}

/// Returns the contents of a file that holds these keys.
pub(crate) fn encode<'a>(keys: impl IntoIterator<Item = (&'a RootKey, bool)>) -> SecretBytes {
    let mut parts = Vec::new();
    for (root, development) in keys {
        parts.extend(development.then(|| SecretBytes::copy_of(DEVELOPMENT_MARK)));
        // The file provider cannot fail.
        parts.extend(FileSeal.seal(root, &mut system_rng()));
    }
    let parts: Vec<&[u8]> = parts.iter().map(SecretBytes::expose).collect();
    SecretBytes::new(parts.concat().into_boxed_slice())
}

/// Writes a new root key file durably, with mode 0600.
///
/// # Errors
/// If the file exists or cannot be written.
pub fn create_root_key_file(path: &Path, root: &RootKey, development: bool) -> Result<()> {
    let _lock = files::lock_folder_of(path);
    files::create(path, encode([(root, development)]).expose()).map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => SealError::Exists(path.to_owned()),
        _ => SealError::io(WHAT, path)(error),
    })
}

fn read_marked(path: &Path) -> Result<Vec<(RootKey, bool)>> {
    parse_root_key_file(&secret_file::read_private(WHAT, path)?).map_err(|source| SealError::UnusableFile {
        path: path.to_owned(),
        source,
    })
}

/// Reads the keys in a file. Unless `development` is set, a development key is an error.
pub(crate) fn read(path: &Path, development: bool) -> Result<Vec<RootKey>> {
    // Nodes on one machine may share the file, and one that replaces it overwrites the former contents.
    let keys = read_marked(path).or_else(|_| read_marked(path))?;
    if !development && keys.iter().any(|(_, is_marked)| *is_marked) {
        return Err(SealError::Development(format!("{WHAT} {}", path.display())));
    }
    Ok(keys.into_iter().map(|(root, _)| root).collect())
}

/// Adds a key to a file, which is created if it is missing.
pub(crate) fn add(path: &Path, root: &RootKey, development: bool) -> Result<()> {
    let _lock = files::lock_folder_of(path);
    let keys = read_if_present(path)?;
    if keys.iter().any(|(held, _)| held.id() == root.id()) {
        return Ok(());
    }
    let keys = keys.iter().map(|(held, is_marked)| (held, *is_marked));
    let contents = encode(keys.chain([(root, development)]));
    rewrite(path, &contents).map_err(|error| write_error(error, path, "add", root.id()))
}

/// Removes a key from a file, and deletes the file if no other key remains.
pub(crate) fn remove(path: &Path, id: RootKeyId) -> Result<()> {
    let _lock = files::lock_folder_of(path);
    let keys = read_if_present(path)?;
    if keys.iter().all(|(held, _)| held.id() != id) {
        return Ok(());
    }
    let others = keys.iter().filter(|(held, _)| held.id() != id);
    let contents = encode(others.map(|(held, is_marked)| (held, *is_marked)));
    rewrite(path, &contents).map_err(|error| write_error(error, path, "remove", id))
}

fn read_if_present(path: &Path) -> Result<Vec<(RootKey, bool)>> {
    match read_marked(path) {
        Err(error) if error.is_not_found() => Ok(Vec::new()),
        read => read,
    }
}

/// Replaces or deletes the file that `path` leads to. A file without write permission is left alone, even if
/// its folder would allow the change.
fn rewrite(path: &Path, contents: &SecretBytes) -> io::Result<()> {
    let is_protected = path.metadata().is_ok_and(|file| file.permissions().readonly());
    if is_protected || secret_file::is_in_kubernetes_volume(path) {
        return Err(ErrorKind::ReadOnlyFilesystem.into());
    }
    let target = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    if contents.is_empty() {
        files::erase(&target)
    } else {
        files::replace(&target, contents.expose())
    }
}

fn write_error(error: io::Error, path: &Path, change: &'static str, root_key: RootKeyId) -> SealError {
    match error.kind() {
        // A file that is mounted by itself is busy.
        ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied | ErrorKind::ResourceBusy => {
            SealError::ReadOnlyFile {
                path: path.to_owned(),
                change,
                root_key,
            }
        }
        _ => SealError::io(WHAT, path)(error),
    }
}
