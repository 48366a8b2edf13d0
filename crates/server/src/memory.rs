//! Keeps secrets out of swap, core files and debuggers. Must run before any secret is loaded.

use crate::config::Mode;
// By its name alone it makes the allocator give locked memory back.
use kms_memory as _;
use nix::errno::Errno;
use nix::sys::mman::{MlockAllFlags, mlockall};
use nix::sys::prctl::set_dumpable;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::sysinfo::sysinfo;

/// Address space that a busy node takes beside the memory that it uses: stacks of threads, what the allocators reserve. All
/// of it counts as locked.
const RESERVED_BYTES_MAX: u64 = 8 << 30;

/// The operating system did not let the process protect its memory.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot {what}: {source}; production mode does not start without it. Raise RLIMIT_MEMLOCK to unlimited \
     (systemd: LimitMEMLOCK=infinity) or grant CAP_IPC_LOCK"
)]
pub struct MemoryError {
    what: &'static str,
    source: nix::Error,
}

/// Locks all present and future memory, forbids core files, and closes the process to other processes of its user.
///
/// # Errors
/// In production mode, when any of them is refused. Development mode warns and goes on.
pub fn protect(mode: Mode) -> Result<(), MemoryError> {
    let steps = [
        ("disable core dumps", setrlimit(Resource::RLIMIT_CORE, 0, 0)),
        ("make the process undumpable", set_dumpable(false)),
        ("lock memory", lock()),
    ];
    for (what, outcome) in steps {
        let Err(source) = outcome else { continue };
        let error = MemoryError { what, source };
        if mode == Mode::Production {
            return Err(error);
        }
        tracing::warn!(error = %source, "cannot {what}; secrets may reach swap or core dumps (development mode)");
    }
    Ok(())
}

/// Locks all memory, unless a busy node would reach the limit: threads and allocations would fail then, long after the start.
fn lock() -> nix::Result<()> {
    // On fault: pages are locked once they are touched. Locking untouched thread stacks and allocator arenas would
    // cost memory and protect nothing, since they hold nothing yet.
    let on_fault = MlockAllFlags::from_bits_retain(nix::libc::MCL_ONFAULT);
    let all = MlockAllFlags::MCL_CURRENT | MlockAllFlags::MCL_FUTURE | on_fault;
    // The limit binds nobody with CAP_IPC_LOCK, which a user namespace may show and not have: with a limit of 0 only the
    // kernel's own answer counts.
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

/// Whether a node may use all of the machine's memory before it reaches a limit.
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
