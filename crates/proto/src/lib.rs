//! Code generated from proto/: the public APIs, the RPCs between nodes and regions, and the encoding of log
//! entries, rows and snapshots. The other modules define what senders and receivers must interpret alike.

include!(concat!(env!("OUT_DIR"), "/declared.rs"));

pub mod admin_access;
mod audit_serde;
pub mod automatic_failover;
pub mod balancer;
pub mod floor;
pub mod heartbeat;
pub mod outage;
pub mod protocol_text;
mod redacted;
pub mod revocations;
mod status_fields;

/// The generated code. It requires modules that mirror the .proto packages.
#[allow(missing_docs, unreachable_pub, clippy::all, rustdoc::all)]
mod concord {
    pub mod kms {
        pub mod v1 {
            include!(concat!(env!("OUT_DIR"), "/concord.kms.v1.rs"));
        }
        pub mod admin {
            pub mod v1 {
                include!(concat!(env!("OUT_DIR"), "/concord.kms.admin.v1.rs"));
            }
        }
        pub mod internal {
            pub mod backup {
                pub mod v1 {
                    include!(concat!(env!("OUT_DIR"), "/concord.kms.internal.backup.v1.rs"));
                }
            }
            pub mod raft {
                pub mod v1 {
                    include!(concat!(env!("OUT_DIR"), "/concord.kms.internal.raft.v1.rs"));
                }
            }
            pub mod state {
                pub mod v1 {
                    include!(concat!(env!("OUT_DIR"), "/concord.kms.internal.state.v1.rs"));
                }
            }
            pub mod replication {
                pub mod v1 {
                    include!(concat!(
                        env!("OUT_DIR"),
                        "/concord.kms.internal.replication.v1.rs"
                    ));
                }
            }
            pub mod rotation {
                pub mod v1 {
                    include!(concat!(env!("OUT_DIR"), "/concord.kms.internal.rotation.v1.rs"));
                }
            }
            pub mod trail {
                pub mod v1 {
                    include!(concat!(env!("OUT_DIR"), "/concord.kms.internal.trail.v1.rs"));
                }
            }
            pub mod usage {
                pub mod v1 {
                    include!(concat!(env!("OUT_DIR"), "/concord.kms.internal.usage.v1.rs"));
                }
            }
        }
    }
}

/// The public API for callers (proto/kms/v1/kms.proto).
pub mod kms {
    pub use crate::concord::kms::v1;

    /// The encoded `FileDescriptorSet` of this API and its imports, for reflection on the client listener.
    pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/kms_descriptor.bin"));
}

/// The public API for operators (proto/kms/v1/admin.proto).
pub mod admin {
    pub use crate::concord::kms::admin::v1;

    /// The encoded `FileDescriptorSet` of this API and its imports, for reflection on the admin listener.
    pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/admin_descriptor.bin"));
}

/// The internal protocols and encodings (proto/kms/internal/v1).
pub mod internal {
    /// Queries between nodes about their backup store.
    pub mod backup {
        pub use crate::concord::kms::internal::backup::v1;
    }
    /// Calls between the nodes of one region.
    pub mod raft {
        pub use crate::concord::kms::internal::raft::v1;
    }
    /// The encoding of commands, rows and snapshots.
    pub mod state {
        pub use crate::concord::kms::internal::state::v1;
    }
    /// Calls between regions.
    pub mod replication {
        pub use crate::concord::kms::internal::replication::v1;
    }
    /// The transfer of a new root key between nodes.
    pub mod rotation {
        pub use crate::concord::kms::internal::rotation::v1;
    }
    /// Queries between nodes for their audit trails.
    pub mod trail {
        pub use crate::concord::kms::internal::trail::v1;
    }
    /// Queries between nodes for key uses that are not in the log yet.
    pub mod usage {
        pub use crate::concord::kms::internal::usage::v1;
    }
}

/// Stands for an account id in ProtectAccount, in a node's health and in a topology. It means every account that has
/// no setting of its own, and has not opted out.
pub const EVERY_ACCOUNT: &str = "*";

/// How many days before the request for its deletion a key's last use counts as recent.
pub const RECENT_USE_DAYS: u32 = 30;

/// The description of the keys that `kmsctl disaster drill` uses and then deletes. Nothing needs them afterwards.
pub const DRILL_KEY_DESCRIPTION: &str = "disaster drill";

/// The `eventName` under which the audit trail records a rehearsal of a restore.
pub const REHEARSAL_EVENT: &str = "RehearseRestore";
