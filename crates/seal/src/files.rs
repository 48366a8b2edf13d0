//! Reads files that hold secrets, and writes files atomically and durably.

use crate::{Result, SealError};
use rustix::fs::{StatVfsMountFlags, fgetxattr, fstatvfs};
use rustix::process::{getegid, geteuid, getgroups};
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The size limit of a file that holds secrets.
const SECRET_BYTES_MAX: usize = 64 << 10;

/// The size limit of an access control list that is examined. It has room for 31 entries.
const ACL_BYTES_MAX: usize = 256;

/// Reads a file that only this process's user may access.
pub(crate) fn read_private(what: &'static str, path: &Path) -> Result<Zeroizing<Vec<u8>>> {
    let failed = SealError::io(what, path);
    let file = File::open(path).map_err(&failed)?;
    let metadata = file.metadata().map_err(&failed)?;
    if metadata.is_dir() {
        return Err(failed(io::ErrorKind::IsADirectory.into()));
    }
    if !is_private(&file, &metadata, path) {
        return Err(SealError::OpenMode {
            what,
            path: path.to_owned(),
            mode: metadata.mode() & 0o777,
        });
    }
    read_secret(file).map_err(failed)
}

/// Like [`read_private`], for text as any editor saves it.
pub(crate) fn read_private_text(what: &'static str, path: &Path) -> Result<Zeroizing<String>> {
    decode(&read_private(what, path)?).map_err(SealError::io(what, path))
}

pub(crate) fn decode(bytes: &[u8]) -> io::Result<Zeroizing<String>> {
    Ok(Zeroizing::new(kms_text::decode(bytes)?))
}

/// Reads to the end, into a buffer that never grows and so leaves no copies.
pub(crate) fn read_secret(mut source: impl Read) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(vec![0; SECRET_BYTES_MAX + 1]);
    let mut length = 0;
    while length <= SECRET_BYTES_MAX {
        match source.read(&mut bytes[length..]) {
            Ok(0) => {
                bytes.truncate(length);
                return Ok(bytes);
            }
            Ok(read) => length += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Err(io::Error::other(format!(
        "it is longer than {SECRET_BYTES_MAX} bytes"
    )))
}

/// Whether no other user can access `file`, which was opened at `path`.
///
/// Two service managers provide files whose mode shows a group's
/// read permission: systemd grants access through an access control list, and Kubernetes through the pod's
/// `fsGroup`.
pub fn is_private(file: &File, metadata: &Metadata, path: &Path) -> bool {
    match metadata.mode() & 0o077 {
        0 => true,
        0o040 => {
            let mut acl = [0; ACL_BYTES_MAX];
            match fgetxattr(file, "system.posix_acl_access", &mut acl[..]) {
                Ok(length) => acl_admits_only(&acl[..length], geteuid().as_raw()),
                Err(_) => is_mounted_secret(file, path) && is_own_group(metadata.gid()),
            }
        }
        _ => false,
    }
}

/// Whether a Linux access control list grants access to the file's owner and `user` only.
fn acl_admits_only(acl: &[u8], user: u32) -> bool {
    const VERSION: [u8; 4] = 2_u32.to_le_bytes();
    const OWNER: u16 = 0x01;
    const NAMED_USER: u16 = 0x02;
    const MASK: u16 = 0x10;
    let Some((entries, [])) = acl.strip_prefix(&VERSION).map(<[u8]>::as_chunks::<8>) else {
        return false;
    };
    entries
        .iter()
        .all(
            |&[tag_0, tag_1, access_0, access_1, id @ ..]| match u16::from_le_bytes([tag_0, tag_1]) {
                OWNER | MASK => true,
                NAMED_USER if u32::from_le_bytes(id) == user => true,
                _ => [access_0, access_1] == [0, 0],
            },
        )
}

/// Whether the file is in a Kubernetes Secret volume, which has a `..data` link, or on a read-only mount.
fn is_mounted_secret(file: &File, path: &Path) -> bool {
    is_in_kubernetes_volume(path)
        || fstatvfs(file).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY))
}

pub(crate) fn is_in_kubernetes_volume(path: &Path) -> bool {
    folder_of(path).join("..data").is_symlink()
}

fn is_own_group(group: u32) -> bool {
    let others = getgroups().unwrap_or_default();
    others
        .into_iter()
        .chain([getegid()])
        .any(|own| own.as_raw() == group)
}

pub(crate) fn folder_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

/// Creates a folder and its missing parents durably, with mode 0700.
pub(crate) fn create_folder(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    create_folder(folder_of(path))?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    give_to_owner_of(folder_of(path), path);
    sync_folder_of(path)
}

/// Creates a file with mode 0600, unless it exists. The file appears only when it is complete.
pub(crate) fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = write_temporary(path, bytes)?;
    let linked = match fs::hard_link(&temporary, path) {
        // Removable media often have file systems without hard links.
        Err(_) if path.symlink_metadata().is_err() => fs::rename(&temporary, path),
        linked => linked,
    };
    drop(fs::remove_file(&temporary));
    linked?;
    sync_folder_of(path)
}

/// Creates or replaces a file, and overwrites its former contents.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let former = File::options().write(true).open(path);
    let temporary = write_temporary(path, bytes)?;
    give_to_owner_of(if path.exists() { path } else { folder_of(path) }, &temporary);
    fs::rename(&temporary, path).inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    sync_folder_of(path)?;
    former.into_iter().for_each(overwrite);
    Ok(())
}

/// Deletes a file and any copy that an interrupted [`replace`] left, and overwrites their contents.
pub(crate) fn erase(path: &Path) -> io::Result<()> {
    let temporary = temporary_of(path);
    if temporary.exists() {
        erase(&temporary)?;
    }
    let former = File::options().write(true).open(path);
    fs::remove_file(path)?;
    sync_folder_of(path)?;
    former.into_iter().for_each(overwrite);
    Ok(())
}

/// Overwrites a file that no longer has a name. Not every file system and disk writes in place, so this is
/// only a precaution, and a failure is not an error.
fn overwrite(mut file: File) {
    if let Some(metadata) = file.metadata().ok().filter(|metadata| metadata.nlink() == 0) {
        let written = io::copy(&mut io::repeat(0).take(metadata.len()), &mut file);
        drop(written.and_then(|_| file.sync_data()));
    }
}

fn temporary_of(path: &Path) -> PathBuf {
    path.with_added_extension("unfinished")
}

/// Writes `bytes` beside `path`. Every writer uses the same name, so that a crash leaves no lasting copy.
fn write_temporary(path: &Path, bytes: &[u8]) -> io::Result<PathBuf> {
    let temporary = temporary_of(path);
    drop(fs::remove_file(&temporary));
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&temporary)?;
    match file.write_all(bytes).and_then(|()| file.sync_all()) {
        Ok(()) => Ok(temporary),
        Err(error) => {
            drop(fs::remove_file(&temporary));
            Err(error)
        }
    }
}

/// Lets the node's user access what `sudo kmsd` writes in that user's folders.
fn give_to_owner_of(model: &Path, path: &Path) {
    if geteuid().is_root()
        && let Ok(model) = fs::metadata(model)
    {
        // Some file systems have no owners.
        drop(std::os::unix::fs::lchown(
            path,
            Some(model.uid()),
            Some(model.gid()),
        ));
    }
}

/// Locks the folder of `path` against other writers, until the result is dropped. Some network file systems
/// cannot lock a folder.
pub(crate) fn lock_folder_of(path: &Path) -> Option<File> {
    File::open(folder_of(path))
        .ok()
        .filter(|folder| folder.lock().is_ok())
}

fn sync_folder_of(path: &Path) -> io::Result<()> {
    File::open(folder_of(path))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt, symlink};

    const READ: u16 = 4;

    /// Encodes the list that systemd sets for a credential, with the given group permission and user.
    fn acl(user: u32, group_access: u16) -> Vec<u8> {
        let entries = [
            (1_u16, READ),
            (2, READ),
            (4, group_access),
            (0x10, READ),
            (0x20, 0),
        ];
        let entries = entries.map(|(tag, access)| {
            let id = if tag == 2 { user } else { u32::MAX };
            [&tag.to_le_bytes()[..], &access.to_le_bytes(), &id.to_le_bytes()].concat()
        });
        [2_u32.to_le_bytes().to_vec(), entries.concat()].concat()
    }

    fn write(path: &Path, mode: u32) {
        fs::write(path, "secret").unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn file_that_others_can_access_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        for mode in [0o640, 0o440, 0o604, 0o620, 0o644] {
            let path = folder.path().join(mode.to_string());
            write(&path, mode);
            let refusal = read_private("file", &path).err();
            assert!(matches!(refusal, Some(SealError::OpenMode { mode: seen, .. }) if seen == mode));
        }
    }

    #[test]
    fn systemd_credential_is_accepted_only_for_its_user() {
        let user = geteuid().as_raw();
        let folder = tempfile::tempdir().unwrap();
        for (index, (acl, is_accepted)) in [
            (acl(user, 0), true),
            (acl(user + 1, 0), false),
            (acl(user, READ), false),
        ]
        .into_iter()
        .enumerate()
        {
            assert_eq!(acl_admits_only(&acl, user), is_accepted);
            let path = folder.path().join(index.to_string());
            write(&path, 0o400);
            // Not every file system has access control lists.
            let flags = rustix::fs::XattrFlags::empty();
            if rustix::fs::setxattr(&path, "system.posix_acl_access", &acl, flags).is_ok() {
                assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o440);
                assert_eq!(read_private("file", &path).is_ok(), is_accepted);
            }
        }
    }

    #[test]
    fn kubernetes_secret_may_be_readable_by_the_pods_group() {
        let volume = tempfile::tempdir().unwrap();
        let (version, path) = (volume.path().join("..2026_01_01"), volume.path().join("root.key"));
        fs::create_dir(&version).unwrap();
        symlink(&version, volume.path().join("..data")).unwrap();
        symlink("..data/root.key", &path).unwrap();
        write(&version.join("root.key"), 0o644);
        let refusal = read_private("file", &path).unwrap_err().to_string();
        assert!(refusal.contains("defaultMode: 0400"), "{refusal}");
        write(&version.join("root.key"), 0o440);
        assert_eq!(*read_private("file", &path).unwrap(), b"secret");
    }

    #[test]
    fn replacing_overwrites_old_contents_but_no_other_link() {
        let folder = tempfile::tempdir().unwrap();
        let (path, link) = (folder.path().join("file"), folder.path().join("link"));
        create(&path, b"first").unwrap();
        assert_eq!(
            create(&path, b"other").unwrap_err().kind(),
            io::ErrorKind::AlreadyExists
        );
        let first = File::open(&path).unwrap();
        replace(&path, b"second").unwrap();
        assert_eq!(*read_secret(first).unwrap(), [0; 5]);
        fs::hard_link(&path, &link).unwrap();
        erase(&path).unwrap();
        assert_eq!(fs::read(&link).unwrap(), b"second");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
