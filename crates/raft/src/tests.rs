//! Tests of one region's Raft group in a single process, with real loopback sockets and real data folders,
//! but without TLS.

mod addresses;
mod admission;
mod events;
mod exclusion;
mod failover;
mod levels;
mod membership;
mod old_disks;
mod proposals;
mod reads;
mod recovery;
mod region;
mod replacement;
mod snapshots;
mod storage_suite;
mod surviving;
mod timing;
mod writes;
