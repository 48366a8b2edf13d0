//! The modules that have a test in `tests/essential.txt`. The default tier compiles only this binary, and
//! `main.rs` has all other cluster tests. A module belongs to exactly one of them.
#![allow(clippy::unwrap_used, clippy::print_stderr)]

mod api {
    mod batches {
        mod like_single_calls;
    }
}

mod compatibility {
    mod releases;
}

mod console {
    mod serving;
}

mod deployment {
    mod kubernetes_plugin;
    mod probes;
}

mod multi_region {
    mod cross_region_decrypt;
}

mod recovery {
    mod backups;
    mod failover;
    // This has no essential test, but shares code with `backups`.
    mod runbooks;
}

mod region {
    mod crash;
    mod node_failure;
}

mod repository;
