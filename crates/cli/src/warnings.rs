//! What an operator confirms before a change, in the same words for a command and for the console.

use kms_proto::admin::v1::PromoteAfterLossRequest;

/// Says what disabling or deleting an access key leaves working.
pub(crate) fn sessions_warning(access_key_id: &str) -> String {
    format!(
        "Sessions that were started with it stay valid for up to 36 hours. `kmsctl access-keys revoke {access_key_id}` \
         ends them."
    )
}

/// Describes what a failover or a readmission does, for the operator to confirm.
pub(crate) fn failover_warning(request: &PromoteAfterLossRequest) -> String {
    let lost = request.lost.join(", ");
    match request.break_glass {
        None if request.readmits => format!(
            "{lost} will rejoin the council and receive the changes that it missed. Its primary keys and \
             accounts move to the other regions. The vote cannot be undone."
        ),
        Some(_) => {
            "ALL other regions will be declared lost. Any that are still running keep accepting writes \
                    (split brain) until you run `kmsctl disaster settle` in each."
                .to_owned()
        }
        None => format!(
            "The primary keys of {lost} will fail over to other regions, even if they are still being \
             served there. Its last changes may be missing or rolled back. The vote cannot be undone."
        ),
    }
}

/// Describes what resolving a split brain does, for the operator to confirm.
pub(crate) fn split_brain_warning(keep: &str) -> String {
    format!(
        "This region will take over the state of keys, accounts and access keys from {keep}. Key settings \
         that were changed only here are rolled back (see `kmsctl disaster review`), and access keys that \
         were created only here become inactive. Data encrypted here can still be decrypted, but the owner \
         of an imported key may have to reimport its material."
    )
}

/// Describes what a failback does, for the operator to confirm.
pub(crate) fn give_back_warning(region: &str) -> String {
    format!(
        "The primary keys and the accounts that this region took over from {region} will move back to it."
    )
}

/// The text that the operator confirms before rolled-back changes are discarded.
pub(crate) const DISCARD_CHANGES_WARNING: &str =
    "The rolled-back changes will be discarded, and cannot be adopted afterwards.";

/// The text that the operator confirms before returned values are discarded.
pub(crate) const DISCARD_VALUES_WARNING: &str =
    "The returned values will be discarded. Calls that only they deny will be allowed again.";
