//! Reads the user's role from their certificates, so that the pages can hide what the nodes would deny.

use std::path::Path;

use kms_setup::certificates::Certificate;

use crate::config::Config;

/// The roles, from the most rights to the fewest.
const ROLES: [&str; 3] = ["operator", "auditor", "viewer"];

/// Returns the highest role in any context. If no certificate is readable, nothing is hidden.
pub(super) fn highest(config: &Config) -> &'static str {
    let ranks = config
        .contexts
        .values()
        .filter_map(|context| rank_of(context.admin_certificate.as_deref()?));
    ROLES[ranks.min().unwrap_or(0)]
}

/// Returns the position in [`ROLES`] of the role in a certificate's URI, `spiffe://CLUSTER/ROLE/NAME`.
fn rank_of(path: &Path) -> Option<usize> {
    let uri = Certificate::read(path).ok()?.uri;
    let role = uri.split('/').nth(3)?;
    ROLES.iter().position(|known| *known == role)
}
