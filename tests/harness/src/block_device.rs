//! A file system on a loop device, for simulating power cuts, full disks and stalled disks. Needs root.
//!
//! A simulated power cut loses everything that had not reached the device, just as a real one loses the page
//! cache.

mod freezing;

pub use freezing::{Stall, Stalled};

use anyhow::Context;
use nix::errno::Errno;
use nix::fcntl::posix_fallocate;
use nix::sys::statvfs::fstatvfs;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The default file system size, in MiB.
const SIZE_MIB: u64 = 512;

/// How much of a disk's available space a [`Filler`] takes by writing. It allocates the rest without writing it,
/// because a node's syncs would wait behind that data, and the node would rightly report a stalled disk.
const WRITTEN_BYTES: u64 = 16 << 20;

/// An ext4 file system in a file, mounted on a folder. Unmounted when dropped.
#[derive(Debug)]
pub struct BlockDevice {
    image: PathBuf,
    folder: PathBuf,
    mounted: bool,
}

pub(crate) fn run(program: &str, arguments: &[&std::ffi::OsStr]) -> anyhow::Result<()> {
    let output = Command::new(program)
        .args(arguments)
        .output()
        .with_context(|| format!("cannot run {program}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(
        output.status.success(),
        "{program} {arguments:?} failed: {stderr}"
    );
    Ok(())
}

/// Whether loop devices can be mounted here.
pub fn available() -> bool {
    nix::unistd::Uid::effective().is_root() && Path::new("/dev/loop-control").exists()
}

impl BlockDevice {
    /// Creates an empty file system in `image` and mounts it on `folder`.
    ///
    /// # Errors
    /// Fails if a required tool is missing or fails.
    pub fn make(image: PathBuf, folder: PathBuf) -> anyhow::Result<Self> {
        Self::with_size(SIZE_MIB, image, folder)
    }

    /// Like [`BlockDevice::make`], with the given size in MiB.
    ///
    /// # Errors
    /// Fails if a required tool is missing or fails.
    pub fn with_size(size_mib: u64, image: PathBuf, folder: PathBuf) -> anyhow::Result<Self> {
        let size = format!("{size_mib}M");
        run("truncate", &["-s".as_ref(), size.as_ref(), image.as_os_str()])?;
        run("mkfs.ext4", &["-q".as_ref(), "-F".as_ref(), image.as_os_str()])?;
        let mut device = Self {
            image,
            folder,
            mounted: false,
        };
        device.mount()?;
        Ok(device)
    }

    fn mount(&mut self) -> anyhow::Result<()> {
        std::fs::create_dir_all(&self.folder)?;
        run(
            "mount",
            &[
                "-o".as_ref(),
                "loop".as_ref(),
                self.image.as_os_str(),
                self.folder.as_os_str(),
            ],
        )?;
        self.mounted = true;
        Ok(())
    }

    fn unmount(&mut self) -> anyhow::Result<()> {
        // Processes that were killed a moment ago may still be closing their files.
        for tries_left in (0..50).rev() {
            if !self.mounted {
                break;
            }
            match run("umount", &[self.folder.as_os_str()]) {
                Ok(()) => self.mounted = false,
                Err(error) if tries_left == 0 => return Err(error),
                Err(_) => std::thread::sleep(Duration::from_millis(100)),
            }
        }
        Ok(())
    }

    /// Copies the device's current contents and returns the copy's path. All writers must be frozen first.
    ///
    /// # Errors
    /// Fails if the copy fails.
    pub fn freeze_copy(&self) -> anyhow::Result<PathBuf> {
        let copy = self.image.with_extension("cut");
        run(
            "cp",
            &[
                "--sparse=always".as_ref(),
                self.image.as_os_str(),
                copy.as_os_str(),
            ],
        )?;
        Ok(copy)
    }

    /// Simulates the return of power: mounts `copy` on the folder, so that ext4 recovers it from its journal.
    /// No process may have files open in the folder.
    ///
    /// # Errors
    /// Fails if the file system cannot be unmounted or the copy cannot be mounted.
    pub fn power_up(&mut self, copy: &Path) -> anyhow::Result<()> {
        self.unmount()?;
        std::fs::rename(copy, &self.image)?;
        self.mount()
    }
}

impl Drop for BlockDevice {
    fn drop(&mut self) {
        if let Err(error) = self.unmount() {
            tracing::error!(%error, "cannot unmount {}", self.folder.display());
        }
    }
}

/// An unrelated file that keeps a node's disk full by taking every free block. Dropping it frees the space.
#[derive(Debug)]
pub struct Filler {
    path: PathBuf,
    stop: Arc<AtomicBool>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Filler {
    /// Starts filling the disk that holds `folder`.
    ///
    /// # Errors
    /// Fails if the file cannot be created or allocated.
    pub fn start(folder: &Path) -> anyhow::Result<Self> {
        let path = folder.join("somebody-elses-file");
        let mut file = File::options().create(true).append(true).open(&path)?;
        let disk = fstatvfs(&file)?;
        let available = disk.blocks_available() * disk.fragment_size();
        if available > WRITTEN_BYTES {
            match posix_fallocate(&file, 0, (available - WRITTEN_BYTES).try_into()?) {
                // A node may have taken some of the space meanwhile.
                Ok(()) | Err(Errno::ENOSPC) => {}
                Err(error) => return Err(error).context("cannot allocate the filler file"),
            }
        }
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let block = vec![7; 1 << 20];
            while !stopped.load(Ordering::Relaxed) {
                let mut size = block.len();
                while size >= 4_096 {
                    if file.write(&block[..size]).is_err() {
                        size /= 2;
                    }
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        Ok(Self {
            path,
            stop,
            thread: Some(thread),
        })
    }
}

impl Drop for Filler {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let ended = self.thread.take().map(std::thread::JoinHandle::join);
        if !matches!(ended, Some(Ok(()))) || std::fs::remove_file(&self.path).is_err() {
            tracing::error!("cannot remove the filler file {}", self.path.display());
        }
    }
}
