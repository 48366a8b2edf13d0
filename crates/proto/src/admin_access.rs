//! The metadata with which the admin API reports missing rights, progress and the region to ask, and receives approvals.

/// The gRPC metadata key of an approval. A request may have several.
pub const APPROVAL_HEADER: &str = "concord-approval";

/// The key in `google.rpc.ErrorInfo.metadata` of the request code, which a second operator must approve.
pub const REQUEST_CODE_KEY: &str = "request_code";

/// The key in `google.rpc.ErrorInfo.metadata` of the region that must make a refused change to an identity.
pub const HOME_REGION_KEY: &str = "home_region";

/// The cause of an AccessDeniedException from the admin API, where policies and grants play no part.
pub const CAUSE_ADMIN_ACCESS: &str = "ADMIN_ACCESS";

/// The gRPC metadata key with which a client offers to repeat a long call after [`CAUSE_IN_PROGRESS`]. Its value is a
/// random token, which the repetitions share.
pub const PROGRESS_HEADER: &str = "concord-progress";

/// The cause of a DependencyTimeoutException for work that is advancing. The message says how far it is.
pub const CAUSE_IN_PROGRESS: &str = "IN_PROGRESS";

/// Returns the region that issued a request code, which is the text before its first period.
pub fn region_of_request_code(code: &str) -> Option<&str> {
    code.split_once('.').map(|(region, _)| region)
}
