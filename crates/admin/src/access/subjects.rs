//! The text that a second operator approves for each call.
//!
//! An approval is valid for every request with the same subject. Each subject must therefore start with words
//! of its own, and name every significant parameter but no secret. Text from the request is quoted and escaped
//! with `{:?}`, so that it cannot imitate the rest of the subject.

use super::{Subject, recovery};
use crate::identities::parse_field;
use crate::kmip::active_account;
use crate::proxy_stores::key_id_in;
use crate::recovery::{disputes, lost_revocations};
use kms_domain::State;
use kms_domain::model::identity::IdentityId;
use kms_proto::admin::v1;
use kms_text::count;
use sha2::{Digest, Sha256};

pub(super) fn always(text: String) -> Subject {
    Ok(Some(text))
}

/// Like [`always`], for a change to an account or its users. An approval is valid in one region, so a call that must go
/// to another is refused before anyone approves it here.
pub(super) fn in_account(state: &State, account: &str, text: String) -> Subject {
    if let Ok(id) = account.parse() {
        state.check_not_managed_elsewhere(IdentityId::Account(id))?;
    }
    always(text)
}

pub(super) fn delete_account(request: &v1::DeleteAccountRequest, state: &State) -> Subject {
    if let Ok(id) = request.account_id.parse() {
        state.check_not_deleted_elsewhere(id)?;
    }
    always(format!("Delete account {:?}.", request.account_id))
}

pub(super) fn set_account_status(request: &v1::SetAccountStatusRequest, state: &State) -> Subject {
    if !request.enabled {
        return Ok(None);
    }
    in_account(
        state,
        &request.account_id,
        format!("Enable account {:?}.", request.account_id),
    )
}

pub(super) fn set_access_key_status(request: &v1::SetAccessKeyStatusRequest, state: &State) -> Subject {
    if !request.enabled {
        return Ok(None);
    }
    if let Ok(id) = request.access_key_id.parse() {
        state.check_not_managed_elsewhere(IdentityId::AccessKey(id))?;
    }
    always(format!("Enable access key {:?}.", request.access_key_id))
}

pub(super) fn only_if(needs_approval: bool, text: String) -> Subject {
    Ok(needs_approval.then_some(text))
}

pub(super) fn create_seal(request: &v1::CreateSealRequest, _: &State) -> Subject {
    let secret = match (request.threshold, request.share_count) {
        (Some(threshold), Some(shares)) => {
            format!("receives all {shares} shares, of which {threshold} open it")
        }
        _ => "chooses its passphrase".to_owned(),
    };
    always(format!(
        "Create the seal {:?}. The requester {secret}, and so obtains the root key.",
        request.name
    ))
}

/// The warning does not depend on the current seals, because the requester could add one after the approval.
pub(super) fn begin_root_key_rotation(_: &v1::BeginRootKeyRotationRequest, _: &State) -> Subject {
    always(
        "Replace the root key. The requester can obtain the new key, unless every node has \
         seal.allow_new_secrets = false."
            .to_owned(),
    )
}

/// An approval for an existing user must not allow the creation of an administrator.
pub(super) fn create_access_key(request: &v1::CreateAccessKeyRequest, state: &State) -> Subject {
    let (user, creation) = match &request.existing_user {
        None => (
            &request.principal,
            " A user that does not exist becomes an administrator of the account.",
        ),
        Some(user) if request.or_first_user => (user, " An account's first user becomes its administrator."),
        Some(user) => (user, ""),
    };
    let account = user.split(':').nth(4).unwrap_or_default();
    in_account(
        state,
        account,
        format!("Create an access key for {user:?}. The requester receives its secret.{creation}"),
    )
}

pub(super) fn add_kmip_client(request: &v1::AddKmipClientRequest, state: &State) -> Subject {
    let v1::AddKmipClientRequest {
        account_id,
        scope,
        user_name,
    } = request;
    in_account(
        state,
        account_id,
        format!(
            "Let user {user_name:?} read, change and destroy every KMIP object in scope {scope:?} of account {account_id:?}."
        ),
    )
}

pub(super) fn add_kmip_device(request: &v1::AddKmipDeviceRequest, state: &State) -> Subject {
    let v1::AddKmipDeviceRequest {
        account_id,
        scope,
        user_name,
        fingerprint,
    } = request;
    let account = account_id
        .as_ref()
        .map_or_else(|| "the only account".to_owned(), |id| format!("account {id:?}"));
    if let Ok(id) = active_account(state, account_id.as_deref()) {
        state.check_not_managed_elsewhere(IdentityId::Account(id))?;
    }
    always(format!(
        "Let the holder of the certificate {fingerprint:?}, as user {user_name:?}, read, change and destroy every KMIP \
         object in scope {scope:?} of {account}."
    ))
}

pub(super) fn recover_key(request: &v1::RecoverKeyRequest, _: &State) -> Subject {
    let v1::RecoverKeyRequest { key_arn, reason, .. } = request;
    let risk = if request.accept_incomplete {
        ", even if its last rotations and revocations are missing"
    } else {
        ""
    };
    only_if(
        !request.dry_run,
        format!(
            "Recover the deleted key {key_arn:?}{risk}. Reason: {reason:?}. If its policy names no administrator that \
             still exists, let its account manage it."
        ),
    )
}

pub(super) fn recover_kmip_object(request: &v1::RecoverKmipObjectRequest, _: &State) -> Subject {
    let v1::RecoverKmipObjectRequest { id, activate } = request;
    let activation = if *activate {
        ", undo its revocation and make it Active"
    } else {
        ""
    };
    always(format!("Recover the destroyed KMIP object {id:?}{activation}."))
}

/// Any other fence is lifted without giving back access that is known to be revoked.
pub(super) fn lift_fence(request: &v1::LiftFenceRequest, state: &State) -> Subject {
    let copy = state.restored_copy().filter(|_| !request.dry_run);
    Ok(copy.map(|copy| {
        format!("Serve callers again, without the revocations of the restored incarnation {copy}.")
    }))
}

/// Applying never waits unless it can also grant access.
pub(super) fn settle_lost_revocations(request: &v1::SettleLostRevocationsRequest, state: &State) -> Subject {
    let selection = if request.all {
        "all lost revocations".to_owned()
    } else {
        format!("the lost revocations {:?}", request.ids)
    };
    if !request.apply {
        return always(format!(
            "Discard {selection}, so that callers keep the access that was revoked."
        ));
    }

    let selected = lost_revocations::select(state, request)?;
    only_if(
        selected.values().any(|row| row.revocation.can_grant(state)),
        format!("Apply {selection}, including policies or other settings that can also grant access."),
    )
}

pub(super) fn reset_key_policy(request: &v1::ResetKeyPolicyRequest, _: &State) -> Subject {
    let v1::ResetKeyPolicyRequest { key_arn, reason } = request;
    always(format!(
        "Reset the policy of key {key_arn:?}, so that the account's administrators control it. Reason: {reason:?}."
    ))
}

/// Either choice can give access, because a call no longer needs to be allowed with both values.
pub(super) fn settle_disputes(request: &v1::SettleDisputesRequest, state: &State) -> Subject {
    let v1::SettleDisputesRequest { arn, setting, adopt } = request;
    let choice = if *adopt { "adopting" } else { "discarding" };
    let settings = match setting {
        Some(setting) => format!("the disputed setting {setting:?}"),
        None => "all disputed settings".to_owned(),
    };

    // Policies are too long to quote. Their digest makes the approval invalid for any other values.
    let selected = disputes::selected_by(state, request)?;
    let digest = Sha256::digest(format!("{selected:?}"));
    always(format!(
        "Settle {settings} of {arn:?} by {choice} what the returning region had. This concerns {}, whose values \
         `kmsctl disaster review` shows (digest {}).",
        count(selected.len(), "dispute"),
        hex_pairs(&digest[..16])
    ))
}

/// Names the key itself and its account, because the requester chooses what a store's name stands for.
pub(super) fn offer_key(request: &v1::OfferKeyRequest, state: &State) -> Subject {
    let store = state.existing_proxy_store(&request.store)?;
    let reference = parse_field("key", &request.key)?;
    if request.key.contains("alias/") {
        let text = "an alias can change after its approval, so name the key by its id or ARN";
        return Err(kms_domain::KmsError::Validation(text.to_owned()).into());
    }
    let key_id = key_id_in(state, store, &reference)?;
    always(format!(
        "Offer key {key_id} of account {} through the proxy store {:?} (encrypt: {}, decrypt: {}). Everyone \
         who has a credential of that store can use the key.",
        store.account, store.name, request.encrypt, request.decrypt
    ))
}

pub(super) fn add_proxy_credential(request: &v1::AddProxyCredentialRequest, state: &State) -> Subject {
    let store = state.existing_proxy_store(&request.store)?;
    always(format!(
        "Add a credential to the proxy store {:?}, which offers {} of account {}. The requester receives its \
         secret.",
        store.name,
        count(store.keys.len(), "key"),
        store.account
    ))
}

pub(super) fn link_key(request: &v1::LinkKeyRequest, _: &State) -> Subject {
    let text = format!(
        "Link this region's copy of key {:?}. Linked replicas take the primary's policy and enabled state.",
        request.key
    );
    only_if(!request.unlink, text)
}

pub(super) fn adopt_keys(request: &v1::AdoptKeysRequest, _: &State) -> Subject {
    let text = format!(
        "Adopt the {}keys of the plan {}, whose policies decide who can decrypt their old ciphertexts. \
         `kmsctl migrate apply --dry-run` prints the digest of a plan.",
        if request.development { "development " } else { "" },
        crate::adoption::plan_digest(request)?
    );
    only_if(!request.dry_run, text)
}

pub(super) fn protect_account(request: &v1::ProtectAccountRequest, _: &State) -> Subject {
    let account = &request.account_id;
    always(if account == kms_proto::EVERY_ACCOUNT && request.off {
        "Stop protecting new accounts by default.".to_owned()
    } else if account == kms_proto::EVERY_ACCOUNT {
        "Protect every account by default. Whoever holds a stand-in partner's root key obtains their ordinary keys."
            .to_owned()
    } else if request.off {
        format!(
            "Stop protecting account {account:?}. The stand-in partners erase their copies of its ordinary keys."
        )
    } else {
        format!(
            "Protect account {account:?}. Whoever holds a stand-in partner's root key obtains its ordinary keys."
        )
    })
}

/// The signing key stands for the HPKE key too, which must carry its signature.
pub(super) fn pair_region(request: &v1::PairRegionRequest, state: &State) -> Subject {
    let identity = request.identity.clone().unwrap_or_default();
    if recovery::is_free_pairing(&identity, state) {
        return Ok(None);
    }

    let consequence = if identity.witness() {
        "It is a witness, which can vote but obtains no secrets"
    } else {
        "Whoever holds its root key obtains the secrets of all access keys"
    };

    let has_predecessor = state.region().is_some_and(|own| {
        let mut members = identity.known_members.iter();
        members.any(|member| member.region == own.name.as_str())
    });
    let fence = if has_predecessor && state.is_new_site() {
        " This site replaces an earlier one of its name, and will use no key until the council has admitted it."
    } else {
        ""
    };

    always(format!(
        "Pair with region {:?}. {consequence}.{fence}\n\
         incarnation: {:?}\n\
         signing key (SHA-256): {}\n\
         issuing CA (SPKI SHA-256): {}\n\
         endpoints: {:?}\n\
         pinned only: {}",
        identity.name,
        identity.incarnation,
        hex_pairs(&Sha256::digest(&identity.signing_public_key)),
        hex_pairs(&identity.issuing_ca_spki_sha256),
        request.endpoints,
        request.pinned_only
    ))
}

/// Formats a fingerprint as `kmsctl region identity` does.
fn hex_pairs(bytes: &[u8]) -> String {
    let pairs: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    pairs.join(":")
}

pub(super) fn remake_replicas(request: &v1::RemakeReplicasRequest, _: &State) -> Subject {
    let state = if request.as_primary {
        "enabled if its primary is"
    } else {
        "disabled"
    };
    always(format!(
        "Recreate the lost replicas in region {:?}. Each has its primary's policy, and starts {state}.",
        request.region
    ))
}

pub(super) fn abandon_replicas(request: &v1::AbandonReplicasRequest, _: &State) -> Subject {
    let replicas = match &request.key {
        Some(key) => format!("the replica of key {key:?}"),
        None => "all replicas".to_owned(),
    };
    let condition = if request.although_it_answers {
        "even if"
    } else {
        "unless"
    };
    always(format!(
        "Abandon {replicas} in region {:?}, {condition} that region responds.",
        request.region
    ))
}

/// Break-glass already takes two operators.
pub(super) fn dismiss_from_council(request: &v1::DismissFromCouncilRequest, _: &State) -> Subject {
    let loss = if request.accept_loss {
        ", and give up the keys that exist only there"
    } else {
        ""
    };
    let text = format!(
        "Dismiss region {:?} from the council{loss}. Reason: {:?}.",
        request.region, request.reason
    );
    only_if(request.break_glass.is_none(), text)
}

pub(super) fn unpair_region(request: &v1::UnpairRegionRequest, _: &State) -> Subject {
    always(format!("Stop trusting region {:?}.", request.region))
}

pub(super) fn acknowledge_audit_trail_loss(
    request: &v1::AcknowledgeAuditTrailLossRequest,
    _: &State,
) -> Subject {
    always(format!(
        "Accept the loss of the audit trail of node {}. Reason: {:?}.",
        request.node_id, request.reason
    ))
}

pub(super) fn check_approval(request: &v1::CheckApprovalRequest, state: &State) -> Subject {
    // The handler rejects a request that does not have exactly one call.
    if let Some(request) = &request.pair_region {
        pair_region(request, state)
    } else if let Some(request) = &request.link_key {
        link_key(request, state)
    } else if let Some(request) = &request.protect_account {
        protect_account(request, state)
    } else if let Some(request) = &request.dismiss_from_council {
        dismiss_from_council(request, state)
    } else if let Some(request) = &request.unpair_region {
        unpair_region(request, state)
    } else if let Some(region) = &request.recovery {
        Ok(recovery::subject(region, state))
    } else if let Some(request) = &request.rebuild_node {
        recovery::rebuild_node(request, state)
    } else {
        Ok(None)
    }
}
