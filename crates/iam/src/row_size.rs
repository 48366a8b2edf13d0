//! Limits the stored size of a user, group, role, policy or provider.
//!
//! AWS's limits count characters and ignore white space, so they do not bound the bytes. Every node keeps
//! each row in memory, and every change of a row writes all of it to the log.

use kms_domain::KmsError;
use kms_domain::model::iam::IamResource;

/// The limit for all strings of one row together. It does not count the name, path and ids.
const TEXTS_BYTES_MAX: usize = 84 * 1_024;
/// The encoding overhead of one string.
const FRAME_BYTES: usize = 8;

/// Rejects a change that grows a row beyond the limit. A row that is already too large can always shrink.
pub(crate) fn check_growth(before: Option<&IamResource>, after: &IamResource) -> Result<(), KmsError> {
    if bytes(after) > before.map_or(0, bytes).max(TEXTS_BYTES_MAX) {
        let text = format!("Cannot exceed quota for BytesPerResource: {TEXTS_BYTES_MAX}");
        return Err(KmsError::LimitExceeded(text));
    }
    Ok(())
}

fn bytes(row: &IamResource) -> usize {
    let mut texts = vec![row.description.len()];
    texts.extend(row.tags.iter().flat_map(|(key, value)| [key.len(), value.len()]));
    texts.extend(
        row.inline_policies
            .iter()
            .flat_map(|(name, text)| [name.len(), text.len()]),
    );
    texts.extend(row.versions.values().map(|version| version.document.len()));
    texts.extend(row.trust.iter().map(|text| text.len()));
    if let Some(provider) = &row.provider {
        texts.push(provider.key_set.len());
        texts.extend(provider.client_ids.iter().map(String::len));
    }
    texts.iter().map(|length| length + FRAME_BYTES).sum()
}
