//! The commit that this node reports in its status, its metrics and its log.

/// Returns the commit of this build. With the `faults` feature, the variable `CONCORD_FAULT_COMMIT` overrides
/// it, so that tests can imitate another build.
pub(crate) fn commit() -> &'static str {
    #[cfg(feature = "faults")]
    if let Some(commit) = kms_platform::faults::commit() {
        return commit;
    }
    kms_version::COMMIT
}
