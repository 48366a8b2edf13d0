//! How large a user, group, role, policy or provider may grow. AWS's limits count neither white space nor bytes, and one row that is too large for
//! the image turns that off on every node of every region.

use kms_domain::KmsError;
use kms_domain::iam::IamResource;

/// All texts of one row. The image takes rows of 90 KiB; the rest is for name, path and ids.
const TEXTS_BYTES_MAX: usize = 84 * 1_024;
/// What the encoding adds to a text.
const FRAME_BYTES: usize = 8;

/// Refuses growth beyond the limit: whatever a row holds, something can be taken from it.
pub(super) fn check_growth(before: Option<&IamResource>, after: &IamResource) -> Result<(), KmsError> {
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
