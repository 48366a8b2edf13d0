//! Lets a command that root has started act as the user who runs the node.

use nix::sys::prctl::set_dumpable;
use nix::unistd::{User, getgrouplist};
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{self, CapabilitySet, CapabilitySets};
use std::ffi::CString;
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

/// The owner of a node's data folder.
#[derive(Debug)]
pub struct NodeUser {
    /// The user's name, or the id of a user without one.
    pub name: String,
    uid: u32,
    gid: u32,
    groups: Vec<Gid>,
}

impl NodeUser {
    /// Returns the owner of `data_dir`, if this process is root's and the owner is not root. A missing folder
    /// will belong to the owner of its parent.
    ///
    /// # Errors
    /// If the user's groups cannot be listed.
    pub fn find(data_dir: &Path) -> io::Result<Option<Self>> {
        let path = std::path::absolute(data_dir)?;
        let Some(folder) = path.ancestors().find_map(|folder| folder.metadata().ok()) else {
            return Ok(None);
        };
        if !geteuid().is_root() || folder.uid() == 0 {
            return Ok(None);
        }

        let mut user = Self {
            name: folder.uid().to_string(),
            uid: folder.uid(),
            gid: folder.gid(),
            groups: Vec::new(),
        };
        // A container may have no user database.
        if let Ok(Some(entry)) = User::from_uid(user.uid.into()) {
            let groups = getgrouplist(&CString::new(entry.name.as_str())?, entry.gid)?;
            user.groups = groups.iter().map(|group| Gid::from_raw(group.as_raw())).collect();
            user.gid = entry.gid.as_raw();
            user.name = entry.name;
        }
        Ok(Some(user))
    }

    /// Makes this user the owner of a file.
    ///
    /// # Errors
    /// If the file system refuses.
    pub fn take_file(&self, path: &Path) -> io::Result<()> {
        lchown(path, Some(self.uid), Some(self.gid))
    }

    /// Runs `work` on a thread that has this user's ids. The threads and processes that it starts inherit
    /// them, and the rest of the process remains root.
    ///
    /// # Errors
    /// If the process may not change its ids.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> io::Result<T> {
        std::thread::scope(|scope| {
            let worker = scope.spawn(|| self.switch_thread().map(|()| work()));
            worker
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn switch_thread(&self) -> io::Result<()> {
        let lock = thread::capabilities(None)?.permitted & CapabilitySet::IPC_LOCK;
        thread::set_keep_capabilities(true)?;
        thread::set_thread_groups(&self.groups)?;
        thread::set_thread_gid(Gid::from_raw(self.gid))?;
        thread::set_thread_uid(Uid::from_raw(self.uid))?;

        // A root shell lacks the service's RLIMIT_MEMLOCK, so this thread and HSM workers need the capability.
        let sets = CapabilitySets {
            effective: lock,
            permitted: lock,
            inheritable: lock,
        };
        thread::set_capabilities(None, sets)?;
        if !lock.is_empty() {
            thread::configure_capability_in_ambient_set(lock, true)?;
        }

        // Changing ids resets this flag to the system's default.
        Ok(set_dumpable(false)?)
    }
}
