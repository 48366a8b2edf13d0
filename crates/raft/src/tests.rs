//! One region's group in one process: real sockets on loopback, real disks in temporary folders,
//! plain text instead of TLS.

mod addresses;
mod admission;
mod exclusion;
mod failover;
mod levels;
mod membership;
mod old_disks;
mod reads;
mod recovery;
mod region;
mod replacement;
mod snapshots;
mod stale_commit;
mod storage_suite;
mod surviving;
mod writes;
