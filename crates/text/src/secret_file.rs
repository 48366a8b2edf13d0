//! Reads files that hold secrets, and checks that no other user can access them.

use rustix::fs::{StatVfsMountFlags, fgetxattr, fstatvfs};
use rustix::process::{getegid, geteuid, getgroups};
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The size limit of a file that holds secrets.
const SECRET_BYTES_MAX: usize = 64 << 10;

/// The size limit of an access control list that is examined. It has room for 31 entries.
const ACL_BYTES_MAX: usize = 256;

/// The reason why a file that holds a secret cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SecretFileError {
    /// The file cannot be read.
    #[error("{what} {path}: {source}")]
    Io {
        /// The purpose of the file, such as `PIN file`.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Other users can access the file.
    #[error(
        "{what} {path} has mode {mode:04o}; it must be 0600 or stricter (for a Kubernetes Secret volume, set \
         defaultMode: 0400)"
    )]
    OpenMode {
        /// The purpose of the file.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The file's permission bits.
        mode: u32,
    },
}

impl SecretFileError {
    fn io(what: &'static str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io {
            what,
            path: path.to_owned(),
            source,
        }
    }
}

/// Reads a file that only this process's user may access. `what` names its purpose in errors.
pub fn read_private(what: &'static str, path: &Path) -> Result<Zeroizing<Vec<u8>>, SecretFileError> {
    let failed = SecretFileError::io(what, path);
    let file = File::open(path).map_err(&failed)?;
    let metadata = file.metadata().map_err(&failed)?;
    if metadata.is_dir() {
        return Err(failed(io::ErrorKind::IsADirectory.into()));
    }
    if !is_private(&file, &metadata, path) {
        return Err(SecretFileError::OpenMode {
            what,
            path: path.to_owned(),
            mode: metadata.mode() & 0o777,
        });
    }
    read_secret(file).map_err(failed)
}

/// Like [`read_private`], for text as any editor saves it.
pub fn read_private_text(what: &'static str, path: &Path) -> Result<Zeroizing<String>, SecretFileError> {
    crate::decode(&read_private(what, path)?)
        .map(Zeroizing::new)
        .map_err(io::Error::from)
        .map_err(SecretFileError::io(what, path))
}

/// Reads to the end, into a buffer that never grows and so leaves no copies.
pub fn read_secret(mut source: impl Read) -> io::Result<Zeroizing<Vec<u8>>> {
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

/// Whether the file is in a Kubernetes Secret volume or on a read-only mount.
fn is_mounted_secret(file: &File, path: &Path) -> bool {
    is_in_kubernetes_volume(path)
        || fstatvfs(file).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY))
}

/// Whether `path` is in a volume that Kubernetes manages, which has a `..data` link.
pub fn is_in_kubernetes_volume(path: &Path) -> bool {
    path.with_file_name("..data").is_symlink()
}

fn is_own_group(group: u32) -> bool {
    let others = getgroups().unwrap_or_default();
    others
        .into_iter()
        .chain([getegid()])
        .any(|own| own.as_raw() == group)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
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
            assert!(matches!(refusal, Some(SecretFileError::OpenMode { mode: seen, .. }) if seen == mode));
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
}
