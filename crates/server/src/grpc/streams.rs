//! The calls that stay open for as long as their caller wants.

const REFLECTION: [&str; 2] = [
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];
const READ_VOTES: &str = "/concord.kms.internal.raft.v1.RaftInternal/ReadVotes";

/// Whether the request of the method at `path` is a stream of messages.
pub(super) fn has_request_stream(path: &str) -> bool {
    path == READ_VOTES || REFLECTION.contains(&path)
}
