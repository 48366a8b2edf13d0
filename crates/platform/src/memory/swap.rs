//! Finds out whether the kernel can move this process's memory to swap.

use nix::sys::sysinfo::sysinfo;
use std::fs;
use std::path::{Component, Path};

/// Whether the machine has no swap, or a cgroup of this process may use none.
pub(super) fn is_unavailable() -> bool {
    let memberships = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    sysinfo().is_ok_and(|machine| machine.swap_total() == 0)
        || cgroup_forbids_swap(Path::new("/sys/fs/cgroup"), &memberships)
}

/// Whether the process's cgroup or one of its ancestors has a swap limit of 0. Only cgroup v2 counts, because
/// no setting of v1 stops the kernel from swapping when the whole machine is short of memory.
fn cgroup_forbids_swap(mount: &Path, memberships: &str) -> bool {
    let Some(own) = memberships.lines().find_map(|line| line.strip_prefix("0::/")) else {
        return false;
    };
    let own = Path::new(own);
    // A path with `..` lies outside the cgroup namespace, so the visible limits do not apply to it.
    !own.components().any(|part| part == Component::ParentDir)
        && own.ancestors().any(|group| {
            let limit = fs::read_to_string(mount.join(group).join("memory.swap.max"));
            limit.is_ok_and(|limit| limit.trim() == "0")
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_limit_of_zero_on_the_path_to_the_process_forbids_swap() {
        for (limited, limit, memberships, is_forbidden) in [
            ("", "0\n", "0::/\n", true),
            ("pods/a", "0\n", "0::/pods/a\n", true),
            ("pods", "0\n", "1:cpu:/\n0::/pods/a\n", true),
            ("pods/b", "0\n", "0::/pods/a\n", false),
            ("pods/a", "max\n", "0::/pods/a\n", false),
            ("pods/a", "4096\n", "0::/pods/a\n", false),
            ("", "0\n", "0::/../other\n", false),
            ("", "0\n", "4:memory:/\n", false),
        ] {
            let mount = tempfile::tempdir().unwrap();
            let group = mount.path().join(limited);
            fs::create_dir_all(&group).unwrap();
            fs::write(group.join("memory.swap.max"), limit).unwrap();
            let found = cgroup_forbids_swap(mount.path(), memberships);
            assert_eq!(found, is_forbidden, "{limited} {limit} {memberships}");
        }
    }
}
