//! Reads the user's role from their certificates, so that the pages can hide what the nodes would deny.

use std::path::Path;

use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;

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
    let text = kms_text::read_pem(path).ok()?;
    let pem = Pem::iter_from_buffer(text.as_bytes())
        .map_while(Result::ok)
        .find(|pem| pem.label == "CERTIFICATE")?;
    let certificate = pem.parse_x509().ok()?;
    let names = certificate.subject_alternative_name().ok()??;
    let role = names.value.general_names.iter().find_map(|name| match name {
        GeneralName::URI(uri) => uri.split('/').nth(3),
        _ => None,
    })?;
    ROLES.iter().position(|known| *known == role)
}
