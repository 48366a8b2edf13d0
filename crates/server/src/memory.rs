//! Keeps secrets out of swap, core files and debuggers. Must run before any secret is loaded.

use crate::config::Mode;
// Linking this crate is enough to make the allocator return locked memory to the system.
use kms_memory as _;
use nix::errno::Errno;
use nix::sys::mman::{MlockAllFlags, mlockall};
use nix::sys::prctl::set_dumpable;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::sysinfo::sysinfo;

/// The address space that a busy node maps beyond the memory that it uses, for thread stacks and allocator
/// arenas. All of it counts towards RLIMIT_MEMLOCK.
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

/// Locks all current and future memory, disables core dumps, and prevents other processes of the same user
/// from reading this one's memory.
///
/// # Errors
/// In production mode, fails if any step fails. Development mode logs a warning and continues.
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
        tracing::warn!(
            error = %source,
            "cannot {what}; secrets may reach swap or core dumps (development mode)"
        );
    }
    Ok(())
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
