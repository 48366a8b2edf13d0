//! Makes the errors of a successor name the region that the caller has addressed.
//!
//! The state machine builds ARNs from this site's own name. That is wrong for the aliases and the protected keys of another
//! region. A multi-Region key keeps its ARN, because its error concerns this site's copy.

use kms_domain::KmsError;
use kms_domain::vocabulary::RegionName;
use kms_platform::errors::OperationError;

/// Replaces the region `own` with `addressed` in the ARNs that an error names.
pub(super) fn in_addressed_region(
    mut error: OperationError,
    own: &RegionName,
    addressed: &RegionName,
) -> OperationError {
    let OperationError::Kms(cause) = &mut error else {
        return error;
    };

    match cause {
        KmsError::KeyNotFound(arn)
        | KmsError::Disabled(arn)
        | KmsError::InvalidState(arn, _)
        | KmsError::KeyUnavailable(arn)
            if arn.region == *own && !arn.key_id.is_multi_region() =>
        {
            arn.region.clone_from(addressed);
        }
        KmsError::AliasNotFound(arn) if arn.region == *own => arn.region.clone_from(addressed),
        KmsError::UnsupportedOperation(text)
        | KmsError::AlreadyExists(text)
        | KmsError::LimitExceeded(text)
        | KmsError::Validation(text)
        | KmsError::IncorrectKeyMaterial(text)
            if !text.contains(":key/mrk-") =>
        {
            *text = text.replace(&format!(":kms:{own}:"), &format!(":kms:{addressed}:"));
        }
        _ => {}
    }
    error
}
