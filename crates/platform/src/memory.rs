//! Keeps secrets out of swap, core files and debuggers. Must run before any secret is loaded.

mod swap;

// Linking this crate also makes the allocator return locked memory to the system.
pub use kms_memory::release_unused;

use crate::config::{Memory, Mode};
use nix::errno::Errno;
use nix::sys::mman::{MlockAllFlags, mlockall};
use nix::sys::prctl::set_dumpable;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::sysinfo::sysinfo;
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

/// The address space that a busy node maps beyond the memory that it uses, for thread stacks and allocator
/// arenas. All of it counts towards RLIMIT_MEMLOCK.
const RESERVED_BYTES_MAX: u64 = 8 << 30;

/// The process cannot protect its memory.
#[derive(Debug, thiserror::Error)]
pub enum MemoryError {
    /// Core dumps or debuggers cannot be shut out.
    #[error("cannot {what}: {source}")]
    Exposed {
        /// The step that failed.
        what: &'static str,
        /// The operating system's error.
        source: Errno,
    },
    /// Memory cannot be locked.
    #[error(
        "cannot lock memory: {0}; production mode does not start without it. Raise RLIMIT_MEMLOCK to unlimited \
         (systemd: LimitMEMLOCK=infinity), grant CAP_IPC_LOCK, or set memory = \"no-swap\" on a machine without swap"
    )]
    Unlocked(Errno),
    /// The configuration relies on the absence of swap, but there is some.
    #[error(
        "memory = \"no-swap\" is set, but this process can use swap. Turn off the machine's swap, set \
         memory.swap.max = 0 in the process's cgroup (systemd: MemorySwapMax=0), or use memory = \"locked\""
    )]
    Swap,
}

/// Makes CAP_IPC_LOCK effective if the executable has it as a permitted file capability. Capabilities belong
/// to threads, so call this before any thread starts.
pub fn raise_lock_capability() {
    if let Ok(mut sets) = capabilities(None)
        && sets
            .permitted
            .difference(sets.effective)
            .contains(CapabilitySet::IPC_LOCK)
    {
        sets.effective |= CapabilitySet::IPC_LOCK;
        // If this fails, so does locking, which reports the remedy.
        let _ = set_capabilities(None, sets);
    }
}

/// Keeps all current and future memory out of swap, disables core dumps, and prevents other processes of the
/// same user from reading this one's memory.
///
/// # Errors
/// In production mode, fails if any step fails. Development mode logs a warning and continues.
pub fn protect(mode: Mode, memory: Memory) -> Result<(), MemoryError> {
    let exposed = |what| move |source| MemoryError::Exposed { what, source };
    let steps = [
        setrlimit(Resource::RLIMIT_CORE, 0, 0).map_err(exposed("disable core dumps")),
        set_dumpable(false).map_err(exposed("make the process undumpable")),
        match memory {
            Memory::Locked => lock().map_err(MemoryError::Unlocked),
            Memory::NoSwap => swap::is_unavailable().then_some(()).ok_or(MemoryError::Swap),
        },
    ];
    for error in steps.into_iter().filter_map(Result::err) {
        if mode == Mode::Production {
            return Err(error);
        }
        tracing::warn!(%error, "secrets may reach swap or core dumps (development mode)");
    }
    Ok(())
}

/// Protects an HSM worker, which reads no configuration. It shares the limits and the cgroup of its node, so
/// whichever method protects the node also works for it.
///
/// # Errors
/// In production mode, fails if neither method works.
pub fn protect_worker(mode: Mode) -> Result<(), MemoryError> {
    protect(mode, Memory::Locked).or_else(|unlocked| protect(mode, Memory::NoSwap).map_err(|_| unlocked))
}

/// Locks all memory, unless RLIMIT_MEMLOCK is low enough for a busy node to reach it. Allocations and new
/// threads would then fail long after start-up.
fn lock() -> nix::Result<()> {
    // MCL_ONFAULT locks pages when they are first touched. Locking untouched thread stacks and allocator
    // arenas would cost memory and protect nothing.
    let on_fault = MlockAllFlags::from_bits_retain(nix::libc::MCL_ONFAULT);
    let all = MlockAllFlags::MCL_CURRENT | MlockAllFlags::MCL_FUTURE | on_fault;
    // CAP_IPC_LOCK exempts a process from the limit, but in a user namespace the capability can be listed
    // without being effective. Test it directly by locking with a limit of 0.
    let (limit, limit_max) = getrlimit(Resource::RLIMIT_MEMLOCK)?;
    setrlimit(Resource::RLIMIT_MEMLOCK, 0, limit_max)?;
    let unlimited = mlockall(all);
    setrlimit(Resource::RLIMIT_MEMLOCK, limit, limit_max)?;
    match unlimited {
        Ok(()) => Ok(()),
        Err(_) if is_limit_sufficient(limit, sysinfo()?.ram_total()) => mlockall(all),
        Err(_) => Err(Errno::ENOMEM),
    }
}

/// Returns whether the node can use all of the machine's memory without reaching the limit.
const fn is_limit_sufficient(limit_bytes: u64, machine_bytes: u64) -> bool {
    limit_bytes >= machine_bytes.saturating_add(RESERVED_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memlock_limit_must_cover_ram_and_reserved_space() {
        let machine = 16 << 30;
        assert!(!is_limit_sufficient(8 << 20, machine));
        assert!(!is_limit_sufficient(machine, machine));
        assert!(is_limit_sufficient(machine + RESERVED_BYTES_MAX, machine));
        assert!(is_limit_sufficient(nix::libc::RLIM_INFINITY, machine));
    }
}
