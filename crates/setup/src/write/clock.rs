//! Notices certificates that were issued while a clock was ahead.

use super::Paths;
use crate::certificates::Certificate;
use crate::revocation::{entries, file_name};
use crate::topology::Topology;
use std::path::PathBuf;

/// Returns a warning if certificates are not valid yet. Call it before [`write()`](super::write()), which replaces them.
///
/// # Errors
/// If the folder of the CAs cannot be read.
pub fn clock_warnings(topology: &Topology, paths: &Paths) -> anyhow::Result<Vec<String>> {
    let mut files: Vec<PathBuf> = topology.certificate_files(&paths.out)?;
    if paths.authorities.exists() {
        let authorities = entries(&paths.authorities)?.into_iter();
        files.extend(authorities.filter(|path| file_name(path).ends_with("-ca.pem")));
    }

    files.retain(|path| Certificate::read(path).is_ok_and(|found| found.is_premature()));
    let warning = files.first().map(|example| {
        format!(
            "{} had a start in the future, such as {}, so this machine's clock is behind or was ahead. Those from \
             setup's CAs are now valid by the present clock. If that is wrong, correct it and run this command again.",
            kms_text::count(files.len(), "certificate"),
            example.display()
        )
    });
    Ok(Vec::from_iter(warning))
}
