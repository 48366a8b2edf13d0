//! The vocabulary of a region's outage, which nodes and `kmsctl` share.
//!
//! The readiness report decides sample calls, and `kmsctl status` only reads indexes. Status must not promise more
//! than the report, so the report's cluster test has an exhaustive match that says how status covers each
//! [`CauseCode`].

/// The entry of `OutageForecast.doubts` for a region with KMIP objects. Balancers never send KMIP to a stand-in,
/// and the readiness report does not cover it.
pub const KMIP_DOUBT: &str = "KMIP objects";

macro_rules! cause_codes {
    ($($(#[$doc:meta])+ $cause:ident = $code:literal,)+) => {
        /// A kind of cause that the readiness report can find. `docs/operations/prepare.md` lists their fixes.
        #[derive(Clone, Copy, Debug, Eq, PartialEq)]
        pub enum CauseCode {
            $($(#[$doc])+ $cause,)+
        }

        impl CauseCode {
            /// Every kind.
            pub const ALL: &[Self] = &[$(Self::$cause),+];

            /// The value of `AccessCause.code`. Scripts match on it, so it never changes.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$cause => $code,)+ }
            }
        }
    };
}

cause_codes! {
    /// The other region does not stand in for the lost one.
    NotConfigured = "not_configured",
    /// The stand-in rejects the sessions that the lost region has issued.
    GuestSession = "guest_session",
    /// An ordinary key has no copy in the stand-in.
    SingleRegionKey = "single_region_key",
    /// A multi-Region key has no replica in the stand-in.
    NoReplica = "no_replica",
    /// One copy of a key is disabled, is pending deletion, or lacks imported material.
    KeyState = "key_state",
    /// An alias is missing in the stand-in, or names another key there.
    Alias = "alias",
    /// The policies or tags of a key's copies allow different calls.
    UnlinkedKey = "unlinked_key",
    /// A statement of a key policy depends on the region.
    KeyPolicy = "key_policy",
    /// A statement of an IAM policy depends on the region.
    IamPolicy = "iam_policy",
    /// Only one of the regions has a grant.
    Grant = "grant",
    /// Only one of the regions blocks a caller.
    Block = "block",
    /// The returned value of a disputed setting denies the call.
    SettingsDisputed = "settings_disputed",
    /// A change has not reached both regions.
    NotReplicated = "not_replicated",
}

impl From<CauseCode> for String {
    fn from(code: CauseCode) -> Self {
        code.as_str().to_owned()
    }
}

/// A doubt that `kmsctl status` raises by comparing the reports of a region and its stand-in. A node reports the
/// doubts that it can find alone in its `OutageForecast`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mismatch {
    /// The checksums of the keys' copies differ.
    Copies,
    /// The two regions are not set up to exchange revocations.
    IncompleteStandIn,
    /// The region accepts guest sessions, but its stand-in does not.
    GuestSessions,
    /// The stand-in has disputed settings.
    DisputedSettings,
    /// The region cannot send its changes to the stand-in.
    InterruptedReplication,
}

impl Mismatch {
    /// The name in status reports.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Copies => "copies differ",
            Self::IncompleteStandIn => "incomplete stand-in",
            Self::GuestSessions => "no guest sessions",
            Self::DisputedSettings => "disputed settings",
            Self::InterruptedReplication => "interrupted replication",
        }
    }
}
